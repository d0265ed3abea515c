//! The background tasks that flush, compact, and sync and rotate the WAL.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use super::context::{COMPACTION, FLUSH, Sync};
use super::core::Core;
use super::layer::Layer;
use super::tree::FrozenMemtable;
use super::wal::WalAppendEnd;
use crate::lsm::compaction::Compaction;
use crate::lsm::levels::Edit;
use crate::storage::Durability;
use crate::{Error, ErrorKind, Object, Result, Runtime, Storage, Work};

/// The delay before a failed flush or compaction is retried.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Bounds the writes that a power loss can discard under [`Sync::EverySecond`].
const SYNC_INTERVAL: Duration = Duration::from_secs(1);

impl<S: Storage, R: Runtime, L: Layer<S, R>> Core<S, R, L> {
    pub(super) async fn flush_forever(self: Arc<Self>) {
        let context = &self.context;
        while let Some(oldest) = self.tree.next_to_flush().await {
            match self.flush_oldest(oldest).await {
                Ok(()) => context.counters.set_background_error(FLUSH, None),
                // Unflushed data is still in the WAL.
                Err(_) if context.is_stopping() => return,
                Err(error) => {
                    tracing::error!(%error, "flush failed; retrying");
                    self.reclaim_if_full(&error);
                    self.drop_retained_if_full(&error).await;
                    context.counters.set_background_error(FLUSH, Some(error));
                    context.notify();
                    context.sleep(RETRY_DELAY).await;
                    if !self.tree.has_frozen() {
                        // The flush committed, but removing old WAL segments failed. Clear the error here: it rejects
                        // writes, so no later flush would.
                        context.counters.set_background_error(FLUSH, None);
                    }
                }
            }
        }
    }

    async fn flush_oldest(&self, oldest: FrozenMemtable) -> Result<()> {
        L::before_flush(self).await?;
        // The deletes that should free space are in newer memtables, and flushing all memtables as one drops the deleted
        // records instead of writing them. This is tried first, because a browser is slow to free the space of a failed
        // attempt.
        if self.is_reclaiming()
            && let all @ [_, _, ..] = &self.tree.frozen()[..]
        {
            match self.flush(all).await {
                Err(error)
                    if error.kind() == ErrorKind::Full && self.tree.is_oldest_frozen(&oldest) => {}
                flushed => return flushed,
            }
        }
        self.flush(&[oldest]).await
    }

    /// Flushes the oldest frozen memtables, given oldest first, with one commit of the manifest.
    async fn flush(&self, memtables: &[FrozenMemtable]) -> Result<()> {
        let counters = &self.context.counters;
        let bytes_before = counters.flush_bytes.load(Relaxed);
        let edit = self.tree.write_level0(memtables).await?;
        let committed = self.commit_flush(memtables, &edit).await;
        if let Err(error) = &committed {
            self.tree.discard_unless_committed(&edit, error).await;
        }
        let segments = committed?;
        counters.flushes.fetch_add(1, Relaxed);
        let bytes = counters.flush_bytes.load(Relaxed) - bytes_before;
        tracing::debug!(memtable = memtables[0].memtable.id, bytes, "flushed");
        self.tree.remove(segments).await
    }

    /// Commits a flush to the manifest. Returns the WAL segments that are no longer needed.
    async fn commit_flush(&self, memtables: &[FrozenMemtable], edit: &Edit) -> Result<Vec<Object>> {
        let newest = &memtables[memtables.len() - 1];
        let prepared = L::prepare_flush(self, newest).await?;
        let opened = self.tree.open_added(edit).await?;
        let mut manifest = self.edit_manifest().await;
        // SSTables that were ingested in the meantime may have advanced `applied_seq` already.
        manifest.applied_seq = manifest.applied_seq.max(newest.seq);
        L::record_flush(self, newest, prepared, &mut manifest);
        let log_start = manifest.log_start;
        let (committed, _) = manifest.commit_tables(edit, opened, memtables).await?;
        self.layer.on_flushed(newest);
        drop(committed);
        self.tree.finish_flush(memtables).await;
        let retention = L::log_retention(self).await;
        Ok(self.wal.drop_segments_before(log_start, retention))
    }

