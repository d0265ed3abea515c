//! The options of `serve` for what may change later.

use clap::Args;

use super::Events;
use crate::server::units::{
    parse_microseconds, parse_milliseconds, parse_seconds, parse_size, parse_size_or_share,
    parse_some_size,
};

/// What a client may ask of the node.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Limits")]
pub struct LimitSettings {
    /// How many clients may be connected at once.
    #[arg(long, value_name = "COUNT", default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=1_000_000), env = "TRILITH_MAXCLIENTS")]
    pub maxclients: u32,
    /// Connections that have asked for nothing for so long are closed; 0 for never.
    #[arg(
        long,
        value_name = "SECONDS",
        default_value_t = 0,
        value_parser = parse_seconds::<u32>,
        env = "TRILITH_TIMEOUT"
    )]
    pub timeout: u32,
    /// Connections whose client takes nothing of what it has asked for, for so long, are closed; 0 for never.
    #[arg(
        long,
        value_name = "SECONDS",
        default_value_t = 60,
        value_parser = parse_seconds::<u32>,
        env = "TRILITH_WRITE_TIMEOUT"
    )]
    pub write_timeout: u32,
    /// A silent client is asked this often whether it is still there; 0 for never.
    #[arg(
        long,
        value_name = "SECONDS",
        default_value_t = 300,
        value_parser = parse_seconds::<u32>,
        env = "TRILITH_TCP_KEEPALIVE"
    )]
    pub tcp_keepalive: u32,
    /// What clients have sent and not read, all of them together; beyond it the largest is cut off; 0 for no limit. It
    /// may be a share of the memory budget, such as 5%.
    #[arg(long, value_name = "SIZE", default_value = "1gb", value_parser = parse_size_or_share, env = "TRILITH_MAXMEMORY_CLIENTS")]
    pub maxmemory_clients: i64,
    /// The longest request.
    #[arg(long, value_name = "SIZE", default_value = "1gb", value_parser = parse_some_size, env = "TRILITH_CLIENT_QUERY_BUFFER_LIMIT")]
    pub client_query_buffer_limit: u64,
    /// The longest word of a request, and so the longest value.
    #[arg(long, value_name = "SIZE", default_value = "512mb", value_parser = parse_some_size, env = "TRILITH_PROTO_MAX_BULK_LEN")]
    pub proto_max_bulk_len: u64,
    /// Messages that wait for a subscriber; beyond it the subscriber is cut off.
    #[arg(long, value_name = "SIZE", default_value = "32mb", value_parser = parse_size, env = "TRILITH_PUBSUB_BUFFER_LIMIT")]
    pub pubsub_buffer_limit: u64,
    /// A script that uses more processor time is stopped, and writes nothing; 0 for never.
    #[arg(long, value_name = "MILLISECONDS", default_value_t = 5_000, value_parser = parse_milliseconds, env = "TRILITH_SCRIPT_TIME_LIMIT")]
    pub script_time_limit: u32,
    /// A script that takes more memory is stopped, and writes nothing.
    #[arg(long, value_name = "SIZE", default_value = "256mb", value_parser = parse_some_size, env = "TRILITH_SCRIPT_MEMORY_LIMIT")]
    pub script_memory_limit: u64,
    /// Other clients are answered BUSY while a script runs for longer; 0 for never.
    #[arg(long, value_name = "MILLISECONDS", default_value_t = 5_000, value_parser = parse_milliseconds, env = "TRILITH_BUSY_REPLY_THRESHOLD")]
    pub busy_reply_threshold: u32,
}

