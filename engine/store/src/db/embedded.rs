//! The layer of an embedded store: a single log of batches and conditional writes, each committed once it is durable.

use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;

use super::applier::Applier;
use super::batch::{Op, Ops};
use super::conditional::ConditionalWrite;
use super::context::{FLUSH, OnFull, Policy};
use super::core::Core;
use super::layer::{Layer, ReplayEnd};
use super::tree::{FrozenMemtable, MemtableWriter, Meta, Tree};
use super::wal::{AppendResult, Content, Entry, PendingEntry};
use crate::log::{LogKind, ReplayedRecord, SegmentWriter};
use crate::lsm::manifest::{Manifest, RangeRecord};
use crate::record::ValueType;
use crate::storage::Durability;
use crate::{Contents, Error, ErrorKind, MaybeSend, Object, Result, Runtime, Storage};

/// The kind of store that [`Db::open`](super::Db::open) opens.
#[derive(Clone, Copy, Debug, Default)]
pub struct Embedded;

/// Receives whether a conditional write's condition held, when the write is applied.
#[derive(Clone, Default)]
pub struct ConditionResult(Arc<OnceLock<bool>>);

impl ConditionResult {
    pub(super) fn get(&self) -> Result<bool> {
        let detail = "the write was applied during a WAL repair";
        let unknown_outcome = || Error::new(ErrorKind::Unknown, "waiting for a reply", detail);
        self.0.get().copied().ok_or_else(unknown_outcome)
    }
}

impl<S: Storage, R: Runtime> Layer<S, R> for Embedded {
    type Waiter = ConditionResult;
    type Scratch = ();
    /// The index and timestamp of the last entry.
    type Replay = (u64, u64);
    type Prepared = ();

    const POLICY: Policy = Policy {
        on_full: OnFull::Reject,
        has_jitter: false,
        ingests_tables: false,
        defers_apply: false,
        drops_expired: true,
        prefers_small_tables: true,
    };

    fn begin_replay(&self, manifest: &mut Manifest, _: &Contents) -> Result<(u64, u64)> {
        let is_replica = |range: &RangeRecord| !range.configuration.is_empty();
        if manifest.ranges.iter().any(is_replica) {
            let detail = "this store belongs to a server node; open it with trilith serve, or trilith/redis in JavaScript";
            return Err(Error::new(ErrorKind::Newer, "opening the store", detail));
        }
        let flushed = manifest.ranges.first();
        Ok(flushed.map_or((0, 0), |range| (range.applied_index, range.applied_time_ms)))
    }

    fn replay(
        &self,
        last: &mut (u64, u64),
        record: ReplayedRecord,
        start: u64,
        committed: &mut VecDeque<PendingEntry<ConditionResult>>,
    ) -> Result<()> {
        let fail = |kind, detail: String| Err(Error::new(kind, "replaying the WAL", detail));
        let (kind, range, index) = (record.kind, record.range, record.index);
        if kind != LogKind::Entry || range != 0 {
            let detail =
                format!("{kind:?} record for range {range}: this store belongs to a server node");
            return fail(ErrorKind::Newer, detail);
        }
        if index > last.0 + 1 {
            let detail = format!("entry {index} follows entry {}", last.0);
            return fail(ErrorKind::Corrupt, detail);
        }
        // Older entries are already in SSTables.
        if index > last.0 {
            *last = (index, record.time_ms);
            committed.push_back(PendingEntry {
                start,
                position: record.position,
                ..PendingEntry::new(0, Entry::from_record(&record), None)
            });
        }
        Ok(())
    }

    fn end_replay(
        _: &Core<S, R, Self>,
        (index, time_ms): (u64, u64),
        _: &mut Manifest,
        _: &mut VecDeque<PendingEntry<ConditionResult>>,
    ) -> Result<ReplayEnd> {
        Ok(ReplayEnd {
            next_index: index + 1,
            time_ms,
            start: 0,
            has_failed: false,
        })
    }

    #[inline]
    fn on_append(core: &Core<S, R, Self>, appended: &AppendResult) {
        core.grow_reserve_for(appended.append_end.position);
    }

    /// Waits only during replay. Later, admission control bounds the memory of writes, and exempts deletes from a stall.
    #[inline]
    fn check_memory(core: &Core<S, R, Self>) -> Option<Result<()>> {
        if !core.wal.is_replaying() || !core.tree.lacks_memory() {
            return Some(Ok(()));
        }
        match core.context.counters.error_of(FLUSH)? {
            // Proceed although the disk is full: the same data fitted in memory before the restart.
            error if error.kind() == ErrorKind::Full => Some(Ok(())),
            error => Some(Err(error)),
        }
    }

