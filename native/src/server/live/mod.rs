//! Settings that may change while the node runs: one table drives their checks, CONFIG GET and CONFIG SET.

mod command;
mod kind;
mod log;
mod options;
mod output_limits;
#[cfg(test)]
#[cfg(unix)] // Some settings exist only on Unix.
mod reference;
mod rewrite;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

use clap::CommandFactory;
use parking_lot::Mutex;
use trilith::ring::driver::EvictionPolicy;
use trilith_session::pubsub::Events;

pub use command::{answer, set_keyspace_events};
use kind::Kind;
pub use options::{EncodingSettings, LimitSettings, WatchSettings};
use output_limits::OUTPUT_LIMITS;
pub use output_limits::OutputLimits;

use super::access::Password;
use super::archive::{SavePoints, Switch};
use super::config::{Cli, Config};

/// One of them: its place in the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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
    HashMaxListpackEntries,
    HashMaxListpackValue,
    SetMaxIntsetEntries,
    ZsetMaxListpackEntries,
    ZsetMaxListpackValue,
    ListMaxListpackSize,
    ListCompressDepth,
    StreamNodeMaxEntries,
    StreamNodeMaxBytes,
    HllSparseMaxBytes,
}

const COUNT: Kind = Kind::Number(0, i64::MAX);
const SIZE: Kind = Kind::Size(0, i64::MAX);

const SECONDS_MAX: i64 = i32::MAX as i64;
const WORD_BYTES_MIN: i64 = 1 << 20;

/// When snapshots are written. Like [`OUTPUT_LIMITS`], it is not a number.
const SAVE: &str = "save";

/// All others, by the names that Redis has for them where it has any.
const TABLE: [(Setting, &str, Kind); 32] = [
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
    (
        Setting::HashMaxListpackEntries,
        "hash-max-listpack-entries",
        COUNT,
    ),
    (
        Setting::HashMaxListpackValue,
        "hash-max-listpack-value",
        SIZE,
    ),
    (
        Setting::SetMaxIntsetEntries,
        "set-max-intset-entries",
        COUNT,
    ),
    (
        Setting::ZsetMaxListpackEntries,
        "zset-max-listpack-entries",
        COUNT,
    ),
    (
        Setting::ZsetMaxListpackValue,
        "zset-max-listpack-value",
        SIZE,
    ),
    (
        Setting::ListMaxListpackSize,
        "list-max-listpack-size",
        Kind::Number(i32::MIN as i64, i32::MAX as i64),
    ),
    (Setting::ListCompressDepth, "list-compress-depth", COUNT),
    (
        Setting::StreamNodeMaxEntries,
        "stream-node-max-entries",
        COUNT,
    ),
    (Setting::StreamNodeMaxBytes, "stream-node-max-bytes", SIZE),
    (Setting::HllSparseMaxBytes, "hll-sparse-max-bytes", SIZE),
];

/// Their values.
#[derive(Debug)]
pub struct Live {
    /// In the table's order.
    values: [AtomicI64; TABLE.len()],
    save: Mutex<SavePoints>,
    output_limits: Mutex<OutputLimits>,
    /// Settings that CONFIG REWRITE has written. It writes them again even if they are back at the values that the node
    /// was started with, as the file has others.
    rewritten: Mutex<BTreeSet<&'static str>>,
    /// The last password from CONFIG SET, for CONFIG REWRITE.
    password: Mutex<Option<Password>>,
    /// Held while settings are copied to the sessions, so that the last copy is the newest.
    copying: Mutex<()>,
}

