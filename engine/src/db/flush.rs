//! The flush: a frozen memtable becomes a table of level 0.

use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::time::Duration;

use super::Db;
use super::boxed::boxed;
use super::commit::Ticket;
use super::core::Core;
use super::machine::Machine;
use super::outputs::{KeptDeletes, LargeValues, Outputs};
use super::ranges::{Forwarded, FrozenRanges};
use super::sources::Source;
use super::stats::FLUSH;
use crate::lsm::compaction::filter::{Retain, Rules, Verdict};
use crate::lsm::cursor::{Cursor, Direction, Position};
use crate::lsm::levels::Edit;
use crate::lsm::manifest::RangeRecord;
use crate::lsm::memtable::Memtable;
use crate::lsm::merge::MergeCursor;
use crate::lsm::range_deletes::RangeDeletes;
use crate::record::{SEQ_MAX, hash_key};
use crate::storage::Durability;
use crate::{Error, ErrorKind, Object, Result, Runtime, Storage};

/// How long to wait before a failed flush is tried again.
const RETRY: Duration = Duration::from_secs(1);

/// A memtable that is not written to any more, and the state of things when it was frozen.
#[derive(Clone)]
pub(crate) struct Frozen {
    pub memtable: Arc<Memtable>,
    pub seq: u64,
    pub index: u64,
    pub time_ms: u64,
    /// Log position behind its last entry.
    pub position: u64,
    /// How the replicated ranges stood.
    pub ranges: FrozenRanges,
    /// Entries that the archive had been given by then.
    pub archived: u64,
}

impl<S: Storage, R: Runtime, M: Machine> Db<S, R, M> {
    /// Bytes of what was written that are in memory and in the log, and not yet in tables.
    pub fn unflushed_bytes(&self) -> usize {
        let view = self.core().view();
        view.memtables().map(|memtable| memtable.bytes()).sum()
    }
}

impl<S: Storage, R: Runtime, M: Machine> Core<S, R, M> {
    /// The task that flushes, one memtable after the other, until the store is closed.
    pub(crate) async fn flush_forever(self: Arc<Self>) {
        loop {
            let next = self
                .work
                .flush_wanted
                .wait(|| {
                    if self.work.stopping.load(SeqCst) {
                        return Some(None);
                    }
                    self.tree.frozen.lock().front().cloned().map(Some)
                })
                .await;
            let Some(frozen) = next else { return };
            match self.flush_oldest(frozen).await {
                Ok(()) => self.counters.set_background_error(FLUSH, None),
                // What is not flushed is in the log.
                Err(_) if self.work.stopping.load(SeqCst) => return,
                Err(error) => {
                    tracing::error!(%error, "a flush failed; trying again");
                    self.run_short(&error);
                    self.counters.set_background_error(FLUSH, Some(error));
                    self.changed.notify();
                    self.nap(RETRY).await;
                    if self.tree.frozen.lock().is_empty() {
                        // Only removing old segments has failed. The error refuses writes, so no flush would clear it.
                        self.counters.set_background_error(FLUSH, None);
                    }
                }
            }
        }
    }

    async fn flush_oldest(&self, mut oldest: Frozen) -> Result<()> {
        if M::HAS_RANGES {
            // The flush commits the frozen counts, which may be corrected during this wait: read them again.
            boxed(self.await_counts()).await?;
            oldest = self.tree.frozen.lock().front().cloned().unwrap_or(oldest);
        }
        let flushed = self.flush(&[oldest]).await;
        let is_full = matches!(&flushed, Err(error) if error.kind() == ErrorKind::Full);
        if !is_full || !self.reserve.is_short() {
            return flushed;
        }
        // The deletes that are to make room are in newer memtables. Flushing them all as one drops the deleted records
        // instead of writing them first.
        let all: Vec<Frozen> = self.tree.frozen.lock().iter().cloned().collect();
        match all.len() {
            0 | 1 => flushed,
            _ => self.flush(&all).await,
        }
    }

    /// Flushes the oldest frozen memtables, given oldest first, with one commit of the manifest.
    async fn flush(&self, all: &[Frozen]) -> Result<()> {
        let Some(frozen) = all.last() else {
            return Ok(());
        };
        let bytes_before = self.counters.flush_bytes.load(Relaxed);
        let edit = self.write_level0(all).await?;
        let added = edit.added();
        let dropped = match self.finish_flush(all, frozen, edit).await {
            Ok(dropped) => dropped,
            Err(error) => {
                self.discard_unless_committed(added, &error).await;
                return Err(error);
            }
        };
        self.counters.flushes.fetch_add(1, Relaxed);
        tracing::debug!(
            memtable = frozen.memtable.id,
            bytes = self.counters.flush_bytes.load(Relaxed) - bytes_before,
            "flushed"
        );
        self.remove(dropped).await
    }

