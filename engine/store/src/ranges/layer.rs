//! Ranges as a [`Layer`] of the store: what they add to opening, flushing and repairing.

use std::collections::VecDeque;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;

use super::apply::{self, MAX_STEP_ENTRIES};
use super::blind::{self, BlindWrites};
use super::gather::PendingRequests;
use super::headroom::Probe;
use super::relog::{copy_log, forward};
use super::step::Step;
use super::table::{Forwarded, RangeTable, Replay, Settings};
use super::{ApplyHook, Machine, RangeCore, Submission, full};
use crate::db::AccessTable;
use crate::db::context::{OnFull, Policy};
use crate::db::tree::Frozen;
use crate::db::wal::{Appended, Pending};
use crate::db::{Applier, Layer, ReplayEnd, Sync};
use crate::log::Replayed;
use crate::lsm::manifest::Manifest;
use crate::{Contents, Error, ErrorKind, Object, Result, Runtime, Storage, Work};

/// With more segments than this, the memtable is flushed even if little has changed.
const MAX_SEGMENTS: usize = 4;

/// The kind of store that holds the replicas of ranges, whose entries `M` interprets.
pub struct Ranges<M> {
    pub(super) machine: M,
    pub(super) table: Mutex<RangeTable>,
    pub(super) hook: OnceLock<Arc<dyn ApplyHook>>,
    pub(super) blind_writes: BlindWrites,
    pub(super) accesses: AccessTable,
    pub(super) requests: PendingRequests,
    pub(super) max_step_entries: AtomicUsize,
    /// Whether a task is looking for dead records.
    pub(super) is_surveying: AtomicBool,
    /// A copy of [`Settings::single_range`].
    pub(super) single_range: AtomicBool,
    /// See [`RangeDb::set_log_retention`](super::RangeDb::set_log_retention).
    pub(super) log_retention: AtomicU64,
    /// The segment at whose beginning the log was last trimmed.
    trimmed_at: AtomicU64,
    /// The monotonic time from which the reserve may be refilled.
    pub(super) refills_from: Mutex<Duration>,
    pub(super) probe: Mutex<Probe>,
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
            max_step_entries: AtomicUsize::new(MAX_STEP_ENTRIES),
            is_surveying: AtomicBool::new(false),
            single_range: AtomicBool::new(false),
            log_retention: AtomicU64::new(0),
            trimmed_at: AtomicU64::new(0),
            refills_from: Mutex::default(),
            probe: Mutex::default(),
        }
    }
}

/// What is known while the log of ranges is read.
pub struct RangesReplay {
    entries: Replay,
    settings: Settings,
    /// The machine has restarted while the log may have had acknowledged entries that were not synced.
    has_lost_power: bool,
}

impl<S: Storage, R: Runtime, M: Machine> Layer<S, R> for Ranges<M> {
    type Waiter = Submission<S, R, M>;
    type Scratch = Box<Step<M>>;
    type Replay = RangesReplay;
    type Prepared = Forwarded;

    const POLICY: Policy = Policy {
        on_full: OnFull::Wait,
        has_jitter: true,
        ingests_tables: true,
        defers_apply: true,
        // Keys are removed by entries only, or their counts would be wrong.
        drops_expired: false,
        saves_space: false,
    };

    fn begin_replay(&self, manifest: &mut Manifest, contents: &Contents) -> Result<RangesReplay> {
        let settings = match contents.meta {
            Some(_) => Settings::decode(&manifest.settings)?,
            // No entry has been acknowledged yet.
            None => Settings {
                always: true,
                ..Settings::default()
            },
        };
        self.single_range.store(settings.single_range, Relaxed);
        let rewritten = Object::Segment(settings.leap);
        if settings.leap != 0
            && contents
                .objects
                .iter()
                .any(|(object, _)| *object == rewritten)
        {
            // It was complete before it got its name.
            manifest.log_start = settings.leap;
        }
        let is_same_boot =
            contents.host_epoch.is_some() && contents.host_epoch == manifest.host_epoch;
        Ok(RangesReplay {
            entries: Replay::new(&self.machine, RangeTable::load(&manifest.ranges)?),
            settings,
            has_lost_power: !manifest.clean && !is_same_boot && !settings.always,
        })
    }

    /// Any entry may be truncated by a later record, so none is committed before the end.
    fn replay(
        &self,
        replay: &mut RangesReplay,
        record: Replayed,
        start: u64,
        _: &mut VecDeque<Pending<Self::Waiter>>,
    ) -> Result<()> {
        replay.entries.add(&self.machine, record, start)
    }

    fn end_replay(
        core: &RangeCore<S, R, M>,
        replay: RangesReplay,
        manifest: &mut Manifest,
        committed: &mut VecDeque<Pending<Self::Waiter>>,
    ) -> Result<ReplayEnd> {
        let (mut table, settings) = (replay.entries.finish(committed)?, replay.settings);
        if replay.has_lost_power || settings.failed || !core.wal.cuts().is_empty() {
            let cause = if settings.failed && !replay.has_lost_power {
                "the WAL was not writable when the node stopped; acknowledged writes are intact unless the disk \
                 failed to store data that it had accepted"
            } else {
                "the latest WAL entries may have been lost in a crash or power failure"
            };
            tracing::warn!(
                "{cause}; in a cluster, this node's replicas do not count towards quorums until they catch up"
            );
            table.mark_amnesiac();
        }
        let next = Settings {
            // Until the log is synced it may still hold entries that were only written.
            always: settings.always && core.context.options.sync == Sync::Always,
            leap: 0,
            ..settings
        };
        (manifest.settings, manifest.ranges, manifest.typed) =
            (next.encode(), table.records(), true);
        let end = ReplayEnd {
            next_index: 0,
            time_ms: table.last_time_ms(),
            start: table.void_upto(),
            has_failed: settings.failed,
        };
        core.layer.machine.recount(table.total_counts());
        *core.layer.table.lock() = table;
        Ok(end)
    }

