//! Adds entries to the archive's feed and to the replication stream as they are applied.

use std::sync::atomic::Ordering::{Relaxed, SeqCst};

use super::clear::{Clear, flushes_of};
use super::task::WRITE_BYTES;
use super::{Archiver, is_archived};
use crate::archive::Fsync;
use trilith_store::db::{Content, Entry};
use trilith_store::ranges::{AppliedEntry, ApplyHook, Changes};
use trilith_store::sorted::SortedSet;
use trilith_store::{Runtime, Storage};

/// A position is a number of entries in the feed.
impl<S: Storage, R: Runtime> ApplyHook for Archiver<S, R> {
    fn wants_journal(&self, range: u32) -> bool {
        (self.feed.is_on() || self.stream.is_on()) && is_archived(range)
    }

    fn is_ready_for(&self, range: u32, entry: &Entry) -> bool {
        let adds = || matches!(entry.content, Content::Command(_)) && is_archived(range);
        let is_blocked = self.feed.any_held() && adds() && self.feed.blocks(range);
        self.feed.waiting() < self.waiting_most && !is_blocked
    }

    /// A batch waits for the keys of earlier clears, so that its unit in the feed does not include them.
    fn try_begin_batch(&self, time_ms: u64) -> bool {
        if self.feed.is_in_batch() {
            return true;
        }
        let is_ready = !self.feed.any_held();
        if is_ready {
            self.feed.begin_batch(time_ms);
        }
        is_ready
    }

    fn expedite(&self) {
        self.must_resolve.store(true, SeqCst);
        self.wake();
    }

    /// Pins the keys that the entry removes without naming them, so that they can be archived afterwards. Where one
    /// range has all keys, the flush itself is archived.
    fn before_range_delete(&self, range: u32, entry: &Entry, changes: &Changes) {
        if let Ok(db) = self.db.upgrade()
            && db.counts(range).keys > 0
        {
            if self.stream.is_on() {
                self.stream.before_clear(&db, changes);
            }
            if !self
                .feed
                .hold(range, entry.index, entry.time_ms, &changes.journal)
            {
                return;
            }
            if db.has_single_range() {
                self.feed
                    .delete(range, entry.index, &flushes_of(changes), 1);
                self.feed.release(range, entry.index);
                self.wake_writer_for(self.feed.waiting());
            } else {
                let clear = Clear::new(db.pin(), entry.index, changes);
                self.clears.lock().insert(range, clear);
            }
        }
    }

    fn before_placeholders(&self, range: u32, entry: &Entry, changes: &Changes) {
        if self.stream.is_on()
            && let Ok(db) = self.db.upgrade()
        {
            self.stream.before_placeholders(db.pin());
        }
        if self.feed.lacks(range, entry.index) {
            self.pin_placeholders(&changes.journal);
        }
    }

    fn on_applied(&self, entries: &[AppliedEntry], journal: &[u8]) {
        if entries.is_empty() {
            return;
        }
        if self.stream.is_on() {
            self.stream.add(entries, journal, self.feed.is_in_batch());
        }
        self.wake_writer_for(self.feed.add(entries, journal));
        let clears = |last: &AppliedEntry| last.has_range_deletes && last.commands.is_some();
        if entries.last().is_some_and(clears) && self.is_store_empty() && self.feed.any_held() {
            self.feed.clear();
            self.clears.lock().clear();
        }
    }

    fn end_batch(&self) {
        if self.feed.is_in_batch() {
            if self.stream.is_on() {
                self.stream.end_batch(self.is_store_empty());
            }
            self.wake_writer_for(self.feed.end_batch());
            if self.is_sync_wanted() {
                self.wake();
            }
        }
    }

    /// Records a gap in the AOF if keys change by no entry, or if the indexes of a range with a pending clear restart.
    fn before_replace(&self, ranges: &[(u32, bool)]) -> u64 {
        if ranges.iter().any(|&(range, _)| is_archived(range)) {
            self.stream.gap();
        }
        let is_gap = |&&(range, changes): &&(u32, bool)| {
            is_archived(range) && (changes || self.feed.is_held(range))
        };
        let ranges: SortedSet<u32> = ranges
            .iter()
            .filter(is_gap)
            .map(|&(range, _)| range)
            .collect();
        match !ranges.is_empty() && self.feed.is_on() {
            true => self
                .feed
                .gap(self.context.runtime().wall_ms(), Some(ranges)),
            false => 0,
        }
    }

    fn on_replaced(&self, range: u32, index: u64) {
        if is_archived(range) {
            // A replica may have subscribed since `before_replace`.
            self.stream.gap();
            self.clears.lock().remove(&range);
            self.feed.replace(range, index);
        }
    }

    fn position(&self) -> u64 {
        if self.feed.is_on() {
            self.feed.entries()
        } else {
            0
        }
    }

    fn request_sync(&self, position: u64) {
        self.sync_wanted.fetch_max(position, SeqCst);
        self.wake();
    }

    fn is_synced(&self, position: u64) -> bool {
        self.synced.load(SeqCst) >= position || !self.feed.is_on()
    }

    fn stop(&self) {
        self.wake();
    }
}

impl<S: Storage, R: Runtime> Archiver<S, R> {
    fn is_store_empty(&self) -> bool {
        self.db
            .upgrade()
            .is_ok_and(|db| db.total_counts().keys == 0)
    }

    /// Wakes the archive's task if this many bytes are not to wait for its next tick.
    #[inline]
    pub(super) fn wake_writer_for(&self, waiting: usize) {
        if waiting >= WRITE_BYTES || (self.options.fsync == Fsync::Always && waiting > 0) {
            self.wake();
        }
    }

    /// Whether a task waits for entries that can be synced now.
    pub(super) fn is_sync_wanted(&self) -> bool {
        let wanted = self.sync_wanted.load(SeqCst);
        wanted > self.synced.load(SeqCst) && wanted <= self.position()
    }

    /// Keys that were set or removed since the last snapshot.
    pub(super) fn changes_since_saved(&self) -> u64 {
        let status = self.status.lock();
        self.feed.changes() - status.saved_changes + u64::from(status.was_changed)
    }

    pub(super) fn note_synced(&self, entries: u64) {
        self.synced.fetch_max(entries, Relaxed);
        self.context.notify();
    }
}