    /// Removes the outputs of a failed flush, so that they do not take up room that is needed. Only where no commit can
    /// have named them.
    pub(super) async fn discard_unless_committed(&self, added: Vec<Object>, error: &Error) {
        if matches!(error.kind(), ErrorKind::Full | ErrorKind::OutOfDescriptors)
            && let Err(error) = self.storage.remove(added).await
        {
            tracing::warn!(%error, "could not remove tables that are not used");
        }
    }

    async fn finish_flush(
        &self,
        all: &[Frozen],
        frozen: &Frozen,
        edit: Edit,
    ) -> Result<Vec<Object>> {
        let mut forwarded = None;
        // The log of a ring's node must not end before what its tables hold. Entries that are being replayed are synced
        // when the log is opened to append.
        if M::HAS_RANGES {
            forwarded = Some(boxed(self.forward(frozen)).await?);
            // Nor must the archive.
            boxed(self.await_archived(frozen.archived)).await;
        } else if !self.log.replaying.load(SeqCst) {
            self.sync_log(frozen.position).await?;
        }
        self.install_flush(all, frozen, edit, forwarded).await
    }

    /// Freezes the active memtable and waits until everything in memory is in tables. Fails with what keeps the flush
    /// from it.
    pub(crate) async fn flush_all(&self) -> Result<()> {
        self.begin_apply().await?.freeze();
        self.changed
            .wait(|| {
                if self.tree.frozen.lock().is_empty() {
                    return Some(Ok(()));
                }
                if let Some(error) = self.counters.flush_error() {
                    return Some(Err(error));
                }
                self.health.failure().map(Err)
            })
            .await
    }

    async fn write_level0(&self, all: &[Frozen]) -> Result<Edit> {
        let mut deletes = all.iter().map(|frozen| frozen.memtable.range_deletes());
        let mut own: RangeDeletes = deletes.next().as_deref().cloned().unwrap_or_default();
        own.extend(deletes.flat_map(|newer| newer.clip(&[], None)));
        let rules = Rules {
            snapshots: self.snapshot_seqs(),
            // Expired records are left to compaction, which knows what lies below.
            expire_at_ms: 0,
            zero: false,
            deletes: own.clone(),
        };
        let sort = |frozen: &Frozen| {
            // Later snapshots see only the newest version that the memtable has of each key.
            let within = rules.snapshots.iter().filter(|&&seq| seq < frozen.seq);
            frozen.memtable.sort(within.copied().max().unwrap_or(0))
        };
        let retain = Retain::new(rules.clone());
        let kept = KeptDeletes::new(retain.clone(), own, None);
        let mut outputs = Outputs::new(self, 0, LargeValues::Memtables(all.to_vec()), kept);
        let written = if let [only] = all {
            self.flush_into(sort(only), retain, &mut outputs).await
        } else {
            let runs = all.iter().map(sort).map(Source::<S::Reader>::Run);
            let merged = MergeCursor::new(runs.collect(), Direction::Forward);
            self.flush_into(merged, retain, &mut outputs).await
        };
        match written {
            Ok(()) => outputs.finish().await,
            Err(error) => {
                outputs.abandon().await;
                Err(error)
            }
        }
    }

    async fn flush_into(
        &self,
        mut cursor: impl Cursor,
        mut retain: Retain,
        outputs: &mut Outputs<'_, S, R, M>,
    ) -> Result<()> {
        let mut position = cursor.seek(None)?;
        while position == Position::Record {
            let record = cursor.record();
            if retain.judge(record, |_| true) != Verdict::Drop {
                outputs.add(record, false).await?;
            }
            position = cursor.step()?;
        }
        Ok(())
    }

    /// Syncs the log up to a position. If the log fails meanwhile, the entries will be in the repaired log, or are in
    /// tables: the repair waits for this very flush.
    pub(super) async fn sync_log(&self, position: u64) -> Result<()> {
        let epoch = self.log.commit.lock().epoch;
        let ticket = Ticket { position, epoch };
        self.reach(ticket, Durability::Synced).await.map(drop)
    }