impl Live {
    /// As the node was started.
    pub fn new(config: &Config) -> Self {
        let (limits, watch, access) = (&config.limits, &config.watch, &config.access);
        let encodings = &config.encodings;
        let size = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
        let value = |setting| match setting {
            Setting::AclLogMaxLen => watch.acllog_max_len.into(),
            Setting::LatencyMonitorThreshold => watch.latency_monitor_threshold.into(),
            Setting::LogLevel => config.log_level as i64,
            Setting::MaxClients => limits.maxclients.into(),
            Setting::MaxData => size(config.eviction.max_data),
            Setting::MaxMemoryPolicy => config.eviction.maxmemory_policy as i64,
            Setting::MaxMemory => size(config.memory),
            Setting::MaxMemoryClients => limits.maxmemory_clients,
            Setting::NotifyKeyspaceEvents => watch.notify_keyspace_events.bits(),
            Setting::ProtectedMode => (access.protected_mode == Switch::Yes).into(),
            Setting::ProtoMaxBulkLen => size(limits.proto_max_bulk_len),
            Setting::PubSubBufferLimit => limits.initial_pubsub_limit(),
            Setting::QueryBufferLimit => size(limits.client_query_buffer_limit),
            Setting::SlowLogLogSlowerThan => watch.slowlog_log_slower_than,
            Setting::ReplRdbVersion => limits.repl_rdb_version.into(),
            Setting::SlowLogMaxLen => watch.slowlog_max_len.into(),
            Setting::TcpKeepalive => limits.tcp_keepalive.into(),
            Setting::Timeout => limits.timeout.into(),
            Setting::WriteTimeout => limits.write_timeout.into(),
            Setting::ScriptTimeLimit => limits.script_time_limit.into(),
            Setting::ScriptMemoryLimit => size(limits.script_memory_limit),
            Setting::BusyReplyThreshold => limits.busy_reply_threshold.into(),
            Setting::HashMaxListpackEntries => size(encodings.hash_max_listpack_entries),
            Setting::HashMaxListpackValue => size(encodings.hash_max_listpack_value),
            Setting::SetMaxIntsetEntries => size(encodings.set_max_intset_entries),
            Setting::ZsetMaxListpackEntries => size(encodings.zset_max_listpack_entries),
            Setting::ZsetMaxListpackValue => size(encodings.zset_max_listpack_value),
            Setting::ListMaxListpackSize => encodings.list_max_listpack_size.into(),
            Setting::ListCompressDepth => size(encodings.list_compress_depth),
            Setting::StreamNodeMaxEntries => size(encodings.stream_node_max_entries),
            Setting::StreamNodeMaxBytes => size(encodings.stream_node_max_bytes),
            Setting::HllSparseMaxBytes => size(encodings.hll_sparse_max_bytes),
        };
        Self {
            values: TABLE.map(|(setting, ..)| AtomicI64::new(value(setting))),
            save: Mutex::new(config.archive.save.clone()),
            output_limits: Mutex::new(limits.client_output_buffer_limit),
            rewritten: Mutex::default(),
            password: Mutex::default(),
            copying: Mutex::default(),
        }
    }

    /// The value now: a load.
    pub fn get(&self, setting: Setting) -> i64 {
        self.values[setting as usize].load(Relaxed)
    }

    /// The value of one that is no less than 0.
    pub fn size(&self, setting: Setting) -> usize {
        usize::try_from(self.get(setting)).unwrap_or(0)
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
            keyspace_events: Events::of_bits(self.get(Setting::NotifyKeyspaceEvents)),
        }
    }

    fn set(&self, setting: Setting, value: i64) {
        self.values[setting as usize].store(value, Relaxed);
    }

    /// Names and values as CONFIG GET shows them.
    pub fn shown(&self) -> impl Iterator<Item = (&'static str, String)> {
        let each = TABLE.iter();
        each.map(|&(setting, name, kind)| (name, kind.show(self.get(setting))))
            .chain([(SAVE, self.save.lock().to_string())])
            .chain([(OUTPUT_LIMITS, self.output_limits().to_string())])
    }
}

/// Names from before Redis 7, and the settings that they stand for.
const ALIASES: [(&str, &str); 6] = [
    ("lua-time-limit", "busy-reply-threshold"),
    ("hash-max-ziplist-entries", "hash-max-listpack-entries"),
    ("hash-max-ziplist-value", "hash-max-listpack-value"),
    ("zset-max-ziplist-entries", "zset-max-listpack-entries"),
    ("zset-max-ziplist-value", "zset-max-listpack-value"),
    ("list-max-ziplist-size", "list-max-listpack-size"),
];

/// The present name of a setting that may be named by an alias.
pub fn canonical(name: &str) -> &str {
    let known = ALIASES.iter().find(|(alias, _)| *alias == name);
    known.map_or(name, |(_, present)| present)
}

/// The option of `serve` that sets what CONFIG knows by a name.
fn option_of(name: &str) -> &str {
    match name {
        "maxmemory" => "memory",
        "loglevel" => "log-level",
        name => name,
    }
}

/// What CONFIG GET shows of a node that was started without options, by name.
pub(crate) fn defaults() -> BTreeMap<&'static str, String> {
    let command = Cli::command();
    let default_of = |name| {
        let mut options = command.get_arguments();
        let option = options.find(|option| option.get_long() == Some(option_of(name)))?;
        option.get_default_values().first()?.to_str()
    };
    let defaults = TABLE
        .iter()
        .filter_map(|&(_, name, kind)| Some((name, kind.show(kind.read(default_of(name)?).ok()?))));
    let save = default_of(SAVE).and_then(|text| SavePoints::parse(text).ok());
    let limits = default_of(OUTPUT_LIMITS).and_then(|text| OutputLimits::parse(text).ok());
    defaults
        .chain(limits.map(|limits| (OUTPUT_LIMITS, limits.to_string())))
        .chain(save.map(|save| (SAVE, save.to_string())))
        .collect()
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
    fn every_setting_has_a_default() {
        let defaults = defaults();
        assert_eq!(defaults.len(), TABLE.len() + 2, "{defaults:?}");
        assert_eq!(defaults["client-query-buffer-limit"], (1 << 30).to_string());
        assert_eq!(defaults["protected-mode"], "yes");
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
