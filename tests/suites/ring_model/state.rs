//! The model's state: three replicas of one range, the messages in flight, one client, and observations for the properties.

use crate::history::History;
use crate::log::{Index, Log, Payload, Term};
use crate::quorum::{ActiveConfig, Config, Id, REPLICAS, ReplicaSet};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Role {
    #[default]
    Follower,
    Candidate,
    Leader,
}

/// A term and the vote given in it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Ballot {
    pub term: Term,
    pub vote: Option<Id>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Replica {
    /// The term and vote in memory. They equal `durable_ballot` whenever a message is sent (rule 1).
    pub ballot: Ballot,
    pub durable_ballot: Ballot,
    pub log: Log,
    /// The last index that survives a process crash.
    pub stored_index: Index,
    /// The last index that is certain to survive a machine crash. Any prefix of the later entries may survive too.
    pub synced_index: Index,
    /// The log before its last truncation. Until the truncation is synced, a machine crash may undo it.
    pub pre_truncation_log: Log,
    /// Whether the replica may have lost entries that it has acknowledged (rule 9).
    pub may_have_lost_entries: bool,
    /// Incremented for each probe after a crash, to detect stale responses.
    pub nonce: u8,
    /// The leader's last index, from the response to the latest probe. Matching the log up to it clears
    /// `may_have_lost_entries`.
    pub catch_up_index: Option<Index>,

    // Volatile state, lost in a crash.
    pub role: Role,
    /// A candidate's votes from intact replicas; `lossy_votes` has those from replicas that may have lost entries.
    pub votes: ReplicaSet,
    pub lossy_votes: ReplicaSet,
    /// A leader's match index for each replica.
    pub matched: [Index; REPLICAS as usize],
    pub commit: Index,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Message {
    /// Broadcast by a candidate, with the term and index of its last entry.
    RequestVote {
        term: Term,
        from: Id,
        last: (Term, Index),
    },
    Vote {
        term: Term,
        from: Id,
        to: Id,
        may_have_lost_entries: bool,
    },
    /// Broadcast by a leader, with its whole log. Its earlier appends carry prefixes of that log.
    Append {
        term: Term,
        from: Id,
        log: Log,
        commit: Index,
    },
    Ack {
        term: Term,
        from: Id,
        to: Id,
        matched: Index,
    },
    /// Broadcast by a leader to confirm its leadership for one read.
    ConfirmRequest { term: Term, from: Id, read: u8 },
    ConfirmResponse {
        term: Term,
        from: Id,
        to: Id,
        read: u8,
    },
    /// Broadcast by a replica that may have lost entries, to find the leader.
    Probe { from: Id, nonce: u8 },
    ProbeResponse {
        term: Term,
        to: Id,
        nonce: u8,
        last: Index,
    },
}

/// The status of a strong read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Read {
    Unsent,
    /// Waiting for confirmations at a leader, which has recorded its commit index.
    Waiting {
        leader: Id,
        term: Term,
        index: Index,
        confirmed_by: ReplicaSet,
    },
    /// Confirmed: any replica that has applied `index` may serve the read.
    Ready {
        index: Index,
    },
    /// The leader was deposed, so the read never completes.
    Lost,
    Done,
}

/// Ghost state: observations that the properties use, and that no replica can read.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Observations {
    /// The longest log that any replica has considered committed.
    pub committed: Log,
    /// Whether two replicas have committed different entries at the same index.
    pub diverged: bool,
    /// The leaders of each term.
    pub leaders: [ReplicaSet; 8],
    /// The peak number of replicas that were lossy at the same time (rule 9). The safety properties must hold while it is
    /// at most 1. Acknowledged writes must also survive while it is less than W.
    pub max_lossy: u8,
    pub linearizable: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct State {
    pub replicas: [Replica; REPLICAS as usize],
    /// The sent messages, sorted. Delivery does not remove a message, which models loss, delay, duplication and reordering.
    pub network: Vec<Message>,
    pub reads: [Read; 2],
    pub history: History,
    /// The initial configuration, and the target of a change.
    pub configs: [Config; 2],
    pub process_crashes: u8,
    pub machine_crashes: u8,
    pub observed: Observations,
}

impl Replica {
    pub fn leads(&self, term: Term) -> bool {
        self.role == Role::Leader && self.ballot.term == term
    }

    /// Whether an entry of the current term is committed. Until then, a leader serves no strong reads and changes no
    /// configuration (rule 3).
    pub fn has_committed_in_its_term(&self) -> bool {
        self.log.term_at(self.commit) == self.ballot.term
    }

    /// Returns the replica with this log, fully stored and synced.
    pub fn with_log(mut self, log: Log) -> Self {
        self.log = log;
        self.stored_index = log.last_index();
        self.synced_index = self.stored_index;
        self
    }

    pub fn in_term(mut self, term: Term, vote: Option<Id>) -> Self {
        self.ballot = Ballot { term, vote };
        self.durable_ballot = self.ballot;
        self
    }
}

impl State {
    /// The initial state: three empty followers in term 0.
    pub fn new(configs: [Config; 2]) -> Self {
        Self {
            replicas: Default::default(),
            network: Vec::new(),
            reads: [Read::Unsent; 2],
            history: History::default(),
            configs,
            process_crashes: 0,
            machine_crashes: 0,
            observed: Observations {
                committed: Log::EMPTY,
                diverged: false,
                leaders: [ReplicaSet::default(); 8],
                max_lossy: 0,
                linearizable: true,
            },
        }
    }

    pub fn replica(&self, id: Id) -> &Replica {
        &self.replicas[usize::from(id)]
    }

    pub fn replica_mut(&mut self, id: Id) -> &mut Replica {
        &mut self.replicas[usize::from(id)]
    }

    /// The configuration in effect for a replica with this log.
    pub fn config_for_log(&self, log: Log) -> ActiveConfig {
        let [old, new] = self.configs;
        let (first, second) = match last_change(log) {
            None => (old, None),
            Some((_, Payload::EnterJoint)) => (old, Some(new)),
            Some(_) => (new, None),
        };
        ActiveConfig { first, second }
    }

    pub fn send(&mut self, message: Message) {
        if let Err(at) = self.network.binary_search(&message) {
            self.network.insert(at, message);
        }
    }

    /// Broadcasts a leader's log. Each replica may receive any prefix of it, or nothing.
    pub fn send_append(&mut self, id: Id) {
        let leader = self.replica(id);
        self.send(Message::Append {
            term: leader.ballot.term,
            from: id,
            log: leader.log,
            commit: leader.commit,
        });
    }

    /// The leader of the highest term that any replica has reached, if that term has one.
    pub fn newest_leader(&self) -> Option<&Replica> {
        let newest = self.replicas.iter().map(|r| r.ballot.term).max()?;
        self.replicas.iter().find(|r| r.leads(newest))
    }
}

/// The last entry of `log` that changes the configuration.
pub fn last_change(log: Log) -> Option<(Index, Payload)> {
    (1..=log.last_index()).rev().find_map(|index| {
        let payload = log.get(index)?.payload;
        matches!(payload, Payload::EnterJoint | Payload::LeaveJoint).then_some((index, payload))
    })
}