    /// Commits the manifest, then lets readers see the table in place of `all` memtables, of which `frozen` is the newest.
    async fn install_flush(
        &self,
        all: &[Frozen],
        frozen: &Frozen,
        edit: Edit,
        forwarded: Option<Forwarded>,
    ) -> Result<Vec<Object>> {
        let opened = self.open_added(&edit).await?;
        let mut manifest = self.tree.manifest.lock().await;
        let mut next = manifest.clone();
        next.levels = next.levels.apply(&edit)?.levels;
        // A range that was replaced since has advanced it already.
        next.applied_seq = next.applied_seq.max(frozen.seq);
        if M::HAS_RANGES
            && let Some(forwarded) = &forwarded
        {
            self.ranges.note(&frozen.ranges, forwarded, &mut next);
        } else {
            next.ranges = vec![RangeRecord {
                term: 1,
                applied_index: frozen.index,
                applied_term: 1,
                applied_time_ms: frozen.time_ms,
                log_start_index: frozen.index + 1,
                ..RangeRecord::default()
            }];
            next.log_start = self.log_start_after(frozen.position);
        }
        self.note_watermark(&mut next);
        self.storage.commit(next.encode()).await?;
        let levels = Arc::new(next.levels.clone());
        let first_segment = next.log_start;
        *manifest = next;
        // Under the manifest's lock, so that views follow each other as manifests do.
        self.change_view(|view| {
            view.frozen
                .retain(|kept| all.iter().all(|gone| gone.memtable.id != kept.id));
            view.levels = levels;
            opened.add_to(view);
        });
        self.ranges.flushed(&frozen.ranges);
        drop(manifest);
        self.tree.frozen.lock().drain(..all.len());
        self.retire(all).await;
        self.pressure_changed();
        self.changed.notify();
        self.work.compaction_wanted.notify();
        Ok(self.drop_segments_before(first_segment))
    }

    /// Removes from the hash table and the list of range deletes what must not outlive the memtables.
    async fn retire(&self, all: &[Frozen]) {
        for frozen in all.iter().filter(|frozen| frozen.memtable.has_large()) {
            frozen.memtable.for_each_large(|addr, record| {
                self.tree.memory.forget_if(hash_key(record.key), addr)
            });
        }
        for frozen in all {
            let ranges = frozen.memtable.range_deletes();
            if ranges.is_empty() {
                continue;
            }
            // From here on no range delete in memory hides these records.
            let covered = |key: &[u8], seq| ranges.covering_seq(key, SEQ_MAX) > seq;
            for () in self.tree.memory.sweep(ranges.newest(), covered) {
                self.runtime.breathe().await;
            }
            self.tree.unflushed_ranges.forget_upto(ranges.newest());
        }
    }

    /// The first segment that holds anything behind `position`.
    pub(super) fn log_start_after(&self, position: u64) -> u64 {
        // Also while a failed log is repaired: until the last memtable is in tables, the acknowledged entries of the
        // younger ones are in these segments only.
        let commit = self.log.commit.lock();
        let holding = commit
            .segments
            .iter()
            .rev()
            .find(|&&(_, start)| start <= position);
        holding.map_or(commit.log.segment(), |&(segment, _)| segment)
    }

    /// Removes the log segments before the current one if every entry is in tables. A flush does that too, but a
    /// segment that was current during the last flush would otherwise stay until the next.
    pub(super) async fn drop_flushed_segments(&self) -> Result<()> {
        let first = {
            let _applying = self.begin_apply().await?;
            let is_flushed = self.view().memtables().all(|table| table.entries() == 0);
            let commit = self.log.commit.lock();
            let is_idle = commit.pending.is_empty() && !commit.rotating && !commit.repairing;
            if !is_flushed || !is_idle || commit.segments.len() < 2 {
                return Ok(());
            }
            commit.log.segment()
        };
        let mut manifest = self.tree.manifest.lock().await;
        let mut next = manifest.clone();
        next.log_start = next.log_start.max(first);
        self.note_watermark(&mut next);
        self.storage.commit(next.encode()).await?;
        *manifest = next;
        let dropped = self.drop_segments_before(first);
        drop(manifest);
        self.remove(dropped).await
    }

    fn drop_segments_before(&self, first: u64) -> Vec<Object> {
        let mut commit = self.log.commit.lock();
        let mut dropped = Vec::new();
        while let Some(&(segment, _)) = commit.segments.front()
            && segment < first
            && segment < commit.log.segment()
        {
            commit.segments.pop_front();
            dropped.push(Object::Segment(segment));
        }
        dropped
    }
}
