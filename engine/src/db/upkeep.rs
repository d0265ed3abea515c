//! Short periodic duties and the rotation of log segments.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use super::commit::Ticket;
use super::core::Core;
use super::machine::Machine;
use super::options::Sync;
use crate::log::{Beginning, Log};
use crate::storage::Durability;
use crate::{MaybeSend, Object, Result, Runtime, Storage, Work};

/// How often the periodic duties run; so much can be lost with the power under [`Sync::EverySecond`].
const UPKEEP_EVERY: Duration = Duration::from_secs(1);

/// How long to wait before trying again to begin a segment.
const ROTATE_AGAIN: Duration = Duration::from_secs(1);

impl<S: Storage, R: Runtime, M: Machine> Core<S, R, M> {
    /// The task that syncs the log each second.
    pub(crate) async fn upkeep_forever(self: Arc<Self>) {
        if self.options.sync != Sync::EverySecond {
            return;
        }
        loop {
            self.nap(UPKEEP_EVERY).await;
            if self.work.stopping.load(SeqCst) {
                return;
            }
            // A repair syncs the log itself.
            if !self.log.commit.lock().repairing
                && let Err(error) = self.sync_all().await
            {
                tracing::warn!(%error, "the log could not be synced");
            }
        }
    }

    /// Starts a new segment in the background. The caller has set `rotating`, in this epoch.
    pub(crate) fn rotate(&self, epoch: u64) {
        self.spawn(Work::Upkeep, move |this| async move {
            if let Err(error) = this.rotate_now(epoch).await {
                tracing::warn!(%error, "the log could not change its segment");
                this.repair(&error, epoch);
            }
            this.log.commit.lock().rotating = false;
            this.changed.notify();
        });
    }

    async fn rotate_now(&self, epoch: u64) -> Result<()> {
        // While the segment changes, writers wait for the sync of the old one: most of it is synced here.
        let ticket = Ticket {
            position: self.log.commit.lock().log.end(),
            epoch,
        };
        if !self.reach(ticket, Durability::Synced).await? {
            return Ok(());
        }
        let segment = self.new_id();
        let writer = match self.storage.create(Object::Segment(segment)).await {
            Ok(writer) => writer,
            Err(error) => {
                // The present segment is sound and grows on until this succeeds.
                tracing::warn!(%error, "no new segment of the log could be created");
                self.nap(ROTATE_AGAIN).await;
                return Ok(());
            }
        };
        let Some((last, old_synced)) = self.change_segment(segment, writer, epoch)? else {
            // A repair has begun a segment of its own meanwhile.
            return self.storage.remove(vec![Object::Segment(segment)]).await;
        };
        old_synced.await?;
        let header = {
            let mut commit = self.log.commit.lock();
            if commit.log.segment() != segment {
                // A repair has begun another one.
                return Ok(());
            }
            if !M::HAS_RANGES && commit.epoch != epoch {
                // The old segment may hold entries that were taken back: the repair cuts it, and finishes the rotation.
                return Ok(());
            }
            commit.log.note_synced(last);
            // Also where submitters have not noticed yet: a repair of the new segment must not take back entries in the
            // old one.
            commit.durable_upto = commit.durable_upto.max(last);
            commit.previous = None;
            commit.log.write_header()?;
            commit.log.settle(
                commit.log.start() + crate::log::HEADER_BYTES as u64,
                Durability::Synced,
            )
        };
        self.changed.notify();
        header.await?;
        {
            let mut commit = self.log.commit.lock();
            if commit.log.segment() == segment {
                commit.log.release()?;
            }
        }
        self.changed.notify();
        Ok(())
    }

    /// Makes `segment` the one that is appended to. Returns the position at which it begins, and the sync of all before
    /// it; `None` if the log is in another epoch by now.
    fn change_segment(
        &self,
        segment: u64,
        writer: S::Writer,
        epoch: u64,
    ) -> Result<
        Option<(
            u64,
            impl Future<Output = Result<()>> + MaybeSend + use<S, R, M>,
        )>,
    > {
        let mut commit = self.log.commit.lock();
        if commit.epoch != epoch {
            return Ok(None);
        }
        let start = commit.log.end();
        let beginning = Beginning {
            segment,
            start,
            base_time_ms: commit.last_time_ms,
            store: self.store_id,
            synced_upto: commit.log.synced_upto(),
        };
        let old = std::mem::replace(&mut commit.log, Log::prepare(writer, beginning));
        commit.segments.push_back((segment, start));
        let durable_upto = old.settle(start, Durability::Synced);
        commit.previous = Some(old);
        Ok(Some((start, durable_upto)))
    }
}
