//! The [`Layer`] implementation for ranges: their part in opening, flushing and repairing the store.

use std::collections::VecDeque;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;

use super::apply::{self, MAX_APPLY_BATCH_ENTRIES};
use super::apply_batch::ApplyBatch;
use super::blind_writes::{self, BlindWrites};
use super::headroom::HeadroomProbe;
use super::relog::{copy_log, relog_entries};
use super::replace_queue::PendingRequests;
use super::table::{RangeTable, RelogOutcome, Replay, Settings};
use super::{ApplyHook, Machine, RangeCore, Submission, storage_full};
use crate::db::context::{FLUSH, OnFull, Policy};
use crate::db::tree::FrozenMemtable;
use crate::db::wal::{AppendResult, PendingEntry};
use crate::db::{AccessTable, Applier, Layer, ReplayEnd, Sync};
use crate::log::ReplayedRecord;
use crate::lsm::manifest::Manifest;
use crate::{Contents, Error, ErrorKind, MaybeSend, Object, Result, Runtime, Storage, Work};

/// With more WAL segments than this, the memtable is flushed even if little has changed.
const MAX_SEGMENTS: usize = 4;

/// The store layer that holds replicas of ranges, whose entries the state machine `M` interprets.
pub struct Ranges<M> {
    pub(super) machine: M,
    pub(super) table: Mutex<RangeTable>,
    pub(super) hook: OnceLock<Arc<dyn ApplyHook>>,
    pub(super) blind_writes: BlindWrites,
    pub(super) accesses: AccessTable,
    pub(super) requests: PendingRequests,
    pub(super) max_batch_entries: AtomicUsize,
    /// Whether a task is scanning for dead records.
    pub(super) is_reclaiming: AtomicBool,
    /// A copy of [`Settings::single_range`].
    pub(super) single_range: AtomicBool,
    /// The number of WAL bytes to retain after a flush, for reads of old log entries.
    pub(super) log_retention: AtomicU64,
    /// The last WAL segment whose creation triggered a flush to free old segments.
    last_flush_trigger: AtomicU64,
    /// The earliest monotonic time at which the reserve may be refilled.
    pub(super) next_refill_time: Mutex<Duration>,
    pub(super) probe: Mutex<HeadroomProbe>,
}

impl<M> Ranges<M> {
    pub(super) fn new(machine: M) -> Self {
        Self {
            machine,
            table: Mutex::default(),
            hook: OnceLock::new(),
            blind_writes: BlindWrites::default(),
            accesses: AccessTable::default(),
            requests: PendingRequests::default(),
            max_batch_entries: AtomicUsize::new(MAX_APPLY_BATCH_ENTRIES),
            is_reclaiming: AtomicBool::new(false),
            single_range: AtomicBool::new(false),
            log_retention: AtomicU64::new(0),
            last_flush_trigger: AtomicU64::new(0),
            next_refill_time: Mutex::default(),
            probe: Mutex::default(),
        }
    }
}

/// The range layer's state during WAL replay.
pub struct RangesReplay {
    entries: Replay,
    settings: Settings,
    /// Whether the host has rebooted while the WAL may have had acknowledged but unsynced entries.
    has_lost_power: bool,
}

impl<S: Storage, R: Runtime, M: Machine> Layer<S, R> for Ranges<M> {
    type Waiter = Submission<S, R, M>;
    type Scratch = Box<ApplyBatch<M>>;
    type Replay = RangesReplay;
    type Prepared = RelogOutcome;

    const POLICY: Policy = Policy {
        on_full: OnFull::Wait,
        has_jitter: true,
        ingests_tables: true,
        defers_apply: true,
        // Only entries may remove keys, or the key counts would be wrong.
        drops_expired: false,
        prefers_small_tables: false,
    };

    fn begin_replay(&self, manifest: &mut Manifest, contents: &Contents) -> Result<RangesReplay> {
        let settings = match contents.meta {
            Some(_) => Settings::decode(&manifest.settings)?,
            // A new store has no acknowledged entries, so none is unsynced.
            None => Settings {
                always_synced: true,
                ..Settings::default()
            },
        };
        self.single_range.store(settings.single_range, Relaxed);
        let rewritten = Object::Segment(settings.rewritten_segment);
        let mut objects = contents.objects.iter().map(|(object, _)| object);
        if settings.rewritten_segment != 0 && objects.any(|object| *object == rewritten) {
            // A rewritten segment is complete before it is renamed.
            manifest.log_start = settings.rewritten_segment;
        }
        let is_same_boot = contents.host_epoch.is_some() && contents.host_epoch == manifest.boot_id;
        Ok(RangesReplay {
            entries: Replay::new(&self.machine, RangeTable::load(&manifest.ranges)?),
            settings,
            has_lost_power: !manifest.clean_shutdown && !is_same_boot && !settings.always_synced,
        })
    }

