//! Streams in Redis's formats. A stream is read in bounded [`Piece`]s, each of which can be restored by commands.
//!
//! An RDB value has the entries in listpacks, then the counters, then the groups. A group lists its pending entries,
//! and then its consumers with the IDs that each of them owns.

pub(crate) mod commands;
mod decode;
pub(crate) mod encode;
mod entries;
mod id;
mod logged;
mod pending;
mod stand_ins;
#[cfg(test)]
mod tests;

use bytes::Bytes;

pub use super::listpack::BackLength;
pub use commands::restored_ids;
pub(super) use decode::Decoder;
pub(crate) use entries::{MAX_BLOCK_BYTES, MAX_BLOCK_ENTRIES, block_len};
pub use id::Id;
pub use logged::rewrite_logged;
pub use stand_ins::StandIns;

/// An entry of a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Its ID.
    pub id: Id,
    /// Field, value, field, value, and so on. A field may occur more than once.
    pub fields: Vec<Bytes>,
}

/// What a stream records about its history, including entries that it no longer has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// New entries have higher IDs than this.
    pub last_id: Id,
    /// The highest ID that XDEL has removed, or 0-0.
    pub max_deleted_id: Id,
    /// The number of entries that were ever added.
    pub entries_added: i64,
}

/// How far a consumer group has read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Position {
    /// The last ID that was delivered.
    pub last_id: Id,
    /// The number of entries that were ever added up to that ID, if it is known.
    pub entries_read: Option<i64>,
}

/// An entry that was delivered and not yet acknowledged. The entry itself may have been deleted since.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Delivery {
    /// The entry's ID.
    pub id: Id,
    /// When it was last delivered, in milliseconds since 1970.
    pub time_ms: u64,
    /// How often it was delivered.
    pub count: i64,
}

/// The times of a consumer, in milliseconds since 1970.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Activity {
    /// When it last tried to read or claim.
    pub seen_ms: u64,
    /// When an entry last became pending for it.
    pub active_ms: Option<u64>,
}

impl Activity {
    /// An attempt to read or claim, which has or has not made entries pending.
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
    /// Entries, whose IDs are above all earlier ones.
    Entries(Vec<Entry>),
    /// The end of the entries.
    Counters {
        /// The stream's counters.
        counters: Counters,
        /// Whether there were no entries.
        is_empty: bool,
    },
    /// A consumer group.
    Group {
        /// Its name.
        name: Bytes,
        /// How far it has read.
        position: Position,
    },
    /// A consumer. One with many pending entries comes in several pieces.
    Consumer {
        /// The name of its group.
        group: Bytes,
        /// Its name.
        name: Bytes,
        /// When it was last seen and active.
        activity: Activity,
        /// Some of its pending entries.
        pending: Vec<Delivery>,
    },
    /// Deletes [stand-ins](StandIns) between or after the entries.
    Delete {
        /// Their IDs.
        ids: Vec<Id>,
        /// The counters afterwards.
        counters: Counters,
    },
    /// Removes the [stand-ins](StandIns) before the first entry.
    Trim {
        /// The number of entries that stay.
        len: u64,
        /// The counters afterwards.
        counters: Counters,
    },
}

impl Counters {
    /// The number of entries that were ever added up to `id`, in a stream of `len` entries from `first_id` on. It is
    /// known only at the ends of the stream, and at the front only if no later entry was deleted.
    pub(crate) fn added_up_to(&self, id: Id, first_id: Id, len: u64) -> Option<i64> {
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
