//! The `serve` options that can be changed at runtime.

use clap::Args;
use trilith_frontend::live_settings::{
    DEFAULT_OUTPUT_LIMITS, DEFAULT_PUBSUB_LIMIT, OutputLimits, Percentiles, parse_repl_rdb_version,
};
use trilith_frontend::units::{
    parse_microseconds, parse_milliseconds, parse_nonzero_size, parse_seconds, parse_size,
    parse_size_or_percent,
};
use trilith_session::pubsub::EventClasses;

use super::archive::YesNo;

/// Limits on clients and scripts.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Limits and timeouts")]
pub struct LimitSettings {
    /// Maximum number of connected clients. Lowered automatically if the open file limit is too small.
    #[arg(long, value_name = "COUNT", default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=1_000_000), env = "TRILITH_MAXCLIENTS")]
    pub maxclients: u32,
    /// Close a connection after it has been idle for this long. Subscribers and blocked clients are exempt. 0 disables
    /// the timeout.
    #[arg(
        long,
        value_name = "SECONDS",
        default_value_t = 0,
        value_parser = parse_seconds::<u32>,
        env = "TRILITH_TIMEOUT"
    )]
    pub timeout: u32,
    /// Close a connection whose client reads none of its pending replies for this long. 0 disables the timeout.
    #[arg(
        long,
        value_name = "SECONDS",
        default_value_t = 60,
        value_parser = parse_seconds::<u32>,
        env = "TRILITH_WRITE_TIMEOUT"
    )]
    pub write_timeout: u32,
    /// Idle time before TCP keepalive probes are sent to a client. 0 disables keepalive.
    #[arg(
        long,
        value_name = "SECONDS",
        default_value_t = 300,
        value_parser = parse_seconds::<u32>,
        env = "TRILITH_TCP_KEEPALIVE"
    )]
    pub tcp_keepalive: u32,
    /// Maximum total size of client buffers and unread replies, as a size or a percentage of --memory, such as 5%. When
    /// it is exceeded, the client with the largest buffers is disconnected. 0 means no limit.
    #[arg(long, value_name = "SIZE", default_value = "1gb", value_parser = parse_size_or_percent, env = "TRILITH_MAXMEMORY_CLIENTS")]
    pub maxmemory_clients: i64,
    /// Maximum size of a request.
    #[arg(long, value_name = "SIZE", default_value = "1gb", value_parser = parse_nonzero_size, env = "TRILITH_CLIENT_QUERY_BUFFER_LIMIT")]
    pub client_query_buffer_limit: u64,
    /// Maximum size of one argument in a request, such as a value.
    #[arg(long, value_name = "SIZE", default_value = "512mb", value_parser = parse_nonzero_size, env = "TRILITH_PROTO_MAX_BULK_LEN")]
    pub proto_max_bulk_len: u64,
    /// Maximum size of the messages queued for one subscriber, MONITOR client or tracking client. A client that
    /// exceeds it is disconnected.
    #[arg(long, value_name = "SIZE", default_value = DEFAULT_PUBSUB_LIMIT, value_parser = parse_size, env = "TRILITH_PUBSUB_BUFFER_LIMIT")]
    pub pubsub_buffer_limit: u64,
    /// Limits on unread output, as groups of a class (normal, replica or pubsub), a hard limit, a soft limit and seconds.
    /// A client is disconnected above the hard limit, or after that long above the soft limit. 0 means no limit. The
    /// hard limit of pubsub is another name for --pubsub-buffer-limit.
    #[arg(long, value_name = "LIMITS", default_value = DEFAULT_OUTPUT_LIMITS, value_parser = OutputLimits::parse, env = "TRILITH_CLIENT_OUTPUT_BUFFER_LIMIT")]
    pub client_output_buffer_limit: OutputLimits,
    /// Maximum number of keys that CLIENT TRACKING remembers. Beyond it, keys are invalidated although they have not
    /// changed. 0 means no limit.
    #[arg(
        long,
        value_name = "COUNT",
        default_value_t = 1_000_000,
        env = "TRILITH_TRACKING_TABLE_MAX_KEYS"
    )]
    pub tracking_table_max_keys: u64,
    /// RDB version of the snapshots for SYNC and PSYNC: 9, 10, 11, 12 (Redis 8.8) or 80 (Valkey 9). 0 chooses it by the
    /// replica's handshake.
    #[arg(long, value_name = "VERSION", default_value_t = 0, value_parser = parse_repl_rdb_version, env = "TRILITH_REPL_RDB_VERSION")]
    pub repl_rdb_version: u16,
    /// Maximum CPU time of a script. A script that exceeds it is aborted and writes nothing. 0 means no limit.
    #[arg(long, value_name = "MILLISECONDS", default_value_t = 5_000, value_parser = parse_milliseconds, env = "TRILITH_SCRIPT_TIME_LIMIT")]
    pub script_time_limit: u32,
    /// Maximum memory of a script. A script that exceeds it is aborted and writes nothing.
    #[arg(long, value_name = "SIZE", default_value = "256mb", value_parser = parse_nonzero_size, env = "TRILITH_SCRIPT_MEMORY_LIMIT")]
    pub script_memory_limit: u64,
    /// Reply BUSY to other clients once a script has run for this long. Has no effect unless it is shorter than the
    /// script time limit. 0 disables BUSY replies.
    #[arg(long, value_name = "MILLISECONDS", default_value_t = 5_000, value_parser = parse_milliseconds, env = "TRILITH_BUSY_REPLY_THRESHOLD")]
    pub busy_reply_threshold: u32,
}

