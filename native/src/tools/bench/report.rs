//! The results of a benchmark phase, as text or JSON.

use hdrhistogram::Histogram;
use serde::{Deserialize, Serialize};

use super::target::WriteStats;
use super::workload::Workload;

/// Latency percentiles, in microseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Latency {
    /// The median.
    pub p50_us: f64,
    /// The 95th percentile.
    pub p95_us: f64,
    /// The 99th percentile.
    pub p99_us: f64,
    /// The 99.9th percentile.
    pub p99_9_us: f64,
    /// The 99.99th percentile.
    pub p99_99_us: f64,
    /// The maximum.
    pub max_us: f64,
}

impl Latency {
    pub(super) fn from_histogram(histogram: &Histogram<u64>) -> Option<Self> {
        let micros_at = |quantile| histogram.value_at_quantile(quantile) as f64 / 1e3;
        (!histogram.is_empty()).then(|| Self {
            p50_us: micros_at(0.5),
            p95_us: micros_at(0.95),
            p99_us: micros_at(0.99),
            p99_9_us: micros_at(0.999),
            p99_99_us: micros_at(0.9999),
            max_us: histogram.max() as f64 / 1e3,
        })
    }
}

/// The results of one run of one workload.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PhaseReport {
    /// The store's name.
    pub target: String,
    /// The workload that was run.
    pub workload: Workload,
    /// The number of threads, excluding the writer of `readwhilewriting`.
    pub threads: usize,
    /// The number of completed operations. A full scan counts one per key.
    pub operations: u64,
    /// The number of reads that found a key.
    pub found: u64,
    /// The time from the first operation to the last, excluding the wait for background work.
    pub seconds: f64,
    /// Throughput in operations.
    pub operations_per_second: f64,
    /// Throughput in keys and values read and written, in units of 10^6 bytes.
    pub megabytes_per_second: f64,
    /// The latency of all operations; `None` if they are too short to time individually.
    pub latency: Option<Latency>,
    /// The read latency of a mixed workload.
    pub read_latency: Option<Latency>,
    /// The write latency of a mixed workload.
    pub write_latency: Option<Latency>,
    /// The number of writes by the background thread of `readwhilewriting`.
    pub background_writes: u64,
    /// The longest time without any completed operation; 0 if under a millisecond.
    pub longest_gap_ms: f64,
    /// The number of intervals of at least `stall_window_ms` without a completed operation.
    pub stalls: u64,
    /// The threshold for counting a stall.
    pub stall_window_ms: u64,
    /// The time spent flushing and waiting for compactions after a workload that writes.
    #[serde(rename = "settle_seconds")]
    pub quiesce_seconds: f64,
    /// Bytes of keys and values the workload wrote.
    pub user_bytes: u64,
    /// The bytes that the process passed to the kernel, including the final flush and compactions.
    pub written_bytes: u64,
    /// The bytes written to the WAL and to SSTables, if the store counts them.
    pub write_stats: Option<WriteStats>,
    /// The size of the store's files after the workload.
    pub disk_bytes: u64,
    /// The peak resident set size of the process so far.
    pub peak_resident_bytes: u64,
}

impl PhaseReport {
    /// Bytes written per byte of user data, including the WAL. Uses the kernel's count, which is the same for all stores,
    /// or the store's own if that is unavailable.
    #[must_use]
    pub fn write_amplification(&self) -> Option<f64> {
        let written = match (self.written_bytes, self.write_stats) {
            (0, Some(stats)) => stats.log_bytes + stats.table_bytes,
            (bytes, _) => bytes,
        };
        (self.user_bytes > 0 && written > 0).then(|| written as f64 / self.user_bytes as f64)
    }

    /// Bytes written to SSTables per byte of user data.
    #[must_use]
    pub fn table_write_amplification(&self) -> Option<f64> {
        let tables = self.write_stats?.table_bytes;
        (self.user_bytes > 0).then(|| tables as f64 / self.user_bytes as f64)
    }

    /// The column headings for [`Self::line`].
    #[must_use]
    pub fn heading() -> String {
        format!(
            "{:<16} {:>11} {:>8} {:>8} {:>8} {:>8} {:>8} {:>8} {:>9} {:>8} {:>6}",
            "workload",
            "ops/s",
            "MB/s",
            "p50 us",
            "p95",
            "p99",
            "p99.9",
            "p99.99",
            "max",
            "gap ms",
            "stalls"
        )
    }

    /// Formats the results as one table row.
    #[must_use]
    pub fn line(&self) -> String {
        let latency = match self.latency {
            None => format!("{0:>8} {0:>8} {0:>8} {0:>8} {0:>8} {0:>9}", "-"),
            Some(latency) => format!(
                "{:>8.2} {:>8.2} {:>8.2} {:>8.1} {:>8.1} {:>9.1}",
                latency.p50_us,
                latency.p95_us,
                latency.p99_us,
                latency.p99_9_us,
                latency.p99_99_us,
                latency.max_us
            ),
        };
        format!(
            "{:<16} {:>11.0} {:>8.1} {latency} {:>8.1} {:>6}",
            self.workload,
            self.operations_per_second,
            self.megabytes_per_second,
            self.longest_gap_ms,
            self.stalls
        )
    }

    /// Returns additional lines, such as the hit count and write amplification, where they apply.
    #[must_use]
    pub fn notes(&self) -> Vec<String> {
        let mut notes = Vec::new();
        if !self.workload.is_fill() && self.found < self.operations && self.user_bytes == 0 {
            notes.push(format!("found: {} of {}", self.found, self.operations));
        }
        for (kind, latency) in [("read", self.read_latency), ("write", self.write_latency)] {
            if let Some(latency) = latency {
                notes.push(format!(
                    "{kind} latency: p50 {:.2} us, p99 {:.2} us, p99.99 {:.1} us",
                    latency.p50_us, latency.p99_us, latency.p99_99_us
                ));
            }
        }
        if self.background_writes > 0 {
            let rate = self.background_writes as f64 / self.seconds;
            notes.push(format!("concurrent writes: {rate:.0}/s"));
        }
        if let Some(amplification) = self.write_amplification() {
            let tables = match self.table_write_amplification() {
                Some(tables) => format!(" ({tables:.2} excluding the WAL)"),
                None => String::new(),
            };
            notes.push(format!(
                "write amplification: {amplification:.2}{tables}; final flush and compaction: {:.2} s; size on disk: {}",
                self.quiesce_seconds,
                format_bytes(self.disk_bytes)
            ));
        }
        notes
    }
}

/// Formats a byte count in binary units.
#[must_use]
pub fn format_bytes(count: u64) -> String {
    let units = ["B", "KiB", "MiB", "GiB", "TiB"];
    let power = (count.max(1).ilog2() / 10).min(units.len() as u32 - 1);
    let amount = count as f64 / 2f64.powi(10 * power as i32);
    let decimals = usize::from(power > 0);
    format!("{amount:.decimals$} {}", units[power as usize])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn byte_counts_are_formatted_in_binary_units() {
        assert_eq!(format_bytes(0), "0 B");
        assert_eq!(format_bytes(1023), "1023 B");
        assert_eq!(format_bytes(64 << 20), "64.0 MiB");
        assert_eq!(format_bytes(5 << 30), "5.0 GiB");
    }
}
