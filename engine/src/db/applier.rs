//! The single writer of memtable and hash table, and the exclusive right to be it.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Release, SeqCst};
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::task::Poll;

use bytes::Bytes;
use parking_lot::Mutex;

use super::batch::{Op, Ops};
use super::boxed::boxed;
use super::changes::{Action, Changes};
use super::core::Core;
use super::flush::Frozen;
use super::lookups::Meta;
use super::machine::Machine;
use crate::lsm::memtable::Memtable;
use crate::lsm::values::ValueRef;
use crate::memory::ChunkSet;
use crate::record::{Kind, RangeDelete, Record, ValueType, hash_key};
use crate::signal::Signal;
use crate::{Error, ErrorKind, MaybeSend, Result, Runtime, Storage, Work};

/// The file number of a large value that still lies in a memtable; the offset then names the
/// memtable (upper half) and the value's place in it (lower half).
pub(crate) const IN_MEMTABLE: u64 = 0;

/// What applying changes. There is one of it; the task that holds it applies.
pub(crate) struct Applier<S: Storage> {
    /// The last sequence number given.
    pub seq: u64,
    /// The first of two sequence numbers that lie below all in the active memtable and above all before it: for the
    /// tables of ranges of which nothing is here yet.
    pub below_active: u64,
    /// The last entry applied.
    pub index: u64,
    /// The time of the last entry applied.
    pub time_ms: u64,
    /// Log position behind the last entry applied.
    pub position: u64,
    /// An atomic cross-range batch is applied in part: nothing of it is visible before all of it is applied.
    pub is_amid: bool,
    /// The events of that batch.
    pub untold: Vec<u8>,
    /// The buffers of the entry before, to be used again.
    pub spare: Option<Box<Changes>>,
    active: Arc<Memtable>,
    chunks: ChunkSet,
    _storage: std::marker::PhantomData<fn() -> S>,
}

impl<S: Storage> Applier<S> {
    pub(crate) fn new(active: Arc<Memtable>, chunks: ChunkSet) -> Self {
        Self {
            seq: 0,
            below_active: 0,
            index: 0,
            time_ms: 0,
            position: 0,
            is_amid: false,
            untold: Vec::new(),
            spare: None,
            active,
            chunks,
            _storage: std::marker::PhantomData,
        }
    }

    /// Writes a batch.
    pub(super) fn apply_ops<R: Runtime, M: Machine>(
        &mut self,
        core: &Core<S, R, M>,
        payload: &Bytes,
        ops: Ops<'_>,
    ) -> Result<()> {
        for op in ops {
            match op? {
                Op::Put {
                    key,
                    value,
                    deadline_ms,
                } => {
                    let meta = Meta {
                        of: ValueType::BYTES,
                        deadline_ms,
                    };
                    self.put(core, key, value, meta, || payload.slice_ref(value));
                }
                Op::Delete { key } => self.delete(core, key),
                Op::DeleteRange { start, end } => self.delete_range(core, start, end),
            }
        }
        Ok(())
    }

    /// Writes what a machine's entry does.
    pub(super) fn apply_writes<R: Runtime, M: Machine>(
        &mut self,
        core: &Core<S, R, M>,
        changes: &Changes,
    ) {
        for (key, action) in changes.writes() {
            match action {
                Action::Put(value, meta) => self.put(core, key, value, *meta, || value.clone()),
                Action::Delete => self.delete(core, key),
                Action::DeleteUpto(end) => self.delete_range(core, key, Some(end)),
            }
        }
    }

    #[inline]
    fn put<R: Runtime, M: Machine>(
        &mut self,
        core: &Core<S, R, M>,
        key: &[u8],
        value: &[u8],
        meta: Meta,
        shared: impl FnOnce() -> Bytes,
    ) {
        self.seq += 1;
        if value.len() >= core.options.large_value_bytes {
            return self.put_large(core, key, shared(), meta);
        }
        self.write_record(core, key, Kind::Put(meta.of), meta.deadline_ms, value)
    }

    fn delete<R: Runtime, M: Machine>(&mut self, core: &Core<S, R, M>, key: &[u8]) {
        self.seq += 1;
        self.write_record(core, key, Kind::Delete, 0, &[])
    }

