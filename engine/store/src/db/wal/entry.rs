//! An entry of a range's log: the same type from the connection to the replay.

use bytes::Bytes;

use crate::log::{LogKind, LogRecord, Replayed};

/// What an entry is for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    /// The beginning of a term, or a tick of the log's clock.
    Empty,
    /// A command or a batch, never empty.
    Command(Bytes),
    /// New members or quorums, as the ring encodes them. It does not change the state.
    Configuration(Bytes),
}

/// An entry of a range's log. An embedded store is one range, whose term is always 1.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The term it was appended in.
    pub term: u64,
    /// Its place in the range's log; the first is 1.
    pub index: u64,
    /// Its time, in milliseconds since the Unix epoch; never before that of the entry before it.
    pub time_ms: u64,
    /// Its randomness.
    pub seed: u64,
    /// What it carries.
    pub content: Content,
}

impl Entry {
    /// What it carries, as the log has it.
    pub fn payload(&self) -> &Bytes {
        static NONE: Bytes = Bytes::new();
        match &self.content {
            Content::Empty => &NONE,
            Content::Command(payload) | Content::Configuration(payload) => payload,
        }
    }

    /// Its record in the log.
    pub(crate) fn record(&self, range: u32) -> LogRecord<'_> {
        LogRecord {
            kind: match self.content {
                Content::Configuration(_) => LogKind::Config,
                Content::Empty | Content::Command(_) => LogKind::Entry,
            },
            range,
            term: self.term,
            index: self.index,
            time_ms: self.time_ms,
            seed: self.seed,
            payload: self.payload(),
        }
    }

    /// The entry that a record holds, if it is one of an entry.
    pub(crate) fn of_record(record: &Replayed) -> Self {
        let payload = &record.payload;
        Self {
            term: record.term,
            index: record.index,
            time_ms: record.time_ms,
            seed: record.seed,
            content: match record.kind {
                LogKind::Config => Content::Configuration(payload.clone()),
                _ if payload.is_empty() => Content::Empty,
                _ => Content::Command(payload.clone()),
            },
        }
    }
}
