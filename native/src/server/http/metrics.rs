//! A node's statistics for Prometheus.

use std::sync::atomic::Ordering::Relaxed;

use trilith_frontend::stats::{Metric, Stats, metrics};

use crate::server::member::ClusterStats;
use crate::server::process::resident_bytes;
use crate::server::shared::Shared;

/// Returns the node's metrics in the Prometheus text format.
pub fn metrics(shared: &Shared, stats: &Stats, cluster: &ClusterStats) -> String {
    let counters = &shared.counters;
    let mut all = Vec::from(metrics! {
        /// Seconds since the node started.
        gauge uptime_seconds = shared.uptime().as_secs(),
        /// Connected clients.
        gauge clients = shared.hub.clients.count() as u64,
        /// Client connections accepted.
        counter connections = counters.connections.load(Relaxed),
        /// Client connections rejected because of maxclients or the open file limit.
        counter connections_rejected = counters.connections_rejected.load(Relaxed),
        /// Commands processed.
        counter commands = counters.commands.load(Relaxed),
        /// Error replies sent to clients.
        counter error_replies = counters.errors.load(Relaxed),
        /// Bytes received from clients.
        counter network_in_bytes = counters.bytes_in.load(Relaxed),
        /// Bytes sent to clients.
        counter network_out_bytes = counters.bytes_out.load(Relaxed),
        /// Clients waiting in a blocking command.
        gauge blocked_clients = shared.hub.clients.blocked_count() as u64,
        /// Keys in all replicas on this node.
        gauge keys = stats.keys,
        /// Keys on this node that have a TTL.
        gauge keys_with_deadline = stats.keys_with_deadline,
        /// Keys deleted because their TTL expired.
        counter keys_expired = stats.expired,
        /// Hash fields deleted because their TTL expired.
        counter fields_expired = stats.expired_fields,
        /// Keys evicted from the replicas on this node because of max-data.
        counter keys_evicted = stats.evicted,
        /// Size of the keys and values on this node. 0 unless max-data is set.
        gauge data_bytes = stats.data_bytes,
        /// Limit on that size (max-data). 0 means no limit.
        gauge max_data_bytes = shared.settings.max_data(),
        /// Key lookups that found the key.
        counter hits = stats.hits,
        /// Key lookups that did not find the key.
        counter misses = stats.misses,
        /// Memory in use by the storage engine for records and the block cache.
        gauge memory_bytes = stats.memory_bytes,
        /// Memory budget of the storage engine (maxmemory).
        gauge memory_budget_bytes = shared.settings.memory_budget(),
    });
    if let Some(bytes) = resident_bytes() {
        all.extend(metrics! {
            /// Resident set size of the process.
            gauge resident_bytes = bytes,
        });
    }
    all.extend(metrics! {
        /// Disk space used by the data directory, including the WAL and the archive.
        gauge disk_bytes = stats.disk_bytes,
        /// Estimated size of the current data in SSTables and values files.
        gauge disk_live_bytes = stats.space.live,
        /// Estimated size of the deleted and overwritten data in those files. COMPACT frees it.
        gauge disk_dead_bytes = stats.space.dead,
        /// Disk space used by the AOF and RDB files.
        gauge disk_archived_bytes = stats.space.archived,
        /// 1 while the disk is too full to flush the memtables or write the AOF. Clears once space is freed.
        gauge disk_full = stats.disk_full.into(),
        /// 1 while the node cannot write to its storage. INFO persistence shows the reason.
        gauge read_only = stats.read_only.is_some().into(),
    });
    all.extend(stats.metrics.iter().cloned());
    all.extend(cluster.metrics());
    all.extend(shared.disconnections());
    all.iter().map(Metric::to_prometheus).collect()
}