    fn put_large<R: Runtime, M: Machine>(
        &mut self,
        core: &Core<S, R, M>,
        key: &[u8],
        value: Bytes,
        meta: Meta,
    ) {
        let len = value.len() as u64;
        // A slice would keep the whole entry alive; most large values are entries of their own.
        let place = self.active.push_large(value);
        let reference = ValueRef {
            file: IN_MEMTABLE,
            offset: self.active.id << 32 | place,
            stored_len: len,
            len,
        };
        let mut encoded = Vec::with_capacity(24);
        reference.encode(&mut encoded);
        let kind = Kind::PutSeparated(meta.of);
        self.write_record(core, key, kind, meta.deadline_ms, &encoded)
    }

    #[inline]
    fn write_record<R: Runtime, M: Machine>(
        &mut self,
        core: &Core<S, R, M>,
        key: &[u8],
        kind: Kind,
        deadline_ms: u64,
        value: &[u8],
    ) {
        let record = Record {
            key,
            seq: self.seq,
            kind,
            deadline_ms,
            value,
        };
        let hash = hash_key(key);
        let addr = match self.chunks.write(&record) {
            Some(addr) => {
                core.tree.memory.publish(hash, addr);
                addr
            }
            // The entry is committed, so it cannot be refused any more.
            None => self.chunks.spill(hash, &record),
        };
        self.active.push(addr, key.len() + value.len() + 32);
    }

    fn delete_range<R: Runtime, M: Machine>(
        &mut self,
        core: &Core<S, R, M>,
        start: &[u8],
        end: Option<&[u8]>,
    ) {
        self.seq += 1;
        let range = RangeDelete {
            start: start.into(),
            end: end.map(Into::into),
            seq: self.seq,
        };
        self.active.push_range_delete(range.clone());
        core.tree.unflushed_ranges.add(&range);
    }

    /// Freezes the memtable when it is full. Tells whether it was.
    pub(crate) fn freeze_if_full<R: Runtime, M: Machine>(&mut self, core: &Core<S, R, M>) -> bool {
        let is_full = !self.is_amid && core.is_full(&self.active);
        if is_full {
            self.freeze(core);
        }
        is_full
    }

    /// Hands the memtable to the flush and starts another. Does nothing while it is empty.
    pub(crate) fn freeze<R: Runtime, M: Machine>(&mut self, core: &Core<S, R, M>) {
        if self.active.entries() > 0 {
            self.freeze_even_empty(core);
        }
    }

    /// Where there are ranges, skips the sequence numbers below the active memtable, which is empty. Returns the number
    /// up to which nothing comes any more.
    pub(super) fn leave_out_below<M: Machine>(&mut self) -> u64 {
        if !M::HAS_RANGES {
            return u64::MAX;
        }
        let complete_upto = self.seq;
        self.below_active = self.seq + 1;
        self.seq += 2;
        complete_upto
    }

    /// As [`Self::freeze`], but freezes an empty memtable, too: that still advances what is recorded of ranges.
    pub(super) fn freeze_even_empty<R: Runtime, M: Machine>(&mut self, core: &Core<S, R, M>) {
        let (next, chunks) = core.new_memtable();
        let memtable = std::mem::replace(&mut self.active, Arc::clone(&next));
        self.chunks = chunks;
        core.change_view(|view| {
            view.frozen.insert(0, memtable.clone());
            view.active = next;
        });
        core.tree.frozen.lock().push_back(Frozen {
            memtable,
            seq: self.seq,
            index: self.index,
            time_ms: self.time_ms,
            position: core.freezes_at(self.position),
            ranges: core.ranges.freeze(),
            archived: core.archive_entries(),
        });
        let complete_upto = self.leave_out_below::<M>();
        core.tree.complete_upto.store(complete_upto, Release);
        core.tree.visible.store(self.seq, Release);
        core.pressure_changed();
        core.work.flush_wanted.notify();
    }
}

/// The exclusive right to apply. Released on drop.
pub(crate) struct Applying<'a, S: Storage, R: Runtime, M: Machine> {
    pub(super) core: &'a Core<S, R, M>,
    applier: Option<Applier<S>>,
}

/// How many tasks wait for the right to apply, and how often it was taken.
#[derive(Default)]
pub(crate) struct ApplyTurns {
    waiting: AtomicUsize,
    taken: AtomicU64,
}

