//! A benchmark thread, which chooses keys, runs the operations and times them.
//!
//! The clock is read once per operation, so each latency includes choosing the key.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Instant;

use hdrhistogram::Histogram;

use super::driver::Session;
use super::gaps::Gaps;
use super::keys::{Random, write_key};
use super::target::Target;
use super::workload::Workload;

/// The number of operations between progress updates, and of scanned pairs between clock reads.
const STRIDE: u64 = 256;
const PAIRS_PER_SEEK: u64 = 10;
const MAX_YCSB_SCAN_LEN: u64 = 100;
const MAX_LATENCY_NS: u64 = 600_000_000_000;

/// The state shared by the threads of a phase.
pub(super) struct Shared<'a> {
    pub session: &'a Session,
    pub target: &'a dyn Target,
    pub workload: Workload,
    pub start: Instant,
    pub stop: AtomicBool,
    pub completed_ops: AtomicU64,
    /// The time limit of the phase, if any.
    pub limit_ns: Option<u64>,
}

/// One thread's counters and latency histograms.
pub(super) struct WorkerStats {
    pub operations: u64,
    pub found: u64,
    pub read_bytes: u64,
    pub written_bytes: u64,
    pub reads: Histogram<u64>,
    pub writes: Histogram<u64>,
    pub gaps: Gaps,
    pub end_ns: u64,
}

pub(super) struct Worker<'a> {
    shared: &'a Shared<'a>,
    workload: Workload,
    rng: Random,
    key: Vec<u8>,
    value_buffer: Vec<u8>,
    value_offset: usize,
    last_ns: u64,
    stats: WorkerStats,
}

enum OperationKind {
    Read,
    Write,
}

impl<'a> Worker<'a> {
    pub(super) fn new(shared: &'a Shared<'a>, workload: Workload, seed: u64) -> Self {
        let mut rng = Random::new(seed);
        let histogram = || {
            Histogram::new_with_bounds(1, MAX_LATENCY_NS, 3)
                .expect("the bounds are constants and in order")
        };
        Self {
            value_offset: shared.session.values.start(&mut rng),
            shared,
            workload,
            rng,
            key: Vec::new(),
            value_buffer: Vec::new(),
            last_ns: 0,
            stats: WorkerStats {
                operations: 0,
                found: 0,
                read_bytes: 0,
                written_bytes: 0,
                reads: histogram(),
                writes: histogram(),
                gaps: Gaps::default(),
                end_ns: 0,
            },
        }
    }

    /// Runs the operations whose indexes are in `share`.
    pub(super) fn run(mut self, share: std::ops::Range<u64>) -> Result<WorkerStats, String> {
        self.last_ns = self.now_ns();
        if self.workload == Workload::ReadSeq {
            self.scan_all()?;
        } else {
            for index in share {
                let kind = self.run_operation(index)?;
                self.stats.operations += 1;
                if self.finish_operation(kind) {
                    break;
                }
            }
        }
        let unreported = self.stats.operations % STRIDE;
        self.shared
            .completed_ops
            .fetch_add(unreported, Ordering::Relaxed);
        self.stats.end_ns = self.last_ns;
        self.stats.gaps.finish(self.last_ns);
        Ok(self.stats)
    }

    fn now_ns(&self) -> u64 {
        self.shared.start.elapsed().as_nanos() as u64
    }

    /// Records the operation's latency. Returns true if the phase is over.
    fn finish_operation(&mut self, kind: OperationKind) -> bool {
        let now = self.now_ns();
        let histogram = match kind {
            OperationKind::Read => &mut self.stats.reads,
            OperationKind::Write => &mut self.stats.writes,
        };
        histogram.saturating_record(now - self.last_ns);
        self.record_progress(now);
        self.shared.limit_ns.is_some_and(|limit| now >= limit)
            || self.shared.stop.load(Ordering::Relaxed)
    }

    fn record_progress(&mut self, now: u64) {
        self.stats.gaps.record(self.last_ns, now);
        self.last_ns = now;
        if self.stats.operations.is_multiple_of(STRIDE) {
            self.shared
                .completed_ops
                .fetch_add(STRIDE, Ordering::Relaxed);
        }
    }

    fn run_operation(&mut self, index: u64) -> Result<OperationKind, String> {
        use Workload::*;
        let session = self.shared.session;
        match self.workload {
            FillSeq => self.put(index),
            FillRandom => self.put(session.permutation.at(index)),
            Overwrite => {
                let number = self.uniform_key();
                self.put(number)
            }
            ReadRandom | ReadWhileWriting => {
                let number = self.uniform_key();
                self.get(number)
            }
            ReadHot => {
                let number = self.rng.below(session.settings.keys.div_ceil(100));
                self.get(number)
            }
            ReadMissing => self.get_missing(),
            SeekRandom => {
                let number = self.uniform_key();
                self.seek(number, PAIRS_PER_SEEK)
            }
            DeleteRandom => self.delete(session.permutation.at(index)),
            _ => self.run_ycsb_operation(),
        }
    }

