//! Structured trace events of the replication protocol, with stable names.
//!
//! EXPLAIN, the tests and the demo's animation read these events, so existing fields must not change.

use serde::Serialize;

use super::ids::{Index, LogId, NodeId, RequestId, Term};

/// A protocol event at one replica.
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
    /// A replica started a pre-vote.
    PreVote {
        /// The term that the replica would campaign in.
        term: Term,
    },
    /// A replica started an election.
    Campaign {
        /// The term of the election.
        term: Term,
    },
    /// A vote was granted.
    Voted {
        /// The term of the election.
        term: Term,
        /// The node that received the vote.
        candidate: NodeId,
    },
    /// A replica became the leader.
    Elected {
        /// The new leader's term.
        term: Term,
        /// The leader's last entry when it was elected.
        last: LogId,
        /// Whether the election needed votes of replicas that may have lost entries. If so, up to a second of writes may be
        /// lost.
        #[serde(rename = "by_flagged")]
        by_lossy_votes: bool,
    },
    /// A leader stepped down.
    SteppedDown {
        /// The term in which the replica was the leader.
        term: Term,
        /// The reason for stepping down.
        #[serde(rename = "why")]
        reason: &'static str,
    },
    /// An entry was appended.
    Appended {
        /// The entry's term and index.
        at: LogId,
        /// The client request that proposed the entry; set only on the leader.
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
        /// The last entry that the follower has stored.
        upto: Index,
    },
    /// Entries are committed.
    Committed {
        /// The last committed entry.
        upto: LogId,
    },
    /// Entries are applied.
    Applied {
        /// The last applied entry.
        upto: LogId,
    },
    /// The log was truncated.
    Truncated {
        /// The first entry that was removed.
        from: Index,
    },
    /// The leader confirmed a read index.
    Confirmed {
        /// The number of the heartbeat round that confirmed the leadership.
        round: u64,
        /// The read index.
        index: Index,
    },
    /// The replica's members or quorums changed, possibly to a joint configuration.
    #[serde(rename = "configured")]
    ConfigChanged {
        /// The index of the configuration entry.
        at: Index,
        /// The voters.
        voters: Vec<NodeId>,
        /// The outgoing voters of a joint configuration.
        outgoing: Vec<NodeId>,
        /// The learners.
        learners: Vec<NodeId>,
    },
    /// A snapshot is being sent.
    SnapshotStarted {
        /// The recipient.
        to: NodeId,
        /// The last entry that the snapshot covers.
        at: LogId,
    },
    /// A snapshot replaced the replica's state.
    SnapshotInstalled {
        /// The last entry that the snapshot covers.
        at: LogId,
    },
    /// This replica may have lost entries that it had stored.
    #[serde(rename = "amnesiac")]
    LossFlagSet,
    /// A follower is missing entries that it had reported as stored, and has not detected the loss.
    EntriesLost {
        /// The follower's node.
        node: NodeId,
    },
    /// This replica has caught up with a leader, after possibly losing entries, and counts towards quorums again.
    #[serde(rename = "remembered")]
    LossFlagCleared,
    /// This replica's state differs from the leader's log; entries were written to the lost-writes file.
    Diverged {
        /// The last entry that the two logs have in common.
        #[serde(rename = "behind")]
        last_common: LogId,
        /// The number of lost entries.
        entries: u64,
    },
    /// An operator made this replica the range's only member. Later entries on the other replicas are lost.
    Recovered {
        /// This replica's last entry.
        #[serde(rename = "behind")]
        last: LogId,
    },
    /// A replica's state differs from the others' at the same index, and will be replaced.
    Mismatch {
        /// The node of the mismatched replica.
        node: NodeId,
        /// The index at which the states were compared.
        at: Index,
    },
    /// All replicas responded to a scrub, but no state has a majority. The correct state is unknown, so no replica is
    /// replaced.
    #[serde(rename = "undecided")]
    ScrubInconclusive {
        /// The index at which the states were compared.
        at: Index,
    },
    /// This replica is no longer a member.
    Destroyed,
}
