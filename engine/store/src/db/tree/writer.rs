//! The single writer of memtables and hash table.

use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, Release};

use bytes::Bytes;

use super::{Frozen, Meta, Tree};
use crate::db::context::Policy;
use crate::lsm::memtable::Memtable;
use crate::lsm::values::ValueRef;
use crate::memory::{ChunkSet, Memory};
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
        let hash = hash_key(key);
        let addr = match self.chunks.write(&record) {
            Some(addr) => {
                memory.publish(hash, addr);
                addr
            }
            // The entry is committed, so it cannot be rejected any more.
            None => self.chunks.spill(hash, &record),
        };
        self.active.push(addr, key.len() + value.len() + 32);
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
