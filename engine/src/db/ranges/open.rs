//! Opens a store of ranges, and finds out whether it may have forgotten entries.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Release, SeqCst};

use bytes::Bytes;

use super::super::applier::Applier;
use super::super::commit::Pending;
use super::super::core::Core;
use super::super::machine::Machine;
use super::super::options::{Options, Sync};
use super::super::recover::{Opening, new_store, note_objects, orphans, segments_of};
use super::record::Settings;
use super::replay::Replay;
use super::table::RangeTable;
use crate::log::{Log, SegmentEnd};
use crate::lsm::manifest::Manifest;
use crate::storage::Contents;
use crate::{ErrorKind, Object, Result, Runtime, Storage, Work};

impl<S: Storage, R: Runtime, M: Machine> Core<S, R, M> {
    /// Opens the store and reads its log; applies nothing.
    pub(in crate::db) async fn open_ranges(
        storage: S,
        runtime: R,
        machine: M,
        options: Options,
        contents: Contents,
    ) -> Result<Arc<Self>> {
        let mut manifest = match &contents.meta {
            Some(meta) => Manifest::decode(meta)?,
            None => Manifest {
                settings: Settings {
                    // No entry has been acknowledged yet.
                    always: true,
                    ..Settings::default()
                }
                .encode(),
                clean: true,
                ..new_store(&contents, &runtime)?
            },
        };
        let settings = Settings::decode(&manifest.settings)?;
        let leap = Object::Segment(settings.leap);
        if settings.leap != 0 && contents.objects.iter().any(|(object, _)| *object == leap) {
            // It was written whole before it got its name.
            manifest.log_start = settings.leap;
        }
        note_objects(&contents, &mut manifest);
        let segments = segments_of(&storage, &contents, &manifest).await?;
        let orphans = orphans(&contents, &manifest, &segments);
        let table = RangeTable::load(&manifest.ranges)?;

        let core = Self::new(storage, runtime, machine, options, manifest, &segments)?;
        core.open_tables().await?;
        let mut replay = Replay::new(&core.machine, table);
        let end = core.read_segments(&segments, &mut replay).await?;
        let Replay {
            mut table,
            committed,
            ..
        } = replay;
        core.queue_replayed(committed);
        let settings = core.remember(&mut table, settings, &contents).await?;
        core.storage.remove(orphans).await?;
        core.machine.recount(table.counts());
        *core.ranges.table.lock() = table;
        core.begin_appending(end, settings).await?;
        let opening = Opening::begin(&core);
        core.open_archive(&contents).await;
        core.spawn(Work::Flush, Self::flush_forever);
        core.spawn(Work::Compaction, Self::compact_forever);
        core.spawn(Work::Upkeep, Self::upkeep_forever);
        core.spawn(Work::Upkeep, Self::prepare_pages_forever);
        if let Err(error) = core.finish_replay().await {
            core.stop().await;
            return Err(error);
        }
        core.open_warm(&contents);
        opening.finish();
        Ok(core)
    }

    /// Finds out whether acknowledged entries may be gone, and records that in one commit with the boot that the store
    /// is used in from here on.
    async fn remember(
        &self,
        table: &mut RangeTable,
        settings: Settings,
        contents: &Contents,
    ) -> Result<Settings> {
        let mut manifest = self.tree.manifest.lock().await;
        let mut next = manifest.clone();
        let same_boot = contents.host_epoch.is_some() && contents.host_epoch == next.host_epoch;
        let lost_power = !next.clean && !same_boot && !settings.always;
        if lost_power || settings.failed || !self.log.cuts.lock().is_empty() {
            tracing::warn!(
                "entries may have been forgotten: no range counts until it has caught up"
            );
            table.forget();
        }
        let settings = Settings {
            // Until the log is synced it may still hold entries that were only written.
            always: settings.always && self.options.sync == Sync::Always,
            leap: 0,
            ..settings
        };
        next.settings = settings.encode();
        next.ranges = table.records();
        next.clean = false;
        next.typed = true;
        next.host_epoch = contents.host_epoch;
        self.storage.commit(next.encode()).await?;
        *manifest = next;
        Ok(settings)
    }

