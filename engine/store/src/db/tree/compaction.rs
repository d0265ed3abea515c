//! Chooses compactions and writes their tables.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::{Acquire, Relaxed, SeqCst};

use parking_lot::Mutex;

use super::outputs::{KeptDeletes, LargeValues, Outputs};
use super::sources::Source;
use super::{Tree, View};
use crate::db::Access;
use crate::db::context::Policy;
use crate::lsm::compaction::below::Below;
use crate::lsm::compaction::cut::Cutter;
use crate::lsm::compaction::filter::{Retain, Rules, Verdict};
use crate::lsm::compaction::leveled::reclaim::Reclaim;
use crate::lsm::compaction::{Choice, CompactionOptions, Merge, State, leveled, manual};
use crate::lsm::cursor::{Cursor, Direction, Position};
use crate::lsm::level_cursor::LevelCursor;
use crate::lsm::levels::{Edit, LAST};
use crate::lsm::merge::MergeCursor;
use crate::lsm::range_deletes::RangeDeletes;
use crate::lsm::skip::SkipDeleted;
use crate::lsm::sstable::CursorOptions;
use crate::record::{Kind, Record};
use crate::signal::Signal;
use crate::sorted::SortedSet;
use crate::{Error, MaybeSync, Result, Runtime, Storage, Work};

/// How far clocks that are read at one moment may differ.
const CLOCK_MARGIN_MS: u64 = 1000;

/// The state of the one task that compacts.
pub(super) struct Compactions {
    options: CompactionOptions,
    /// Damaged tables. Compacting them would fail again, and other merges can continue without them.
    damaged: Mutex<SortedSet<u64>>,
    /// Nothing was to be compacted when that was last checked.
    is_idle: AtomicBool,
    manual: Mutex<Option<Manual>>,
    reclaim: Mutex<Reclaim>,
    wanted: Signal,
}

/// A requested compaction of everything.
#[derive(Clone, Copy, Debug)]
struct Manual {
    upto_seq: u64,
    now_ms: u64,
}

impl Compactions {
    pub(super) fn new(mut options: CompactionOptions, policy: Policy) -> Self {
        // Otherwise a table that is chosen for its expired records would be rewritten for ever.
        options.expire &= policy.drops_expired;
        Self {
            options,
            damaged: Mutex::default(),
            is_idle: AtomicBool::new(false),
            manual: Mutex::default(),
            reclaim: Mutex::default(),
            wanted: Signal::default(),
        }
    }

    /// The tables that are scheduled for their dead records. Forgets those that are gone.
    pub(super) fn scheduled_among(&self, present: &SortedSet<u64>) -> SortedSet<u64> {
        let tables = &mut self.reclaim.lock().tables;
        tables.retain(|id, _| present.contains(id));
        tables.keys().copied().collect()
    }

    pub(super) fn wake(&self) {
        self.wanted.notify();
    }
}

impl<S: Storage, R: Runtime> Tree<S, R> {
    pub(super) fn compaction_options(&self) -> CompactionOptions {
        let options = &self.compactions.options;
        let options = (self.context.budget.space_bytes())
            .map_or_else(|| options.clone(), |bytes| options.within(bytes));
        match self.context.health.access() {
            Access::DeleteOnly => options.when_full(),
            _ => options,
        }
    }

    /// Tells writers and compaction that memtables or tables have come or gone.
    pub(crate) fn tables_changed(&self) {
        self.update_pressure();
        self.context.notify();
        self.compactions.wake();
    }

    /// Waits for the next compaction; `None` when the store stops. `oldest_ingest` is the lowest sequence number that
    /// is reserved for tables which are being written.
    pub(crate) async fn next_compaction(
        &self,
        oldest_ingest: impl Fn() -> Option<u64> + MaybeSync,
    ) -> Option<Choice> {
        let next = || {
            if self.context.is_stopping() {
                return Some(None);
            }
            let choice = self.choose(self.complete_upto(&oldest_ingest));
            let is_idle = matches!(choice, Choice::Nothing);
            self.compactions.is_idle.store(is_idle, SeqCst);
            if is_idle {
                self.context.notify();
            }
            (!is_idle).then_some(Some(choice))
        };
        self.compactions.wanted.wait(next).await
    }

