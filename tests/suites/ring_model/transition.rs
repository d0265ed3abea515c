//! The rules for elections and replication. Each transition is one atomic action of a replica; the messages that it sends
//! may arrive at any later time, repeatedly, or never.

use crate::log::{Entry, Index, Log, Payload, Term};
use crate::mutation::Mutation;
use crate::quorum::{Config, Id, ReplicaSet};
use crate::state::{Ballot, Message, Replica, Role, State};

/// A copy of a state, which one action turns into the next state.
pub struct Transition {
    pub state: State,
    pub mutation: Option<Mutation>,
}

impl Transition {
    pub fn is_mutated(&self, mutation: Mutation) -> bool {
        self.mutation == Some(mutation)
    }

    pub fn replica(&self, id: Id) -> &Replica {
        self.state.replica(id)
    }

    pub fn replica_mut(&mut self, id: Id) -> &mut Replica {
        self.state.replica_mut(id)
    }

    pub fn send(&mut self, message: Message) {
        self.state.send(message);
    }

    // Elections.

    /// Handles an election timeout: the replica becomes a candidate for the next term.
    pub fn campaign(&mut self, id: Id) {
        let term = self.replica(id).ballot.term + 1;
        self.set_ballot(id, term, Some(id));
        let replica = self.replica_mut(id);
        replica.role = Role::Candidate;
        let log = replica.log;
        let may_have_lost_entries = self.votes_as_lossy(id);
        self.send(Message::RequestVote {
            term,
            from: id,
            last: (log.last_term(), log.last_index()),
        });
        self.count_vote(id, id, may_have_lost_entries);
    }

    /// Sets the term and vote, and persists them before any message that depends on them is sent (rule 1).
    fn set_ballot(&mut self, id: Id, term: Term, vote: Option<Id>) {
        let synced = !self.is_mutated(Mutation::VoteBeforeSync);
        let replica = self.replica_mut(id);
        if term > replica.ballot.term {
            replica.step_down();
        }
        replica.ballot = Ballot { term, vote };
        if synced {
            replica.durable_ballot = replica.ballot;
        }
    }

    /// Adopts a newer term. Returns false if the message's term is older, and the message must be ignored.
    pub fn accept_term(&mut self, id: Id, term: Term) -> bool {
        if term > self.replica(id).ballot.term {
            self.set_ballot(id, term, None);
        }
        term == self.replica(id).ballot.term
    }

    fn on_request_vote(&mut self, id: Id, term: Term, from: Id, last: (Term, Index)) {
        if !self.accept_term(id, term) {
            return;
        }
        let replica = self.replica(id);
        let can_vote = replica.ballot.vote.is_none_or(|vote| vote == from);
        if !can_vote || !Log::is_up_to_date_with(last, replica.log) {
            return;
        }
        let may_have_lost_entries = self.votes_as_lossy(id);
        self.set_ballot(id, term, Some(from));
        self.send(Message::Vote {
            term,
            from: id,
            to: from,
            may_have_lost_entries,
        });
    }

    /// Whether the voter may have lost entries. Such a vote counts only in a unanimous election (rule 9).
    fn votes_as_lossy(&self, id: Id) -> bool {
        self.replica(id).may_have_lost_entries && !self.is_mutated(Mutation::CountLossyVotes)
    }

    fn count_vote(&mut self, id: Id, from: Id, may_have_lost_entries: bool) {
        let replica = self.replica_mut(id);
        match may_have_lost_entries {
            true => replica.lossy_votes = replica.lossy_votes.with(from),
            false => replica.votes = replica.votes.with(from),
        }
        if self.is_elected(id) {
            self.become_leader(id);
        }
    }

