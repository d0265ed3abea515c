//! Picks compactions and writes their output SSTables.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::{Acquire, Relaxed, SeqCst};

use parking_lot::Mutex;

use super::outputs::{LargeValues, OutputRangeDeletes, OutputWriter};
use super::sources::Source;
use super::{Tree, View};
use crate::db::Access;
use crate::db::context::Policy;
use crate::lsm::compaction::below::TablesBelow;
use crate::lsm::compaction::filter::{Decision, FilterRules, RecordFilter};
use crate::lsm::compaction::leveled::reclaim::ReclaimRequests;
use crate::lsm::compaction::split::OutputSplitter;
use crate::lsm::compaction::{Compaction, CompactionOptions, Merge, StoreState, leveled, manual};
use crate::lsm::cursor::Direction::Forward;
use crate::lsm::cursor::{Cursor, Position};
use crate::lsm::level_cursor::LevelCursor;
use crate::lsm::levels::{Edit, LAST_LEVEL};
use crate::lsm::merge::MergeCursor;
use crate::lsm::range_deletes::RangeDeletes;
use crate::lsm::skip::SkipDeleted;
use crate::lsm::sstable::CursorOptions;
use crate::record::{Kind, RangeDelete, Record};
use crate::signal::Signal;
use crate::sorted::SortedSet;
use crate::{Error, MaybeSync, Result, Runtime, Storage, Work};

/// The maximum skew between two threads' readings of the wall clock.
const CLOCK_MARGIN_MS: u64 = 1000;

/// The state of the single compaction task.
pub(super) struct CompactionState {
    options: CompactionOptions,
    /// The IDs of corrupt SSTables. They are excluded from compaction, which would fail again and block other merges.
    corrupt_tables: Mutex<SortedSet<u64>>,
    /// Whether the last check found nothing to compact.
    is_idle: AtomicBool,
    manual: Mutex<Option<ManualCompaction>>,
    reclaim: Mutex<ReclaimRequests>,
    signal: Signal,
}

/// A request for a full manual compaction.
#[derive(Clone, Copy, Debug)]
struct ManualCompaction {
    upto_seq: u64,
    now_ms: u64,
}

impl CompactionState {
    pub(super) fn new(mut options: CompactionOptions, policy: Policy) -> Self {
        // Otherwise an SSTable picked for its expired records would be rewritten forever.
        options.expire &= policy.drops_expired;
        Self {
            options,
            corrupt_tables: Mutex::default(),
            is_idle: AtomicBool::new(false),
            manual: Mutex::default(),
            reclaim: Mutex::default(),
            signal: Signal::default(),
        }
    }

    /// Returns the SSTables that are scheduled for a purge of dead records, after unscheduling those not in `present`.
    pub(super) fn retain_scheduled(&self, present: &SortedSet<u64>) -> SortedSet<u64> {
        let tables = &mut self.reclaim.lock().tables;
        tables.retain(|id, _| present.contains(id));
        tables.keys().copied().collect()
    }

    pub(super) fn wake(&self) {
        self.signal.notify();
    }
}

impl<S: Storage, R: Runtime> Tree<S, R> {
    pub(super) fn compaction_options(&self) -> CompactionOptions {
        let options = &self.compactions.options;
        let options = (self.context.budget.live_bytes())
            .map_or_else(|| options.clone(), |bytes| options.for_limited_space(bytes));
        match self.context.health.access() {
            Access::DeleteOnly => options.for_full_disk(),
            _ => options,
        }
    }

    /// Notifies writers and the compaction task that the set of memtables or SSTables has changed.
    pub(crate) fn on_tables_changed(&self) {
        self.update_pressure();
        self.context.notify();
        self.compactions.wake();
    }

    /// Waits for the next compaction, or returns `None` on shutdown. `oldest_ingest` returns the lowest sequence number
    /// reserved for SSTables that are being ingested.
    pub(crate) async fn next_compaction(
        &self,
        oldest_ingest: impl Fn() -> Option<u64> + MaybeSync,
    ) -> Option<Compaction> {
        let next = || {
            if self.context.is_stopping() {
                return Some(None);
            }
            let choice = self.choose(self.ingest_horizon(&oldest_ingest));
            let is_idle = matches!(choice, Compaction::Nothing);
            self.compactions.is_idle.store(is_idle, SeqCst);
            if is_idle {
                self.context.notify();
            }
            (!is_idle).then_some(Some(choice))
        };
        self.compactions.signal.wait(next).await
    }