    /// `complete_upto` is read before the view: what is reserved later is newer, and what was reserved earlier is in
    /// the view or counted there.
    fn choose(&self, complete_upto: u64) -> Choice {
        // Before the view, which then has the tables that a request was made for.
        let mut reclaim = self.compactions.reclaim.lock();
        let (view, options) = (self.view(), &self.compaction_options());
        let damaged = self.compactions.damaged.lock().clone();
        let deletes = collect(view.tables.range_deletes());
        let (oldest_snapshot, now_ms) = self.oldest_reader();
        let state = State {
            oldest_snapshot,
            now_ms,
            deletes: &deletes,
            complete_upto,
        };
        let mut requested = self.compactions.manual.lock();
        if let Some(request) = *requested {
            let state = State {
                now_ms: request.now_ms.min(now_ms),
                ..state
            };
            match manual(&view.levels, options, &damaged, &state, request.upto_seq) {
                Choice::Nothing => *requested = None,
                choice => return choice,
            }
            self.context.notify();
        }
        drop(requested);
        match leveled::choose(&view.levels, options, &damaged, &state) {
            Choice::Nothing => reclaim.choose(&view.levels, options, &damaged, &state),
            choice => choice,
        }
    }

    /// Above this number, tables may still come that are older than tables which exist: ingested ones, and those of
    /// memtables that an ingestion has overtaken.
    fn complete_upto(&self, oldest_ingest: impl Fn() -> Option<u64>) -> u64 {
        // In this order, a memtable that is frozen in between makes more complete, not less.
        let below_active = self.complete_upto.load(Acquire);
        let reserved = oldest_ingest().map(|seq| seq - 1);
        let unflushed = self.frozen.lock().front().map(|frozen| frozen.seq);
        [reserved, unflushed]
            .into_iter()
            .flatten()
            .fold(below_active, u64::min)
    }

    /// The oldest sequence number that a reader holds, and a time that is not after any reader's clock.
    fn oldest_reader(&self) -> (u64, u64) {
        // The host's clock may be coarse, and differ a little from thread to thread.
        let now_ms = self.context.runtime.wall_ms();
        self.snapshots
            .oldest(now_ms.saturating_sub(CLOCK_MARGIN_MS))
    }

    /// Excludes the inputs of a compaction that has found damage from later ones.
    pub(crate) fn mark_damaged(&self, choice: &Choice) {
        let inputs = choice.tables();
        let mut damaged = self.compactions.damaged.lock();
        damaged.extend(inputs.iter().map(|(_, meta)| meta.id));
    }

