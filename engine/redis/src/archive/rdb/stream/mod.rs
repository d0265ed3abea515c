//! Streams in Redis's formats. A stream is read in bounded [`Piece`]s, each of which can be restored by commands.
//!
//! An RDB value stores the entries in listpacks, then the counters, then the groups. Each group lists its pending entries,
//! and then its consumers with the IDs that they own.

pub(crate) mod commands;
mod decode;
mod dummy_entries;
pub(crate) mod encode;
mod entries;
mod id;
mod logged;
mod pending;
#[cfg(test)]
mod tests;

use bytes::Bytes;

pub use super::listpack::BackLength;
pub use commands::restored_ids;
pub(super) use decode::Decoder;
pub use dummy_entries::DummyEntries;
pub(crate) use entries::{MAX_BLOCK_BYTES, MAX_BLOCK_ENTRIES, block_len};
pub use id::Id;
pub use logged::rewrite_logged;

/// An entry of a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The entry's ID.
    pub id: Id,
    /// Alternating field names and values. A field may occur more than once.
    pub fields: Vec<Bytes>,
}

/// A stream's counters, which also account for deleted and trimmed entries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// The last generated ID. New entries must have a higher one.
    pub last_id: Id,
    /// The highest ID that XDEL has removed, or 0-0.
    pub max_deleted_id: Id,
    /// The number of entries that were ever added.
    pub entries_added: i64,
}

/// The read position of a consumer group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Position {
    /// The last delivered ID.
    pub last_id: Id,
    /// The number of entries ever added up to `last_id`, if known.
    pub entries_read: Option<i64>,
}

/// A pending entry: delivered but not yet acknowledged. The entry itself may have been deleted since.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Delivery {
    /// The entry's ID.
    pub id: Id,
    /// The time of the last delivery, in Unix milliseconds.
    pub time_ms: u64,
    /// The number of deliveries.
    pub count: i64,
}

/// A consumer's last seen and last active times, in Unix milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ConsumerTimes {
    /// The time of the last attempt to read or claim.
    pub seen_ms: u64,
    /// The last time that an entry became pending for the consumer.
    pub active_ms: Option<u64>,
}

impl ConsumerTimes {
    /// Returns the times after an attempt to read or claim at `now_ms`. `is_active` is whether it made any entry pending.
    pub fn at(now_ms: u64, is_active: bool) -> Self {
        Self {
            seen_ms: now_ms,
            active_ms: is_active.then_some(now_ms),
        }
    }
}

/// A bounded part of a stream. Entries come first, then the counters, then each group with its consumers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Piece {
    /// Entries with IDs above those of all earlier pieces.
    Entries(Vec<Entry>),
    /// The counters, which follow the last entry.
    Counters {
        /// The stream's counters.
        counters: Counters,
        /// Whether the stream has no entries.
        is_empty: bool,
    },
    /// A consumer group.
    Group {
        /// The group's name.
        name: Bytes,
        /// The group's read position.
        position: Position,
    },
    /// A consumer. A long list of pending entries is split over several pieces.
    Consumer {
        /// The name of the consumer's group.
        group: Bytes,
        /// The consumer's name.
        name: Bytes,
        /// The consumer's last seen and last active times.
        activity: ConsumerTimes,
        /// A part of the consumer's pending entries.
        pending: Vec<Delivery>,
    },
    /// Deletes the [dummy entries](DummyEntries) that follow the first real entry.
    Delete {
        /// The IDs to delete.
        ids: Vec<Id>,
        /// The counters to set after the deletion.
        counters: Counters,
    },
    /// Trims the [dummy entries](DummyEntries) that precede the first real entry.
    Trim {
        /// The number of entries to keep.
        len: u64,
        /// The counters to set after the trim.
        counters: Counters,
    },
}

impl Counters {
    /// Returns the number of entries ever added up to `id`, in a stream of `len` entries that starts at `first_id`. It can
    /// be derived only at either end of the stream, and at the start only if no later entry was deleted.
    pub(crate) fn entries_added_through(&self, id: Id, first_id: Id, len: u64) -> Option<i64> {
        if self.entries_added == 0 || id == self.last_id || (len == 0 && id < self.last_id) {
            return Some(self.entries_added);
        }
        let has_gaps = self.max_deleted_id != Id::MIN && self.max_deleted_id >= first_id;
        if has_gaps || id > first_id || id > self.last_id {
            return None;
        }
        let trimmed = self.entries_added.saturating_sub_unsigned(len);
        Some(trimmed.saturating_add(i64::from(id == first_id)))
    }
}
