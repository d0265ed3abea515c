//! Reads the ranges' records back from the log. Entries of ranges in which no other node votes are committed: they are
//! queued, to be applied in the order of the log. Entries of other ranges are held until the ring reports them
//! committed.

use std::collections::VecDeque;
use std::sync::Arc;

use super::RangeTable;
use super::state::RangeState;
use crate::db::wal::{Pending, entries_of};
use crate::db::{Content, Entry};
use crate::log::{LogKind, Replayed};
use crate::ranges::{AMNESIAC, Applied, Machine, StoredHardState};
use crate::{Error, ErrorKind, Result};

const REPLAYING: &str = "replaying the WAL";

/// What is known of the ranges while the log is read.
pub(in crate::ranges) struct Replay {
    table: RangeTable,
    /// Committed entries, in the order of the log.
    committed: VecDeque<Committed>,
}

struct Committed {
    range: u32,
    entry: Entry,
    /// The positions before and after its record.
    start: u64,
    position: u64,
}

impl Replay {
    pub fn new(machine: &impl Machine, mut table: RangeTable) -> Self {
        for (&range, state) in &mut table.ranges {
            let is_sound = state.hard_state.flags & !AMNESIAC == 0 && !state.destroyed;
            let (at, configuration) = (state.node, &state.configured.1);
            state.is_alone =
                is_sound && machine.commits_alone(range, at, state.incarnation, configuration);
        }
        Self {
            table,
            committed: VecDeque::new(),
        }
    }

    /// Adds the next record, which begins at `start`.
    pub fn add(&mut self, machine: &impl Machine, record: Replayed, start: u64) -> Result<()> {
        if record.kind != LogKind::Atomic {
            return self.add_one(machine, record, start);
        }
        let mut entries = entries_of(&record)?.into_iter();
        entries.try_for_each(|entry| self.add_one(machine, entry, start))
    }

    /// Queues the committed entries, and returns the table with the others.
    pub fn finish<T>(self, queue: &mut VecDeque<Pending<T>>) -> Result<RangeTable> {
        self.table.check()?;
        let mut entries = self.committed.into_iter().peekable();
        while let Some(Committed {
            range,
            entry,
            start,
            position,
        }) = entries.next()
        {
            queue.push_back(Pending {
                // The entries of an atomic batch share a record.
                continues: entries.peek().is_some_and(|next| next.position == position),
                start,
                position,
                ..Pending::new(range, entry, None)
            });
        }
        Ok(self.table)
    }

    fn add_one(&mut self, machine: &impl Machine, replayed: Replayed, start: u64) -> Result<()> {
        let Some(state) = self.table.ranges.get_dense_mut(replayed.range) else {
            let detail = format!(
                "record for unknown range {}; this may be an embedded store",
                replayed.range
            );
            return Err(Error::new(ErrorKind::Invalid, REPLAYING, detail));
        };
        if replayed.position <= state.void_upto {
            return Ok(());
        }
        match replayed.kind {
            LogKind::Entry | LogKind::Config => self.add_entry(machine, &replayed, start),
            LogKind::Truncate => self.truncate(replayed.range, replayed.index),
            LogKind::HardState => {
                let hard_state =
                    StoredHardState::from_log(replayed.index, replayed.term, &replayed.payload)?;
                if hard_state.version > state.hard_state.version {
                    state.hard_state = hard_state;
                }
                self.table.hard_version = self.table.hard_version.max(hard_state.version);
            }
            LogKind::Snapshot | LogKind::Atomic => {
                let detail = "unsupported record type; upgrade to open this store";
                return Err(Error::new(ErrorKind::Newer, REPLAYING, detail));
            }
        }
        Ok(())
    }

    fn add_entry(&mut self, machine: &impl Machine, replayed: &Replayed, start: u64) {
        let (range, entry) = (replayed.range, Entry::of_record(replayed));
        let replaces = |state: &RangeState| {
            entry.index <= state.committed.index && entry.term > state.committed.term
        };
        if self.table.ranges.get_dense(range).is_some_and(replaces) {
            self.truncate(range, entry.index);
        }
        let Some(state) = self.table.ranges.get_dense_mut(range) else {
            return;
        };
        if let Content::Configuration(next) = &entry.content {
            let (node, incarnation) = (state.node, state.incarnation);
            state.is_alone &= machine.commits_alone(range, node, incarnation, next);
        }
        // A flush logs unapplied entries again, so an entry may appear twice, or only after its successors.
        if (state.flushed + 1..=state.committed.index).contains(&entry.index) {
            return;
        }
        let is_early = entry.index > state.committed.index + 1;
        if !state.is_alone || !state.held.is_empty() || is_early {
            let entry = Arc::new(entry);
            state.hold(Arc::clone(&entry), replayed.position);
            // The start of the log's first record is not known.
            if start > 0 {
                state.log_index.add(&entry, start, 0, state.applied);
            }
        } else if entry.index > state.committed.index {
            state.committed = Applied::of(&entry);
            self.committed.push_back(Committed {
                range,
                entry,
                start,
                position: replayed.position,
            });
        }
    }

    /// Makes the entries of a range from an index on void.
    fn truncate(&mut self, range: u32, from: u64) {
        let Some(state) = self.table.ranges.get_mut(&range) else {
            return;
        };
        state.truncate(from);
        if from > state.committed.index {
            return;
        }
        let is_void = |pending: &Committed| pending.range == range && pending.entry.index >= from;
        self.committed.retain(|pending| !is_void(pending));
        let mut left = self.committed.iter().rev();
        let last = left.find(|pending| pending.range == range);
        state.committed = last.map_or(state.applied, |pending| Applied::of(&pending.entry));
    }
}

impl RangeTable {
    /// Fails unless each range's entries follow its state without a gap.
    fn check(&self) -> Result<()> {
        for (range, state) in &self.ranges {
            let (mut index, mut term) = (state.committed.index, state.committed.term);
            for (_, held) in state.held.iter() {
                let entry = &held.entry;
                if entry.index != index + 1 || entry.term < term {
                    let detail = format!(
                        "range {range}: entry {} of term {} follows entry {index} of term {term}",
                        entry.index, entry.term
                    );
                    return Err(Error::corrupt(REPLAYING, detail));
                }
                (index, term) = (entry.index, entry.term);
            }
        }
        Ok(())
    }
}
