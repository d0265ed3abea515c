//! The counters of INFO, and CONFIG RESETSTAT.
//!
//! A reset records the value of each counter, and INFO subtracts it. The counters themselves therefore need no reset, and
//! the exported metrics stay monotonic, except those that [`Shared::reset_counts`] zeroes. A new counter is a row of
//! [`totals`] or a `counter` in [`Stats::metrics`].

use std::sync::atomic::Ordering::Relaxed;

use super::collect_stats;
use crate::stats::Stats;
use crate::{Host, Shared};

/// The counters of the Stats section.
pub(super) fn totals<H: Host>(shared: &Shared<H>, stats: &Stats) -> Vec<(&'static str, u64)> {
    let (counters, hub) = (&shared.counters, &shared.hub);
    let connection_counters = [
        ("total_connections_received", &counters.connections),
        ("total_commands_processed", &counters.commands),
        ("total_net_input_bytes", &counters.bytes_in),
        ("total_net_output_bytes", &counters.bytes_out),
        ("total_reads_processed", &counters.reads),
        ("total_writes_processed", &counters.writes),
        ("rejected_connections", &counters.connections_rejected),
        (
            "client_query_buffer_limit_disconnections",
            &counters.query_limit_disconnections,
        ),
        ("total_error_replies", &counters.errors),
    ];
    let mut all = Vec::from(connection_counters.map(|(name, count)| (name, count.load(Relaxed))));
    all.extend([
        ("expired_keys", stats.expired),
        ("expired_subkeys", stats.expired_fields),
        ("evicted_keys", stats.evicted),
        ("evicted_clients", hub.clients.evicted()),
        ("evicted_scripts", shared.scripts.cache.evicted()),
        ("keyspace_hits", stats.hits),
        ("keyspace_misses", stats.misses),
        ("acl_access_denied_auth", hub.denial_count("auth")),
        ("acl_access_denied_cmd", hub.denial_count("command")),
        ("acl_access_denied_key", hub.denial_count("key")),
        ("acl_access_denied_channel", hub.denial_count("channel")),
    ]);
    all.extend(shared.replicas.stats());
    let disconnections = shared.disconnections();
    all.extend(disconnections.map(|counter| (counter.name, counter.value)));
    all
}

/// Runs CONFIG RESETSTAT.
pub async fn reset<H: Host>(shared: &Shared<H>, host: &H) {
    let (stats, cluster) = (collect_stats(host).await, host.cluster_info().metrics);
    let mut baseline = shared.baseline.0.lock();
    shared.reset_counts();
    baseline.extend(totals(shared, &stats));
    let metrics = stats.metrics.iter().chain(&cluster);
    let counters = metrics.filter(|metric| metric.is_counter);
    baseline.extend(counters.map(|counter| (counter.name, counter.value)));
    baseline.extend([
        ("rdb_saves", stats.archive.rdb.saves.successes),
        ("aof_rewrites", stats.archive.aof.rewrites.successes),
    ]);
}
