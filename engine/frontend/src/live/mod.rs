//! Settings that may change while the node runs: one table drives their checks, CONFIG GET and CONFIG SET.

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

/// One of them: its place in the table.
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

const SECONDS_MAX: i64 = i32::MAX as i64;
const WORD_BYTES_MIN: i64 = 1 << 20;

/// When snapshots are written. Like [`OUTPUT_LIMITS`], it is not a number.
pub const SAVE: &str = "save";

/// The default user's password: it belongs to the cluster and not to the node.
pub const PASSWORD: &str = "requirepass";

/// All others, by the names that Redis has for them where it has any.
pub(crate) const TABLE: [(Setting, &str, Kind); 26] = [
    (
        Setting::AclLogMaxLen,
        "acllog-max-len",
        Kind::Number(0, 1_000_000),
    ),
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
        Kind::SizeOrShare,
    ),
    (Setting::MaxMemoryPolicy, "maxmemory-policy", Kind::Policy),
    (
        Setting::NotifyKeyspaceEvents,
        "notify-keyspace-events",
        Kind::Events,
    ),
    (Setting::ProtectedMode, "protected-mode", Kind::Switch),
    (
        Setting::ProtoMaxBulkLen,
        "proto-max-bulk-len",
        Kind::Size(WORD_BYTES_MIN, 512 << 20),
    ),
    (Setting::PubSubBufferLimit, "pubsub-buffer-limit", SIZE),
    (
        Setting::QueryBufferLimit,
        "client-query-buffer-limit",
        Kind::Size(WORD_BYTES_MIN, 1 << 30),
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
    (
        Setting::SlowLogMaxLen,
        "slowlog-max-len",
        Kind::Number(0, 1_000_000),
    ),
    (
        Setting::TcpKeepalive,
        "tcp-keepalive",
        Kind::Number(0, SECONDS_MAX),
    ),
    (Setting::Timeout, "timeout", Kind::Number(0, SECONDS_MAX)),
    (
        Setting::WriteTimeout,
        "write-timeout",
        Kind::Number(0, SECONDS_MAX),
    ),
    (
        Setting::ScriptTimeLimit,
        "script-time-limit",
        Kind::Number(0, u32::MAX as i64),
    ),
    (
        Setting::ScriptMemoryLimit,
        "script-memory-limit",
        Kind::Size(1 << 20, i64::MAX),
    ),
    (
        Setting::BusyReplyThreshold,
        "busy-reply-threshold",
        Kind::Number(0, u32::MAX as i64),
    ),
    (Setting::LatencyTracking, "latency-tracking", Kind::Switch),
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

/// Their values.
#[derive(Debug)]
pub struct Live {
    /// In the table's order.
    values: [AtomicI64; TABLE.len()],
    /// In the order of [`IGNORED`].
    ignored: Box<[AtomicI64]>,
    percentiles: Mutex<Percentiles>,
    pub(crate) save: Mutex<SavePoints>,
    output_limits: Mutex<OutputLimits>,
    pub(crate) initial_memory: u64,
    /// Held while settings are copied to the sessions, so that the last copy is the newest.
    pub(crate) copying: Mutex<()>,
}

impl Live {
    /// As the node was started.
    pub fn new(
        value: impl Fn(Setting) -> i64,
        save: SavePoints,
        output_limits: OutputLimits,
    ) -> Self {
        Self {
            values: TABLE.map(|(setting, ..)| AtomicI64::new(value(setting))),
            ignored: IGNORED.iter().map(|it| it.default.into()).collect(),
            percentiles: Mutex::default(),
            save: Mutex::new(save),
            output_limits: Mutex::new(output_limits),
            initial_memory: value(Setting::MaxMemory).unsigned_abs(),
            copying: Mutex::default(),
        }
    }

    /// The value now: a load.
    pub fn get(&self, setting: Setting) -> i64 {
        self.values[setting as usize].load(Relaxed)
    }

    /// The value of one that is no less than 0.
    pub fn size(&self, setting: Setting) -> usize {
        usize::try_from(self.get(setting).max(0)).unwrap_or(usize::MAX)
    }

    /// The memory budget.
    pub fn memory(&self) -> u64 {
        self.get(Setting::MaxMemory).unsigned_abs()
    }

    /// `maxmemory-policy`.
    pub fn policy(&self) -> EvictionPolicy {
        EvictionPolicy::ALL[self.size(Setting::MaxMemoryPolicy)]
    }

    /// `max-data`.
    pub fn max_data(&self) -> u64 {
        self.get(Setting::MaxData).unsigned_abs()
    }

    /// What the buffers of all clients may take in total; 0 for no limit.
    pub fn clients_memory(&self) -> usize {
        let bytes = match self.get(Setting::MaxMemoryClients) {
            percent @ ..0 => self.memory() / 100 * percent.unsigned_abs(),
            bytes => bytes.unsigned_abs(),
        };
        usize::try_from(bytes).unwrap_or(usize::MAX)
    }

    /// The settings that sessions read.
    pub fn for_sessions(&self) -> trilith_session::Settings {
        trilith_session::Settings {
            max_push_bytes: self.size(Setting::PubSubBufferLimit),
            max_acl_log_len: self.size(Setting::AclLogMaxLen),
            keyspace_events: EventClasses::from_bits(self.get(Setting::NotifyKeyspaceEvents)),
        }
    }

    /// Replaces a value, without applying it.
    pub fn set(&self, setting: Setting, value: i64) {
        self.values[setting as usize].store(value, Relaxed);
    }

    /// Replaces the value of the setting at a position of [`IGNORED`].
    pub fn set_ignored(&self, position: usize, value: i64) {
        self.ignored[position].store(value, Relaxed);
    }

    /// `latency-tracking-info-percentiles`.
    pub fn percentiles(&self) -> Percentiles {
        self.percentiles.lock().clone()
    }

    /// Replaces those.
    pub fn set_percentiles(&self, percentiles: Percentiles) {
        *self.percentiles.lock() = percentiles;
    }

    /// Names and values as CONFIG GET shows them.
    pub fn shown(&self) -> impl Iterator<Item = (&'static str, String)> {
        let (each, ignored) = (TABLE.iter(), IGNORED.iter().zip(&self.ignored));
        each.map(|&(setting, name, kind)| (name, kind.show(self.get(setting))))
            .chain(ignored.map(|(it, value)| (it.name, it.show(value.load(Relaxed)))))
            .chain([(PERCENTILES, self.percentiles().to_string())])
            .chain([(SAVE, self.save.lock().to_string())])
            .chain([(OUTPUT_LIMITS, self.output_limits().to_string())])
    }
}

/// Names from before Redis 7, and the settings that they stand for.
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

/// The present name of a setting that may be named by an alias.
pub fn canonical(name: &str) -> &str {
    let known = ALIASES.iter().find(|(alias, _)| *alias == name);
    known.map_or(name, |(_, present)| present)
}

/// Whether a file has the value of a setting in quotes.
pub fn is_quoted(name: &str) -> bool {
    let row = TABLE.iter().find(|(_, known, _)| *known == name);
    let ignored = || Some(IGNORED[IgnoredSetting::position(name)?].kind);
    !matches!(
        row.map(|(.., kind)| *kind).or_else(ignored),
        Some(Kind::Number(..))
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_setting_is_at_its_place() {
        for (place, (setting, ..)) in TABLE.iter().enumerate() {
            assert_eq!(*setting as usize, place);
        }
    }

    #[test]
    fn values_are_read_and_refused_as_redis_does() {
        assert_eq!(Kind::Number(0, 5).read("5"), Ok(5));
        assert_eq!(
            Kind::Number(0, 5).read("x").unwrap_err(),
            "argument couldn't be parsed into an integer"
        );
        assert_eq!(
            Kind::Number(0, 5).read("-1").unwrap_err(),
            "argument must be between 0 and 5 inclusive"
        );
        assert_eq!(SIZE.read("1mb"), Ok(1 << 20));
        assert_eq!(Kind::SizeOrShare.read("5%"), Ok(-5));
        assert_eq!(Kind::SizeOrShare.show(-5), "5%");
        assert_eq!(
            Kind::SizeOrShare.read("200%").unwrap_err(),
            "percentage argument must be less or equal to 100"
        );
        assert_eq!(Kind::Switch.read("YES"), Ok(1));
        assert!(Kind::Switch.read("maybe").is_err());
        assert!(Kind::Events.read("q").is_err());
    }
}