    /// Whether the candidate has an election quorum (rule 2), or a unanimous vote if some voters may have lost entries
    /// (rule 9), on each side of the configuration.
    fn is_elected(&self, id: Id) -> bool {
        let replica = self.replica(id);
        let all = ReplicaSet(replica.votes.0 | replica.lossy_votes.0);
        self.has_quorum(id, |side| {
            let needed = match self.is_mutated(Mutation::ElectByMajority) {
                true => side.n() / 2 + 1,
                false => side.election_quorum(),
            };
            side.count_members(replica.votes) >= needed || side.count_members(all) == side.n()
        })
    }

    fn become_leader(&mut self, id: Id) {
        let replica = self.replica_mut(id);
        let term = replica.ballot.term;
        replica.role = Role::Leader;
        (replica.votes, replica.lossy_votes) = Default::default();
        // As the leader it trivially matches the leader's log, so a sync clears its data-loss flag.
        if replica.may_have_lost_entries {
            replica.sync_and_clear_loss_flag();
        }
        replica.matched[usize::from(id)] = replica.stored_index;
        let leaders = &mut self.state.observed.leaders[usize::from(term)];
        *leaders = leaders.with(id);
        // Rule 3: a term begins with a no-op entry.
        self.append(id, Payload::Noop);
    }

    // Replication.

    /// Appends an entry to the leader's log, and replicates it immediately. The leader stores it in a later action.
    pub fn append(&mut self, id: Id, payload: Payload) {
        let replica = self.replica_mut(id);
        let term = replica.ballot.term;
        replica.log = replica.log.with(Entry { term, payload });
        self.replicate(id);
    }

    fn replicate(&mut self, id: Id) {
        self.apply_early(id);
        self.state.send_append(id);
    }

    /// Completes the replica's pending appends. They are then stored, but not necessarily synced.
    pub fn store_log(&mut self, id: Id) {
        let replica = self.replica_mut(id);
        replica.stored_index = replica.log.last_index();
        if replica.role == Role::Leader {
            replica.matched[usize::from(id)] = replica.stored_index;
            self.advance_commit(id);
        }
    }

    fn on_append(&mut self, id: Id, term: Term, from: Id, log: Log, commit: Index) {
        if !self.accept_term(id, term) || self.replica(id).role == Role::Leader {
            return;
        }
        let stores_first = !self.is_mutated(Mutation::AckBeforeStoring);
        let replica = self.replica_mut(id);
        replica.role = Role::Follower;
        replica.adopt_log(log);
        if stores_first {
            replica.stored_index = replica.log.last_index();
        }
        let matched = log.last_index();
        self.try_clear_loss_flag(id, matched);
        self.commit_to(id, commit.min(matched));
        self.apply_early(id);
        // Rule 9: a replica that may have lost entries counts towards no quorum, so it sends no acknowledgement.
        if !self.replica(id).may_have_lost_entries {
            self.send(Message::Ack {
                term,
                from: id,
                to: from,
                matched,
            });
        }
    }

    fn on_ack(&mut self, id: Id, term: Term, from: Id, matched: Index) {
        let replica = self.replica_mut(id);
        if replica.leads(term) {
            let match_index = &mut replica.matched[usize::from(from)];
            *match_index = matched.max(*match_index);
            self.advance_commit(id);
        }
    }

    /// Commits the entries that a commit quorum has stored, and acknowledges the writes that W replicas have stored.
    fn advance_commit(&mut self, id: Id) {
        let replica = self.replica(id);
        let (term, log) = (replica.ballot.term, replica.log);
        // Rule 3: count replicas only for entries of the current term. Earlier entries commit with them.
        let counts_older = self.is_mutated(Mutation::CountOlderTerms);
        let is_committed = |&index: &Index| {
            let holders = replica.replicas_with(index);
            let is_quorum = |side: Config| side.count_members(holders) >= side.commit_quorum();
            (log.term_at(index) == term || counts_older) && self.has_quorum(id, is_quorum)
        };
        let new = (replica.commit + 1..=log.last_index()).rfind(is_committed);
        if let Some(new) = new {
            self.commit_to(id, new);
            self.replicate(id);
        }
        self.acknowledge(id);
    }

