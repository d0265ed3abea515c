//! Settings that may change while the node runs. One table drives their validation, CONFIG GET and CONFIG SET.

mod defaults;
#[doc(hidden)]
pub mod fuzz;
mod ignored;
mod kind;
mod output_limits;
mod percentiles;

use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

use parking_lot::Mutex;
use trilith_cluster::ring::driver::EvictionPolicy;
use trilith_session::pubsub::EventClasses;

pub use ignored::{IGNORED, IgnoredSetting};
use kind::Kind;
pub use kind::parse_repl_rdb_version;
pub use output_limits::{DEFAULT_OUTPUT_LIMITS, DEFAULT_PUBSUB_LIMIT, OUTPUT_LIMITS, OutputLimits};
pub use percentiles::{PERCENTILES, Percentiles};

use crate::archive::SavePoints;

/// A setting that CONFIG SET can change. The discriminant is its index in the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "docs/reference/settings.md describes them")]
pub enum Setting {
    AclLogMaxLen,
    LatencyMonitorThreshold,
    LogLevel,
    MaxClients,
    MaxData,
    MaxMemory,
    MaxMemoryClients,
    MaxMemoryPolicy,
    NotifyKeyspaceEvents,
    ProtectedMode,
    ProtoMaxBulkLen,
    PubSubBufferLimit,
    QueryBufferLimit,
    ReplRdbVersion,
    SlowLogLogSlowerThan,
    SlowLogMaxLen,
    TcpKeepalive,
    Timeout,
    WriteTimeout,
    ScriptTimeLimit,
    ScriptMemoryLimit,
    BusyReplyThreshold,
    LatencyTracking,
    SlowLogEntryMaxArgc,
    SlowLogEntryMaxStringLen,
    TrackingTableMaxKeys,
}

const COUNT: Kind = Kind::Number(0, i64::MAX);
const SIZE: Kind = Kind::Size(0, i64::MAX);
const LOG_LENGTH: Kind = Kind::Number(0, 1_000_000);
const SECONDS: Kind = Kind::Number(0, i32::MAX as i64);
const MILLIS: Kind = Kind::Number(0, u32::MAX as i64);

const MIN_REQUEST_LIMIT_BYTES: i64 = 1 << 20;

/// The name of the RDB snapshot schedule. Like [`OUTPUT_LIMITS`], this setting is not numeric.
pub const SAVE: &str = "save";

/// The name of the default user's password, which is a setting of the cluster and not of the node.
pub const PASSWORD: &str = "requirepass";

/// The numeric settings, under Redis's names where Redis has them.
pub(crate) const TABLE: [(Setting, &str, Kind); 26] = [
    (Setting::AclLogMaxLen, "acllog-max-len", LOG_LENGTH),
    (
        Setting::LatencyMonitorThreshold,
        "latency-monitor-threshold",
        COUNT,
    ),
    (Setting::LogLevel, "loglevel", Kind::LogLevel),
    (
        Setting::MaxClients,
        "maxclients",
        Kind::Number(1, 1_000_000),
    ),
    (Setting::MaxData, "max-data", SIZE),
    (Setting::MaxMemory, "maxmemory", SIZE),
    (
        Setting::MaxMemoryClients,
        "maxmemory-clients",
        Kind::SizeOrPercent,
    ),
    (Setting::MaxMemoryPolicy, "maxmemory-policy", Kind::Policy),
    (
        Setting::NotifyKeyspaceEvents,
        "notify-keyspace-events",
        Kind::Events,
    ),
    (Setting::ProtectedMode, "protected-mode", Kind::Bool),
    (
        Setting::ProtoMaxBulkLen,
        "proto-max-bulk-len",
        Kind::Size(MIN_REQUEST_LIMIT_BYTES, 512 << 20),
    ),
    (Setting::PubSubBufferLimit, "pubsub-buffer-limit", SIZE),
    (
        Setting::QueryBufferLimit,
        "client-query-buffer-limit",
        Kind::Size(MIN_REQUEST_LIMIT_BYTES, 1 << 30),
    ),
    (
        Setting::ReplRdbVersion,
        "repl-rdb-version",
        Kind::RdbVersion,
    ),
    (
        Setting::SlowLogLogSlowerThan,
        "slowlog-log-slower-than",
        Kind::Number(-1, i64::MAX),
    ),
    (Setting::SlowLogMaxLen, "slowlog-max-len", LOG_LENGTH),
    (Setting::TcpKeepalive, "tcp-keepalive", SECONDS),
    (Setting::Timeout, "timeout", SECONDS),
    (Setting::WriteTimeout, "write-timeout", SECONDS),
    (Setting::ScriptTimeLimit, "script-time-limit", MILLIS),
    (
        Setting::ScriptMemoryLimit,
        "script-memory-limit",
        Kind::Size(1 << 20, i64::MAX),
    ),
    (Setting::BusyReplyThreshold, "busy-reply-threshold", MILLIS),
    (Setting::LatencyTracking, "latency-tracking", Kind::Bool),
    (
        Setting::SlowLogEntryMaxArgc,
        "slowlog-entry-max-argc",
        Kind::Number(2, i32::MAX as i64),
    ),
    (
        Setting::SlowLogEntryMaxStringLen,
        "slowlog-entry-max-string-len",
        Kind::Size(1, i64::MAX),
    ),
    (
        Setting::TrackingTableMaxKeys,
        "tracking-table-max-keys",
        COUNT,
    ),
];