    fn run_ycsb_operation(&mut self) -> Result<OperationKind, String> {
        use Workload::*;
        let is_read = self.rng.below(100) < self.workload.read_percent();
        let inserts = matches!(self.workload, YcsbD | YcsbE);
        if !is_read && inserts {
            let number = self.shared.session.next_key.fetch_add(1, Ordering::Relaxed);
            return self.put(number);
        }
        let number = self.zipfian_key();
        match (self.workload, is_read) {
            (YcsbE, _) => {
                let pairs = 1 + self.rng.below(MAX_YCSB_SCAN_LEN);
                self.seek(number, pairs)
            }
            (_, true) => self.get(number),
            (YcsbF, false) => {
                self.get(number)?;
                self.put(number)
            }
            (_, false) => self.put(number),
        }
    }

    fn uniform_key(&mut self) -> u64 {
        self.rng.below(self.shared.session.settings.keys)
    }

    /// Samples a zipfian key: skewed towards the latest inserts for ycsb-d, and scattered over all keys otherwise.
    fn zipfian_key(&mut self) -> u64 {
        let session = self.shared.session;
        let rank = session.zipfian().next(&mut self.rng);
        if self.workload == Workload::YcsbD {
            let last = session.next_key.load(Ordering::Relaxed) - 1;
            last.saturating_sub(rank)
        } else {
            session.permutation.at(rank.min(session.settings.keys - 1))
        }
    }

    fn set_key(&mut self, number: u64) {
        let key_bytes = self.shared.session.settings.key_bytes;
        write_key(number, key_bytes, &mut self.key);
    }

    fn put(&mut self, number: u64) -> Result<OperationKind, String> {
        self.set_key(number);
        let value = self.shared.session.values.next(&mut self.value_offset);
        self.shared.target.put(&self.key, value)?;
        self.stats.written_bytes += (self.key.len() + value.len()) as u64;
        Ok(OperationKind::Write)
    }

    fn delete(&mut self, number: u64) -> Result<OperationKind, String> {
        self.set_key(number);
        self.shared.target.delete(&self.key)?;
        self.stats.written_bytes += self.key.len() as u64;
        Ok(OperationKind::Write)
    }

    fn get(&mut self, number: u64) -> Result<OperationKind, String> {
        self.set_key(number);
        self.read_key()
    }

    /// Reads a missing key, formed as in db_bench by appending a byte to an existing one.
    fn get_missing(&mut self) -> Result<OperationKind, String> {
        let number = self.uniform_key();
        self.set_key(number);
        self.key.push(b'.');
        self.read_key()
    }

    fn read_key(&mut self) -> Result<OperationKind, String> {
        self.value_buffer.clear();
        let out = &mut self.value_buffer;
        let mut copy = |value: &[u8]| out.extend_from_slice(value);
        if self.shared.target.get(&self.key, &mut copy)? {
            self.stats.found += 1;
            self.stats.read_bytes += (self.key.len() + self.value_buffer.len()) as u64;
        }
        Ok(OperationKind::Read)
    }

    fn seek(&mut self, number: u64, limit: u64) -> Result<OperationKind, String> {
        self.set_key(number);
        let mut bytes = 0;
        let mut visit = |key: &[u8], value: &[u8]| bytes += touch(key, value);
        let target = self.shared.target;
        let pairs = target.scan(Some(&self.key), limit, &mut visit)?;
        self.stats.found += u64::from(pairs > 0);
        self.stats.read_bytes += bytes;
        Ok(OperationKind::Read)
    }

    /// Scans all keys. Individual pairs are too fast to time, so no latencies are recorded.
    fn scan_all(&mut self) -> Result<(), String> {
        let shared = self.shared;
        let (mut pairs, mut bytes) = (0u64, 0);
        let mut visit = |key: &[u8], value: &[u8]| {
            bytes += touch(key, value);
            pairs += 1;
            if pairs.is_multiple_of(STRIDE) {
                let now = shared.start.elapsed().as_nanos() as u64;
                self.stats.gaps.record(self.last_ns, now);
                self.last_ns = now;
                shared.completed_ops.fetch_add(STRIDE, Ordering::Relaxed);
            }
        };
        shared.target.scan(None, u64::MAX, &mut visit)?;
        self.last_ns = self.now_ns();
        self.stats.operations = pairs;
        self.stats.found = pairs;
        self.stats.read_bytes = bytes;
        Ok(())
    }
}

/// Reads a byte of the value, so that a store gains nothing by loading values lazily. Returns the pair's size.
fn touch(key: &[u8], value: &[u8]) -> u64 {
    std::hint::black_box(value.last());
    (key.len() + value.len()) as u64
}
