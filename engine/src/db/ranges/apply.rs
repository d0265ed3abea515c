//! Updates the range table as entries are applied.

use std::sync::atomic::Ordering::Release;

use super::super::applier::Applying;
use super::super::apply::plain_put;
use super::super::changes::Changes;
use super::super::core::Core;
use super::super::entry::{Content, Entry};
use super::super::machine::Machine;
use super::{Applied, no_such_range};
use crate::{Result, Runtime, Storage};

impl<S: Storage, R: Runtime, M: Machine> Core<S, R, M> {
    /// Checks that `index` is a range's next entry. Returns whether the range has held entries, which a flush may have
    /// to write again.
    pub(in crate::db) fn check_next(&self, range: u32, index: u64) -> Result<bool> {
        let table = self.ranges.table.lock();
        let state = table.live(range)?;
        if index != state.applied.index + 1 {
            return Err(no_such_range(range, "its entries are applied in order"));
        }
        Ok(!state.held.is_empty())
    }

    /// Records an entry that has taken effect.
    pub(in crate::db) fn note_applied(
        &self,
        range: u32,
        entry: &Entry,
        is_held: bool,
        changes: &Changes,
    ) -> Result<()> {
        // A memtable that is yet to be flushed may have been frozen between the entry's record and now.
        let frozen_upto = match is_held {
            true => self
                .tree
                .frozen
                .lock()
                .back()
                .map_or(0, |last| last.position),
            false => 0,
        };
        let mut table = self.ranges.table.lock();
        let state = table.live_mut(range)?;
        if is_held {
            state.let_go(entry.index, frozen_upto);
        }
        state.applied = Applied::of(entry);
        if !changes.is_empty() {
            state.changed = state.applied;
            state.counts = state.counts.plus(changes.counts(range));
        }
        if let Content::Configuration(encoded) = &entry.content {
            state.configured = (entry.index, encoded.clone());
        }
        Ok(())
    }

    /// The log position that a memtable frozen now stands for. Entries that are applied as soon as they are durable are
    /// found in the log again; other entries that are not applied are held, and written again.
    pub(in crate::db) fn freezes_at(&self, applied: u64) -> u64 {
        if !M::HAS_RANGES {
            return applied;
        }
        let commit = self.log.commit.lock();
        let next = commit.pending.front();
        let end = commit.log.end();
        next.map_or(end, |pending| pending.start.min(end))
    }
}

impl<S: Storage, R: Runtime, M: Machine> Applying<'_, S, R, M> {
    /// Changes the state without the ranges' logs, as failing memory or a failing disk might: for the simulator.
    pub(crate) fn tamper(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        let core = self.core;
        self.applier()?.write(core, &plain_put(key, value));
        Ok(())
    }

    /// The first of the sequence numbers below the active memtable.
    pub(super) fn below_active(&mut self) -> Result<u64> {
        Ok(self.applier()?.below_active)
    }

    /// Skips `count` sequence numbers and returns the first of them.
    pub(super) fn reserve(&mut self, count: u64) -> Result<u64> {
        let core = self.core;
        let applier = self.applier()?;
        let first = applier.seq + 1;
        applier.seq += count;
        core.tree.visible.store(applier.seq, Release);
        Ok(first)
    }
}
