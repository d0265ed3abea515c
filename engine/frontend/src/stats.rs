//! The statistics of a node, for INFO and the metrics.

mod archive;
mod baseline;
mod failure;
mod keys;
mod report;
mod samples;
mod store;

use trilith_redis::archive::ArchiveStats;

pub(crate) use archive::persistence;
pub(crate) use baseline::Baseline;
pub use failure::{StorageFailure, brief_message, describe_corruption, may_miss_changes};
pub(crate) use keys::{Keyspace, databases, handle_count_keys};
pub use report::{ClusterInfo, InfoFields, Process};
pub(crate) use samples::Samples;
pub use store::from_driver;
pub(crate) use store::from_store;

/// Node statistics, as reported by `INFO` and `/metrics`.
#[derive(Clone, Debug, Default)]
pub struct Stats {
    /// Number of keys in all replicas on this node.
    pub keys: u64,
    /// Number of keys that have a TTL.
    pub keys_with_deadline: u64,
    /// Key lookups that found the key.
    pub hits: u64,
    /// Key lookups that did not find the key.
    pub misses: u64,
    /// Keys deleted because their TTL expired.
    pub expired: u64,
    /// Hash fields deleted because their TTL expired.
    pub expired_fields: u64,
    /// Keys evicted because of `max-data`.
    pub evicted: u64,
    /// The size of the data as `max-data` counts it; 0 without that limit.
    pub data_bytes: u64,
    /// Whether `data_bytes` is still being measured, and so incomplete.
    pub is_measuring_data_size: bool,
    /// Bytes of the memory budget in use.
    pub memory_bytes: u64,
    /// Disk space in use, in bytes.
    pub disk_bytes: u64,
    /// The breakdown of disk usage.
    pub space: DiskUsage,
    /// The reason why the store is read-only, if it is.
    pub read_only: Option<String>,
    /// Whether the disk is too full to flush the memtables or write the AOF.
    pub disk_full: bool,
    /// A condition that will cause writes to be rejected unless an operator acts.
    pub warning: Option<String>,
    /// The corruption that reads have found, with advice, if the store still uses the affected files.
    pub corruption: Option<String>,
    /// AOF and RDB snapshot statistics.
    pub archive: ArchiveStats,
    /// Further metrics, reported in the `Store` section of `INFO` and by `/metrics`.
    pub metrics: Vec<Metric>,
}

/// A counter or gauge without labels.
#[derive(Clone, Debug)]
pub struct Metric {
    /// The name without the `trilith_` prefix and `_total` suffix, such as `compaction_written_bytes`.
    pub name: &'static str,
    /// The text of the Prometheus `HELP` line.
    pub help: &'static str,
    /// `true` for a counter, `false` for a gauge.
    pub is_counter: bool,
    /// The current value.
    pub value: u64,
}

impl Metric {
    /// The metric in Prometheus's text format.
    pub fn to_prometheus(&self) -> String {
        let (kind, suffix) = match self.is_counter {
            true => ("counter", "_total"),
            false => ("gauge", ""),
        };
        let name = format!("trilith_{}{suffix}", self.name);
        let Self { help, value, .. } = self;
        format!("# HELP {name} {help}\n# TYPE {name} {kind}\n{name} {value}\n")
    }
}

/// Builds an array of [`Metric`]s from rows such as `counter flushes = stats.flushes,`. A row's doc comment is its help
/// text.
#[macro_export]
macro_rules! metrics {
    ($(#[doc = $help:literal] $kind:ident $name:ident = $value:expr,)*) => {
        [$($crate::stats::Metric {
            name: stringify!($name),
            help: $help.trim_ascii_start(),
            is_counter: metrics!(@is_counter $kind),
            value: $value,
        }),*]
    };
    (@is_counter counter) => { true };
    (@is_counter gauge) => { false };
}
pub use metrics;

/// The uses of disk space besides the WAL, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskUsage {
    /// Current data in SSTables and values files.
    pub live: u64,
    /// Deleted and overwritten data in SSTables and values files.
    pub dead: u64,
    /// AOF and RDB files.
    pub archived: u64,
}

impl DiskUsage {
    fn new(stored: u64, dead: u64) -> Self {
        Self {
            live: stored.saturating_sub(dead),
            dead: dead.min(stored),
            archived: 0,
        }
    }
}