/// The current values of the settings that may change at run time.
#[derive(Debug)]
pub struct LiveSettings {
    /// Indexed like [`TABLE`].
    values: [AtomicI64; TABLE.len()],
    /// Indexed like [`IGNORED`].
    ignored: Box<[AtomicI64]>,
    percentiles: Mutex<Percentiles>,
    pub(crate) save: Mutex<SavePoints>,
    output_limits: Mutex<OutputLimits>,
    pub(crate) initial_memory: u64,
    /// Locked while settings are copied to the sessions, so that the last copy has the newest values.
    pub(crate) update_lock: Mutex<()>,
}

impl LiveSettings {
    /// Creates the settings with their startup values.
    pub fn new(
        value: impl Fn(Setting) -> i64,
        save: SavePoints,
        output_limits: OutputLimits,
    ) -> Self {
        Self {
            values: TABLE.map(|(setting, ..)| AtomicI64::new(value(setting))),
            ignored: IGNORED.iter().map(|row| row.default.into()).collect(),
            percentiles: Mutex::default(),
            save: Mutex::new(save),
            output_limits: Mutex::new(output_limits),
            initial_memory: value(Setting::MaxMemory).unsigned_abs(),
            update_lock: Mutex::default(),
        }
    }

    /// Returns the current value, with one atomic load.
    pub fn get(&self, setting: Setting) -> i64 {
        self.values[setting as usize].load(Relaxed)
    }

    /// Returns the value of a non-negative setting as a `usize`.
    pub fn get_usize(&self, setting: Setting) -> usize {
        usize::try_from(self.get(setting).max(0)).unwrap_or(usize::MAX)
    }

    /// The memory budget.
    pub fn memory_budget(&self) -> u64 {
        self.get(Setting::MaxMemory).unsigned_abs()
    }

    /// `maxmemory-policy`.
    pub fn policy(&self) -> EvictionPolicy {
        EvictionPolicy::ALL[self.get_usize(Setting::MaxMemoryPolicy)]
    }

    /// `max-data`.
    pub fn max_data(&self) -> u64 {
        self.get(Setting::MaxData).unsigned_abs()
    }

    /// The limit on the total size of all clients' buffers, in bytes; 0 for no limit.
    pub fn clients_memory(&self) -> usize {
        let bytes = match self.get(Setting::MaxMemoryClients) {
            percent @ ..0 => self.memory_budget() / 100 * percent.unsigned_abs(),
            bytes => bytes.unsigned_abs(),
        };
        usize::try_from(bytes).unwrap_or(usize::MAX)
    }

    /// The settings that sessions read.
    pub fn for_sessions(&self) -> trilith_session::Settings {
        trilith_session::Settings {
            max_push_bytes: self.get_usize(Setting::PubSubBufferLimit),
            max_acl_log_len: self.get_usize(Setting::AclLogMaxLen),
            keyspace_events: EventClasses::from_bits(self.get(Setting::NotifyKeyspaceEvents)),
        }
    }