/// Counts one waiting task.
struct Waits<'a> {
    turns: &'a ApplyTurns,
    changed: &'a Signal,
}

impl<'a> Waits<'a> {
    fn begin(turns: &'a ApplyTurns, changed: &'a Signal) -> Self {
        turns.waiting.fetch_add(1, SeqCst);
        Self { turns, changed }
    }
}

impl Drop for Waits<'_> {
    fn drop(&mut self) {
        self.turns.waiting.fetch_sub(1, SeqCst);
        self.changed.notify();
    }
}

impl<S: Storage, R: Runtime, M: Machine> Core<S, R, M> {
    /// Yields to other tasks on this thread, then lets a waiting task apply first, if there is one. For a task that has
    /// much to apply, and does not hold the right now.
    pub(crate) async fn give_way(&self) {
        let mut has_yielded = false;
        poll_fn(|context| {
            if std::mem::replace(&mut has_yielded, true) {
                return Poll::Ready(());
            }
            context.waker().wake_by_ref();
            Poll::Pending
        })
        .await;
        let turns = &self.log.apply_turns;
        let taken = turns.taken.load(SeqCst);
        self.changed
            .wait(|| {
                let nobody_waits = turns.waiting.load(SeqCst) == 0;
                (nobody_waits || turns.taken.load(SeqCst) != taken).then_some(())
            })
            .await;
    }

    /// Waits for the right to apply.
    pub(crate) async fn begin_apply(&self) -> Result<Applying<'_, S, R, M>> {
        loop {
            let mut applying = self.take_applier().await?;
            let amid = applying.applier.take_if(|applier| applier.is_amid);
            let Some(amid) = amid else {
                return Ok(applying);
            };
            drop(applying);
            boxed(self.finish_amid(amid)).await?;
        }
    }

    /// Does something between two entries. Every task that applies waits for it, so it does not run with the low
    /// priority of long work.
    pub(super) async fn between_entries<T: MaybeSend + 'static>(
        &self,
        work: impl FnOnce(&mut Applying<'_, S, R, M>) -> Result<T> + MaybeSend + 'static,
    ) -> Result<T> {
        let done = Arc::new(Mutex::new(None));
        let result = Arc::clone(&done);
        self.spawn(Work::Ring, move |this| async move {
            let worked = match this.begin_apply().await {
                Ok(mut applying) => work(&mut applying),
                Err(error) => Err(error),
            };
            *result.lock() = Some(worked);
        });
        self.changed.wait(|| done.lock().take()).await
    }

    async fn take_applier(&self) -> Result<Applying<'_, S, R, M>> {
        if let Some(error) = self.health.failure() {
            return Err(error);
        }
        let free = self.log.applier.lock().take();
        if let Some(applier) = free {
            self.log.apply_turns.taken.fetch_add(1, SeqCst);
            return Ok(Applying {
                core: self,
                applier: Some(applier),
            });
        }
        let _waits = Waits::begin(&self.log.apply_turns, &self.changed);
        let taken = self
            .changed
            .wait(|| {
                if let Some(error) = self.health.failure() {
                    return Some(Err(error));
                }
                self.log.applier.lock().take().map(Ok)
            })
            .await?;
        self.log.apply_turns.taken.fetch_add(1, SeqCst);
        Ok(Applying {
            core: self,
            applier: Some(taken),
        })
    }
}

impl<S: Storage, R: Runtime, M: Machine> Applying<'_, S, R, M> {
    pub(super) fn applier(&mut self) -> Result<&mut Applier<S>> {
        self.applier.as_mut().ok_or_else(|| {
            Error::new(
                ErrorKind::Closed,
                "applying",
                "the right has been given back",
            )
        })
    }

    /// Hands the memtable to the flush, unless it is empty.
    pub(super) fn freeze(&mut self) {
        if let Some(applier) = &mut self.applier {
            applier.freeze(self.core);
        }
    }

    /// Hands the memtable to the flush.
    pub(super) fn freeze_even_empty(&mut self) {
        if let Some(applier) = &mut self.applier {
            applier.freeze_even_empty(self.core);
        }
    }
}

impl<S: Storage, R: Runtime, M: Machine> Drop for Applying<'_, S, R, M> {
    fn drop(&mut self) {
        *self.core.log.applier.lock() = self.applier.take();
        self.core.changed.notify();
    }
}