/// Settings of the slow log, latency monitor, ACL log and keyspace notifications.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Logging and monitoring")]
pub struct MonitoringSettings {
    /// Record commands slower than this in the slow log (SLOWLOG). 0 records every command; -1 disables the slow log.
    #[arg(
        long,
        value_name = "MICROSECONDS",
        default_value_t = 10_000,
        allow_negative_numbers = true,
        value_parser = parse_microseconds,
        env = "TRILITH_SLOWLOG_LOG_SLOWER_THAN"
    )]
    pub slowlog_log_slower_than: i64,
    /// Maximum number of entries in the slow log.
    #[arg(
        long,
        value_name = "COUNT",
        default_value_t = 128,
        env = "TRILITH_SLOWLOG_MAX_LEN"
    )]
    pub slowlog_max_len: u32,
    /// Maximum number of arguments in an entry of the slow log.
    #[arg(long, value_name = "COUNT", default_value_t = 32, value_parser = clap::value_parser!(i32).range(2..), env = "TRILITH_SLOWLOG_ENTRY_MAX_ARGC")]
    pub slowlog_entry_max_argc: i32,
    /// Maximum size of an argument in an entry of the slow log.
    #[arg(long, value_name = "SIZE", default_value_t = 128, value_parser = parse_nonzero_size, env = "TRILITH_SLOWLOG_ENTRY_MAX_STRING_LEN")]
    pub slowlog_entry_max_string_len: u64,
    /// Record a latency histogram for each command, for INFO latencystats, LATENCY HISTOGRAM and the metrics.
    #[arg(long, value_name = "YES|NO", value_enum, default_value_t = YesNo::Yes, env = "TRILITH_LATENCY_TRACKING")]
    pub latency_tracking: YesNo,
    /// Percentiles to show in INFO latencystats, separated by spaces.
    #[arg(long, value_name = "PERCENTILES", default_value = "50 99 99.9", value_parser = Percentiles::parse, env = "TRILITH_LATENCY_TRACKING_INFO_PERCENTILES")]
    pub latency_tracking_info_percentiles: Percentiles,
    /// Record commands that take at least this long in the latency monitor (LATENCY). 0 disables the monitor.
    #[arg(
        long,
        value_name = "MILLISECONDS",
        default_value_t = 0,
        value_parser = parse_milliseconds,
        env = "TRILITH_LATENCY_MONITOR_THRESHOLD"
    )]
    pub latency_monitor_threshold: u32,
    /// Maximum number of entries in the log of denied commands and failed logins (ACL LOG).
    #[arg(
        long,
        value_name = "COUNT",
        default_value_t = 128,
        env = "TRILITH_ACLLOG_MAX_LEN"
    )]
    pub acllog_max_len: u32,
    /// Keyspace notifications to publish, as Redis event class letters, such as KEA. "" disables notifications.
    #[arg(
        long,
        value_name = "LETTERS",
        default_value = "",
        env = "TRILITH_NOTIFY_KEYSPACE_EVENTS"
    )]
    pub notify_keyspace_events: EventClasses,
}

impl LimitSettings {
    /// Returns `pubsub-buffer-limit` at startup. It takes precedence over `client-output-buffer-limit`, which nearly every
    /// redis.conf sets.
    pub(in crate::server) fn initial_pubsub_limit(&self) -> i64 {
        match parse_size(DEFAULT_PUBSUB_LIMIT) == Ok(self.pubsub_buffer_limit) {
            true => self.client_output_buffer_limit.pubsub_buffer_limit(),
            false => self.pubsub_buffer_limit.try_into().unwrap_or(i64::MAX),
        }
    }
}