    /// Replaces a value, without applying it.
    pub fn set(&self, setting: Setting, value: i64) {
        self.values[setting as usize].store(value, Relaxed);
    }

    /// Replaces the value of the setting at index `position` of [`IGNORED`].
    pub fn set_ignored(&self, position: usize, value: i64) {
        self.ignored[position].store(value, Relaxed);
    }

    /// `latency-tracking-info-percentiles`.
    pub fn percentiles(&self) -> Percentiles {
        self.percentiles.lock().clone()
    }

    /// Replaces the percentiles that INFO latencystats reports.
    pub fn set_percentiles(&self, percentiles: Percentiles) {
        *self.percentiles.lock() = percentiles;
    }

    /// Returns all names and values, formatted as for CONFIG GET.
    pub fn entries(&self) -> impl Iterator<Item = (&'static str, String)> {
        let (numeric, ignored) = (TABLE.iter(), IGNORED.iter().zip(&self.ignored));
        numeric
            .map(|&(setting, name, kind)| (name, kind.format(self.get(setting))))
            .chain(ignored.map(|(row, value)| (row.name, row.format(value.load(Relaxed)))))
            .chain([(PERCENTILES, self.percentiles().to_string())])
            .chain([(SAVE, self.save.lock().to_string())])
            .chain([(OUTPUT_LIMITS, self.output_limits().to_string())])
    }
}

/// Setting names from before Redis 7, each with its current name.
pub const ALIASES: [(&str, &str); 12] = [
    ("lua-time-limit", "busy-reply-threshold"),
    ("hash-max-ziplist-entries", "hash-max-listpack-entries"),
    ("hash-max-ziplist-value", "hash-max-listpack-value"),
    ("zset-max-ziplist-entries", "zset-max-listpack-entries"),
    ("zset-max-ziplist-value", "zset-max-listpack-value"),
    ("list-max-ziplist-size", "list-max-listpack-size"),
    ("repl-ping-slave-period", "repl-ping-replica-period"),
    ("slave-ignore-maxmemory", "replica-ignore-maxmemory"),
    ("slave-lazy-flush", "replica-lazy-flush"),
    ("slave-priority", "replica-priority"),
    ("slave-read-only", "replica-read-only"),
    ("slave-serve-stale-data", "replica-serve-stale-data"),
];

/// Resolves an alias to the setting's current name. Other names are returned unchanged.
pub fn canonical_name(name: &str) -> &str {
    let known = ALIASES.iter().find(|(alias, _)| *alias == name);
    known.map_or(name, |(_, current)| current)
}

/// Whether the setting's value is quoted in a configuration file.
pub fn is_quoted(name: &str) -> bool {
    let row = TABLE.iter().find(|(_, known, _)| *known == name);
    let ignored = || Some(IGNORED[IgnoredSetting::position(name)?].kind);
    let kind = row.map(|(.., kind)| *kind).or_else(ignored);
    !matches!(kind, Some(Kind::Number(..)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_is_in_discriminant_order() {
        for (index, (setting, ..)) in TABLE.iter().enumerate() {
            assert_eq!(*setting as usize, index);
        }
    }

    #[test]
    fn values_are_parsed_and_rejected_as_in_redis() {
        assert_eq!(Kind::Number(0, 5).parse("5"), Ok(5));
        assert_eq!(
            Kind::Number(0, 5).parse("x").unwrap_err(),
            "argument couldn't be parsed into an integer"
        );
        assert_eq!(
            Kind::Number(0, 5).parse("-1").unwrap_err(),
            "argument must be between 0 and 5 inclusive"
        );
        assert_eq!(SIZE.parse("1mb"), Ok(1 << 20));
        assert_eq!(Kind::SizeOrPercent.parse("5%"), Ok(-5));
        assert_eq!(Kind::SizeOrPercent.format(-5), "5%");
        assert_eq!(
            Kind::SizeOrPercent.parse("200%").unwrap_err(),
            "percentage argument must be less or equal to 100"
        );
        assert_eq!(Kind::Bool.parse("YES"), Ok(1));
        assert!(Kind::Bool.parse("maybe").is_err());
        assert!(Kind::Events.parse("q").is_err());
    }
}
