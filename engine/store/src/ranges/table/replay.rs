//! Replays the ranges' WAL records. If this node is a range's only voter, its entries are committed, and are queued to be
//! applied in WAL order. Entries of other ranges are cached until the ring reports them committed.

use std::collections::VecDeque;
use std::sync::Arc;

use super::RangeTable;
use super::state::RangeState;
use crate::db::wal::{PendingEntry, split_atomic_record};
use crate::db::{Content, Entry};
use crate::log::{LogKind, ReplayedRecord};
use crate::ranges::{EntryMeta, LOSS_FLAG, Machine, StoredHardState};
use crate::{Error, ErrorKind, Result};

const ERROR_CONTEXT: &str = "replaying the WAL";

/// The state of the ranges during WAL replay.
pub(in crate::ranges) struct Replay {
    table: RangeTable,
    /// Committed entries, in WAL order.
    committed: VecDeque<CommittedEntry>,
}

struct CommittedEntry {
    range: u32,
    entry: Entry,
    /// The WAL positions before and after the entry's record.
    start: u64,
    position: u64,
}

impl Replay {
    pub fn new(machine: &impl Machine, mut table: RangeTable) -> Self {
        for (&range, state) in &mut table.ranges {
            let is_eligible = state.hard_state.flags & !LOSS_FLAG == 0 && !state.destroyed;
            let (node, configuration) = (state.node, &state.config.1);
            state.is_sole_voter =
                is_eligible && machine.is_sole_voter(range, node, state.incarnation, configuration);
        }
        Self {
            table,
            committed: VecDeque::new(),
        }
    }

    /// Adds the next record, which begins at `start`.
    pub fn add(
        &mut self,
        machine: &impl Machine,
        record: ReplayedRecord,
        start: u64,
    ) -> Result<()> {
        if record.kind != LogKind::Atomic {
            return self.add_one(machine, record, start);
        }
        let mut entries = split_atomic_record(&record)?.into_iter();
        entries.try_for_each(|entry| self.add_one(machine, entry, start))
    }

    /// Queues the committed entries, and returns the range table, which caches the others.
    pub fn finish<T>(self, queue: &mut VecDeque<PendingEntry<T>>) -> Result<RangeTable> {
        self.table.check()?;
        let mut entries = self.committed.into_iter().peekable();
        while let Some(committed) = entries.next() {
            let (start, position) = (committed.start, committed.position);
            queue.push_back(PendingEntry {
                // The entries of an atomic batch share a record.
                atomic_with_next: entries.peek().is_some_and(|next| next.position == position),
                start,
                position,
                ..PendingEntry::new(committed.range, committed.entry, None)
            });
        }
        Ok(self.table)
    }

    fn add_one(
        &mut self,
        machine: &impl Machine,
        record: ReplayedRecord,
        start: u64,
    ) -> Result<()> {
        let range = record.range;
        let Some(state) = self.table.ranges.get_dense_mut(range) else {
            let detail = format!("record for unknown range {range}; this may be an embedded store");
            return Err(Error::new(ErrorKind::Invalid, ERROR_CONTEXT, detail));
        };
        if record.position <= state.void_upto {
            return Ok(());
        }
        match record.kind {
            LogKind::Entry | LogKind::Config => self.add_entry(machine, &record, start),
            LogKind::Truncate => self.truncate(range, record.index),
            LogKind::HardState => {
                let logged = StoredHardState::from_log(record.index, record.term, &record.payload)?;
                if logged.version > state.hard_state.version {
                    state.hard_state = logged;
                }
                self.table.hard_state_version = self.table.hard_state_version.max(logged.version);
            }
            LogKind::Snapshot | LogKind::Atomic => {
                let detail = "unsupported record type; upgrade to open this store";
                return Err(Error::new(ErrorKind::Newer, ERROR_CONTEXT, detail));
            }
        }
        Ok(())
    }

    fn add_entry(&mut self, machine: &impl Machine, record: &ReplayedRecord, start: u64) {
        let (range, entry) = (record.range, Entry::from_record(record));
        let replaces = |state: &RangeState| {
            entry.index <= state.committed.index && entry.term > state.committed.term
        };
        if self.table.ranges.get_dense(range).is_some_and(replaces) {
            self.truncate(range, entry.index);
        }
        let Some(state) = self.table.ranges.get_dense_mut(range) else {
            return;
        };
        if let Content::Configuration(configuration) = &entry.content {
            let (node, incarnation) = (state.node, state.incarnation);
            state.is_sole_voter &= machine.is_sole_voter(range, node, incarnation, configuration);
        }
        // A flush logs unapplied entries again, so an entry may appear twice, or only after its successors.
        if (state.flushed_index + 1..=state.committed.index).contains(&entry.index) {
            return;
        }
        let has_gap = entry.index > state.committed.index + 1;
        if !state.is_sole_voter || !state.cached_entries.is_empty() || has_gap {
            let entry = Arc::new(entry);
            state.cache_entry(Arc::clone(&entry), record.position);
            // The start position of the WAL's first record is unknown.
            if start > 0 {
                state.log_index.add(&entry, start, 0, state.applied);
            }
        } else if entry.index > state.committed.index {
            state.committed = EntryMeta::of(&entry);
            self.committed.push_back(CommittedEntry {
                range,
                entry,
                start,
                position: record.position,
            });
        }
    }

    /// Discards a range's entries at or after index `from`.
    fn truncate(&mut self, range: u32, from: u64) {
        let Some(state) = self.table.ranges.get_mut(&range) else {
            return;
        };
        state.truncate(from);
        if from > state.committed.index {
            return;
        }
        let is_void = |other: &CommittedEntry| other.range == range && other.entry.index >= from;
        self.committed.retain(|other| !is_void(other));
        let last = self.committed.iter().rfind(|other| other.range == range);
        state.committed = last.map_or(state.applied, |last| EntryMeta::of(&last.entry));
    }
}

impl RangeTable {
    /// Fails unless each range's entries follow its state without a gap.
    fn check(&self) -> Result<()> {
        for (range, state) in &self.ranges {
            let (mut index, mut term) = (state.committed.index, state.committed.term);
            for (_, cached) in state.cached_entries.iter() {
                let entry = &cached.entry;
                if entry.index != index + 1 || entry.term < term {
                    let detail = format!(
                        "range {range}: entry {} of term {} follows entry {index} of term {term}",
                        entry.index, entry.term
                    );
                    return Err(Error::corrupt(ERROR_CONTEXT, detail));
                }
                (index, term) = (entry.index, entry.term);
            }
        }
        Ok(())
    }
}