    /// Freezes the active memtable, and waits until all memtables are flushed or an error prevents that.
    pub(super) async fn flush_all(&self) -> Result<()> {
        self.begin_apply().await?.freeze_unless_empty();
        self.tree.await_flush_before(u64::MAX).await
    }

    /// Removes the segments before the current one if every entry has been flushed. A flush does that too, but a segment
    /// that was current during the last flush would otherwise remain until the next.
    pub(super) async fn drop_flushed_segments(&self) -> Result<()> {
        let first = {
            let _guard = self.begin_apply().await?;
            let is_flushed = (self.tree.view().memtables()).all(|table| table.entries() == 0);
            let wal = self.wal.lock();
            if !is_flushed || !wal.is_idle() || wal.segments().len() < 2 {
                return Ok(());
            }
            wal.current_segment().id
        };
        let mut manifest = self.edit_manifest().await;
        manifest.log_start = manifest.log_start.max(first);
        drop(manifest.commit().await?);
        let retention = L::log_retention(self).await;
        let dropped = self.wal.drop_segments_before(first, retention);
        self.tree.remove(dropped).await
    }

    /// Removes the segments retained for lagging replicas if `error` reports a full disk. A snapshot can replace them.
    pub(crate) async fn drop_retained_if_full(&self, error: &Error) {
        if error.kind() != ErrorKind::Full {
            return;
        }
        let retained = self.wal.drop_segments_before(0, 0);
        if !retained.is_empty() {
            self.context.discard(retained).await;
        }
    }

    pub(super) async fn compact_forever(self: Arc<Self>) {
        let counters = &self.context.counters;
        let oldest_ingest = || self.layer.oldest_ingest();
        while let Some(choice) = self.tree.next_compaction(oldest_ingest).await {
            let compacted = self.compact(&choice).await;
            self.tree.on_tables_changed();
            match compacted {
                Ok(()) => counters.set_background_error(COMPACTION, None),
                Err(error) if error.kind() == ErrorKind::Closed => return,
                Err(error) => {
                    tracing::error!(%error, "compaction failed");
                    if error.kind() == ErrorKind::Corrupt {
                        self.tree.mark_corrupt(&choice);
                    }
                    self.drop_retained_if_full(&error).await;
                    counters.set_background_error(COMPACTION, Some(error));
                    self.context.notify();
                    self.context.sleep(RETRY_DELAY).await;
                }
            }
        }
    }

    async fn compact(&self, choice: &Compaction) -> Result<()> {
        let edit = self.tree.compact(choice).await?;
        let opened = self.tree.open_added(&edit).await?;
        let manifest = self.edit_manifest().await;
        let (committed, obsolete) = manifest.commit_tables(&edit, opened, &[]).await?;
        drop(committed);
        self.tree.remove(obsolete).await
    }

    pub(super) async fn sync_forever(self: Arc<Self>) {
        if self.context.options.sync != Sync::EverySecond {
            return;
        }
        loop {
            self.context.sleep(SYNC_INTERVAL).await;
            if self.context.is_stopping() {
                return;
            }
            // A repair syncs the log itself.
            let is_repairing = self.wal.lock().is_repairing();
            if !is_repairing && let Err(error) = self.sync_all().await {
                tracing::warn!(%error, "cannot sync the WAL");
            }
        }
    }

    /// Spawns the task for a WAL rotation that began in `epoch`.
    pub(super) fn spawn_rotation(&self, epoch: u64) {
        self.spawn(Work::Upkeep, move |this| async move {
            if let Err(error) = this.rotate(epoch).await {
                tracing::warn!(%error, "cannot rotate the WAL");
                this.repair(error, epoch);
            }
            this.wal.end_rotation();
        });
    }

    async fn rotate(&self, epoch: u64) -> Result<()> {
        let position = self.wal.lock().end().position;
        let append_end = WalAppendEnd { epoch, position };
        match self
            .try_await_durable(append_end, Durability::Synced)
            .await?
        {
            true => self.wal.rotate(epoch, self.truncates_full_log()).await,
            false => Ok(()),
        }
    }
}
