//! The memtable: records that are in the WAL but not yet in an SSTable.
//!
//! Records are stored in the arena and indexed by the hash table, so a write updates no other index. They are sorted only
//! when a reader needs them in order. The addresses of new records accumulate in an unsorted tail. A scan sorts the tail
//! into a run and merges runs of similar size, so concurrent scans cost a few comparisons per write. The flush sorts a
//! separate run that omits superseded versions. Unlike a skip list, which orders every write, this costs a write-only
//! workload one background sort per memtable.
//!
//! A record that is overwritten in place keeps its key and stays the key's newest version, so runs stay sorted.

mod sort;
#[cfg(test)]
mod tests;

use std::cmp::{Ordering, Reverse};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};

use super::cursor::{Cursor, Direction, Position};
use super::range_deletes::RangeDeletes;
use crate::Result;
use crate::memory::{Addr, SharedChunks};
use crate::record::{MAX_SEQ, RangeDelete, Record};
use sort::{Entry, PREFETCH_DISTANCE, digit_of, sort};

/// A run is merged into the previous one unless that is at least this many times larger.
const RUN_RATIO: usize = 4;

/// Memory overhead per record: its address in the tail and its entry in a run.
const ENTRY_OVERHEAD_BYTES: usize = 24;

/// Unflushed records and range deletes, sorted lazily.
pub(crate) struct Memtable {
    /// Increases with each memtable; part of the references to large values.
    pub id: u64,
    chunks: Arc<SharedChunks>,
    /// Unsorted record addresses, in write order. Writers hold this lock only for a push.
    tail: Mutex<Vec<Vec<Addr>>>,
    /// The sorted runs, largest first. The lock is held while sorting, which blocks only other scans.
    runs: Mutex<Vec<Arc<[Entry]>>>,
    /// Values too large for the arena. Records reference them by their index in this vector.
    large_values: RwLock<Vec<Bytes>>,
    range_deletes: RwLock<Arc<RangeDeletes>>,
    bytes: AtomicUsize,
    entries: AtomicU64,
}

const TAIL_BLOCK_LEN: usize = 4096;

impl Memtable {
    pub(crate) fn new(id: u64, chunks: Arc<SharedChunks>) -> Self {
        Self {
            id,
            chunks,
            tail: Mutex::default(),
            runs: Mutex::default(),
            large_values: RwLock::default(),
            range_deletes: RwLock::default(),
            bytes: AtomicUsize::new(0),
            entries: AtomicU64::new(0),
        }
    }

    /// Adds a record that was written to this memtable's arena chunks. Must be called in write order.
    pub(crate) fn push(&self, addr: Addr, record_bytes: usize) {
        let mut tail = self.tail.lock();
        match tail.last_mut() {
            Some(block) if block.len() < TAIL_BLOCK_LEN => block.push(addr),
            _ => {
                let mut block = Vec::with_capacity(TAIL_BLOCK_LEN);
                block.push(addr);
                tail.push(block);
            }
        }
        drop(tail);
        self.add_to_counters(record_bytes + ENTRY_OVERHEAD_BYTES, 1);
    }

    /// Adds to the size and entry counters. Only the applier writes, so no atomic read-modify-write is needed.
    fn add_to_counters(&self, bytes: usize, entries: u64) {
        self.bytes.store(self.bytes() + bytes, Relaxed);
        self.entries.store(self.entries() + entries, Relaxed);
    }

    /// Stores a large value and returns its index.
    pub(crate) fn push_large(&self, value: Bytes) -> u64 {
        let mut large = self.large_values.write();
        self.add_to_counters(value.len(), 0);
        large.push(value);
        large.len() as u64 - 1
    }

    pub(crate) fn large_value(&self, index: u64) -> Option<Bytes> {
        let values = self.large_values.read();
        values.get(usize::try_from(index).ok()?).cloned()
    }

    pub(crate) fn push_range_delete(&self, range: RangeDelete) {
        let mut deletes = self.range_deletes.write();
        Arc::make_mut(&mut *deletes).add(&range.start, range.end.as_deref(), range.seq);
        let end_len = range.end.as_ref().map_or(0, |end| end.len());
        self.add_to_counters(range.start.len() + end_len + 64, 1);
    }

