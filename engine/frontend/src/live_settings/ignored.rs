//! Redis settings that are validated, stored and reported, but have no effect, because they tune mechanisms that Trilith
//! lacks or keeps fixed.
//!
//! A setting that protects data or restricts access, such as `min-replicas-to-write`, must never be listed here: its user
//! would rely on it.

use super::Kind::{self, Bool, Choice, Number, Size};
use super::{COUNT, SIZE};

/// A Redis setting that is accepted but has no effect.
#[derive(Clone, Copy, Debug)]
pub struct IgnoredSetting {
    /// The setting's name in Redis.
    pub name: &'static str,
    /// The setting's default in Redis.
    pub default: i64,
    pub(super) kind: Kind,
}

impl IgnoredSetting {
    /// The position in [`IGNORED`] of the setting with this name.
    pub fn position(name: &str) -> Option<usize> {
        IGNORED.iter().position(|setting| setting.name == name)
    }

    /// Parses a value.
    ///
    /// # Errors
    /// Redis's error message for an invalid value.
    pub fn parse(self, text: &str) -> Result<i64, String> {
        self.kind.parse(text)
    }

    /// Formats a value as CONFIG GET does.
    pub fn format(self, value: i64) -> String {
        self.kind.format(value)
    }

    /// Whether the setting's values are `yes` and `no`.
    pub fn is_bool(self) -> bool {
        matches!(self.kind, Bool)
    }
}

const fn row(name: &'static str, kind: Kind, default: i64) -> IgnoredSetting {
    IgnoredSetting {
        name,
        default,
        kind,
    }
}

const INT_MAX: i64 = i32::MAX as i64;
const INT: Kind = Number(0, INT_MAX);

/// All ignored settings.
#[rustfmt::skip]
pub const IGNORED: &[IgnoredSetting] = &[
    // Encodings.
    row("hash-max-listpack-entries", COUNT, 512),
    row("hash-max-listpack-value", SIZE, 64),
    row("hll-sparse-max-bytes", SIZE, 3000),
    row("list-compress-depth", COUNT, 0),
    row("list-max-listpack-size", Number(i32::MIN as i64, INT_MAX), -2),
    row("set-max-intset-entries", COUNT, 512),
    row("set-max-listpack-entries", COUNT, 128),
    row("set-max-listpack-value", SIZE, 64),
    row("stream-node-max-bytes", SIZE, 4096),
    row("stream-node-max-entries", COUNT, 100),
    row("zset-max-listpack-entries", COUNT, 128),
    row("zset-max-listpack-value", SIZE, 64),
    row("array-slice-size", Number(256, 65_536), 4096),
    row("array-sparse-kmax", Number(0, 256), 10),
    row("array-sparse-kmin", Number(0, 256), 5),
    row("stream-idmp-duration", Number(1, 86_400), 100),
    row("stream-idmp-maxsize", Number(1, 10_000), 100),
    // Memory management.
    row("activedefrag", Bool, 0),
    row("active-defrag-cycle-max", Number(1, 99), 25),
    row("active-defrag-cycle-min", Number(1, 99), 1),
    row("active-defrag-ignore-bytes", Size(1, i64::MAX), 100 << 20),
    row("active-defrag-max-scan-fields", Number(1, i64::MAX), 1000),
    row("active-defrag-threshold-lower", Number(0, 1000), 10),
    row("active-defrag-threshold-upper", Number(0, 1000), 100),
    row("activerehashing", Bool, 1),
    row("jemalloc-bg-thread", Bool, 1),
    row("key-memory-histograms", Bool, 0),
    row("lazyfree-lazy-eviction", Bool, 0),
    row("lazyfree-lazy-expire", Bool, 0),
    row("lazyfree-lazy-server-del", Bool, 0),
    row("lazyfree-lazy-user-del", Bool, 0),
    row("lazyfree-lazy-user-flush", Bool, 0),
    // Expiry and eviction.
    row("active-expire-effort", Number(1, 10), 1),
    row("lfu-decay-time", INT, 1),
    row("lfu-log-factor", INT, 10),
    row("maxmemory-eviction-tenacity", Number(0, 100), 10),
    row("maxmemory-samples", Number(1, 64), 5),
    // The event loop and crash reports.
    row("crash-log-enabled", Bool, 1),
    row("crash-memcheck-enabled", Bool, 1),
    row("dynamic-hz", Bool, 1),
    row("hz", INT, 10),
    row("lookahead", Number(1, INT_MAX), 16),
    row("max-new-connections-per-cycle", Number(1, 1000), 10),
    row("max-new-tls-connections-per-cycle", Number(1, 1000), 1),
    // AOF and RDB files. Durability comes from the WAL, and payloads are always validated.
    row("aof-rewrite-incremental-fsync", Bool, 1),
    row("aof-timestamp-enabled", Bool, 0),
    row("aof-use-rdb-preamble", Bool, 1),
    row("no-appendfsync-on-rewrite", Bool, 0),
    row("rdb-del-sync-files", Bool, 0),
    row("rdb-save-incremental-fsync", Bool, 1),
    row("rdbcompression", Bool, 1),
    row("sanitize-dump-payload", Choice(&["no", "yes", "clients"]), 0),
    row("stop-writes-on-bgsave-error", Bool, 1),
    // Redis's replication. A node has no backlog, and is never a Redis replica.
    row("repl-backlog-size", Size(1, i64::MAX), 1 << 20),
    row("repl-backlog-ttl", COUNT, 3600),
    row("repl-disable-tcp-nodelay", Bool, 0),
    row("repl-diskless-load", Choice(&["disabled", "on-empty-db", "swapdb", "flushdb"]), 0),
    row("repl-diskless-sync", Bool, 1),
    row("repl-diskless-sync-delay", INT, 5),
    row("repl-diskless-sync-max-replicas", INT, 0),
    row("repl-ping-replica-period", Number(1, INT_MAX), 10),
    row("repl-timeout", Number(1, INT_MAX), 60),
    row("replica-announced", Bool, 1),
    row("replica-full-sync-buffer-limit", SIZE, 0),
    row("replica-ignore-disk-write-errors", Bool, 0),
    row("replica-ignore-maxmemory", Bool, 1),
    row("replica-lazy-flush", Bool, 0),
    row("replica-priority", INT, 100),
    row("replica-read-only", Bool, 1),
    row("replica-serve-stale-data", Bool, 1),
];
