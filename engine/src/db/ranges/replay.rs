//! Reads the ranges' records back from the log. Entries of ranges in which no other node votes are committed: they are
//! queued, to be applied in the order of the log. Entries of other ranges are held until the ring reports them
//! committed.

use std::collections::VecDeque;
use std::sync::Arc;

use super::super::commit::Pending;
use super::super::core::Core;
use super::super::entry::{Content, Entry};
use super::super::machine::Machine;
use super::super::segments::Segments;
use super::atomic::entries_of;
use super::table::{RangeState, RangeTable};
use super::{AMNESIAC, Applied, StoredHardState};
use crate::log::{LogKind, Replayed, SegmentEnd};
use crate::{Error, ErrorKind, Object, Result, Runtime, Storage};

const REPLAYING: &str = "replaying the log";

/// What is known of the ranges while the log is read.
pub(super) struct Replay<'a, M: Machine> {
    machine: &'a M,
    pub table: RangeTable,
    /// Committed entries, in the order of the log.
    pub committed: VecDeque<Pending<M>>,
    /// Log position behind the record before.
    position: u64,
}

impl<S: Storage, R: Runtime, M: Machine> Core<S, R, M> {
    /// The last segment and how it ended, if there is any.
    pub(super) async fn read_segments(
        &self,
        segments: &[u64],
        replay: &mut Replay<'_, M>,
    ) -> Result<Option<(u64, SegmentEnd)>> {
        let mut log = Segments::new(self, segments).await;
        while let Some((segment, replayed)) = log.next().await? {
            replay
                .take(replayed)
                .map_err(|error| error.on(Object::Segment(segment)))?;
        }
        replay.table.check()?;
        Ok(log.end())
    }
}

impl<'a, M: Machine> Replay<'a, M> {
    pub fn new(machine: &'a M, mut table: RangeTable) -> Self {
        for (&range, state) in &mut table.ranges {
            let is_sound = state.hard_state.flags & !AMNESIAC == 0 && !state.destroyed;
            let (at, configuration) = (state.node, &state.configured.1);
            state.is_alone =
                is_sound && machine.commits_alone(range, at, state.incarnation, configuration);
        }
        Self {
            machine,
            table,
            committed: VecDeque::new(),
            position: 0,
        }
    }

    fn take(&mut self, replayed: Replayed) -> Result<()> {
        let position = replayed.position;
        if replayed.kind == LogKind::Atomic {
            let mut entries = entries_of(&replayed)?.into_iter();
            entries.try_for_each(|entry| self.take_one(entry))?;
        } else {
            self.take_one(replayed)?;
        }
        self.position = position;
        Ok(())
    }

    fn take_one(&mut self, replayed: Replayed) -> Result<()> {
        let Some(state) = self.table.ranges.get_dense_mut(replayed.range) else {
            let detail = format!(
                "a record of range {}, which this store does not hold: it may not be a ring's",
                replayed.range
            );
            return Err(Error::new(ErrorKind::Invalid, REPLAYING, detail));
        };
        if replayed.position <= state.void_upto {
            return Ok(());
        }
        match replayed.kind {
            LogKind::Entry | LogKind::Config => self.take_entry(&replayed),
            LogKind::Truncate => self.cut_off(replayed.range, replayed.index),
            LogKind::HardState => {
                let hard_state =
                    StoredHardState::from_log(replayed.index, replayed.term, &replayed.payload)?;
                if hard_state.version > state.hard_state.version {
                    state.hard_state = hard_state;
                }
                self.table.hard_version = self.table.hard_version.max(hard_state.version);
            }
            LogKind::Snapshot | LogKind::Atomic => {
                let detail = "a record of another kind: upgrade to open this store";
                return Err(Error::new(ErrorKind::Newer, REPLAYING, detail));
            }
        }
        Ok(())
    }

    fn take_entry(&mut self, replayed: &Replayed) {
        let (range, entry) = (replayed.range, Entry::of_record(replayed));
        let replaces = |state: &RangeState| {
            entry.index <= state.committed.index && entry.term > state.committed.term
        };
        if self.table.ranges.get_dense(range).is_some_and(replaces) {
            self.cut_off(range, entry.index);
        }
        let Some(state) = self.table.ranges.get_dense_mut(range) else {
            return;
        };
        if let Content::Configuration(next) = &entry.content {
            let (node, incarnation) = (state.node, state.incarnation);
            state.is_alone &= self.machine.commits_alone(range, node, incarnation, next);
        }
        if !state.is_alone || !state.held.is_empty() {
            state.hold(Arc::new(entry), replayed.position);
        } else if entry.index > state.committed.index {
            state.committed = Applied::of(&entry);
            self.committed.push_back(Pending {
                start: self.position,
                position: replayed.position,
                ..Pending::new(range, entry, None)
            });
        }
    }

    /// Makes the entries of a range from an index on void.
    fn cut_off(&mut self, range: u32, from: u64) {
        let Some(state) = self.table.ranges.get_mut(&range) else {
            return;
        };
        state.cut_off(from);
        if from > state.committed.index {
            return;
        }
        let is_void = |pending: &Pending<M>| pending.range == range && pending.entry.index >= from;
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
