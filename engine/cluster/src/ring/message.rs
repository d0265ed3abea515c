//! Messages between the replicas of a range.
//!
//! Messages may be lost, duplicated, delayed and reordered; each can be handled by itself. A node merges its messages
//! for another node into one packet.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::entry::Entry;
use super::ids::{Index, LogId, RangeId, Term};
use super::membership::{Configuration, Member};

/// A message between two replicas of a range.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    /// The range.
    pub range: RangeId,
    /// The sender.
    pub from: Member,
    /// The recipient: another incarnation ignores the message.
    pub to: Member,
    /// The sender's term; in a pre-vote, the term that it would campaign in.
    pub term: Term,
    /// Its content.
    pub body: Body,
}

impl Message {
    /// The answer to a leader that sends to a replica which is gone for good, on behalf of that replica.
    pub fn answer_of_one_gone(&self) -> Option<Self> {
        matches!(self.body, Body::Append(_) | Body::Chunk(_)).then(|| Self {
            range: self.range,
            from: self.to,
            to: self.from,
            term: 0,
            body: Body::Gone,
        })
    }
}

/// The content of a message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Body {
    /// Asks whether the recipient would vote for the sender.
    PreVote {
        /// The candidate's last entry.
        last: LogId,
    },
    /// Asks for a vote.
    Vote {
        /// The candidate's last entry.
        last: LogId,
        /// The leader has asked for the election, so that hearing a leader is no reason to refuse.
        handover: bool,
    },
    /// The answer to a vote or a pre-vote.
    Ballot {
        /// The term that was asked about.
        asked: Term,
        /// Whether it was a pre-vote.
        pre: bool,
        /// Whether the vote is given.
        granted: bool,
        /// The voter may have forgotten entries: its vote counts only if all replicas vote.
        flagged: bool,
    },
    /// The leader's entries, or its heartbeat.
    Append(Append),
    /// A follower's answer to an append.
    Report(Report),
    /// A part of a snapshot.
    Chunk(Box<Chunk>),
    /// How far a follower is with a snapshot.
    ChunkStored {
        /// The snapshot.
        id: u64,
        /// The part that it wants next.
        next: u64,
    },
    /// Asks the recipient to campaign now, and to become the leader.
    Handover,
    /// Asks the leader for an index to read at.
    AskIndex {
        /// Identifies the question.
        token: u64,
        /// Replicas that must confirm; never fewer than the quorums ask for.
        at_least: u8,
    },
    /// The answer: the read may be answered once everything up to this index is applied.
    ReadIndex {
        /// The question's token.
        token: u64,
        /// The index, or `None` if this is not the leader.
        index: Option<Index>,
    },
    /// Asks whether the sender, which hears no leader, is still a member.
    Probe {
        /// Whether a follower, which could not tell, has passed it on to the leader.
        passed_on: bool,
    },
    /// The recipient is not a member any more: this configuration entry is committed and leaves it out.
    Removed {
        /// The entry's index, in the term of what is committed.
        at: LogId,
    },
    /// The addressed replica is gone for good.
    Gone,
    /// Asks for the digest of the recipient's state with this entry applied, and nothing after it.
    Scrub {
        /// The entry's index.
        at: Index,
    },
    /// The answer to `Scrub`.
    Digested {
        /// The entry's index.
        at: Index,
        /// The digest.
        digest: u64,
    },
    /// The recipient's state was not what it should have been: it has to take a snapshot.
    Replace {
        /// The index of the entry that showed it.
        at: Index,
    },
    /// The leader reports the range's clock. Sent under semantics 4 and later only.
    Clock {
        /// Milliseconds since the Unix epoch.
        time_ms: u64,
        /// The index of the leader's last entry at that time.
        last: Index,
    },
    /// As `Scrub`, for some of the keys. This and the following need semantics 4.
    ScrubSpan {
        /// The entry's index.
        at: Index,
        /// The keys.
        span: ScrubSpan,
    },
    /// The leader's commit index, where no append is due to carry it. It is not answered.
    Committed {
        /// The index.
        upto: Index,
    },
    /// As `AskIndex`, from a replica that counts: the question itself confirms the leader.
    ConfirmIndex {
        /// Identifies the question.
        token: u64,
        /// Replicas that must confirm; never fewer than the quorums ask for.
        at_least: u8,
    },
    /// The answer to `Handover` from a node that is shutting down.
    HandoverDeclined,
}

