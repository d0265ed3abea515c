//! Runs workloads one after the other and reports on each.

use std::panic::resume_unwind;
use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;

use super::keys::{Permutation, Zipfian, mix};
use super::report::{Latency, PhaseReport};
use super::target::{Target, WriteStats};
use super::values::ValuePool;
use super::worker::{Shared, Worker, WorkerStats};
use super::workload::Workload;
use super::{error_text, gaps, process};

const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

/// Settings shared by all workloads of a session.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub struct Settings {
    /// The number of keys that a fill writes.
    pub keys: u64,
    /// The length of a key.
    pub key_bytes: usize,
    /// The length of a value.
    pub value_bytes: usize,
    /// The seed for all keys, values and operations.
    pub seed: u64,
    /// The minimum time without a completed operation that counts as a stall.
    pub stall_window_ms: u64,
}

/// The thread count, and the operation and time limits, of one workload.
#[derive(Clone, Copy, Debug, serde::Serialize, serde::Deserialize)]
pub struct RunLimits {
    /// The number of worker threads.
    pub threads: usize,
    /// The total number of operations of all threads; defaults to the key count. Ignored by fills and `readseq`.
    pub operations: Option<u64>,
    /// The time limit. Unless `operations` is also set, the workload runs until it expires.
    pub seconds: Option<f64>,
}

/// A series of workloads on one store: the settings, and the key and value generators derived from them.
pub struct Session {
    pub(super) settings: Settings,
    pub(super) permutation: Permutation,
    pub(super) values: ValuePool,
    pub(super) next_key: AtomicU64,
    zipfian: OnceLock<Zipfian>,
}

impl Session {
    /// Creates a session for an empty store.
    pub fn new(settings: Settings) -> Result<Self, String> {
        if settings.keys == 0 || settings.key_bytes == 0 {
            return Err("--keys and --key-bytes must be at least 1".into());
        }
        let key_bits = 8 * settings.key_bytes.min(8) as u32;
        if key_bits < 64 && settings.keys >> key_bits != 0 {
            return Err(format!(
                "cannot generate {} distinct keys of {} bytes; raise --key-bytes or lower --keys",
                settings.keys, settings.key_bytes
            ));
        }
        Ok(Self {
            permutation: Permutation::new(settings.keys, mix(settings.seed)),
            values: ValuePool::new(settings.value_bytes, mix(settings.seed ^ 1)),
            next_key: AtomicU64::new(settings.keys),
            zipfian: OnceLock::new(),
            settings,
        })
    }

    pub(super) fn zipfian(&self) -> &Zipfian {
        self.zipfian
            .get_or_init(|| Zipfian::new(self.settings.keys, Zipfian::THETA))
    }

    /// The number of operations that a workload performs, unless it reaches the time limit first.
    #[must_use]
    pub fn operations(&self, workload: Workload, limits: &RunLimits) -> u64 {
        let keys = self.settings.keys;
        match workload {
            _ if workload.is_fill() => keys,
            Workload::ReadSeq => keys * limits.threads as u64,
            Workload::DeleteRandom => limits.operations.unwrap_or(keys).min(keys),
            _ => match (limits.operations, limits.seconds) {
                (Some(operations), _) => operations,
                (None, Some(_)) => u64::MAX,
                (None, None) => keys,
            },
        }
    }

    /// Runs one workload; a fill expects an empty store. `progress` is called with the number of completed operations.
    pub fn run(
        &self,
        target: &dyn Target,
        directory: &Path,
        workload: Workload,
        limits: &RunLimits,
        progress: &mut dyn FnMut(u64),
    ) -> Result<PhaseReport, String> {
        if limits.threads == 0 {
            return Err("--threads must be at least 1".into());
        }
        if workload.is_fill() {
            self.next_key.store(self.settings.keys, Ordering::Relaxed);
        }
        if workload.is_skewed() {
            self.zipfian();
        }
        let written_before = process::bytes_written();
        let stats_before = target.write_stats();
        let seconds = limits.seconds.filter(|_| !workload.is_fill());
        let shared = Shared {
            session: self,
            target,
            workload,
            start: Instant::now(),
            stop: AtomicBool::new(false),
            completed_ops: AtomicU64::new(0),
            limit_ns: seconds.map(|seconds| (seconds * 1e9) as u64),
        };
        let (worker_stats, background) = self.run_threads(&shared, limits, progress)?;

        let quiesce_start = Instant::now();
        if workload.has_writes() {
            target.quiesce()?;
        }
        let mut report = self.summarise(&shared, worker_stats, background)?;
        report.quiesce_seconds = quiesce_start.elapsed().as_secs_f64();
        report.written_bytes = process::bytes_written().saturating_sub(written_before);
        report.write_stats = difference(stats_before, target.write_stats());
        report.disk_bytes = process::disk_bytes(directory);
        report.peak_resident_bytes = process::peak_resident_bytes();
        Ok(report)
    }