    /// Acknowledges each applied write that W replicas have stored (rule 2).
    fn acknowledge(&mut self, id: Id) {
        let replica = *self.replica(id);
        for index in 1..=replica.commit {
            let value = replica.log.get(index).and_then(|e| e.payload.value());
            let Some(value) = value.filter(|v| self.state.history.is_write_pending(*v)) else {
                continue;
            };
            let holders = replica.replicas_with(index);
            let has_quorum = self.has_quorum(id, |side| {
                let needed = match self.is_mutated(Mutation::AckAtCommitQuorum) {
                    true => side.commit_quorum(),
                    false => side.w,
                };
                side.count_members(holders) >= needed
            });
            // Only the replica that accepted the write, while it still leads that term, can reply to the client.
            if has_quorum && replica.log.term_at(index) == replica.ballot.term {
                self.state.history.acknowledge(value);
            }
        }
    }

    fn commit_to(&mut self, id: Id, commit: Index) {
        let replica = self.replica_mut(id);
        if commit <= replica.commit {
            return;
        }
        replica.commit = commit;
        self.record_applied(id, commit);
    }

    /// Applies uncommitted entries if the `ApplyBeforeCommit` mutation is active (rule 4).
    fn apply_early(&mut self, id: Id) {
        if self.is_mutated(Mutation::ApplyBeforeCommit) {
            self.record_applied(id, self.replica(id).log.last_index());
        }
    }

    fn record_applied(&mut self, id: Id, applied: Index) {
        let applied = self.replica(id).log.prefix(applied);
        let observed = &mut self.state.observed;
        if applied.starts_with(observed.committed) {
            observed.committed = applied;
        } else if !observed.committed.starts_with(applied) {
            observed.diverged = true;
        }
    }

    // Messages.

    pub fn deliver(&mut self, message: Message, id: Id) {
        match message {
            Message::RequestVote { term, from, last } => self.on_request_vote(id, term, from, last),
            Message::Vote {
                term,
                from,
                may_have_lost_entries,
                ..
            } => {
                let replica = self.replica(id);
                if replica.role == Role::Candidate && replica.ballot.term == term {
                    self.count_vote(id, from, may_have_lost_entries);
                }
            }
            Message::Append {
                term,
                from,
                log,
                commit,
            } => self.on_append(id, term, from, log, commit),
            Message::Ack {
                term,
                from,
                matched,
                ..
            } => self.on_ack(id, term, from, matched),
            Message::ConfirmRequest { term, from, read } => self.on_confirm(id, term, from, read),
            Message::ConfirmResponse {
                term, from, read, ..
            } => {
                if self.replica(id).leads(term) {
                    self.record_confirmation(id, read, from);
                }
            }
            Message::Probe { from, nonce } => self.on_probe(id, from, nonce),
            Message::ProbeResponse {
                term, nonce, last, ..
            } => self.on_probe_response(id, term, nonce, last),
        }
    }
}

impl Replica {
    /// Becomes a follower, and clears the candidate and leader state.
    pub fn step_down(&mut self) {
        self.role = Role::Follower;
        (self.votes, self.lossy_votes) = Default::default();
        self.matched = Default::default();
    }

    /// Adopts the leader's entries. Only a conflict truncates the log: a delayed, shorter append must not.
    pub fn adopt_log(&mut self, log: Log) {
        if self.log.starts_with(log) {
            return;
        }
        let common = self.log.common_prefix_len(log);
        if common < self.log.last_index() {
            self.pre_truncation_log = self.log;
        }
        self.stored_index = self.stored_index.min(common);
        self.synced_index = self.synced_index.min(common);
        // The commit index drops only if write and election quorums need not overlap. Rule 10 then rebuilds the replica.
        self.commit = self.commit.min(common);
        self.log = log;
    }

    /// The replicas whose match index at this leader is at least `index`.
    pub fn replicas_with(&self, index: Index) -> ReplicaSet {
        ReplicaSet::matching(|id| self.matched[usize::from(id)] >= index)
    }
}
