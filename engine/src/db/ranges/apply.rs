//! Updates the range table as entries are applied.

use std::sync::atomic::Ordering::Release;

use bytes::Bytes;

use super::super::applier::Applying;
use super::super::apply::Effects;
use super::super::changes::Write;
use super::super::core::Core;
use super::super::entry::{Content, Entry};
use super::super::machine::{Counts, Machine};
use super::{Applied, no_such_range};
use crate::record::ValueType;
use crate::{Result, Runtime, Storage};

/// A range before its next entry is applied.
#[derive(Default)]
pub(in crate::db) struct Before {
    pub counts: Counts,
    /// Whether it has held entries, which a flush may have to write again.
    pub is_held: bool,
}

impl<S: Storage, R: Runtime, M: Machine> Core<S, R, M> {
    pub(in crate::db) fn before_next(&self, range: u32, index: u64) -> Result<Before> {
        let table = self.ranges.table.lock();
        let state = table.live(range)?;
        if index != state.applied.index + 1 {
            return Err(no_such_range(range, "its entries are applied in order"));
        }
        Ok(Before {
            counts: state.counts,
            is_held: !state.held.is_empty(),
        })
    }

    /// Records an entry that has taken effect.
    pub(in crate::db) fn note_applied(
        &self,
        range: u32,
        entry: &Entry,
        is_held: bool,
        effects: &Effects,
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
        if !effects.writes.is_empty() {
            state.changed = state.applied;
            state.counts = state.counts.plus(effects.change);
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
        let put = Write::Put {
            key: Bytes::copy_from_slice(key),
            value: Bytes::copy_from_slice(value),
            of: ValueType::BYTES,
            deadline_ms: 0,
        };
        self.applier()?.write(core, &[put])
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