    fn run_threads(
        &self,
        shared: &Shared<'_>,
        limits: &RunLimits,
        progress: &mut dyn FnMut(u64),
    ) -> Result<(Vec<WorkerStats>, Option<WorkerStats>), String> {
        let operations = self.operations(shared.workload, limits);
        let threads = limits.threads as u64;
        let seed = mix(self.settings.seed ^ ((shared.workload as u64 + 1) << 32));
        let main_thread = thread::current();
        thread::scope(|scope| {
            let spawn = |workload, index: u64, share| {
                let main_thread = main_thread.clone();
                scope.spawn(move || {
                    let result = Worker::new(shared, workload, mix(seed ^ index)).run(share);
                    if result.is_err() {
                        shared.stop.store(true, Ordering::Relaxed);
                    }
                    main_thread.unpark();
                    result
                })
            };
            let boundary =
                |index| (u128::from(operations) * u128::from(index) / u128::from(threads)) as u64;
            let workers: Vec<_> = (0..threads)
                .map(|index| spawn(shared.workload, index, boundary(index)..boundary(index + 1)))
                .collect();
            let writer = (shared.workload == Workload::ReadWhileWriting)
                .then(|| spawn(Workload::Overwrite, threads, 0..u64::MAX));

            while !workers.iter().all(thread::ScopedJoinHandle::is_finished) {
                thread::park_timeout(PROGRESS_INTERVAL);
                progress(shared.completed_ops.load(Ordering::Relaxed));
            }
            shared.stop.store(true, Ordering::Relaxed);
            let join = |worker: thread::ScopedJoinHandle<'_, Result<WorkerStats, String>>| {
                worker.join().unwrap_or_else(|panic| resume_unwind(panic))
            };
            let worker_stats = workers.into_iter().map(join).collect::<Result<_, _>>()?;
            Ok((worker_stats, writer.map(join).transpose()?))
        })
    }

    fn summarise(
        &self,
        shared: &Shared<'_>,
        workers: Vec<WorkerStats>,
        background: Option<WorkerStats>,
    ) -> Result<PhaseReport, String> {
        let sum = |field: fn(&WorkerStats) -> u64| workers.iter().map(field).sum::<u64>();
        let end_ns = workers.iter().map(|stats| stats.end_ns).fold(1, u64::max);
        let seconds = end_ns as f64 / 1e9;
        let operations = sum(|stats| stats.operations);
        let written = sum(|stats| stats.written_bytes);
        let read = sum(|stats| stats.read_bytes);
        let (mut reads, mut writes) = (empty_histogram(), empty_histogram());
        for stats in workers.iter().chain(&background) {
            reads.add(&stats.reads).map_err(error_text)?;
            writes.add(&stats.writes).map_err(error_text)?;
        }
        let is_mixed = shared.workload.is_mixed();
        let read_latency = Latency::from_histogram(&reads);
        let write_latency = Latency::from_histogram(&writes);
        if background.is_none() {
            reads.add(&writes).map_err(error_text)?;
        }
        let background_writes = background.as_ref().map_or(0, |stats| stats.operations);
        let background_bytes = background.as_ref().map_or(0, |stats| stats.written_bytes);
        let found = sum(|stats| stats.found);
        let threads = workers.len();
        let thread_gaps = workers.into_iter().map(|stats| stats.gaps).collect();
        let gaps = gaps::common(thread_gaps, end_ns);
        let window_ns = self.settings.stall_window_ms * 1_000_000;
        let lengths = || gaps.iter().map(|(from, to)| to - from);
        Ok(PhaseReport {
            target: shared.target.name().to_owned(),
            workload: shared.workload,
            threads,
            operations,
            found,
            seconds,
            operations_per_second: operations as f64 / seconds,
            megabytes_per_second: (read + written) as f64 / seconds / 1e6,
            latency: Latency::from_histogram(&reads),
            read_latency: read_latency.filter(|_| is_mixed),
            write_latency: write_latency.filter(|_| is_mixed),
            background_writes,
            longest_gap_ms: lengths().max().unwrap_or(0) as f64 / 1e6,
            stalls: lengths().filter(|length| *length >= window_ns).count() as u64,
            stall_window_ms: self.settings.stall_window_ms,
            quiesce_seconds: 0.0,
            user_bytes: written + background_bytes,
            written_bytes: 0,
            write_stats: None,
            disk_bytes: 0,
            peak_resident_bytes: 0,
        })
    }
}

