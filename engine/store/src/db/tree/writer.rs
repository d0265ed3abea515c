//! The single writer of memtables and hash table.

use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, Release};

use bytes::Bytes;

use super::snapshot::PinsPaused;
use super::{Frozen, Meta, Tree};
use crate::db::context::Policy;
use crate::lsm::memtable::Memtable;
use crate::lsm::values::ValueRef;
use crate::memory::{ChunkSet, Memory, Overwrite};
use crate::record::{Kind, RangeDelete, Record, hash_key};
use crate::{Runtime, Storage};

/// The file number of a large value that is still in a memtable. The offset then holds the memtable's number (upper
/// half) and the value's index in it (lower half).
pub(super) const IN_MEMTABLE: u64 = 0;

/// See the module. Readers do not see its writes before [`Self::publish`].
pub(crate) struct MemtableWriter {
    /// The last sequence number assigned.
    seq: u64,
    /// The first of two unused sequence numbers between the active memtable and those before it.
    gap: u64,
    active: Arc<Memtable>,
    chunks: ChunkSet,
}

fn new_memtable(memory: &Arc<Memory>, id: u64) -> (Arc<Memtable>, ChunkSet) {
    let chunks = memory.chunk_set();
    let memtable = Memtable::new(id, Arc::clone(chunks.chunks()));
    (Arc::new(memtable), chunks)
}

impl MemtableWriter {
    pub(super) fn new(memory: &Arc<Memory>, seq: u64) -> Self {
        let (active, chunks) = new_memtable(memory, 1);
        Self {
            seq,
            gap: 0,
            active,
            chunks,
        }
    }

    /// The last sequence number assigned.
    #[inline]
    pub(crate) fn seq(&self) -> u64 {
        self.seq
    }

    #[inline]
    pub(crate) fn active(&self) -> &Arc<Memtable> {
        &self.active
    }

    /// The first of two sequence numbers for ingested tables with keys that the active memtable does not have.
    pub(crate) fn gap(&self) -> u64 {
        self.gap
    }

    /// Leaves that gap before the first write to a memtable, where tables are ingested. Returns the sequence number up
    /// to which no more tables can come.
    pub(super) fn leave_gap(&mut self, policy: Policy) -> u64 {
        if !policy.ingests_tables {
            return u64::MAX;
        }
        self.gap = self.seq + 1;
        self.seq += 2;
        self.gap - 1
    }

    /// Skips `count` sequence numbers, and returns the first of them.
    pub(crate) fn reserve<S: Storage, R>(&mut self, tree: &Tree<S, R>, count: u64) -> u64 {
        let first = self.seq + 1;
        self.seq += count;
        self.publish(tree);
        first
    }

    /// Makes all writes so far visible.
    #[inline]
    pub(crate) fn publish<S: Storage, R>(&self, tree: &Tree<S, R>) {
        debug_assert!(tree.visible.load(Relaxed) <= self.seq);
        tree.visible.store(self.seq, Release);
    }

    /// Sets a key. `shared` is called for a large value, which is kept without a copy.
    #[inline]
    pub(crate) fn put<S: Storage, R>(
        &mut self,
        tree: &Tree<S, R>,
        key: &[u8],
        value: &[u8],
        meta: Meta,
        shared: impl FnOnce() -> Bytes,
    ) {
        if value.len() >= tree.context.options.large_value_bytes {
            return self.put_large(&tree.memory, key, shared(), meta);
        }
        self.write(
            &tree.memory,
            key,
            Kind::Put(meta.of),
            meta.deadline_ms,
            value,
        );
    }

    pub(crate) fn delete<S: Storage, R>(&mut self, tree: &Tree<S, R>, key: &[u8]) {
        self.write(&tree.memory, key, Kind::Delete, 0, &[]);
    }

    pub(crate) fn delete_range<S: Storage, R>(
        &mut self,
        tree: &Tree<S, R>,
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
        tree.unflushed_ranges.add(&range);
    }

    fn put_large(&mut self, memory: &Memory, key: &[u8], value: Bytes, meta: Meta) {
        let len = value.len() as u64;
        let index = self.active.push_large(value);
        let reference = ValueRef {
            file: IN_MEMTABLE,
            offset: self.active.id << 32 | index,
            stored_len: len,
            len,
        };
        let mut encoded = Vec::with_capacity(24);
        reference.encode(&mut encoded);
        self.write(
            memory,
            key,
            Kind::PutSeparated(meta.of),
            meta.deadline_ms,
            &encoded,
        );
    }