    /// What keeps flushes or compactions from ever ending, if anything does.
    fn obstacle(&self) -> Option<Error> {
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
            false => self.obstacle().map(Err),
        };
        self.context.wait_until(check).await
    }

    /// Compacts everything that is in tables now.
    pub(crate) async fn compact_all(&self) -> Result<()> {
        let _urgent = self.context.runtime.expedite(Work::Compaction);
        let manual = &self.compactions.manual;
        *manual.lock() = Some(Manual {
            upto_seq: self.visible_seq(),
            now_ms: self.context.runtime.wall_ms(),
        });
        self.compactions.wake();
        let check = || {
            if manual.lock().is_none() {
                return Some(Ok(()));
            }
            let error = self.obstacle()?;
            *manual.lock() = None;
            Some(Err(error))
        };
        self.context.wait_until(check).await
    }

    /// Schedules tables whose records are hidden by flushed ones up to `seq`. Also retries what a snapshot has held up.
    pub(crate) fn schedule_purge(&self, tables: Vec<u64>, seq: u64) {
        self.compactions
            .reclaim
            .lock()
            .tables
            .extend(tables.into_iter().map(|id| (id, seq)));
        self.compactions.wake();
    }

    /// As [`Self::compact_all`], but level by level and between other compactions.
    pub(crate) async fn compact_gradually(&self, seq: u64) -> Result<()> {
        let _urgent = self.context.runtime.expedite(Work::Compaction);
        let reclaim = &self.compactions.reclaim;
        reclaim.lock().full = Some((seq, self.context.next_id()));
        self.compactions.wake();
        let check = || {
            if reclaim.lock().full.is_none() {
                return Some(Ok(()));
            }
            let error = self.obstacle().or(self.context.check_running().err())?;
            reclaim.lock().full = None;
            Some(Err(error))
        };
        self.context.wait_until(check).await
    }

    /// Writes the outputs of a compaction, if it has any, and returns the edit to commit.
    pub(crate) async fn compact(self: &Arc<Self>, choice: &Choice) -> Result<Edit> {
        let counters = &self.context.counters;
        let mut edit = Edit::default();
        match choice {
            Choice::Nothing | Choice::Drop { .. } => {}
            Choice::Move { tables, to } => {
                counters.moves.fetch_add(1, Relaxed);
                edit.add
                    .extend(tables.iter().map(|(_, meta)| (*to, Arc::clone(meta))));
            }
            Choice::Merge(merge) => {
                counters.compactions.fetch_add(1, Relaxed);
                counters
                    .compaction_read_bytes
                    .fetch_add(merge.bytes(), Relaxed);
                edit = self.merge(merge).await?;
            }
        }
        edit.remove = choice.tables().iter().map(|(_, meta)| meta.id).collect();
        Ok(edit)
    }

    async fn merge(self: &Arc<Self>, merge: &Merge) -> Result<Edit> {
        let view = self.view();
        let own = collect(merge_range_deletes(&view, merge)?.iter());
        let (_, oldest_clock_ms) = self.oldest_reader();
        let rules = Rules {
            snapshots: self.snapshots.seqs(),
            expire_at_ms: if self.compactions.options.expire {
                oldest_clock_ms
            } else {
                0
            },
            zero: merge.to == LAST,
            deletes: own.clone(),
        };
        let below = Below::new(&view.levels, merge);
        let kept = KeptDeletes::new(Retain::new(rules.clone()), own, Some(below.clone()));
        let large = LargeValues::Tables {
            view: Arc::clone(&view),
            rewrite: merge.rewrite_values.iter().copied().collect(),
        };
        let mut outputs = Outputs::new(self, merge.to, large, kept);
        let mut cursor = MergeCursor::new(merge_sources(&view, merge)?, Direction::Forward);
        let merged = self
            .merge_into(merge, &mut cursor, rules, below, &mut outputs)
            .await;
        outputs.finish(merged).await
    }

    async fn merge_into(
        &self,
        merge: &Merge,
        cursor: &mut MergeCursor<Source<S::Reader>>,
        rules: Rules,
        mut below: Below,
        outputs: &mut Outputs<S, R>,
    ) -> Result<()> {
        let mut retain = Retain::new(rules);
        let options = self.compaction_options();
        let mut cutter = Cutter::new(merge, &options);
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
            let kept = match retain.judge(record, |key| below.may_hold(key)) {
                Verdict::Keep => Some(record),
                Verdict::KeepZeroed => Some(Record { seq: 0, ..record }),
                Verdict::Tombstone => Some(Record {
                    kind: Kind::Delete,
                    deadline_ms: 0,
                    value: &[],
                    ..record
                }),
                Verdict::Drop => None,
            };
            if let Some(record) = kept {
                let cut = outputs.is_new_key(record.key)
                    && cutter.cuts_before(record.key, outputs.table_bytes());
                outputs.add(record, cut).await?;
            }
            position = cursor.step()?;
        }
    }
}

fn collect<'a>(ranges: impl Iterator<Item = &'a crate::record::RangeDelete>) -> RangeDeletes {
    let mut deletes = RangeDeletes::default();
    for range in ranges {
        deletes.add(&range.start, range.end.as_deref(), range.seq);
    }
    deletes
}

fn merge_range_deletes<S: Storage>(
    view: &View<S>,
    merge: &Merge,
) -> Result<Vec<crate::record::RangeDelete>> {
    let mut ranges = Vec::new();
    for (_, meta) in merge
        .inputs
        .iter()
        .filter(|(_, meta)| meta.range_deletes > 0)
    {
        ranges.extend_from_slice(view.tables.get(meta.id)?.range_deletes());
    }
    Ok(ranges)
}

/// A cursor for each table of level 0 and one for each other level.
fn merge_sources<S: Storage>(view: &View<S>, merge: &Merge) -> Result<Vec<Source<S::Reader>>> {
    let options = CursorOptions::whole_table();
    let skipping_nothing = RangeDeletes::default;
    let mut sources = Vec::new();
    let mut at = 0;
    while let Some((level, meta)) = merge.inputs.get(at) {
        if *level == 0 {
            let cursor = view
                .tables
                .get(meta.id)?
                .cursor(Direction::Forward, options);
            sources.push(Source::Table(SkipDeleted::new(
                cursor,
                Direction::Forward,
                skipping_nothing(),
                0,
                0,
            )));
            at += 1;
            continue;
        }
        let same = merge.inputs[at..]
            .iter()
            .take_while(|(other, _)| other == level);
        let metas: Vec<_> = same.map(|(_, meta)| Arc::clone(meta)).collect();
        at += metas.len();
        let cursor = LevelCursor::new(metas.into(), &view.tables, Direction::Forward, options);
        sources.push(Source::Level(SkipDeleted::new(
            cursor,
            Direction::Forward,
            skipping_nothing(),
            0,
            0,
        )));
    }
    Ok(sources)
}
