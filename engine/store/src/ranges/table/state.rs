//! What is kept in memory of one range.

use std::sync::Arc;

use bytes::Bytes;

use super::log_index::LogIndex;
use super::record::{DESTROYED, Extra};
use crate::Result;
use crate::db::Entry;
use crate::lsm::manifest::RangeRecord;
use crate::ranges::{Applied, Counts, Span, StoredHardState, StoredRange};
use crate::sorted::Queue;

/// One range.
#[derive(Clone, Default)]
pub(super) struct RangeState {
    pub node: u64,
    pub incarnation: u128,
    pub destroyed: bool,
    /// Counts how often the range was replaced since the store was opened.
    pub generation: u64,
    pub hard_state: StoredHardState,
    /// The sequence number at which it is being replaced. Until that is done its entries must not be written again, as
    /// they would come after the records that become void.
    pub replacing: Option<u64>,
    /// Where the hash table may still have records of it, after it was destroyed.
    pub left_over: Option<Span>,
    /// The sequence number of the last range delete over all its keys since the store was opened.
    pub deleted_at: u64,
    /// Log records up to this position are void.
    pub void_upto: u64,
    pub configured: (u64, Bytes),
    pub applied: Applied,
    /// The last entry that is known to have been committed when the store was opened.
    pub committed: Applied,
    /// Whether all its entries in the log are committed, as no other node votes. Known while the log is read.
    pub is_alone: bool,
    /// The last entry that changed its keys. After the store was opened, or the state came from another node, that is
    /// not known: then it is the last one that had been applied. Where it is equal on two replicas, their keys are
    /// equal.
    pub changed: Applied,
    pub counts: Counts,
    /// The last index that is in tables.
    pub flushed: u64,
    /// Entries that the log holds and a flush may have to write again, by index: those that are not applied, and
    /// those that were applied after a memtable had been frozen that is yet to be flushed.
    pub held: Queue<Held>,
    pub log_index: LogIndex,
}

/// An entry, and the log position behind its record.
#[derive(Clone)]
pub(super) struct Held {
    pub position: u64,
    pub entry: Arc<Entry>,
}

impl RangeState {
    /// Holds an entry. Entries that it replaces are dropped.
    pub fn hold(&mut self, entry: Arc<Entry>, position: u64) {
        let other = |held: &Held| held.entry.term != entry.term;
        if self.held.get(entry.index).is_some_and(other) {
            self.truncate(entry.index);
        }
        if entry.index > self.flushed {
            self.held.insert(entry.index, Held { position, entry });
        }
    }

    /// Drops the entries from an index on: they are void.
    pub fn truncate(&mut self, from: u64) {
        self.held.retain(|index, _| index < from);
        self.log_index.truncate(from);
    }

    /// Records that an entry is applied. It stays held if the log up to `frozen_upto`, where it lies, may go before the
    /// memtable that it is in.
    pub fn release(&mut self, index: u64, frozen_upto: u64) {
        let stays = |held: &Held| held.position > frozen_upto;
        if self.held.get(index).is_some_and(stays) {
            self.held.remove(index);
        }
    }

    /// Takes constant time, so that it can follow every entry.
    pub fn debug_check(&self) {
        debug_assert!(
            self.flushed <= self.applied.index,
            "tables hold applied entries only"
        );
        debug_assert!(self.changed.index <= self.applied.index);
    }

    /// Whether the log has another entry at this index.
    pub fn is_replaced_by(&self, entry: &Entry) -> bool {
        let there = self.held.get(entry.index);
        there.is_some_and(|held| held.entry.term != entry.term)
    }

    /// Whether anything may have been written to its keys.
    pub fn may_have_keys(&self) -> bool {
        self.applied.index > 0
    }

    pub fn record(&self, range: u32) -> RangeRecord {
        let extra = Extra {
            node: self.node,
            hard_version: self.hard_state.version,
            void_upto: self.void_upto,
            with_deadline: self.counts.with_deadline,
            configured_at: self.configured.0,
            configuration: self.configured.1.clone(),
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
            keys: self.counts.keys,
            flags: self.hard_state.flags | if self.destroyed { DESTROYED } else { 0 },
        }
    }

    pub fn from_record(record: &RangeRecord) -> Result<Self> {
        let extra = Extra::decode(&record.configuration)?;
        let applied = Applied {
            term: record.applied_term,
            index: record.applied_index,
            time_ms: record.applied_time_ms,
        };
        Ok(Self {
            node: extra.node,
            incarnation: record.incarnation,
            destroyed: record.flags & DESTROYED != 0,
            generation: 0,
            replacing: None,
            left_over: None,
            deleted_at: 0,
            hard_state: StoredHardState {
                version: extra.hard_version,
                term: record.term,
                vote: record.vote,
                flags: record.flags & !DESTROYED,
            },
            void_upto: extra.void_upto,
            configured: (extra.configured_at, extra.configuration),
            applied,
            committed: applied,
            is_alone: false,
            changed: applied,
            counts: Counts {
                keys: record.keys,
                with_deadline: extra.with_deadline,
            },
            flushed: record.applied_index,
            held: Queue::new(),
            log_index: LogIndex::default(),
        })
    }

    pub fn stored(&self, range: u32) -> StoredRange {
        let behind = (self.held.iter()).filter(|(index, _)| *index > self.applied.index);
        StoredRange {
            range,
            node: self.node,
            incarnation: self.incarnation,
            destroyed: self.destroyed,
            hard_state: self.hard_state,
            configured: self.configured.clone(),
            applied: self.applied,
            entries: behind.map(|(_, held)| Arc::clone(&held.entry)).collect(),
        }
    }
}