fn empty_histogram() -> Histogram<u64> {
    Histogram::new(3).expect("three significant digits are allowed")
}

fn difference(before: Option<WriteStats>, after: Option<WriteStats>) -> Option<WriteStats> {
    let (before, after) = (before?, after?);
    Some(WriteStats {
        log_bytes: after.log_bytes.saturating_sub(before.log_bytes),
        table_bytes: after.table_bytes.saturating_sub(before.table_bytes),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tools::bench::model::Model;
    use crate::tools::bench::workload::ALL;

    fn session() -> Session {
        Session::new(Settings {
            keys: 1000,
            key_bytes: 16,
            value_bytes: 100,
            seed: 5,
            stall_window_ms: 100,
        })
        .unwrap()
    }

    fn run(session: &Session, model: &Model, workload: Workload, threads: usize) -> PhaseReport {
        let limits = RunLimits {
            threads,
            operations: None,
            seconds: None,
        };
        run_with(session, model, workload, limits)
    }

    fn run_with(
        session: &Session,
        model: &Model,
        workload: Workload,
        limits: RunLimits,
    ) -> PhaseReport {
        let report = session.run(model, Path::new("nowhere"), workload, &limits, &mut |_| ());
        report.unwrap()
    }

    #[test]
    fn every_workload_runs_on_one_thread_and_on_four() {
        for threads in [1, 4] {
            for (workload, _) in ALL {
                let (session, model) = (session(), Model::default());
                if !workload.is_fill() {
                    run(&session, &model, Workload::FillRandom, threads);
                }
                let report = run(&session, &model, workload, threads);
                let scans = u64::from(workload == Workload::ReadSeq);
                let expected = 1000 * (1 + scans * (threads as u64 - 1));
                assert_eq!(report.operations, expected, "{workload}");
            }
        }
    }

    #[test]
    fn every_read_hits_after_a_random_fill() {
        let (session, model) = (session(), Model::default());
        let fill = run(&session, &model, Workload::FillRandom, 3);
        assert_eq!(fill.user_bytes, 1000 * 116);
        for workload in [
            Workload::ReadRandom,
            Workload::ReadSeq,
            Workload::SeekRandom,
            Workload::YcsbC,
        ] {
            assert_eq!(run(&session, &model, workload, 1).found, 1000, "{workload}");
        }
        assert_eq!(run(&session, &model, Workload::ReadMissing, 1).found, 0);
    }

    #[test]
    fn deleting_all_keys_leaves_none() {
        let (session, model) = (session(), Model::default());
        run(&session, &model, Workload::FillSeq, 2);
        run(&session, &model, Workload::DeleteRandom, 2);
        assert_eq!(run(&session, &model, Workload::ReadRandom, 1).found, 0);
    }

    #[test]
    fn a_time_limit_ends_a_workload() {
        let (session, model) = (session(), Model::default());
        run(&session, &model, Workload::FillSeq, 1);
        let limits = RunLimits {
            threads: 2,
            operations: None,
            seconds: Some(0.05),
        };
        let report = run_with(&session, &model, Workload::ReadWhileWriting, limits);
        assert!(report.seconds >= 0.05 && report.operations > 0);
        assert!(report.background_writes > 0);
    }

    #[test]
    fn a_key_count_too_large_for_the_key_size_is_rejected() {
        let settings = Settings {
            keys: 257,
            key_bytes: 1,
            ..session().settings.clone()
        };
        assert!(Session::new(settings).is_err());
    }
}
