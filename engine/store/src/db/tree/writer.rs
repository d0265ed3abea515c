//! The single writer of the memtables and the hash table.

use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, Release};

use bytes::Bytes;

use super::snapshot::PinPauseGuard;
use super::{FrozenMemtable, Meta, Tree};
use crate::db::context::Policy;
use crate::lsm::memtable::Memtable;
use crate::lsm::values::ValueRef;
use crate::memory::{ChunkSet, Memory, OverwriteResult};
use crate::record::{Kind, RangeDelete, Record, hash_key};
use crate::{Runtime, Storage};

/// The file ID of a large value that is still in a memtable. Its offset then encodes the memtable's ID (upper 32 bits) and
/// the value's index in that memtable (lower 32 bits).
pub(super) const IN_MEMTABLE: u64 = 0;

/// Writes records to the active memtable and the hash table. They are invisible to readers until [`Self::publish`].
pub(crate) struct MemtableWriter {
    /// The last sequence number assigned.
    seq: u64,
    /// The first of two unused sequence numbers between the active memtable and its predecessors.
    gap_seq: u64,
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
            gap_seq: 0,
            active,
            chunks,
        }
    }

    #[inline]
    pub(crate) fn seq(&self) -> u64 {
        self.seq
    }

    #[inline]
    pub(crate) fn active(&self) -> &Arc<Memtable> {
        &self.active
    }

    /// The first of two sequence numbers reserved for ingested SSTables whose keys are not in the active memtable.
    pub(crate) fn gap_seq(&self) -> u64 {
        self.gap_seq
    }

    /// Reserves the gap before a memtable's first write, if the store ingests SSTables. Returns the sequence number up to
    /// which no more SSTables can be ingested.
    pub(super) fn reserve_seq_gap(&mut self, policy: Policy) -> u64 {
        if !policy.ingests_tables {
            return u64::MAX;
        }
        self.gap_seq = self.seq + 1;
        self.seq += 2;
        self.gap_seq - 1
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
        debug_assert!(tree.visible_seq.load(Relaxed) <= self.seq);
        tree.visible_seq.store(self.seq, Release);
    }

    /// Sets a key. A large value is obtained from `shared`, and stored without copying.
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
        let kind = Kind::Put(meta.value_type);
        self.write(&tree.memory, key, kind, meta.deadline_ms, value);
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
        tree.unflushed_deletes.add(&range);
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
        let kind = Kind::PutSeparated(meta.value_type);
        self.write(memory, key, kind, meta.deadline_ms, &encoded);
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
            // The entry is committed, so it can no longer be rejected.
            None => self.chunks.spill(hash, record),
        };
        let bytes = record.key.len() + record.value.len() + usize::from(slack_bytes);
        self.active.push(addr, bytes + 32);
    }

    /// Begins a group of writes that overwrite records in place where possible. Records with sequence numbers up to `floor`
    /// are preserved.
    pub(crate) fn in_place<'a, S: Storage, R>(
        &'a mut self,
        tree: &'a Tree<S, R>,
        floor: u64,
    ) -> InPlaceWriter<'a, S, R> {
        let pins = tree.snapshots.pause();
        InPlaceWriter {
            writer: self,
            tree,
            floor: floor.max(pins.newest()),
            _pins: pins,
        }
    }

    /// Freezes the active memtable for flushing, and starts a new one. `index` and `time_ms` identify its last entry, and
    /// it covers the WAL up to `position`.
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
        tree.view.update(|view| {
            view.frozen.insert(0, Arc::clone(&memtable));
            view.active = next;
        });
        let mut frozen = tree.frozen.lock();
        debug_assert!(frozen.back().is_none_or(|last| last.seq <= self.seq));
        frozen.push_back(FrozenMemtable {
            memtable,
            seq: self.seq,
            index,
            time_ms,
            position,
        });
        drop(frozen);
        let complete_upto = self.reserve_seq_gap(tree.context.policy);
        tree.ingest_horizon.store(complete_upto, Release);
        self.publish(tree);
        tree.update_pressure();
        tree.flush_signal.notify();
    }
}

/// A group of writes that becomes visible when it is dropped.
///
/// Overwriting a record destroys the previous state, so new pins block until the group is visible, and records visible to
/// an existing pin are preserved. An unpinned reader that encounters a record of the group takes a pin, and so waits.
pub(crate) struct InPlaceWriter<'a, S: Storage, R> {
    writer: &'a mut MemtableWriter,
    tree: &'a Tree<S, R>,
    floor: u64,
    _pins: PinPauseGuard<'a>,
}

impl<S: Storage, R> InPlaceWriter<'_, S, R> {
    /// Sets `key`, or deletes it if `new` is `None`. Returns the sequence number of the write.
    #[inline]
    pub(crate) fn write(&mut self, hash: u64, key: &[u8], new: Option<(&Bytes, Meta)>) -> u64 {
        let (writer, memory) = (&mut *self.writer, &*self.tree.memory);
        let (kind, deadline_ms, value) = match new {
            Some((value, meta)) if value.len() >= self.tree.context.options.large_value_bytes => {
                writer.put_large(memory, key, value.clone(), meta);
                return writer.seq;
            }
            Some((value, meta)) => (Kind::Put(meta.value_type), meta.deadline_ms, &value[..]),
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
        // SAFETY: values are borrowed only up to a pinned sequence number, or by this writer to copy them. No pin is newer
        // than `floor`, and a new pin needs the lock that is held here.
        match unsafe { writer.chunks.overwrite(hash, &record, self.floor) } {
            OverwriteResult::Done => {}
            OverwriteResult::Declined => writer.append(memory, hash, &record, 0),
            OverwriteResult::Resized => writer.append(memory, hash, &record, slack_for(value)),
        }
        writer.seq
    }
}

impl<S: Storage, R> Drop for InPlaceWriter<'_, S, R> {
    fn drop(&mut self) {
        self.writer.publish(self.tree);
    }
}

/// Returns the spare bytes to allocate. They are proportional to the value, so a growing value moves O(log n) times.
fn slack_for(value: &[u8]) -> u16 {
    u16::try_from(value.len() / 4 + 16).unwrap_or(u16::MAX) * u16::from(!value.is_empty())
}