    /// Frees the segments that only idle ranges need, once for each new segment.
    #[inline]
    fn appended(core: &RangeCore<S, R, M>, appended: &Appended) {
        if core.keeps_reserve() {
            core.grow_reserve_for(appended.ticket.position);
        }
        if appended.segments <= MAX_SEGMENTS
            || core.layer.trimmed_at.fetch_max(appended.segment, Relaxed) >= appended.segment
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

    /// A node's writers may have logged more at once than memory has room for.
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
        // Opening waits for space, but not for a disk that fails, nor for a repair of the log, which only begins
        // after replay.
        if core.wal.is_replaying()
            && let Some(error) = core.context.counters.flush_error()
            && (error.kind() != ErrorKind::Full || wal.is_repairing())
        {
            return Some(Err(error));
        }
        // Without its log nothing is flushed.
        wal.check_not_broken().err().map(Err)
    }

    /// The flush waits for exact counts, and only the holder of the right to apply can correct them.
    fn before_stall(
        core: &RangeCore<S, R, M>,
    ) -> impl Future<Output = Result<()>> + crate::MaybeSend {
        Box::pin(blind::count_while_applying(core))
    }

    fn apply(
        core: &RangeCore<S, R, M>,
        applier: &mut Applier<Self::Scratch>,
        entries: &[Pending<Self::Waiter>],
    ) -> impl Future<Output = Result<usize>> + crate::MaybeSend {
        apply::apply_queued(core, applier, entries)
    }

    /// Entries in the queue are found in the log again. Other entries that are not applied are held, and logged again.
    fn freeze(core: &RangeCore<S, R, M>, memtable: u64, _: u64) -> u64 {
        let position = {
            let wal = core.wal.lock();
            // A cut makes the positions after the durable part meaningless.
            let end = match core.keeps_reserve() {
                true => wal.durable().position,
                false => wal.end().position,
            };
            wal.pending()
                .front()
                .map_or(end, |next| next.start.min(end))
        };
        let hook_position = core.layer.hook.get().map_or(0, |hook| hook.position());
        core.layer.table.lock().freeze(memtable, hook_position);
        position
    }

    /// The manifest records the counts of keys.
    fn before_flush(
        core: &RangeCore<S, R, M>,
    ) -> impl Future<Output = Result<()>> + crate::MaybeSend {
        blind::await_counts(core)
    }

    /// Neither the log nor the hook may end before what the tables hold.
    async fn prepare_flush(core: &RangeCore<S, R, M>, frozen: &Frozen) -> Result<Forwarded> {
        let forwarded = forward(core, frozen).await?;
        let position = core.layer.table.lock().hook_position(frozen.memtable.id);
        sync_hook(core, position).await;
        Ok(forwarded)
    }

    fn record_flush(
        core: &RangeCore<S, R, M>,
        frozen: &Frozen,
        forwarded: Forwarded,
        manifest: &mut Manifest,
    ) {
        core.layer
            .table
            .lock()
            .record_flush(frozen.memtable.id, &forwarded, manifest);
    }

    fn flushed(&self, frozen: &Frozen) {
        self.table.lock().flushed(frozen.memtable.id);
    }

    fn log_retention(core: &RangeCore<S, R, M>) -> impl Future<Output = u64> + crate::MaybeSend {
        super::retained::retention(core)
    }

    fn is_flushed(core: &RangeCore<S, R, M>) -> bool {
        core.layer.table.lock().is_flushed()
    }

    fn oldest_ingest(&self) -> Option<u64> {
        self.table.lock().oldest_replacement()
    }

    /// If this cannot be recorded, no more is known than after a crash.
    async fn log_failed(core: &RangeCore<S, R, M>, error: &Error) {
        // Nothing acknowledged was lost, and the next opening would have no space to rewrite the log.
        if error.kind() == ErrorKind::Full && core.keeps_reserve() {
            return;
        }
        if let Err(error) = update_settings(core, |settings| settings.failed = true).await {
            tracing::error!(%error, "cannot record the WAL failure");
        }
    }

    async fn drop_flushed_segments(core: &RangeCore<S, R, M>) -> Result<()> {
        full::drop_flushed_segments(core).await
    }

    fn may_refill_reserve(core: &RangeCore<S, R, M>) -> bool {
        let from = *core.layer.refills_from.lock();
        core.context.runtime.monotonic() >= from && !core.wal.lock().is_repairing()
    }

    async fn cut_log(core: &RangeCore<S, R, M>, cause: &Error) -> Result<bool> {
        full::cut_log(core, cause).await
    }

    /// Hard state and acknowledged entries may be in the log alone. So the new segment gets its name only when it is
    /// complete and synced, and the manifest has recorded before that the log starts with it if it exists. A crash at
    /// any moment leaves the old log or the new one.
    async fn rewrite_log(core: &RangeCore<S, R, M>, segment: u64) -> Result<Vec<Object>> {
        let draft = Object::Table(core.context.new_id());
        let mut log = match copy_log(core, segment, &draft).await {
            Ok(log) => log,
            Err(error) => {
                // A segment that has its name is sound and may have become the log, unless there was no space.
                let named = (error.kind() == ErrorKind::Full).then_some(Object::Segment(segment));
                core.context
                    .discard([draft].into_iter().chain(named).collect())
                    .await;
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
    if let Some(hook) = core
        .layer
        .hook
        .get()
        .filter(|hook| !hook.is_synced(position))
    {
        hook.request_sync(position);
        core.context
            .wait_until(|| hook.is_synced(position).then_some(()))
            .await;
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