    /// Buffers a record. No entry is committed until the whole WAL is read, because a later record may truncate it.
    fn replay(
        &self,
        replay: &mut RangesReplay,
        record: ReplayedRecord,
        start: u64,
        _: &mut VecDeque<PendingEntry<Self::Waiter>>,
    ) -> Result<()> {
        replay.entries.add(&self.machine, record, start)
    }

    fn end_replay(
        core: &RangeCore<S, R, M>,
        replay: RangesReplay,
        manifest: &mut Manifest,
        committed: &mut VecDeque<PendingEntry<Self::Waiter>>,
    ) -> Result<ReplayEnd> {
        let (mut table, settings) = (replay.entries.finish(committed)?, replay.settings);
        if replay.has_lost_power || settings.wal_failed || !core.wal.truncations().is_empty() {
            let cause = if settings.wal_failed && !replay.has_lost_power {
                "the WAL was not writable when the node stopped; acknowledged writes are intact unless the disk \
                 failed to store data that it had accepted"
            } else {
                "the latest WAL entries may have been lost in a crash or power failure"
            };
            tracing::warn!(
                "{cause}; in a cluster, this node's replicas do not count towards quorums until they catch up"
            );
            table.set_loss_flag();
        }
        let next = Settings {
            // Until the WAL is synced, it may still have unsynced entries from the previous run.
            always_synced: settings.always_synced && core.context.options.sync == Sync::Always,
            rewritten_segment: 0,
            ..settings
        };
        manifest.settings = next.encode();
        manifest.ranges = table.records();
        manifest.has_value_types = true;
        let end = ReplayEnd {
            next_index: 0,
            time_ms: table.last_time_ms(),
            start: table.void_upto(),
            has_failed: settings.wal_failed,
        };
        core.layer.machine.adjust_counts(table.total_counts());
        *core.layer.table.lock() = table;
        Ok(end)
    }

    /// Frees the WAL segments that only idle ranges need, once per new segment.
    #[inline]
    fn on_append(core: &RangeCore<S, R, M>, appended: &AppendResult) {
        if core.keeps_reserve() {
            core.grow_reserve_for(appended.append_end.position);
        }
        let (last_trim, segment) = (&core.layer.last_flush_trigger, appended.segment);
        if appended.segment_count <= MAX_SEGMENTS
            || last_trim.fetch_max(segment, Relaxed) >= segment
        {
            return;
        }
        core.spawn(Work::Upkeep, |core| async move {
            // If the store has been closed or has failed meanwhile, there is nothing to do.
            if let Ok(mut applying) = core.begin_apply().await
                && !core.tree.has_frozen()
                && core.wal.lock().segments().len() > MAX_SEGMENTS
            {
                applying.freeze();
            }
        });
    }

    /// Stalls the apply until a flush frees memory, during and after replay: a node may log more entries at once than fit.
    #[inline]
    fn check_memory(core: &RangeCore<S, R, M>) -> Option<Result<()>> {
        if !apply::must_stall(core) {
            return Some(Ok(()));
        }
        if let Some(error) = core.context.health.failure() {
            return Some(Err(error));
        }
        if core.context.is_stopping() {
            let detail = "the store is closing";
            return Some(Err(Error::new(ErrorKind::Closed, "applying", detail)));
        }
        let wal = core.wal.lock();
        // During replay, a failed flush fails the opening of the store. The exception is a full disk, for which replay
        // waits, unless the WAL needs a repair: that would begin only after replay.
        if core.wal.is_replaying()
            && let Some(error) = core.context.counters.error_of(FLUSH)
            && (error.kind() != ErrorKind::Full || wal.is_repairing())
        {
            return Some(Err(error));
        }
        // No flush can complete while the WAL is broken.
        wal.check_not_broken().err().map(Err)
    }

    /// Corrects the key counts. The flush waits for exact counts, and only the holder of the apply lock can correct them.
    fn before_stall(core: &RangeCore<S, R, M>) -> impl Future<Output = Result<()>> + MaybeSend {
        Box::pin(blind_writes::recount_locked(core))
    }

    fn apply(
        core: &RangeCore<S, R, M>,
        applier: &mut Applier<Self::Scratch>,
        entries: &[PendingEntry<Self::Waiter>],
    ) -> impl Future<Output = Result<usize>> + MaybeSend {
        apply::apply_queued(core, applier, entries)
    }

    /// Keeps the WAL from the first entry in the apply queue. Other unapplied entries are cached, and re-logged.
    fn before_freeze(core: &RangeCore<S, R, M>, memtable: u64, _: u64) -> u64 {
        let position = {
            let wal = core.wal.lock();
            // Truncation would invalidate any position after the durable prefix.
            let end = match core.keeps_reserve() {
                true => wal.durable().position,
                false => wal.end().position,
            };
            let next = wal.pending().front();
            next.map_or(end, |next| next.start.min(end))
        };
        let hook_position = core.layer.hook.get().map_or(0, |hook| hook.position());
        core.layer.table.lock().freeze(memtable, hook_position);
        position
    }

