//! The memtable: records that are in the log but in no table yet.
//!
//! Records lie in the arena, where the hash table finds them by key: a write adds no other index. They are sorted only
//! when a reader needs them in order. The addresses of new records collect in a tail; a scan sorts the tail into a run
//! and merges runs of like size, so that a store which is scanned while it is written pays a few comparisons a write.
//! The flush sorts a run of its own, without the versions that were superseded.
//! Unlike a skip list, which orders every write, this costs a write-only workload one sort per memtable, in the
//! background.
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
use crate::memory::{Addr, Chunks};
use crate::record::{RangeDelete, Record, SEQ_MAX};
use sort::{AHEAD, Entry, digit_of, sort};

/// A run is merged into its elder when the elder is not this many times larger.
const RUN_RATIO: usize = 4;

/// The cost of an entry besides its record: its address in the tail and its place in a run.
const ENTRY_BYTES: usize = 24;

/// See the module.
pub(crate) struct Memtable {
    /// Counts up; part of the references to large values.
    pub id: u64,
    chunks: Arc<Chunks>,
    /// Addresses in the order of writing, not sorted yet. Writers hold this lock for a push only.
    tail: Mutex<Vec<Vec<Addr>>>,
    /// The sorted runs, the largest first. Held while sorting, so only scans wait for scans.
    runs: Mutex<Vec<Arc<[Entry]>>>,
    /// Values too long for the arena; records refer to them by their place here.
    large: RwLock<Vec<Bytes>>,
    range_deletes: RwLock<Arc<RangeDeletes>>,
    bytes: AtomicUsize,
    entries: AtomicU64,
}

const TAIL_BLOCK: usize = 4096;

impl Memtable {
    pub(crate) fn new(id: u64, chunks: Arc<Chunks>) -> Self {
        Self {
            id,
            chunks,
            tail: Mutex::default(),
            runs: Mutex::default(),
            large: RwLock::default(),
            range_deletes: RwLock::default(),
            bytes: AtomicUsize::new(0),
            entries: AtomicU64::new(0),
        }
    }

    /// Adds a record that was written to this memtable's chunks. Called in the order of writing.
    pub(crate) fn push(&self, addr: Addr, record_bytes: usize) {
        let mut tail = self.tail.lock();
        match tail.last_mut() {
            Some(block) if block.len() < TAIL_BLOCK => block.push(addr),
            _ => {
                let mut block = Vec::with_capacity(TAIL_BLOCK);
                block.push(addr);
                tail.push(block);
            }
        }
        drop(tail);
        self.count(record_bytes + ENTRY_BYTES, 1);
    }

    /// Only the applier writes, so the counters need no locked instructions.
    fn count(&self, bytes: usize, entries: u64) {
        self.bytes.store(self.bytes() + bytes, Relaxed);
        self.entries.store(self.entries() + entries, Relaxed);
    }

    /// Keeps a large value and returns its place.
    pub(crate) fn push_large(&self, value: Bytes) -> u64 {
        let mut large = self.large.write();
        self.count(value.len(), 0);
        large.push(value);
        large.len() as u64 - 1
    }

    /// The large value at `place`.
    pub(crate) fn large(&self, place: u64) -> Option<Bytes> {
        self.large.read().get(usize::try_from(place).ok()?).cloned()
    }

    /// Adds a range delete.
    pub(crate) fn push_range_delete(&self, range: RangeDelete) {
        let mut ranges = self.range_deletes.write();
        Arc::make_mut(&mut *ranges).add(&range.start, range.end.as_deref(), range.seq);
        self.count(
            range.start.len() + range.end.as_ref().map_or(0, |end| end.len()) + 64,
            1,
        );
    }

    /// The range deletes so far.
    pub(crate) fn range_deletes(&self) -> Arc<RangeDeletes> {
        Arc::clone(&self.range_deletes.read())
    }

