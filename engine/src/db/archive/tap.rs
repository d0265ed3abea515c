//! Adds entries to the archive's feed as they are applied.

use std::sync::atomic::Ordering::{Relaxed, SeqCst};

use super::super::changes::Changes;
use super::super::core::Core;
use super::super::entry::{Content, Entry};
use super::super::machine::Machine;
use super::clear::Clear;
use super::task::WRITE_BYTES;
use crate::archive::Fsync;
use crate::sorted::SortedSet;
use crate::{Result, Runtime, Storage};

impl<S: Storage, R: Runtime, M: Machine> Core<S, R, M> {
    /// Whether what a range's entries do is archived.
    #[inline]
    pub(in crate::db) fn is_archived(&self, range: u32) -> bool {
        self.archive.feed.is_on() && self.machine.is_archived(range)
    }

    /// Waits, if it must, until an entry of a range may be applied.
    #[inline]
    pub(in crate::db) async fn await_archive(&self, range: u32, entry: &Entry) -> Result<()> {
        let archive = &self.archive;
        if archive.feed.waiting() < archive.waiting_most && !archive.feed.any_held() {
            return Ok(());
        }
        self.await_archive_slowly(range, entry).await
    }

    #[cold]
    async fn await_archive_slowly(&self, range: u32, entry: &Entry) -> Result<()> {
        let feed = &self.archive.feed;
        let does_something = matches!(entry.content, Content::Command(_));
        let is_ready = || {
            let is_held = does_something && feed.is_held(range);
            feed.waiting() < self.archive.waiting_most && !is_held
        };
        if is_ready() {
            return Ok(());
        }
        self.archive.must_resolve.store(true, SeqCst);
        self.archive.wake();
        self.changed
            .wait(|| {
                if let Some(error) = self.health.failure()
                    && self.health.check_alive().is_err()
                {
                    return Some(Err(error));
                }
                is_ready().then_some(Ok(()))
            })
            .await
    }

    /// Called before an entry takes effect that removes keys of its range without naming them: pins them, so that they
    /// can be archived afterwards.
    pub(in crate::db) fn archive_clear(&self, range: u32, entry: &Entry, changes: &Changes) {
        let feed = &self.archive.feed;
        if self.ranges.counts(&[range]).keys > 0
            && let Some(clear) = Clear::pin(self, entry.index, changes)
            && feed.hold(range, entry.index, entry.time_ms, &changes.journal)
        {
            self.archive.clears.lock().insert(range, clear);
        }
    }

    /// Called after an entry has taken effect.
    #[inline]
    pub(in crate::db) fn archive_entry(&self, range: u32, entry: &Entry, changes: &Changes) {
        let feed = &self.archive.feed;
        let keys = self.keys_changed(changes);
        let waiting = feed.add(range, entry.index, entry.time_ms, &changes.journal, keys);
        let is_always = self.archive.options.fsync == Fsync::Always;
        if waiting >= WRITE_BYTES || (is_always && waiting > 0) {
            self.archive.wake();
        }
    }

    /// Called after an entry that has removed keys without naming them.
    pub(in crate::db) fn archive_cleared(&self) {
        let keys = self.ranges.table.lock().counts().keys;
        if keys == 0 && self.archive.feed.any_held() {
            self.archive.feed.clear();
            self.archive.clears.lock().clear();
        }
    }

    /// Counts changes that were applied and are not archived.
    pub(in crate::db) fn note_unarchived(&self, changes: &Changes) {
        self.archive.feed.note_changes(self.keys_changed(changes));
    }

    /// How many of the writes are to clients' keys.
    fn keys_changed(&self, changes: &Changes) -> u64 {
        let keys = changes
            .writes()
            .filter_map(|(key, _)| self.machine.key_of(key));
        keys.count() as u64
    }

    /// Waits until the first `entries` of the feed are synced, or the AOF cannot be written.
    pub(in crate::db) async fn await_archived(&self, entries: u64) {
        let archive = &self.archive;
        let is_done = || archive.synced.load(SeqCst) >= entries || !archive.feed.is_on();
        if is_done() {
            return;
        }
        archive.sync_wanted.fetch_max(entries, SeqCst);
        archive.wake();
        self.changed.wait(|| is_done().then_some(())).await;
    }

    /// Called before the keys of these ranges are replaced, by no entry: records the gap in the AOF, and waits until it
    /// is synced.
    pub(in crate::db) async fn archive_gap(&self, of: SortedSet<u32>) {
        if !of.is_empty() && self.archive.feed.is_on() {
            let entries = self.archive.feed.gap(self.runtime.wall_ms(), Some(of));
            self.await_archived(entries).await;
        }
    }

    /// Called after a range has been replaced, and stands at `index` now.
    pub(in crate::db) fn archive_replaced(&self, range: u32, index: u64) {
        if self.is_archived(range) {
            self.archive.clears.lock().remove(&range);
            self.archive.feed.replace(range, index);
        }
    }

    /// The number of entries in the feed so far.
    pub(in crate::db) fn archive_entries(&self) -> u64 {
        if self.archive.feed.is_on() {
            self.archive.feed.entries()
        } else {
            0
        }
    }

    /// Keys that were set or removed since the last snapshot.
    pub(super) fn changes_since_saved(&self) -> u64 {
        let standing = self.archive.standing.lock();
        let changes = self.archive.feed.changes() - standing.saved_changes;
        changes + u64::from(standing.was_changed)
    }

    pub(super) fn note_synced(&self, entries: u64) {
        self.archive.synced.fetch_max(entries, Relaxed);
        self.changed.notify();
    }
}
