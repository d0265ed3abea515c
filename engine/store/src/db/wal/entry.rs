//! The entry type of a range's log, used everywhere from the connection to replay.

use bytes::Bytes;

use crate::log::{LogKind, LogRecord, ReplayedRecord};

/// The kind and payload of a log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    /// A no-op that begins a term, or advances the log's clock.
    NoOp,
    /// A command or a batch. The payload is never empty.
    Command(Bytes),
    /// A change of members or quorums, encoded by the ring. It does not change the stored data.
    Configuration(Bytes),
}

/// An entry of a range's log. An embedded store is one range, whose term is always 1.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The term in which the entry was appended.
    pub term: u64,
    /// The entry's index in the range's log, starting at 1.
    pub index: u64,
    /// The timestamp in milliseconds since the Unix epoch. It is never earlier than the previous entry's.
    pub time_ms: u64,
    /// The random seed for applying the entry.
    pub seed: u64,
    /// The entry's kind and payload.
    pub content: Content,
}

impl Entry {
    /// Returns the payload as stored in the WAL.
    pub fn payload(&self) -> &Bytes {
        static EMPTY: Bytes = Bytes::new();
        match &self.content {
            Content::NoOp => &EMPTY,
            Content::Command(payload) | Content::Configuration(payload) => payload,
        }
    }

    pub(crate) fn record(&self, range: u32) -> LogRecord<'_> {
        LogRecord {
            kind: match self.content {
                Content::Configuration(_) => LogKind::Config,
                Content::NoOp | Content::Command(_) => LogKind::Entry,
            },
            range,
            term: self.term,
            index: self.index,
            time_ms: self.time_ms,
            seed: self.seed,
            payload: self.payload(),
        }
    }

    /// Converts a replayed record, which must contain an entry.
    pub(crate) fn from_record(record: &ReplayedRecord) -> Self {
        let payload = &record.payload;
        Self {
            term: record.term,
            index: record.index,
            time_ms: record.time_ms,
            seed: record.seed,
            content: match record.kind {
                LogKind::Config => Content::Configuration(payload.clone()),
                _ if payload.is_empty() => Content::NoOp,
                _ => Content::Command(payload.clone()),
            },
        }
    }
}
