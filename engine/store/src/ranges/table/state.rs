//! The in-memory state of one range.

use std::sync::Arc;

use bytes::Bytes;

use super::log_index::LogIndex;
use super::record::{DESTROYED, ExtraFields};
use crate::Result;
use crate::db::Entry;
use crate::lsm::manifest::RangeRecord;
use crate::ranges::{Counts, EntryMeta, Span, StoredHardState, StoredRange};
use crate::sorted::Queue;

/// A range's row in the range table.
#[derive(Clone, Default)]
pub(super) struct RangeState {
    pub node: u64,
    pub incarnation: u128,
    pub destroyed: bool,
    /// The number of times that the range was replaced since the store was opened.
    pub generation: u64,
    pub hard_state: StoredHardState,
    /// The sequence number of a replacement in progress. Until it ends, the range's entries must not be re-logged: the
    /// copies would land after the position up to which replay skips them.
    pub replacing_seq: Option<u64>,
    /// The span in which the hash table may have stale records, after the range was destroyed.
    pub stale_span: Option<Span>,
    /// The sequence number of the last range delete over all the range's keys since the store was opened.
    pub deleted_at: u64,
    /// The range's WAL records up to this position are void, and replay skips them.
    pub void_upto: u64,
    pub config: (u64, Bytes),
    pub applied: EntryMeta,
    /// The last entry that is known to have been committed when the store was opened.
    pub committed: EntryMeta,
    /// Whether this node is the only voter, so that all the range's logged entries are committed. Valid during replay.
    pub is_sole_voter: bool,
    /// The last entry that changed the range's keys. After opening or installing a snapshot that is unknown, and the last
    /// applied entry is used. Two replicas with the same value have the same keys.
    pub last_change: EntryMeta,
    pub counts: Counts,
    /// The last index flushed to SSTables.
    pub flushed_index: u64,
    /// The logged entries that a flush may have to log again, by index: those that are not applied, and those that were
    /// applied after the freeze of a memtable that is not yet flushed.
    pub cached_entries: Queue<CachedEntry>,
    pub log_index: LogIndex,
}

/// An entry, and the WAL position after its record.
#[derive(Clone)]
pub(super) struct CachedEntry {
    pub position: u64,
    pub entry: Arc<Entry>,
}

impl RangeState {
    /// Caches an entry, and drops any conflicting entries that it replaces.
    pub fn cache_entry(&mut self, entry: Arc<Entry>, position: u64) {
        if self.conflicts_with(&entry) {
            self.truncate(entry.index);
        }
        if entry.index > self.flushed_index {
            self.cached_entries
                .insert(entry.index, CachedEntry { position, entry });
        }
    }

    pub fn last_cached(&self) -> Option<u64> {
        self.cached_entries
            .iter()
            .next_back()
            .map(|(index, _)| index)
    }

    /// Discards the entries at or after index `from`.
    pub fn truncate(&mut self, from: u64) {
        self.cached_entries.retain(|index, _| index < from);
        self.log_index.truncate(from);
    }

    /// Drops an applied entry from the cache, unless its record is at or before `frozen_upto`: that part of the WAL may be
    /// removed before the entry's memtable is flushed.
    pub fn release_entry(&mut self, index: u64, frozen_upto: u64) {
        let is_releasable = |cached: &CachedEntry| cached.position > frozen_upto;
        if self.cached_entries.get(index).is_some_and(is_releasable) {
            self.cached_entries.remove(index);
        }
    }

    /// Checks invariants in constant time, so that it can run after every entry.
    pub fn debug_check(&self) {
        debug_assert!(
            self.flushed_index <= self.applied.index,
            "only applied entries are flushed"
        );
        debug_assert!(self.last_change.index <= self.applied.index);
    }

    /// Whether the cache has an entry with the same index as `entry` but a different term.
    pub fn conflicts_with(&self, entry: &Entry) -> bool {
        let existing = self.cached_entries.get(entry.index);
        existing.is_some_and(|cached| cached.entry.term != entry.term)
    }

    /// Whether any key of the range may have been written.
    pub fn may_have_keys(&self) -> bool {
        self.applied.index > 0
    }

    pub fn record(&self, range: u32) -> RangeRecord {
        let extra = ExtraFields {
            node: self.node,
            hard_state_version: self.hard_state.version,
            void_upto: self.void_upto,
            with_deadline: self.counts.with_deadline,
            config_index: self.config.0,
            configuration: self.config.1.clone(),
        };
        RangeRecord {
            range,
            term: self.hard_state.term,
            vote: self.hard_state.vote,
            configuration: extra.encode(),
            applied_index: self.applied.index,
            applied_term: self.applied.term,
            applied_time_ms: self.applied.time_ms,
            log_start_index: self.applied.index + 1,
            incarnation: self.incarnation,
            key_count: self.counts.keys,
            flags: self.hard_state.flags | if self.destroyed { DESTROYED } else { 0 },
        }
    }

    pub fn from_record(record: &RangeRecord) -> Result<Self> {
        let extra = ExtraFields::decode(&record.configuration)?;
        let applied = EntryMeta {
            term: record.applied_term,
            index: record.applied_index,
            time_ms: record.applied_time_ms,
        };
        Ok(Self {
            node: extra.node,
            incarnation: record.incarnation,
            destroyed: record.flags & DESTROYED != 0,
            hard_state: StoredHardState::from_manifest(record, &extra),
            void_upto: extra.void_upto,
            config: (extra.config_index, extra.configuration),
            applied,
            committed: applied,
            last_change: applied,
            counts: Counts {
                keys: record.key_count,
                with_deadline: extra.with_deadline,
            },
            flushed_index: record.applied_index,
            ..Self::default()
        })
    }

    pub fn to_stored(&self, range: u32) -> StoredRange {
        let unapplied =
            (self.cached_entries.iter()).filter(|(index, _)| *index > self.applied.index);
        let entries = unapplied.map(|(_, cached)| Arc::clone(&cached.entry));
        StoredRange {
            range,
            node: self.node,
            incarnation: self.incarnation,
            destroyed: self.destroyed,
            hard_state: self.hard_state,
            config: self.config.clone(),
            applied: self.applied,
            entries: entries.collect(),
        }
    }
}