    /// Memory that the memtable takes.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(Relaxed)
    }

    /// Records and range deletes.
    pub(crate) fn entries(&self) -> u64 {
        self.entries.load(Relaxed)
    }

    /// The newest version of `key` that a reader at `seq_max` sees, ignoring range deletes. The reader has pinned
    /// `seq_max`, or is the writer.
    pub(crate) fn get(&self, key: &[u8], seq_max: u64) -> Option<Record<'_>> {
        let sought = (digit_of(key), key, Reverse(seq_max));
        self.sorted()
            .iter()
            .filter_map(|run| {
                let at = run.partition_point(|entry| self.compare(entry, sought) == Ordering::Less);
                let record = self.chunks.record(run.get(at)?.addr, seq_max);
                (record.key == key).then_some(record)
            })
            .max_by_key(|record| record.seq)
    }

    /// Cursors over everything written before the call; merged, they give the memtable in order. Records newer than
    /// `seq_max`, which is 0 or pinned, have no values.
    pub(crate) fn cursors(self: &Arc<Self>, direction: Direction, seq_max: u64) -> Vec<RunCursor> {
        self.sorted()
            .into_iter()
            .map(|run| RunCursor {
                memtable: Arc::clone(self),
                run,
                direction,
                seq_max,
                at: 0,
            })
            .collect()
    }

    /// Sorts the memtable for the flush, when nothing is written any more. Leaves out the versions newer than
    /// `held_seq` that another one in this memtable replaces.
    pub(crate) fn sort(self: &Arc<Self>, held_seq: u64) -> RunCursor {
        let mut run = Vec::new();
        for (addr, record) in self.records(&self.addresses()) {
            if record.seq <= held_seq || !self.chunks.is_superseded(addr) {
                let digit = digit_of(record.key);
                run.push(Entry { digit, addr });
            }
        }
        sort(&self.chunks, &mut run);
        RunCursor {
            memtable: Arc::clone(self),
            run: run.into(),
            direction: Direction::Forward,
            seq_max: SEQ_MAX,
            at: 0,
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

    /// The addresses of all records, in no particular order.
    fn addresses(&self) -> Vec<Addr> {
        let runs = self.runs.lock();
        let mut all = self.tail.lock().concat();
        for run in runs.iter() {
            all.extend(run.iter().map(|entry| entry.addr));
        }
        all
    }

    /// The records at these addresses without their values, their keys prefetched.
    fn records(&self, addresses: &[Addr]) -> impl Iterator<Item = (Addr, Record<'_>)> {
        addresses.iter().enumerate().map(|(at, &addr)| {
            if let Some(&ahead) = addresses.get(at + AHEAD) {
                self.chunks.prefetch_key(ahead);
            }
            (addr, self.chunks.record(addr, 0))
        })
    }

    /// Whether any value is separated.
    pub(crate) fn has_large(&self) -> bool {
        !self.large.read().is_empty()
    }

    fn sorted(&self) -> Vec<Arc<[Entry]>> {
        let mut runs = self.runs.lock();
        self.take_tail(&mut runs);
        while let [.., elder, last] = &runs[..]
            && elder.len() < RUN_RATIO * last.len()
        {
            self.merge_last_two(&mut runs);
        }
        runs.clone()
    }

    /// Moves the tail into a run of its own.
    fn take_tail(&self, runs: &mut Vec<Arc<[Entry]>>) {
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

    /// Prefetches a key that a merge will reach soon, if digits are unlikely to decide there.
    fn prefetch_ahead(&self, run: &[Entry]) {
        if let Some([one, next, ..]) = run.get(AHEAD..)
            && one.digit == next.digit
        {
            self.chunks.prefetch_key(one.addr);
        }
    }

    fn compare_entries(&self, a: &Entry, b: &Entry) -> Ordering {
        a.digit.cmp(&b.digit).then_with(|| {
            let (a, b) = (self.chunks.record(a.addr, 0), self.chunks.record(b.addr, 0));
            a.position().cmp(&b.position())
        })
    }

    fn compare(&self, entry: &Entry, (digit, key, seq): (u64, &[u8], Reverse<u64>)) -> Ordering {
        entry.digit.cmp(&digit).then_with(|| {
            let record = self.chunks.record(entry.addr, 0);
            record.position().cmp(&(key, seq))
        })
    }
}

/// A cursor over one sorted run. Never needs a refill.
pub(crate) struct RunCursor {
    memtable: Arc<Memtable>,
    run: Arc<[Entry]>,
    direction: Direction,
    seq_max: u64,
    /// Index of the current entry; past the last one is the end, whatever the direction.
    at: usize,
}

impl RunCursor {
    fn position(&self) -> Position {
        if self.at < self.run.len() {
            Position::Record
        } else {
            Position::End
        }
    }
}

impl Cursor for RunCursor {
    fn seek(&mut self, key: Option<&[u8]>) -> Result<Position> {
        // The first entry at or after the key: all its versions, the newest first, come from there.
        let bound = key.map(|key| {
            let sought = (digit_of(key), key, Reverse(u64::MAX));
            self.run
                .partition_point(|entry| self.memtable.compare(entry, sought) == Ordering::Less)
        });
        self.at = match self.direction {
            Direction::Forward => bound.unwrap_or(0),
            Direction::Backward => bound.unwrap_or(self.run.len()).wrapping_sub(1),
        };
        Ok(self.position())
    }

    fn step(&mut self) -> Result<Position> {
        let (at, ahead) = match self.direction {
            Direction::Forward => (self.at + 1, self.at + AHEAD),
            Direction::Backward => (self.at.wrapping_sub(1), self.at.wrapping_sub(AHEAD)),
        };
        self.at = at;
        if let Some(ahead) = self.run.get(ahead) {
            self.memtable.chunks.prefetch_record(ahead.addr);
        }
        Ok(self.position())
    }

    async fn refill(&mut self) -> Result<Position> {
        Ok(self.position())
    }

    fn record(&self) -> Record<'_> {
        (self.memtable.chunks).record(self.run[self.at].addr, self.seq_max)
    }
}