    async fn apply(
        core: &Core<S, R, Self>,
        applier: &mut Applier<()>,
        entries: &[PendingEntry<ConditionResult>],
    ) -> Result<usize> {
        let (PendingEntry { entry, waiter, .. }, writer) = (&entries[0], &mut applier.writer);
        if let Some(ops) = Ops::new(entry.payload()) {
            for op in ops {
                apply_op(&core.tree, writer, entry.payload(), op?);
            }
        } else if let Content::Command(payload) = &entry.content {
            let op = check_condition(core, entry, writer.seq()).await?;
            if let Some(outcome) = waiter {
                outcome.0.get_or_init(|| op.is_some());
            }
            if let Some(op) = op {
                apply_op(&core.tree, writer, payload, op);
            }
        }
        writer.publish(&core.tree);
        Ok(1)
    }

    async fn prepare_flush(core: &Core<S, R, Self>, frozen: &FrozenMemtable) -> Result<()> {
        // Replayed entries are synced when the log is reopened.
        match core.wal.is_replaying() {
            true => Ok(()),
            false => core.sync_upto(frozen.position).await,
        }
    }

    fn record_flush(
        core: &Core<S, R, Self>,
        frozen: &FrozenMemtable,
        (): (),
        manifest: &mut Manifest,
    ) {
        manifest.ranges = vec![RangeRecord {
            term: 1,
            applied_index: frozen.index,
            applied_term: 1,
            applied_time_ms: frozen.time_ms,
            log_start_index: frozen.index + 1,
            ..RangeRecord::default()
        }];
        manifest.log_start = core.wal.lock().segment_after(frozen.position);
    }

    fn is_flushed(core: &Core<S, R, Self>) -> bool {
        core.tree.view().active.entries() == 0
    }

    fn drop_flushed_segments(
        core: &Core<S, R, Self>,
    ) -> impl Future<Output = Result<()>> + MaybeSend {
        core.drop_flushed_segments()
    }

    async fn truncate_log(core: &Core<S, R, Self>, cause: &Error) -> Result<bool> {
        if !core.wal.truncate(cause).await? {
            return Ok(false);
        }
        core.await_space_after_truncation().await;
        core.wal.end_repair();
        Ok(true)
    }

    /// All acknowledged writes are in SSTables, so the manifest can drop the old WAL before the new one is written.
    async fn rewrite_log(core: &Core<S, R, Self>, segment: u64) -> Result<Vec<Object>> {
        match write_pending(core, segment).await {
            Ok(log) => Ok(core.wal.lock().switch_to(log)),
            Err(error) => {
                core.context.discard(vec![Object::Segment(segment)]).await;
                Err(error)
            }
        }
    }
}

/// Applies `op`, which borrows from `payload`, to the memtable.
#[inline]
fn apply_op<S: Storage, R>(
    tree: &Tree<S, R>,
    writer: &mut MemtableWriter,
    payload: &Bytes,
    op: Op<'_>,
) {
    match op {
        Op::Put {
            key,
            value,
            deadline_ms,
        } => {
            let meta = Meta::new(ValueType::BYTES, deadline_ms);
            writer.put(tree, key, value, meta, || payload.slice_ref(value));
        }
        Op::Delete { key } => writer.delete(tree, key),
        Op::DeleteRange { start, end } => writer.delete_range(tree, start, end),
    }
}

/// Evaluates a conditional write at `seq`, and returns its operation if the condition holds.
async fn check_condition<'e, S: Storage, R: Runtime>(
    core: &Core<S, R, Embedded>,
    entry: &'e Entry,
    seq: u64,
) -> Result<Option<Op<'e>>> {
    let Some(write) = ConditionalWrite::decode(entry.payload()) else {
        let index = entry.index;
        let detail = format!("entry {index} is not a batch: this store belongs to a server node");
        return Err(Error::corrupt("applying an entry", detail));
    };
    let key = write.key;
    let found = loop {
        match core.tree.get(key, seq, &mut ()).await {
            Ok(found) => break found,
            Err(error) => core.await_descriptor(error).await?,
        }
    };
    let found = found.filter(|&(_, deadline_ms)| deadline_ms == 0 || deadline_ms > entry.time_ms);
    let is_match = found.as_ref().map(|(value, _)| &value[..]) == write.expected;
    let op = write.value.map_or(Op::Delete { key }, |value| Op::Put {
        key,
        value,
        deadline_ms: write.deadline_ms,
    });
    Ok(is_match.then_some(op))
}

/// Restarts the WAL with a new segment that contains the pending entries.
async fn write_pending<S: Storage, R: Runtime>(
    core: &Core<S, R, Embedded>,
    segment: u64,
) -> Result<SegmentWriter<S::Writer>> {
    let mut manifest = core.edit_manifest().await;
    manifest.log_start = segment;
    drop(manifest.commit().await?);
    let object = Object::Segment(segment);
    let mut log = core.wal.begin_rewrite(segment, object).await?;
    for pending in core.wal.lock().pending() {
        log.append(&pending.entry.record(pending.range))?;
    }
    log.persist(log.end(), Durability::Synced).await?;
    log.mark_synced(log.end());
    Ok(log)
}