    #[inline]
    fn write(&mut self, memory: &Memory, key: &[u8], kind: Kind, deadline_ms: u64, value: &[u8]) {
        self.seq += 1;
        let record = Record {
            key,
            seq: self.seq,
            kind,
            deadline_ms,
            value,
        };
        self.append(memory, hash_key(key), &record, 0);
    }

    #[inline]
    fn append(&mut self, memory: &Memory, hash: u64, record: &Record<'_>, slack_bytes: u16) {
        let addr = match self.chunks.write_with_slack(record, slack_bytes) {
            Some(addr) => {
                memory.publish(hash, addr);
                addr
            }
            // The entry is committed, so it cannot be rejected any more.
            None => self.chunks.spill(hash, record),
        };
        let bytes = record.key.len() + record.value.len() + usize::from(slack_bytes);
        self.active.push(addr, bytes + 32);
    }

    /// Begins a group of writes that overwrite records in place where they can. Records up to `floor` are kept.
    pub(crate) fn in_place<'a, S: Storage, R>(
        &'a mut self,
        tree: &'a Tree<S, R>,
        floor: u64,
    ) -> InPlace<'a, S, R> {
        let pins = tree.snapshots.pause();
        InPlace {
            writer: self,
            tree,
            floor: floor.max(pins.newest()),
            _pins: pins,
        }
    }

    /// Hands the active memtable to the flush and starts another. It holds the entries up to `index`, whose time is
    /// `time_ms`, and stands for the log up to `position`.
    pub(crate) fn freeze<S: Storage, R: Runtime>(
        &mut self,
        tree: &Tree<S, R>,
        index: u64,
        time_ms: u64,
        position: u64,
    ) {
        let (next, chunks) = new_memtable(&tree.memory, self.active.id + 1);
        let memtable = std::mem::replace(&mut self.active, Arc::clone(&next));
        self.chunks = chunks;
        tree.view.change(|view| {
            view.frozen.insert(0, Arc::clone(&memtable));
            view.active = next;
        });
        let mut frozen = tree.frozen.lock();
        debug_assert!(frozen.back().is_none_or(|last| last.seq <= self.seq));
        frozen.push_back(Frozen {
            memtable,
            seq: self.seq,
            index,
            time_ms,
            position,
        });
        drop(frozen);
        let complete_upto = self.leave_gap(tree.context.policy);
        tree.complete_upto.store(complete_upto, Release);
        self.publish(tree);
        tree.update_pressure();
        tree.flush_wanted.notify();
    }
}

/// A group of writes that becomes visible when it is dropped.
///
/// The state before the group is lost as soon as a record is overwritten. So no pin is granted until the group is
/// visible, and records that an existing pin sees are kept. A reader without a pin that meets a record of the group
/// takes one, and thereby waits.
pub(crate) struct InPlace<'a, S: Storage, R> {
    writer: &'a mut MemtableWriter,
    tree: &'a Tree<S, R>,
    floor: u64,
    _pins: PinsPaused<'a>,
}

impl<S: Storage, R> InPlace<'_, S, R> {
    /// Sets a key with this hash, or deletes it. Returns the sequence number of the write.
    #[inline]
    pub(crate) fn write(&mut self, hash: u64, key: &[u8], new: Option<(&Bytes, Meta)>) -> u64 {
        let (writer, memory) = (&mut *self.writer, &*self.tree.memory);
        let (kind, deadline_ms, value) = match new {
            Some((value, meta)) if value.len() >= self.tree.context.options.large_value_bytes => {
                writer.put_large(memory, key, value.clone(), meta);
                return writer.seq;
            }
            Some((value, meta)) => (Kind::Put(meta.of), meta.deadline_ms, &value[..]),
            None => (Kind::Delete, 0, &[][..]),
        };
        writer.seq += 1;
        let record = Record {
            key,
            seq: writer.seq,
            kind,
            deadline_ms,
            value,
        };
        // SAFETY: values are only borrowed up to a pinned sequence number, and by this writer for a copy. No pin is
        // newer than the floor, and the next one is granted under the lock that is held here.
        match unsafe { writer.chunks.overwrite(hash, &record, self.floor) } {
            Overwrite::Done => {}
            Overwrite::Declined => writer.append(memory, hash, &record, 0),
            Overwrite::Resized => writer.append(memory, hash, &record, slack_for(value)),
        }
        writer.seq
    }
}

impl<S: Storage, R> Drop for InPlace<'_, S, R> {
    fn drop(&mut self) {
        self.writer.publish(self.tree);
    }
}

/// Room to grow, in bytes. In proportion to the value, so that a growing one is moved a logarithmic number of times.
fn slack_for(value: &[u8]) -> u16 {
    u16::try_from(value.len() / 4 + 16).unwrap_or(u16::MAX) * u16::from(!value.is_empty())
}
