//! `max-data` and `maxmemory-policy`, and the commands that a full node rejects. The driver evicts.

use bytes::Bytes;
use trilith_cluster::ring::driver::{DataLimit, EvictionPolicy};
use trilith_redis::command::{Flag, Reply, Spec, subcommand};
use trilith_session::Client;
use trilith_store::archive::ArchiveOptions;

/// Begins with Redis's text, by which clients recognise the error.
pub const OOM: Reply = Reply::error(
    "OOM command not allowed when used memory > 'maxmemory'. The data has reached max-data: delete keys, raise max-data \
     or change maxmemory-policy",
);

/// Parses the name of a policy, case-insensitively.
pub fn parse_policy(text: &str) -> Result<EvictionPolicy, String> {
    let is_named = |policy: &EvictionPolicy| policy.name().eq_ignore_ascii_case(text);
    let policy = EvictionPolicy::ALL.into_iter().find(is_named);
    policy.ok_or_else(|| {
        let names = EvictionPolicy::NAMES.join(", ");
        format!("argument(s) must be one of the following: {names}")
    })
}

/// Builds the driver's data limit. Logs a warning if the policy has no effect, or if the archive would outgrow the cache.
pub fn data_limit(bytes: u64, policy: EvictionPolicy, archive: &ArchiveOptions) -> DataLimit {
    let keeps_history = archive.aof && archive.retain_bytes > 0 && !archive.retain.is_zero();
    if bytes > 0 && policy != EvictionPolicy::NoEviction && keeps_history {
        // The AOF doubles before it is rewritten, and the RDB snapshot is one more copy.
        let current_bytes = bytes.saturating_mul(3).max(archive.rewrite_least_bytes);
        tracing::warn!(
            archive_mib = current_bytes.saturating_add(archive.retain_bytes) >> 20,
            "max-data does not limit the archive, which can take about this much more disk; for a cache, start with \
             --appendonly no --save \"\", or keep no history with --archive-retain 0"
        );
    }
    if bytes == 0 && policy != EvictionPolicy::NoEviction {
        tracing::warn!(
            policy = policy.name(),
            "maxmemory-policy has no effect, because data beyond maxmemory stays on disk; set max-data to evict keys"
        );
    }
    DataLimit { bytes, policy }
}

/// Whether a full node rejects this request with [`OOM`].
#[cold]
pub fn adds_data(spec: &Spec, args: &[Bytes], client: &Client) -> bool {
    if spec.name == "exec" {
        return client.has_queued_deny_oom();
    }
    spec.accepts(args.len())
        && subcommand(args)
            .map_or(spec.flags, |spec| spec.flags)
            .contains(&Flag::DenyOom)
}