    /// Picks the next compaction. The [ingest horizon](Self::ingest_horizon) must be read before the view: sequence numbers
    /// reserved later are above it, and those reserved earlier are either in the view or reflected in it.
    fn choose(&self, ingest_horizon: u64) -> Compaction {
        // Lock before taking the view, so that the view contains the SSTables that the requests refer to.
        let mut reclaim = self.compactions.reclaim.lock();
        let (view, options) = (self.view(), &self.compaction_options());
        let corrupt = self.compactions.corrupt_tables.lock().clone();
        let deletes = collect_range_deletes(view.tables.range_deletes());
        let (oldest_snapshot, now_ms) = self.oldest_reader();
        let state = StoreState {
            oldest_snapshot,
            now_ms,
            deletes: &deletes,
            ingest_horizon,
        };
        let mut requested = self.compactions.manual.lock();
        if let Some(request) = *requested {
            let state = StoreState {
                now_ms: request.now_ms.min(now_ms),
                ..state
            };
            match manual(&view.levels, options, &corrupt, &state, request.upto_seq) {
                Compaction::Nothing => *requested = None,
                choice => return choice,
            }
            self.context.notify();
        }
        drop(requested);
        match leveled::choose(&view.levels, options, &corrupt, &state) {
            Compaction::Nothing => reclaim.choose(&view.levels, options, &corrupt, &state),
            choice => choice,
        }
    }

    /// Returns the sequence number above which SSTables older than existing ones may still be added: by an ingestion, or by
    /// the flush of a memtable that an ingestion has overtaken.
    fn ingest_horizon(&self, oldest_ingest: impl Fn() -> Option<u64>) -> u64 {
        // Read in this order, so that the result stays conservative if a memtable is frozen in between.
        let below_active = self.ingest_horizon.load(Acquire);
        let reserved = oldest_ingest().map(|seq| seq - 1);
        let unflushed = self.frozen.lock().front().map(|frozen| frozen.seq);
        let limits = reserved.into_iter().chain(unflushed);
        limits.fold(below_active, u64::min)
    }

    /// Returns the oldest sequence number pinned by a reader, and a lower bound on all readers' clocks.
    fn oldest_reader(&self) -> (u64, u64) {
        // The host's clock may be coarse, and differ slightly between threads.
        let now_ms = self.context.runtime.wall_ms();
        let earliest_ms = now_ms.saturating_sub(CLOCK_MARGIN_MS);
        self.snapshots.oldest(earliest_ms)
    }

    /// Excludes the inputs of a compaction that hit corruption from later compactions.
    pub(crate) fn mark_corrupt(&self, choice: &Compaction) {
        let inputs = choice.tables();
        let mut corrupt = self.compactions.corrupt_tables.lock();
        corrupt.extend(inputs.iter().map(|(_, meta)| meta.id));
    }

    /// Returns the error that prevents flushes or compactions from completing, if any.
    fn blocking_error(&self) -> Option<Error> {
        let context = &self.context;
        (context.health.failure()).or_else(|| context.counters.background_error())
    }

    /// Waits until there is nothing to flush and nothing to compact.
    pub(crate) async fn quiesce(&self) -> Result<()> {
        let _urgent = self.context.runtime.expedite(Work::Compaction);
        self.compactions.is_idle.store(false, SeqCst);
        self.compactions.wake();
        let check = || match !self.has_frozen() && self.compactions.is_idle.load(SeqCst) {
            true => Some(Ok(())),
            false => self.blocking_error().map(Err),
        };
        self.context.wait_until(check).await
    }

    /// Runs a full compaction of all existing SSTables.
    pub(crate) async fn compact_all(&self) -> Result<()> {
        let _urgent = self.context.runtime.expedite(Work::Compaction);
        let manual = &self.compactions.manual;
        *manual.lock() = Some(ManualCompaction {
            upto_seq: self.visible_seq(),
            now_ms: self.context.runtime.wall_ms(),
        });
        self.compactions.wake();
        let check = || {
            if manual.lock().is_none() {
                return Some(Ok(()));
            }
            let error = self.blocking_error()?;
            *manual.lock() = None;
            Some(Err(error))
        };
        self.context.wait_until(check).await
    }

    /// Schedules the compaction of SSTables whose records are shadowed by flushed ones up to `seq`. Also retries purges
    /// that a snapshot has blocked.
    pub(crate) fn schedule_purge(&self, tables: Vec<u64>, seq: u64) {
        let requests = tables.into_iter().map(|id| (id, seq));
        self.compactions.reclaim.lock().tables.extend(requests);
        self.compactions.wake();
    }

    /// Like [`Self::compact_all`], but one level at a time, interleaved with other compactions.
    pub(crate) async fn compact_gradually(&self, seq: u64) -> Result<()> {
        let _urgent = self.context.runtime.expedite(Work::Compaction);
        let reclaim = &self.compactions.reclaim;
        reclaim.lock().full_compaction = Some((seq, self.context.next_id()));
        self.compactions.wake();
        let check = || {
            if reclaim.lock().full_compaction.is_none() {
                return Some(Ok(()));
            }
            let error = self.blocking_error();
            let error = error.or(self.context.check_running().err())?;
            reclaim.lock().full_compaction = None;
            Some(Err(error))
        };
        self.context.wait_until(check).await
    }