    /// Waits for exact key counts, because the manifest records them.
    fn before_flush(core: &RangeCore<S, R, M>) -> impl Future<Output = Result<()>> + MaybeSend {
        blind_writes::await_counts(core)
    }

    /// Syncs the WAL and the hook, so that neither lags behind the SSTables after a crash.
    async fn prepare_flush(
        core: &RangeCore<S, R, M>,
        frozen: &FrozenMemtable,
    ) -> Result<RelogOutcome> {
        let relogged = relog_entries(core, frozen).await?;
        let position = core.layer.table.lock().hook_position(frozen.memtable.id);
        sync_hook(core, position).await;
        Ok(relogged)
    }

    fn record_flush(
        core: &RangeCore<S, R, M>,
        frozen: &FrozenMemtable,
        relogged: RelogOutcome,
        manifest: &mut Manifest,
    ) {
        let table = core.layer.table.lock();
        table.record_flush(frozen.memtable.id, &relogged, manifest);
    }

    fn on_flushed(&self, frozen: &FrozenMemtable) {
        self.table.lock().on_flushed(frozen.memtable.id);
    }

    fn log_retention(core: &RangeCore<S, R, M>) -> impl Future<Output = u64> + MaybeSend {
        super::retained::retention_bytes(core)
    }

    fn is_flushed(core: &RangeCore<S, R, M>) -> bool {
        core.layer.table.lock().is_flushed()
    }

    fn oldest_ingest(&self) -> Option<u64> {
        self.table.lock().oldest_replacement()
    }

    /// Records the WAL failure in the manifest. If that fails too, the next opening treats it like a crash.
    async fn on_log_failure(core: &RangeCore<S, R, M>, error: &Error) {
        // Do not record a full storage: no acknowledged entry was lost, and the next opening could not rewrite the WAL.
        if error.kind() == ErrorKind::Full && core.keeps_reserve() {
            return;
        }
        if let Err(error) = update_settings(core, |settings| settings.wal_failed = true).await {
            tracing::error!(%error, "cannot record the WAL failure");
        }
    }

    async fn drop_flushed_segments(core: &RangeCore<S, R, M>) -> Result<()> {
        storage_full::drop_flushed_segments(core).await
    }

    fn may_refill_reserve(core: &RangeCore<S, R, M>) -> bool {
        let refill_time = *core.layer.next_refill_time.lock();
        core.context.runtime.monotonic() >= refill_time && !core.wal.lock().is_repairing()
    }

    async fn truncate_log(core: &RangeCore<S, R, M>, cause: &Error) -> Result<bool> {
        storage_full::truncate_wal(core, cause).await
    }

    /// Hard state and acknowledged entries may exist only in the WAL. The new segment is therefore renamed only when it is
    /// complete and synced, after the manifest has recorded that the WAL starts there if the segment exists. A crash at any
    /// moment leaves either the old WAL or the new one.
    async fn rewrite_log(core: &RangeCore<S, R, M>, segment: u64) -> Result<Vec<Object>> {
        let temporary = Object::Table(core.context.new_id());
        let mut log = match copy_log(core, segment, &temporary).await {
            Ok(log) => log,
            Err(error) => {
                // A renamed segment is intact and may already be the WAL, so remove it only if the disk was full.
                let renamed = (error.kind() == ErrorKind::Full).then_some(Object::Segment(segment));
                let objects = [temporary].into_iter().chain(renamed).collect();
                core.context.discard(objects).await;
                return Err(error);
            }
        };
        let mut table = core.layer.table.lock();
        let mut wal = core.wal.lock();
        table.catch_up(&mut log, wal.take_unlogged_ranges(), wal.last_time_ms())?;
        Ok(wal.switch_to(log))
    }

    fn stop(&self) {
        if let Some(hook) = self.hook.get() {
            hook.stop();
        }
    }
}

/// Waits until the hook has synced everything up to a position.
pub(super) async fn sync_hook<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
    position: u64,
) {
    if let Some(hook) = core.layer.hook.get()
        && !hook.is_synced(position)
    {
        hook.request_sync(position);
        let check = || hook.is_synced(position).then_some(());
        core.context.wait_until(check).await;
    }
}

/// Commits a change of the settings, unless it changes nothing.
pub(super) async fn update_settings<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
    change: impl FnOnce(&mut Settings),
) -> Result<()> {
    let mut manifest = core.edit_manifest().await;
    let before = Settings::decode(&manifest.settings)?;
    let mut settings = before;
    change(&mut settings);
    if settings == before {
        return Ok(());
    }
    manifest.settings = settings.encode();
    manifest.commit().await.map(drop)
}