    pub(crate) fn range_deletes(&self) -> Arc<RangeDeletes> {
        Arc::clone(&self.range_deletes.read())
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(Relaxed)
    }

    /// Returns the number of records and range deletes.
    pub(crate) fn entries(&self) -> u64 {
        self.entries.load(Relaxed)
    }

    /// Returns the newest version of `key` visible at `max_seq`, ignoring range deletes. The caller must have pinned
    /// `max_seq`, or be the writer.
    pub(crate) fn get(&self, key: &[u8], max_seq: u64) -> Option<Record<'_>> {
        let target = (digit_of(key), key, Reverse(max_seq));
        self.sorted_runs()
            .iter()
            .filter_map(|run| {
                let at = run.partition_point(|entry| self.compare(entry, target) == Ordering::Less);
                let record = self.chunks.record(run.get(at)?.addr, max_seq);
                (record.key == key).then_some(record)
            })
            .max_by_key(|record| record.seq)
    }

    /// Returns cursors over all records written before the call; merging them yields the memtable in order. Records newer
    /// than `max_seq`, which must be 0 or pinned, are returned without values.
    pub(crate) fn cursors(self: &Arc<Self>, direction: Direction, max_seq: u64) -> Vec<RunCursor> {
        self.sorted_runs()
            .into_iter()
            .map(|run| RunCursor {
                memtable: Arc::clone(self),
                run,
                direction,
                max_seq,
                index: 0,
            })
            .collect()
    }

    /// Sorts a frozen memtable for the flush. Omits versions newer than `snapshot_seq` that are superseded within this
    /// memtable.
    pub(crate) fn sort(self: &Arc<Self>, snapshot_seq: u64) -> RunCursor {
        let mut run = Vec::new();
        for (addr, record) in self.records(&self.addresses()) {
            if record.seq <= snapshot_seq || !self.chunks.is_superseded(addr) {
                let digit = digit_of(record.key);
                run.push(Entry { digit, addr });
            }
        }
        sort(&self.chunks, &mut run);
        RunCursor {
            memtable: Arc::clone(self),
            run: run.into(),
            direction: Direction::Forward,
            max_seq: MAX_SEQ,
            index: 0,
        }
    }

    /// Visits every record whose value is separated, without that value and in no particular order.
    pub(crate) fn for_each_large(&self, mut visit: impl FnMut(Addr, Record<'_>)) {
        for (addr, record) in self.records(&self.addresses()) {
            if record.kind.is_separated() {
                visit(addr, record);
            }
        }
    }

    /// Returns the addresses of all records, in no particular order.
    fn addresses(&self) -> Vec<Addr> {
        let runs = self.runs.lock();
        let mut all = self.tail.lock().concat();
        for run in runs.iter() {
            all.extend(run.iter().map(|entry| entry.addr));
        }
        all
    }

    /// Iterates over the records at `addresses` without their values, prefetching the keys.
    fn records(&self, addresses: &[Addr]) -> impl Iterator<Item = (Addr, Record<'_>)> {
        addresses.iter().enumerate().map(|(at, &addr)| {
            if let Some(&ahead) = addresses.get(at + PREFETCH_DISTANCE) {
                self.chunks.prefetch_key(ahead);
            }
            (addr, self.chunks.record(addr, 0))
        })
    }

    /// Whether any value is separated.
    pub(crate) fn has_large(&self) -> bool {
        !self.large_values.read().is_empty()
    }

    fn sorted_runs(&self) -> Vec<Arc<[Entry]>> {
        let mut runs = self.runs.lock();
        self.sort_tail(&mut runs);
        while let [.., previous, last] = &runs[..]
            && previous.len() < RUN_RATIO * last.len()
        {
            self.merge_last_two(&mut runs);
        }
        runs.clone()
    }

    fn sort_tail(&self, runs: &mut Vec<Arc<[Entry]>>) {
        let tail = std::mem::take(&mut *self.tail.lock());
        if tail.is_empty() {
            return;
        }
        let mut run = Vec::with_capacity(tail.iter().map(Vec::len).sum());
        for block in &tail {
            for (addr, record) in self.records(block) {
                let digit = digit_of(record.key);
                run.push(Entry { digit, addr });
            }
        }
        sort(&self.chunks, &mut run);
        runs.push(run.into());
    }

    fn merge_last_two(&self, runs: &mut Vec<Arc<[Entry]>>) {
        let (Some(right), Some(left)) = (runs.pop(), runs.pop()) else {
            return;
        };
        let mut merged = Vec::with_capacity(left.len() + right.len());
        let (mut left, mut right) = (&left[..], &right[..]);
        while let ([a, left_rest @ ..], [b, right_rest @ ..]) = (left, right) {
            if self.compare_entries(a, b) == Ordering::Greater {
                merged.push(*b);
                right = right_rest;
                self.prefetch_ahead(right);
            } else {
                merged.push(*a);
                left = left_rest;
                self.prefetch_ahead(left);
            }
        }
        merged.extend_from_slice(left);
        merged.extend_from_slice(right);
        runs.push(merged.into());
    }

    /// Prefetches a key that the merge will soon reach, if its digit is unlikely to decide the comparison.
    fn prefetch_ahead(&self, run: &[Entry]) {
        if let Some([entry, next, ..]) = run.get(PREFETCH_DISTANCE..)
            && entry.digit == next.digit
        {
            self.chunks.prefetch_key(entry.addr);
        }
    }

    fn compare_entries(&self, a: &Entry, b: &Entry) -> Ordering {
        a.digit.cmp(&b.digit).then_with(|| {
            let (a, b) = (self.chunks.record(a.addr, 0), self.chunks.record(b.addr, 0));
            a.sort_key().cmp(&b.sort_key())
        })
    }

    fn compare(&self, entry: &Entry, (digit, key, seq): (u64, &[u8], Reverse<u64>)) -> Ordering {
        entry.digit.cmp(&digit).then_with(|| {
            let record = self.chunks.record(entry.addr, 0);
            record.sort_key().cmp(&(key, seq))
        })
    }
}