    async fn begin_appending(
        &self,
        end: Option<(u64, SegmentEnd)>,
        settings: Settings,
    ) -> Result<()> {
        let (time_ms, void_upto) = {
            let table = self.ranges.table.lock();
            let ranges = table.ranges.values();
            let times = ranges.clone().flat_map(|state| {
                let held = state.held.iter().map(|(_, held)| held.entry.time_ms);
                held.chain([state.committed.time_ms])
            });
            let void_upto = ranges.clone().map(|state| state.void_upto).max();
            (times.max().unwrap_or(0), void_upto.unwrap_or(0))
        };
        let log = match end {
            Some((segment, end)) if !settings.failed => {
                match self.resume_log(segment, &end).await {
                    // It can never be synced again.
                    Err(error) if error.kind() == ErrorKind::Failed => {
                        self.leave_log(end.position, time_ms).await?
                    }
                    resumed => resumed?,
                }
            }
            Some((_, end)) => self.leave_log(end.position, time_ms).await?,
            None => self.begin_log(self.new_id(), void_upto, time_ms).await?,
        };
        self.install_log(log, time_ms);
        let wanted = Settings {
            always: self.options.sync == Sync::Always,
            failed: false,
            leap: 0,
        };
        let mut manifest = self.tree.manifest.lock().await;
        if Settings::decode(&manifest.settings)? != wanted {
            let mut next = manifest.clone();
            next.settings = wanted.encode();
            self.note_watermark(&mut next);
            self.storage.commit(next.encode()).await?;
            *manifest = next;
        }
        Ok(())
    }

    fn install_log(&self, log: Log<S::Writer>, time_ms: u64) {
        let mut commit = self.log.commit.lock();
        let last = commit.segments.back().map(|&(segment, _)| segment);
        if last != Some(log.segment()) {
            commit.segments.push_back((log.segment(), log.start()));
        }
        commit.durable_upto = log.end();
        commit.opened_at = log.end();
        commit.last_time_ms = time_ms;
        let first = commit.pending.front();
        let applied = first.map_or(log.end(), |pending| pending.start);
        self.log.applied.store(applied, Release);
        commit.log = log;
    }

    /// Queues the entries of the log that are committed because no other node votes in their ranges.
    fn queue_replayed(&self, committed: VecDeque<Pending<M>>) {
        let payloads = committed.iter().map(|pending| pending.entry.payload());
        let bytes = payloads.map(Bytes::len).sum();
        self.log.pending_bytes.fetch_add(bytes, SeqCst);
        self.log.commit.lock().pending = committed;
    }

    /// Applies the queued entries.
    async fn finish_replay(&self) -> Result<()> {
        let end = self.log.commit.lock().log.end();
        self.apply_upto(end).await?;
        self.log.replaying.store(false, SeqCst);
        // As this kind of work it delays only compactions.
        self.spawn(Work::Compaction, |this| async move {
            this.count_blind_writes().await
        });
        Ok(())
    }

    /// Applies an entry that was replayed from the log. One that cannot be applied must not keep the store from being
    /// opened: its range is left to the ring from there on, which stops it.
    pub(in crate::db) async fn apply_replayed(
        &self,
        applier: &mut Applier<S>,
        pending: &Pending<M>,
    ) -> Result<Option<M::Reply>> {
        if !self.log.blind_writes.are_open() {
            // Records that were flushed meanwhile may be evicted, but are in the tables.
            self.allow_blind_writes(applier.seq);
        }
        let range = pending.range;
        if self.ranges.table.lock().live(range)?.held.is_empty() {
            match applier.apply(self, range, &pending.entry).await {
                Err(error) if self.health.check_alive().is_ok() => {
                    tracing::error!(range, %error, "an entry of the log could not be applied");
                }
                applied => return applied,
            }
        }
        let entry = Arc::new(pending.entry.clone());
        let mut table = self.ranges.table.lock();
        table.live_mut(range)?.hold(entry, pending.position);
        Ok(None)
    }
}
