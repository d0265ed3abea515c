//! Messages between the replicas of a range.
//!
//! Messages may be lost, duplicated, delayed and reordered; each can be handled independently. A node merges its messages
//! for the same peer into one packet.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::entry::Entry;
use super::ids::{Index, LogId, RangeId, Term};
use super::membership::{Configuration, Member};

/// A message between two replicas of a range.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    /// The range of both replicas.
    pub range: RangeId,
    /// The sender.
    pub from: Member,
    /// The recipient. An earlier or later replica of the range on the same node ignores the message.
    pub to: Member,
    /// The sender's term; in a pre-vote, the term that the sender would campaign in.
    pub term: Term,
    /// The message's type and payload.
    pub body: Body,
}

impl Message {
    /// Returns the `Destroyed` response on behalf of a destroyed recipient, if this is a leader's append or snapshot part.
    pub fn response_if_destroyed(&self) -> Option<Self> {
        self.body.is_from_leader().then(|| Self {
            range: self.range,
            from: self.to,
            to: self.from,
            term: 0,
            body: Body::Destroyed,
        })
    }
}

/// The type and payload of a message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Body {
    /// Requests a pre-vote, which checks whether the recipient would vote for the sender.
    PreVote {
        /// The candidate's last entry.
        last: LogId,
    },
    /// Requests a vote.
    Vote {
        /// The candidate's last entry.
        last: LogId,
        /// The leader requested this election, so a live leader is no reason to deny the vote.
        handover: bool,
    },
    /// The response to a vote or pre-vote request.
    VoteResponse {
        /// The term of the request.
        request_term: Term,
        /// Whether the request was a pre-vote.
        is_pre_vote: bool,
        /// Whether the vote is granted.
        granted: bool,
        /// The voter may have lost entries, so its vote counts only if all replicas vote.
        may_have_lost_entries: bool,
    },
    /// The leader's entries, or its heartbeat.
    Append(Append),
    /// A follower's response to an append.
    Report(FollowerReport),
    /// A part of a snapshot.
    SnapshotPart(Box<SnapshotPart>),
    /// A follower's progress in receiving a snapshot.
    PartStored {
        /// The snapshot's id.
        id: u64,
        /// The part that the follower needs next.
        next: u64,
    },
    /// Transfers leadership: the recipient should campaign immediately.
    Handover,
    /// Requests a read index from the leader.
    ReadIndexRequest {
        /// Identifies the request.
        token: u64,
        /// The minimum number of confirming replicas; cannot lower the configured quorum.
        min_replicas: u8,
    },
    /// The leader's response: the read may be served once the log is applied up to this index.
    ReadIndexResponse {
        /// The request's token.
        token: u64,
        /// The read index, or `None` if the sender is not the leader.
        index: Option<Index>,
    },
    /// Queries whether the sender, which has no contact with a leader, is still a member.
    Probe {
        /// Whether a follower forwarded the probe to the leader, because it could not determine the sender's membership.
        forwarded: bool,
    },
    /// The recipient is no longer a member: a committed configuration excludes it.
    Removed {
        /// The index of that configuration's entry, paired with the term of the last entry that is certain to survive a
        /// failover.
        at: LogId,
    },
    /// The addressed replica has been destroyed permanently.
    Destroyed,
    /// Requests the digest of the recipient's state at exactly this applied index.
    Scrub {
        /// The applied index at which to compute the digest.
        at: Index,
    },
    /// The response to `Scrub`.
    ScrubResponse {
        /// The applied index at which the digest was computed.
        at: Index,
        /// The digest of the sender's state.
        digest: u64,
    },
    /// A scrub found that the recipient's state has diverged, so a snapshot must replace it.
    Replace {
        /// The index at which the divergence was detected.
        at: Index,
    },
    /// The time of the range's clock, as reported by the leader. Requires semantics version 4.
    Clock {
        /// Milliseconds since the Unix epoch.
        time_ms: u64,
        /// The index of the leader's last entry at that time.
        last: Index,
    },
    /// Like `Scrub`, but for a span of keys. This and the following variants require semantics version 4.
    ScrubSpan {
        /// The applied index at which to compute the digest.
        at: Index,
        /// The keys to cover.
        span: ScrubSpan,
    },
    /// Announces the leader's commit index when no append is due to carry it. Has no response.
    Committed {
        /// The commit index.
        upto: Index,
    },
    /// Like `ReadIndexRequest`, from a replica that is not lossy. The request also counts as the sender's confirmation of
    /// the leader.
    ConfirmingIndexRequest {
        /// Identifies the request.
        token: u64,
        /// The minimum number of confirming replicas; cannot lower the configured quorum.
        min_replicas: u8,
    },
    /// The response to `Handover` from a node that is shutting down.
    HandoverDeclined,
}