/// A cursor over one sorted run. Never needs a refill.
pub(crate) struct RunCursor {
    memtable: Arc<Memtable>,
    run: Arc<[Entry]>,
    direction: Direction,
    max_seq: u64,
    /// Index of the current entry. An out-of-bounds index means the end, in either direction.
    index: usize,
}

impl RunCursor {
    fn position(&self) -> Position {
        if self.index < self.run.len() {
            Position::Record
        } else {
            Position::End
        }
    }
}

impl Cursor for RunCursor {
    fn seek(&mut self, key: Option<&[u8]>) -> Result<Position> {
        // Find the first entry at or after the key; its versions follow from there, newest first.
        let bound = key.map(|key| {
            let target = (digit_of(key), key, Reverse(u64::MAX));
            self.run
                .partition_point(|entry| self.memtable.compare(entry, target) == Ordering::Less)
        });
        self.index = match self.direction {
            Direction::Forward => bound.unwrap_or(0),
            Direction::Backward => bound.unwrap_or(self.run.len()).wrapping_sub(1),
        };
        Ok(self.position())
    }

    fn step(&mut self) -> Result<Position> {
        let (index, ahead) = match self.direction {
            Direction::Forward => (self.index + 1, self.index + PREFETCH_DISTANCE),
            Direction::Backward => (
                self.index.wrapping_sub(1),
                self.index.wrapping_sub(PREFETCH_DISTANCE),
            ),
        };
        self.index = index;
        if let Some(ahead) = self.run.get(ahead) {
            self.memtable.chunks.prefetch_record(ahead.addr);
        }
        Ok(self.position())
    }

    async fn refill(&mut self) -> Result<Position> {
        Ok(self.position())
    }

    fn record(&self) -> Record<'_> {
        (self.memtable.chunks).record(self.run[self.index].addr, self.max_seq)
    }
}
