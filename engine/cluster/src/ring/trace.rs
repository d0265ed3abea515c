//! The ring's events for observers: structured, with stable names.
//!
//! EXPLAIN, the tests and the demo's animation read these; existing fields stay.

use serde::Serialize;

use super::ids::{Index, LogId, NodeId, RequestId, Term};

/// What happened.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "event", rename_all = "kebab-case")]
pub enum Event {
    /// A message was sent.
    Sent {
        /// The recipient.
        to: NodeId,
        /// The message's name.
        message: &'static str,
    },
    /// A replica asks whether it would be elected.
    PreVote {
        /// The term it would campaign in.
        term: Term,
    },
    /// A replica campaigns.
    Campaign {
        /// The term.
        term: Term,
    },
    /// A vote was given.
    Voted {
        /// The term.
        term: Term,
        /// The candidate.
        candidate: NodeId,
    },
    /// A replica became the leader.
    Elected {
        /// Its term.
        term: Term,
        /// Its last entry at that time.
        last: LogId,
        /// It needed votes of replicas that may have forgotten entries: up to a second's writes may be lost.
        by_flagged: bool,
    },
    /// A leader stepped down.
    SteppedDown {
        /// Its term.
        term: Term,
        /// Why.
        why: &'static str,
    },
    /// An entry was appended.
    Appended {
        /// The entry.
        at: LogId,
        /// The client's request, at the leader.
        request: Option<RequestId>,
    },
    /// An append is durable.
    Stored {
        /// The last entry stored.
        upto: Index,
    },
    /// A follower has stored entries.
    Acked {
        /// The follower.
        by: NodeId,
        /// The last entry it has stored.
        upto: Index,
    },
    /// Entries are committed.
    Committed {
        /// The last of them.
        upto: LogId,
    },
    /// Entries are applied.
    Applied {
        /// The last of them.
        upto: LogId,
    },
    /// Entries were cut off.
    Truncated {
        /// The first of them.
        from: Index,
    },
    /// A read was confirmed.
    Confirmed {
        /// The round.
        round: u64,
        /// The index it reads at.
        index: Index,
    },
    /// Members or quorums have changed here, perhaps to a joint configuration.
    Configured {
        /// The entry's index.
        at: Index,
        /// The voters.
        voters: Vec<NodeId>,
        /// The outgoing voters, while it is joint.
        outgoing: Vec<NodeId>,
        /// The learners.
        learners: Vec<NodeId>,
    },
    /// A snapshot is being sent.
    SnapshotStarted {
        /// The recipient.
        to: NodeId,
        /// The last entry in it.
        at: LogId,
    },
    /// The state was replaced.
    SnapshotInstalled {
        /// The last entry in it.
        at: LogId,
    },
    /// This replica may have forgotten entries.
    Amnesiac,
    /// A follower lacks entries that it had reported as stored, and does not know it.
    EntriesLost {
        /// The node that holds it.
        node: NodeId,
    },
    /// This replica has caught up with a leader, and counts again.
    Remembered,
    /// This replica's state differs from the leader's log; entries were written to the lost-writes file.
    Diverged {
        /// The last entry that both have.
        behind: LogId,
        /// How many entries are lost.
        entries: u64,
    },
    /// An operator has made this replica the whole range: what the others had after its last entry is lost.
    Recovered {
        /// Its last entry.
        behind: LogId,
    },
    /// A replica's state is not what the others have at the same entry; it is replaced.
    Mismatch {
        /// The node that holds it.
        node: NodeId,
        /// The entry's index.
        at: Index,
    },
    /// All replicas have answered, and no state is that of most of them: which one is right cannot be told, and none is
    /// replaced.
    Undecided {
        /// The entry's index.
        at: Index,
    },
    /// This replica is no longer a member.
    Destroyed,
}