    /// Writes the outputs of a compaction, if it has any, and returns the edit to commit.
    pub(crate) async fn compact(self: &Arc<Self>, choice: &Compaction) -> Result<Edit> {
        let counters = &self.context.counters;
        let mut edit = Edit::default();
        match choice {
            Compaction::Nothing | Compaction::Drop { .. } => {}
            Compaction::Move {
                tables,
                output_level,
            } => {
                counters.moves.fetch_add(1, Relaxed);
                let moved = tables
                    .iter()
                    .map(|(_, meta)| (*output_level, Arc::clone(meta)));
                edit.add.extend(moved);
            }
            Compaction::Merge(merge) => {
                counters.compactions.fetch_add(1, Relaxed);
                let bytes = merge.bytes();
                counters.compaction_read_bytes.fetch_add(bytes, Relaxed);
                edit = self.merge(merge).await?;
            }
        }
        edit.remove = choice.tables().iter().map(|(_, meta)| meta.id).collect();
        Ok(edit)
    }

    async fn merge(self: &Arc<Self>, merge: &Merge) -> Result<Edit> {
        let view = self.view();
        let deletes = collect_range_deletes(merge_range_deletes(&view, merge)?.iter());
        let (_, oldest_clock_ms) = self.oldest_reader();
        let expires = self.compactions.options.expire;
        let rules = FilterRules {
            snapshots: self.snapshots.seqs(),
            expire_at_ms: if expires { oldest_clock_ms } else { 0 },
            zero_seqs: merge.output_level == LAST_LEVEL,
            deletes,
        };
        let below = TablesBelow::new(&view.levels, merge);
        let deletes = OutputRangeDeletes::new(rules.clone(), Some(below.clone()));
        let large_values = LargeValues::Tables {
            view: Arc::clone(&view),
            rewrite: merge.rewrite_values.iter().copied().collect(),
        };
        let mut outputs = OutputWriter::new(self, merge.output_level, large_values, deletes);
        let mut cursor = MergeCursor::new(merge_sources(&view, merge)?, Forward);
        let merging = self.merge_into(merge, &mut cursor, rules, below, &mut outputs);
        let result = merging.await;
        outputs.finish(result).await
    }

    async fn merge_into(
        &self,
        merge: &Merge,
        cursor: &mut MergeCursor<Source<S::Reader>>,
        rules: FilterRules,
        mut below: TablesBelow,
        outputs: &mut OutputWriter<S, R>,
    ) -> Result<()> {
        let mut filter = RecordFilter::new(rules);
        let options = self.compaction_options();
        let mut splitter = OutputSplitter::new(merge, &options);
        let mut position = cursor.seek(None)?;
        loop {
            match position {
                Position::Refill => {
                    position = cursor.refill().await?;
                    continue;
                }
                Position::End => return Ok(()),
                Position::Record => {}
            }
            let record = cursor.record();
            let kept = match filter.decide(record, |key| below.may_contain(key)) {
                Decision::Keep => Some(record),
                Decision::KeepZeroed => Some(Record { seq: 0, ..record }),
                Decision::Tombstone => Some(Record {
                    kind: Kind::Delete,
                    deadline_ms: 0,
                    value: &[],
                    ..record
                }),
                Decision::Drop => None,
            };
            if let Some(record) = kept {
                let is_split = outputs.is_new_key(record.key)
                    && splitter.should_split_before(record.key, outputs.table_bytes());
                outputs.add(record, is_split).await?;
            }
            position = cursor.step()?;
        }
    }
}

fn collect_range_deletes<'a>(ranges: impl Iterator<Item = &'a RangeDelete>) -> RangeDeletes {
    let mut deletes = RangeDeletes::default();
    for range in ranges {
        deletes.add(&range.start, range.end.as_deref(), range.seq);
    }
    deletes
}

fn merge_range_deletes<S: Storage>(view: &View<S>, merge: &Merge) -> Result<Vec<RangeDelete>> {
    let mut ranges = Vec::new();
    let inputs = merge.inputs.iter();
    for (_, meta) in inputs.filter(|(_, meta)| meta.range_deletes > 0) {
        ranges.extend_from_slice(view.tables.get(meta.id)?.range_deletes());
    }
    Ok(ranges)
}

/// Returns one cursor per input SSTable of level 0, and one per other input level.
fn merge_sources<S: Storage>(view: &View<S>, merge: &Merge) -> Result<Vec<Source<S::Reader>>> {
    let options = CursorOptions::whole_table();
    let mut sources = Vec::new();
    for inputs in merge.inputs.chunk_by(|(a, _), (b, _)| a == b && *a > 0) {
        let no_deletes = RangeDeletes::default();
        sources.push(if let [(0, meta)] = inputs {
            let cursor = view.tables.get(meta.id)?.cursor(Forward, options);
            Source::Table(SkipDeleted::new(cursor, Forward, no_deletes, 0, 0))
        } else {
            let metas: Vec<_> = inputs.iter().map(|(_, meta)| Arc::clone(meta)).collect();
            let cursor = LevelCursor::new(metas.into(), &view.tables, Forward, options);
            Source::Level(SkipDeleted::new(cursor, Forward, no_deletes, 0, 0))
        });
    }
    Ok(sources)
}
