//! Symmetry reduction: states that differ only in replica ids count as one. The checker identifies states by their hash, so
//! a state hashes as its canonical representative, while traces keep the original ids.

use std::hash::{Hash, Hasher};

use crate::quorum::{Config, Id, REPLICAS, ReplicaSet};
use crate::state::{Message, Read, Replica, State};

/// A permutation of replica ids: field 0 maps old ids to new ones, and field 1 is its inverse.
struct Permutation([Id; REPLICAS as usize], [Id; REPLICAS as usize]);

impl Permutation {
    /// Sorts the replicas by properties that do not depend on ids. Ties are broken by the old id, which may leave symmetric
    /// states distinct, but never merges different ones.
    fn canonical(state: &State) -> Self {
        let mut old = [0, 1, 2];
        old.sort_by_cached_key(|id| {
            let replica = state.replica(*id);
            let is_member = state.configs.map(|config| config.members.contains(*id));
            let votes_for_itself = replica.ballot.vote == Some(*id);
            let messages: u32 = state.network.iter().map(|m| role_fingerprint(m, *id)).sum();
            let election = (replica.ballot.term, replica.log, replica.role);
            let progress = (
                replica.commit,
                replica.stored_index,
                replica.may_have_lost_entries,
            );
            let key = (election, progress, is_member, votes_for_itself);
            (key, messages, *id)
        });
        let mut new = [0; REPLICAS as usize];
        for (new_id, id) in old.iter().enumerate() {
            new[usize::from(*id)] = new_id as Id;
        }
        Self(new, old)
    }

    fn id(&self, id: Id) -> Id {
        self.0[usize::from(id)]
    }

    fn set(&self, set: ReplicaSet) -> ReplicaSet {
        ReplicaSet::matching(|new| set.contains(self.1[usize::from(new)]))
    }

    fn message(&self, message: &Message) -> Message {
        let mut message = *message;
        match &mut message {
            Message::RequestVote { from, .. }
            | Message::Append { from, .. }
            | Message::ConfirmRequest { from, .. }
            | Message::Probe { from, .. } => *from = self.id(*from),
            Message::Vote { from, to, .. }
            | Message::Ack { from, to, .. }
            | Message::ConfirmResponse { from, to, .. } => {
                *from = self.id(*from);
                *to = self.id(*to);
            }
            Message::ProbeResponse { to, .. } => *to = self.id(*to),
        }
        message
    }

    fn replica(&self, state: &State, new_id: usize) -> Replica {
        let mut replica = *state.replica(self.1[new_id]);
        replica.ballot.vote = replica.ballot.vote.map(|id| self.id(id));
        replica.durable_ballot.vote = replica.durable_ballot.vote.map(|id| self.id(id));
        replica.votes = self.set(replica.votes);
        replica.lossy_votes = self.set(replica.lossy_votes);
        replica.matched = self.1.map(|old| replica.matched[usize::from(old)]);
        replica
    }

    fn read(&self, mut read: Read) -> Read {
        if let Read::Waiting {
            leader,
            confirmed_by,
            ..
        } = &mut read
        {
            *leader = self.id(*leader);
            *confirmed_by = self.set(*confirmed_by);
        }
        read
    }
}

/// A fingerprint of a replica's role in a message, independent of replica ids.
fn role_fingerprint(message: &Message, id: Id) -> u32 {
    let score = |from: Id, kind: u32, term: u8, length: u8| {
        u32::from(from == id) * (kind << 12 | u32::from(term) << 6 | u32::from(length))
    };
    match *message {
        Message::RequestVote { from, term, .. } => score(from, 1, term, 0),
        Message::Vote { from, to, term, .. } => score(from, 3, term, 0) + score(to, 7, term, 0),
        Message::Append {
            from, term, log, ..
        } => score(from, 11, term, log.last_index()),
        Message::Ack {
            from,
            to,
            term,
            matched,
        } => score(from, 17, term, matched) + score(to, 29, term, matched),
        Message::ConfirmRequest { from, term, .. } => score(from, 37, term, 0),
        Message::ConfirmResponse { from, to, term, .. } => {
            score(from, 43, term, 0) + score(to, 53, term, 0)
        }
        Message::Probe { from, nonce } => score(from, 61, 0, nonce),
        Message::ProbeResponse { to, term, last, .. } => score(to, 71, term, last),
    }
}

impl State {
    /// Returns the state with its replica ids permuted.
    fn permuted(&self, permutation: &Permutation) -> Self {
        let messages = self.network.iter();
        let mut network: Vec<_> = messages.map(|m| permutation.message(m)).collect();
        network.sort_unstable();
        let mut observed = self.observed.clone();
        observed.leaders = observed.leaders.map(|leaders| permutation.set(leaders));
        Self {
            replicas: [0, 1, 2].map(|new_id| permutation.replica(self, new_id)),
            network,
            reads: self.reads.map(|read| permutation.read(read)),
            history: self.history,
            configs: self.configs.map(|config| Config {
                members: permutation.set(config.members),
                ..config
            }),
            process_crashes: self.process_crashes,
            machine_crashes: self.machine_crashes,
            observed,
        }
    }
}

impl Hash for State {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        let Self {
            replicas,
            network,
            reads,
            history,
            configs,
            process_crashes,
            machine_crashes,
            observed,
        } = self.permuted(&Permutation::canonical(self));
        (replicas, network, reads, history, configs).hash(hasher);
        (process_crashes, machine_crashes, observed).hash(hasher);
    }
}

#[test]
fn permuted_states_have_the_same_hash() {
    use crate::settings::elected_state;
    use crate::transition::Transition;
    use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

    let mut transition = Transition {
        state: elected_state(2, 2),
        mutation: None,
    };
    transition.begin_read(0, 0);
    transition.campaign(1);
    let is_request = |m: &&Message| matches!(m, Message::RequestVote { .. });
    let request = *transition.state.network.iter().find(is_request).unwrap();
    transition.deliver(request, 2);
    let before = transition.state.clone();
    let hash = |state: &State| BuildHasherDefault::<DefaultHasher>::default().hash_one(state);
    for (new, old) in [
        ([1, 2, 0], [2, 0, 1]),
        ([2, 1, 0], [2, 1, 0]),
        ([0, 2, 1], [0, 2, 1]),
    ] {
        let permuted = before.permuted(&Permutation(new, old));
        assert_ne!(permuted, before);
        assert_eq!(hash(&permuted), hash(&before));
    }
    transition.store_log(0);
    transition.campaign(2);
    assert_ne!(hash(&transition.state), hash(&before));
}
