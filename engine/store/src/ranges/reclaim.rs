//! Frees the disk space of deleted records.

use std::sync::atomic::Ordering::SeqCst;

use super::{Machine, RangeDb};
use crate::{Result, Runtime, Storage, Work};

impl<S: Storage, R: Runtime, M: Machine> RangeDb<S, R, M> {
    /// Estimates how many of the [stored bytes](Self::stored_bytes) belong to deleted or overwritten records.
    pub fn dead_bytes(&self) -> u64 {
        self.core.tree.dead_bytes()
    }

    /// Keeps each flush and compaction small relative to `live_bytes`, at the cost of running more of them.
    pub fn conserve_space(&self, live_bytes: Option<u64>) {
        self.core.context.budget.set_live_bytes(live_bytes);
    }

    /// Scans for dead records in the background, and schedules compaction of their SSTables. Call this every few seconds.
    pub fn reclaim(&self) {
        if self.core.wal.is_replaying() || self.core.layer.is_reclaiming.swap(true, SeqCst) {
            return;
        }
        let this = self.clone();
        self.core.context.spawn(Work::Compaction, async move {
            if let Err(error) = this.schedule_reclaim().await {
                tracing::debug!(%error, "cannot reclaim disk space");
            }
            this.core.layer.is_reclaiming.store(false, SeqCst);
        });
    }

    async fn schedule_reclaim(&self) -> Result<()> {
        let tables = self.core.tree.refresh_estimates().await?;
        let seq = match tables.is_empty() {
            true => 0,
            false => self.flush_applied().await?,
        };
        self.core.tree.schedule_purge(tables, seq);
        Ok(())
    }

    /// Compacts all data written so far, while writes continue.
    ///
    /// # Errors
    /// The error of any flush or compaction that fails meanwhile.
    pub async fn compact(&self) -> Result<()> {
        let seq = self.flush_applied().await?;
        self.core.tree.compact_gradually(seq).await
    }

    /// Flushes all applied entries, and returns the sequence number up to which they are flushed.
    async fn flush_applied(&self) -> Result<u64> {
        let (tree, context) = (&self.core.tree, &self.core.context);
        let seq = tree.visible_seq();
        // Wait for the frozen memtables first, because freezing one more would stall writes.
        tree.await_flush_before(seq + 1).await?;
        context.check_running()?;
        let freeze = self.with_apply_lock(|applying| {
            applying.freeze_unless_empty();
            Ok(applying.applier().writer.seq())
        });
        tree.await_flush_before(freeze.await? + 1).await?;
        Ok(seq)
    }
}
