//! Adds entries to the archive's feed as they are applied.

use std::sync::atomic::Ordering::{Relaxed, SeqCst};

use super::super::changes::Changes;
use super::super::commit::Pending;
use super::super::core::Core;
use super::super::entry::{Content, Entry};
use super::super::machine::Machine;
use super::clear::Clear;
use super::task::WRITE_BYTES;
use crate::archive::Fsync;
use crate::sorted::SortedSet;
use crate::{ErrorKind, MaybeSync, Result, Runtime, Storage};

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
        let adds = matches!(entry.content, Content::Command(_)) && self.machine.is_archived(range);
        let has_room = || feed.waiting() < self.archive.waiting_most;
        self.await_writer(&|| has_room() && !(adds && feed.blocks(range)))
            .await
    }

    /// Has the archive's task resolve held ranges and write what waits, until `is_ready`.
    async fn await_writer(&self, is_ready: &(impl Fn() -> bool + MaybeSync)) -> Result<()> {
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

    /// Whether the archive must keep an entry together with the next one. In replay an atomic batch is recognized by
    /// the log record that its entries share.
    #[inline]
    pub(in crate::db) fn is_archived_with_next(&self, pending: &Pending<M>) -> bool {
        let shares_record = || {
            let commit = self.log.commit.lock();
            let next = commit.pending.front();
            next.is_some_and(|next| next.position == pending.position)
        };
        pending.goes_on || (self.log.replaying.load(Relaxed) && shares_record())
    }

    /// Called before each entry of an atomic batch but the last. The first waits for the keys of earlier clears, so
    /// that the batch's unit does not include them.
    pub(in crate::db) async fn begin_archive_batch(&self, entry: &Entry) -> Result<()> {
        let feed = &self.archive.feed;
        if !feed.is_in_batch() {
            let resolved = self.await_writer(&|| !feed.any_held()).await;
            resolved.map_err(|error| error.into_kind(ErrorKind::Unknown))?;
            feed.begin_batch(entry.time_ms);
        }
        Ok(())
    }

    /// Called after an entry that is not archived with the next one.
    #[inline]
    pub(in crate::db) fn end_archive_batch(&self) {
        if self.archive.feed.is_in_batch() {
            self.wake_writer_for(self.archive.feed.end_batch());
            if self.is_sync_wanted() {
                self.archive.wake();
            }
        }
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
        self.wake_writer_for(waiting);
    }

    /// Wakes the archive's task if this many bytes are not to wait for its next tick.
    #[inline]
    pub(super) fn wake_writer_for(&self, waiting: usize) {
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

    /// Whether a task waits for entries that can be synced now.
    pub(super) fn is_sync_wanted(&self) -> bool {
        let wanted = self.archive.sync_wanted.load(SeqCst);
        wanted > self.archive.synced.load(SeqCst) && wanted <= self.archive_entries()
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