/// What is noted of the commands that are run.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Watching")]
pub struct WatchSettings {
    /// Commands that take longer are noted for SLOWLOG; 0 for all, -1 for none.
    #[arg(
        long,
        value_name = "MICROSECONDS",
        default_value_t = 10_000,
        allow_negative_numbers = true,
        value_parser = parse_microseconds,
        env = "TRILITH_SLOWLOG_LOG_SLOWER_THAN"
    )]
    pub slowlog_log_slower_than: i64,
    /// How many of them are kept.
    #[arg(
        long,
        value_name = "COUNT",
        default_value_t = 128,
        env = "TRILITH_SLOWLOG_MAX_LEN"
    )]
    pub slowlog_max_len: u32,
    /// Commands that take so long are noted for LATENCY; 0 for none.
    #[arg(
        long,
        value_name = "MILLISECONDS",
        default_value_t = 0,
        value_parser = parse_milliseconds,
        env = "TRILITH_LATENCY_MONITOR_THRESHOLD"
    )]
    pub latency_monitor_threshold: u32,
    /// How many refusals are kept for ACL LOG.
    #[arg(
        long,
        value_name = "COUNT",
        default_value_t = 128,
        env = "TRILITH_ACLLOG_MAX_LEN"
    )]
    pub acllog_max_len: u32,
    /// Which changes of keys are published on which channels, in Redis's letters, such as KEA; "" for none.
    #[arg(
        long,
        value_name = "LETTERS",
        default_value = "",
        env = "TRILITH_NOTIFY_KEYSPACE_EVENTS"
    )]
    pub notify_keyspace_events: Events,
}

/// Redis's thresholds between its encodings. They are kept for programs that set them, and decide nothing about how a
/// collection is stored.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Redis's encodings (no effect on how data is stored)")]
pub struct EncodingSettings {
    /// The most fields of a hash in the encoding `listpack`.
    #[arg(
        long,
        hide_short_help = true,
        value_name = "COUNT",
        default_value_t = 512,
        env = "TRILITH_HASH_MAX_LISTPACK_ENTRIES"
    )]
    pub hash_max_listpack_entries: u64,
    /// The longest field or value of such a hash.
    #[arg(
        long,
        hide_short_help = true,
        value_name = "SIZE",
        default_value_t = 64,
        value_parser = parse_size,
        env = "TRILITH_HASH_MAX_LISTPACK_VALUE"
    )]
    pub hash_max_listpack_value: u64,
    /// The most members of a set in the encoding `intset`.
    #[arg(
        long,
        hide_short_help = true,
        value_name = "COUNT",
        default_value_t = 512,
        env = "TRILITH_SET_MAX_INTSET_ENTRIES"
    )]
    pub set_max_intset_entries: u64,
    /// The most members of a sorted set in the encoding `listpack`.
    #[arg(
        long,
        hide_short_help = true,
        value_name = "COUNT",
        default_value_t = 128,
        env = "TRILITH_ZSET_MAX_LISTPACK_ENTRIES"
    )]
    pub zset_max_listpack_entries: u64,
    /// The longest member of such a sorted set.
    #[arg(
        long,
        hide_short_help = true,
        value_name = "SIZE",
        default_value_t = 64,
        value_parser = parse_size,
        env = "TRILITH_ZSET_MAX_LISTPACK_VALUE"
    )]
    pub zset_max_listpack_value: u64,
    /// The size of a list's nodes in Redis.
    #[arg(
        long,
        hide_short_help = true,
        value_name = "NUMBER",
        default_value_t = -2,
        allow_negative_numbers = true,
        env = "TRILITH_LIST_MAX_LISTPACK_SIZE"
    )]
    pub list_max_listpack_size: i32,
    /// The nodes at each end of a list that Redis does not compress.
    #[arg(
        long,
        hide_short_help = true,
        value_name = "COUNT",
        default_value_t = 0,
        env = "TRILITH_LIST_COMPRESS_DEPTH"
    )]
    pub list_compress_depth: u64,
    /// The most entries of a stream's node in Redis.
    #[arg(
        long,
        hide_short_help = true,
        value_name = "COUNT",
        default_value_t = 100,
        env = "TRILITH_STREAM_NODE_MAX_ENTRIES"
    )]
    pub stream_node_max_entries: u64,
    /// The size of such a node.
    #[arg(
        long,
        hide_short_help = true,
        value_name = "SIZE",
        default_value_t = 4096,
        value_parser = parse_size,
        env = "TRILITH_STREAM_NODE_MAX_BYTES"
    )]
    pub stream_node_max_bytes: u64,
    /// The largest sparse HyperLogLog in Redis.
    #[arg(
        long,
        hide_short_help = true,
        value_name = "SIZE",
        default_value_t = 3000,
        value_parser = parse_size,
        env = "TRILITH_HLL_SPARSE_MAX_BYTES"
    )]
    pub hll_sparse_max_bytes: u64,
}