/// The keys that a scrub compares.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScrubSpan {
    /// The first internal key, without the range prefix.
    pub from: Bytes,
    /// The size limit: the span ends with the record that reaches it.
    pub max_bytes: u64,
}

impl ScrubSpan {
    /// The whole range.
    pub const ALL: Self = Self {
        from: Bytes::new(),
        max_bytes: u64::MAX,
    };
}

/// Entries or a heartbeat for a follower (Raft's `AppendEntries`).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Append {
    /// The entry that precedes `entries`. The follower's log must match up to this entry.
    pub prev: LogId,
    /// The entries; none in a heartbeat.
    #[serde(with = "super::entry")]
    pub entries: Vec<Arc<Entry>>,
    /// The leader's commit index.
    pub commit: Index,
    /// The leadership confirmation round that the response counts towards.
    pub round: u64,
    /// Set for a lossy follower: the follower's nonce, and the leader's last index when the nonce was first echoed. The
    /// follower counts towards quorums again once it has stored the log up to that index (rule 9).
    pub nonce: Option<(u64, Index)>,
    /// The first entry of each recent term in the leader's log, oldest first.
    pub terms: Vec<LogId>,
}

impl Append {
    /// Whether the entries' indexes follow `prev` without a gap.
    pub(super) fn is_consecutive(&self) -> bool {
        let mut index = self.prev.index;
        self.entries.iter().all(|entry| {
            std::mem::replace(&mut index, entry.index).checked_add(1) == Some(entry.index)
        })
    }
}

/// A follower's replication progress, sent in response to appends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FollowerReport {
    /// The index up to which the follower has stored the leader's log.
    pub stored: Index,
    /// Set if the follower's log lacks the append's `prev` entry.
    pub mismatch: Option<LogMismatch>,
    /// The follower's applied index.
    pub applied: Index,
    /// The leadership confirmation round, echoed from the append.
    pub round: u64,
    /// Set while the follower may have lost entries, in which case `stored` counts towards no quorum.
    pub nonce: Option<u64>,
    /// The follower's wall clock, in milliseconds since the Unix epoch.
    pub wall_ms: u64,
    /// The follower's store currently rejects writes, so the leader must not send entries.
    pub is_read_only: bool,
}

/// A follower's rejection of an append, with a hint of where to resume.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogMismatch {
    /// The index of the `prev` entry that was not found.
    pub prev_index: Index,
    /// The highest index at which the logs may still match.
    pub match_hint: Index,
    /// Whether the follower can only catch up from a snapshot.
    pub needs_snapshot: bool,
}

/// The metadata of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotHeader {
    /// The snapshot's id, unique within its leader.
    pub id: u64,
    /// The last applied entry in the snapshot.
    pub at: LogId,
    /// The timestamp of the entry `at`.
    pub time_ms: u64,
    /// The latest configuration at or before `at`.
    pub configuration: Configuration,
    /// The index of the configuration's entry.
    pub config_index: Index,
}

/// A part of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotPart {
    /// The metadata of the snapshot.
    pub head: SnapshotHeader,
    /// The part's sequence number, starting at 0.
    pub number: u64,
    /// Whether this is the snapshot's last part.
    pub last: bool,
    /// Keys and values, in the store's encoding.
    pub bytes: Bytes,
    /// The first entry of each recent term in the leader's log, oldest first.
    pub terms: Vec<LogId>,
}

impl Body {
    /// Whether this is an append or a snapshot part, by which a recipient recognises its leader.
    pub(super) fn is_from_leader(&self) -> bool {
        matches!(self, Self::Append(_) | Self::SnapshotPart(_))
    }

    /// A stable name, for traces.
    pub fn name(&self) -> &'static str {
        match self {
            Self::PreVote { .. } => "pre-vote",
            Self::Vote { .. } => "vote",
            Self::VoteResponse { .. } => "ballot",
            Self::Append(append) if append.entries.is_empty() => "heartbeat",
            Self::Append(_) => "append",
            Self::Report(_) => "report",
            Self::SnapshotPart(_) => "chunk",
            Self::PartStored { .. } => "chunk-stored",
            Self::Handover => "handover",
            Self::HandoverDeclined => "handover-declined",
            Self::ReadIndexRequest { .. } | Self::ConfirmingIndexRequest { .. } => "ask-index",
            Self::ReadIndexResponse { .. } => "read-index",
            Self::Probe { .. } => "knock",
            Self::Removed { .. } => "removed",
            Self::Destroyed => "gone",
            Self::Scrub { .. } | Self::ScrubSpan { .. } => "scrub",
            Self::Committed { .. } => "committed",
            Self::ScrubResponse { .. } => "digested",
            Self::Replace { .. } => "replace",
            Self::Clock { .. } => "clock",
        }
    }
}