/// The keys that a scrub compares.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScrubSpan {
    /// The first internal key, without the range.
    pub from: Bytes,
    /// The span ends with the record that reaches this size.
    pub max_bytes: u64,
}

impl ScrubSpan {
    /// The whole range.
    pub const ALL: Self = Self {
        from: Bytes::new(),
        max_bytes: u64::MAX,
    };
}

/// Entries for a follower.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Append {
    /// The entry before the first; the logs must be equal up to it.
    pub before: LogId,
    /// The entries; none in a heartbeat.
    #[serde(with = "super::entry")]
    pub entries: Vec<Arc<Entry>>,
    /// The leader's commit index.
    pub commit: Index,
    /// The round of confirmations that the answer counts for.
    pub round: u64,
    /// The follower's nonce, and the leader's last index when it was answered.
    pub nonce: Option<(u64, Index)>,
    /// Where each of the last terms began in the leader's log, the newest last.
    pub terms: Vec<LogId>,
}

impl Append {
    /// Whether the indexes of the entries continue that of `before` without a gap.
    pub(super) fn is_consecutive(&self) -> bool {
        let mut index = self.before.index;
        self.entries.iter().all(|entry| {
            std::mem::replace(&mut index, entry.index).checked_add(1) == Some(entry.index)
        })
    }
}

/// What a follower holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The index up to which it has stored the leader's log.
    pub stored: Index,
    /// Set if the append's `before` was not found: where to continue.
    pub missing: Option<Missing>,
    /// The index up to which it has applied.
    pub applied: Index,
    /// The append's round.
    pub round: u64,
    /// Set while it may have forgotten entries: what it has stored does not count.
    pub nonce: Option<u64>,
    /// Its clock, in milliseconds since the Unix epoch.
    pub wall_ms: u64,
    /// Its store accepts no writes at present: it is to be sent no entries.
    pub is_read_only: bool,
}

/// Why an append could not be taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Missing {
    /// The index of the `before` that was not found.
    pub before: Index,
    /// The index up to which the logs may agree.
    pub behind: Index,
    /// Only a snapshot helps.
    pub snapshot: bool,
}

/// What a snapshot contains.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotHead {
    /// Identifies the snapshot among the leader's.
    pub id: u64,
    /// The last entry applied in it.
    pub at: LogId,
    /// That entry's time.
    pub time_ms: u64,
    /// The newest configuration at or before it.
    pub configuration: Configuration,
    /// The index of that configuration's entry.
    pub configured_at: Index,
}

/// A part of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Chunk {
    /// The snapshot it belongs to.
    pub head: SnapshotHead,
    /// Its number among the parts, from 0.
    pub number: u64,
    /// Whether it is the last.
    pub last: bool,
    /// Keys and values, as the store encodes them.
    pub bytes: Bytes,
    /// Where each of the last terms began in the leader's log, the newest last.
    pub terms: Vec<LogId>,
}

impl Body {
    /// A stable name, for traces.
    pub fn name(&self) -> &'static str {
        match self {
            Self::PreVote { .. } => "pre-vote",
            Self::Vote { .. } => "vote",
            Self::Ballot { .. } => "ballot",
            Self::Append(append) if append.entries.is_empty() => "heartbeat",
            Self::Append(_) => "append",
            Self::Report(_) => "report",
            Self::Chunk(_) => "chunk",
            Self::ChunkStored { .. } => "chunk-stored",
            Self::Handover => "handover",
            Self::HandoverDeclined => "handover-declined",
            Self::AskIndex { .. } | Self::ConfirmIndex { .. } => "ask-index",
            Self::ReadIndex { .. } => "read-index",
            Self::Probe { .. } => "knock",
            Self::Removed { .. } => "removed",
            Self::Gone => "gone",
            Self::Scrub { .. } | Self::ScrubSpan { .. } => "scrub",
            Self::Committed { .. } => "committed",
            Self::Digested { .. } => "digested",
            Self::Replace { .. } => "replace",
            Self::Clock { .. } => "clock",
        }
    }
}
