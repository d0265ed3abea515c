//! The INFO command.

mod counters;
mod process;

use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use trilith_cluster::ring::Mode;
use trilith_session::pubsub::SubscriptionKind::{Channel, Pattern, ShardChannel};

use crate::live_settings::Setting;
use crate::stats::{self, Samples, Stats};
use crate::{Host, Shared, replication};

pub use crate::stats::{ClusterInfo, InfoFields, Process};
pub use crate::units::format_size;
pub(crate) use counters::reset;
use process::{cpu, server};

/// Collects the statistics of the driver and of the host.
pub(crate) async fn collect_stats<H: Host>(host: &H) -> Stats {
    let mut stats = stats::from_driver(host);
    host.complete_stats(&mut stats).await;
    stats
}

/// Renders the reply to INFO. An empty `sections` selects the default ones.
pub async fn render<H: Host>(sections: &[Bytes], shared: &Shared<H>, host: &H) -> String {
    let stats = &collect_stats(host).await;
    let databases = match is_requested(sections, "Keyspace") {
        true => stats::databases(host).await,
        false => None,
    };
    let scripts = format_lines(scripts(shared, host).await);
    let (cluster, process) = (host.cluster_info(), &H::process(shared));
    let samples = &(shared.samples.lock()).record_memory(stats.memory_bytes, &shared.hub);
    let since_reset = |lines| format_lines(shared.baseline.subtract(lines));
    let totals = since_reset(numeric_fields(counters::totals(shared, stats)));
    let all: [(&str, String); 14] = [
        (
            "Server",
            format_lines(server(shared, host.mode().name(), process)),
        ),
        (
            "Clients",
            format_lines(clients(shared)) + &format_lines(driver_clients(host)),
        ),
        (
            "Memory",
            format_lines(memory(shared, stats, samples, process)) + &scripts,
        ),
        (
            "Persistence",
            since_reset(persistence(host.fixed_settings(shared), stats)),
        ),
        (
            "Stats",
            totals + &format_lines(stats_fields(shared, samples)),
        ),
        (
            "Replication",
            format_lines(replication::info(shared, host, cluster.replication)),
        ),
        ("CPU", format_lines(cpu(process))),
        ("Modules", String::new()),
        ("Commandstats", shared.command_stats.commandstats()),
        ("Errorstats", shared.errors.errorstats()),
        (
            "Latencystats",
            shared
                .command_stats
                .latencystats(&shared.settings.percentiles()),
        ),
        (
            "Cluster",
            since_reset(cluster_fields(cluster.cluster, host.mode())),
        ),
        ("Store", since_reset(store(stats))),
        ("Keyspace", keyspace(&databases.unwrap_or_default())),
    ];
    join_sections(sections, all)
}

/// Renders the reply to INFO on the Sentinel port. `sentinel` has the fields of the Sentinel section.
pub fn render_sentinel<H: Host>(
    sections: &[Bytes],
    shared: &Shared<H>,
    port: u16,
    sentinel: InfoFields,
) -> String {
    let process = &Process {
        port,
        ..H::process(shared)
    };
    let all = [
        ("Server", format_lines(server(shared, "sentinel", process))),
        ("Clients", format_lines(clients(shared))),
        ("CPU", format_lines(cpu(process))),
        ("Sentinel", format_lines(sentinel)),
    ];
    join_sections(sections, all)
}

fn join_sections<const N: usize>(sections: &[Bytes], all: [(&str, String); N]) -> String {
    let mut text = String::new();
    for (name, lines) in all {
        if !is_requested(sections, name) {
            continue;
        }
        if !text.is_empty() {
            text.push_str("\r\n");
        }
        text += &format!("# {name}\r\n{lines}");
    }
    text
}

fn format_lines(lines: InfoFields) -> String {
    let line = |(field, value)| format!("{field}:{value}\r\n");
    lines.into_iter().map(line).collect()
}

fn numeric_fields<N: ToString>(fields: impl IntoIterator<Item = (&'static str, N)>) -> InfoFields {
    let format = |(name, value): (_, N)| (name, value.to_string());
    fields.into_iter().map(format).collect()
}

/// Sections with a line for each command, which are included only by name or with `all` or `everything`.
const PER_COMMAND_SECTIONS: [&str; 2] = ["Commandstats", "Latencystats"];

fn is_requested(sections: &[Bytes], name: &str) -> bool {
    let is_default = !PER_COMMAND_SECTIONS.contains(&name);
    let names: &[&str] = match is_default {
        true => &[name, "all", "everything", "default"],
        false => &[name, "all", "everything"],
    };
    let is_named = |section: &Bytes| {
        let mut names = names.iter();
        names.any(|name| section.eq_ignore_ascii_case(name.as_bytes()))
    };
    match sections {
        [] => is_default,
        sections => sections.iter().any(is_named),
    }
}

fn clients<H: Host>(shared: &Shared<H>) -> InfoFields {
    let clients = &shared.hub.clients;
    let summary = clients.summary();
    numeric_fields([
        ("connected_clients", clients.count()),
        ("maxclients", shared.settings.get_usize(Setting::MaxClients)),
        ("client_recent_max_input_buffer", summary.max_input_bytes),
        ("client_recent_max_output_buffer", summary.max_output_bytes),
        ("blocked_clients", clients.blocked_count()),
        ("tracking_clients", shared.hub.tracked_keys.clients()),
        ("pubsub_clients", summary.subscribers),
        ("watching_clients", summary.watching),
        ("active_clients", summary.active),
    ])
}

/// The fields of the Clients section that come from the driver.
fn driver_clients<H: Host>(host: &H) -> InfoFields {
    let (blocked, view) = (host.blocked_stats(), host.view());
    let members = view.map.as_ref().map_or(0, |map| map.members.len());
    let peers = members.saturating_sub(1 + view.unreachable.len());
    numeric_fields([
        // Each pair of nodes has one connection in each direction.
        ("cluster_connections", 2 * peers),
        ("clients_in_timeout_table", blocked.clients_with_timeout),
        ("total_watched_keys", host.keys_watched_by_clients()),
        ("total_blocking_keys", blocked.keys),
        ("total_blocking_keys_on_nokey", blocked.group_keys),
    ])
}

fn memory<H: Host>(
    shared: &Shared<H>,
    stats: &Stats,
    samples: &Samples,
    process: &Process,
) -> InfoFields {
    let (used, peak) = (stats.memory_bytes, samples.peak_bytes);
    let resident = process.resident_bytes;
    let ratio = resident as f64 / used.max(1) as f64;
    let percent = used as f64 * 100.0 / peak.max(1) as f64;
    let excess = i128::from(resident) - i128::from(used);
    let system = process.system_bytes;
    let clients = shared.hub.clients.memory_bytes();
    let aof_buffer = stats.archive.aof.waiting_bytes;
    vec![
        ("used_memory", used.to_string()),
        ("used_memory_human", format_size(used)),
        ("used_memory_rss", resident.to_string()),
        ("used_memory_rss_human", format_size(resident)),
        ("used_memory_peak", peak.to_string()),
        ("used_memory_peak_human", format_size(peak)),
        ("used_memory_peak_time", samples.peak_time_s.to_string()),
        ("used_memory_peak_perc", format!("{percent:.2}%")),
        ("used_memory_dataset", used.to_string()),
        ("total_system_memory", system.to_string()),
        ("total_system_memory_human", format_size(system)),
        ("mem_clients_normal", clients.to_string()),
        ("mem_aof_buffer", aof_buffer.to_string()),
        ("mem_fragmentation_ratio", format!("{ratio:.2}")),
        ("mem_fragmentation_bytes", excess.to_string()),
        ("mem_allocator", process.allocator.into()),
        ("maxmemory", shared.settings.memory_budget().to_string()),
        (
            "maxmemory_human",
            format_size(shared.settings.memory_budget()),
        ),
        ("maxmemory_policy", shared.settings.policy().name().into()),
        ("max_data", shared.settings.max_data().to_string()),
        ("data_bytes", stats.data_bytes.to_string()),
        (
            "data_measuring",
            u8::from(stats.is_measuring_data_size).to_string(),
        ),
    ]
}

async fn scripts<H: Host>(shared: &Shared<H>, host: &H) -> InfoFields {
    let loaded = shared.scripts.libraries.current(host).await;
    let (libraries, functions) = loaded.counts();
    let (cached, cached_bytes) = shared.scripts.cache.size();
    // Scripts and functions share their interpreters.
    let lua_bytes = trilith_lua::memory_bytes();
    let mut lines = numeric_fields([
        ("used_memory_lua", lua_bytes),
        ("used_memory_vm_eval", lua_bytes),
        ("used_memory_vm_functions", 0),
        ("used_memory_vm_total", lua_bytes),
        ("used_memory_functions", loaded.code_bytes()),
        ("used_memory_scripts", cached_bytes),
        ("used_memory_scripts_eval", cached_bytes),
        ("number_of_cached_scripts", cached),
        ("number_of_functions", functions),
        ("number_of_libraries", libraries),
    ]);
    let human = |bytes: usize| format_size(bytes as u64);
    lines.extend([
        ("used_memory_lua_human", human(lua_bytes)),
        ("used_memory_vm_total_human", human(lua_bytes)),
        ("used_memory_scripts_human", human(cached_bytes)),
    ]);
    lines
}

fn persistence(settings: InfoFields, stats: &Stats) -> InfoFields {
    let fsync = settings
        .into_iter()
        .find(|(name, _)| *name == "appendfsync");
    let failures = stats.archive.rdb.saves.failures;
    let read_only_reason = stats.read_only.clone().unwrap_or_default();
    let mut lines = stats::persistence(&stats.archive);
    lines.extend([
        ("rdb_saves_consecutive_failures", failures.to_string()),
        // A node starts from its store, not from an RDB file.
        ("rdb_last_load_keys_expired", "0".into()),
        ("rdb_last_load_keys_loaded", "0".into()),
        ("appendfsync", fsync.unwrap_or_default().1),
        ("disk_bytes", stats.disk_bytes.to_string()),
        ("disk_live_bytes", stats.space.live.to_string()),
        ("disk_dead_bytes", stats.space.dead.to_string()),
        ("disk_archived_bytes", stats.space.archived.to_string()),
        ("disk_full", u8::from(stats.disk_full).to_string()),
        ("read_only", u8::from(stats.read_only.is_some()).to_string()),
        ("read_only_reason", read_only_reason),
        ("corruption", stats.corruption.clone().unwrap_or_default()),
    ]);
    lines
}

/// The fields of the Stats section that are not [`counters`].
fn stats_fields<H: Host>(shared: &Shared<H>, samples: &Samples) -> InfoFields {
    let (channels, tracked) = (&shared.hub.channels, &shared.hub.tracked_keys);
    let commands = shared.counters.commands_per_second.load(Relaxed);
    let [input, output, replicas] = samples.bytes_per_second.map(|bytes| bytes / 1024.0);
    let slow = shared.slow_log.totals();
    let [longest_ms, sum_ms] = [slow.longest, slow.sum].map(|time| time.as_secs_f64() * 1e3);
    let mut lines = vec![
        ("instantaneous_ops_per_sec", commands.to_string()),
        ("instantaneous_input_kbps", format!("{input:.2}")),
        ("instantaneous_output_kbps", format!("{output:.2}")),
        ("instantaneous_input_repl_kbps", "0.00".into()),
        ("instantaneous_output_repl_kbps", format!("{replicas:.2}")),
        ("slowlog_commands_count", slow.count.to_string()),
        ("slowlog_commands_time_ms_max", format!("{longest_ms:.2}")),
        ("slowlog_commands_time_ms_sum", format!("{sum_ms:.2}")),
    ];
    lines.extend(numeric_fields([
        ("pubsub_channels", channels.count(Channel)),
        ("pubsub_patterns", channels.count(Pattern)),
        ("pubsubshard_channels", channels.count(ShardChannel)),
        ("tracking_total_keys", tracked.keys()),
        ("tracking_total_items", tracked.items()),
        ("tracking_total_prefixes", tracked.prefixes()),
        // A node never forks.
        ("latest_fork_usec", 0),
        ("total_forks", 0),
        // A node is never a Redis replica, has no MIGRATE, and does not authenticate users by certificate.
        ("total_net_repl_input_bytes", 0),
        ("slave_expires_tracked_keys", 0),
        ("unexpected_error_replies", 0),
        ("migrate_cached_sockets", 0),
        ("acl_access_denied_tls_cert", 0),
    ]));
    lines
}

fn cluster_fields(cluster: InfoFields, mode: Mode) -> InfoFields {
    let is_enabled = u8::from(mode == Mode::Cluster);
    let mut lines = vec![("cluster_enabled", is_enabled.to_string())];
    lines.extend(cluster);
    lines
}

fn store(stats: &Stats) -> InfoFields {
    let field = |metric: &stats::Metric| (metric.name, metric.value.to_string());
    stats.metrics.iter().map(field).collect()
}

fn keyspace(keyspace: &stats::Keyspace) -> String {
    let databases = keyspace.databases.iter().enumerate();
    let used = databases.filter(|(_, counts)| counts.keys > 0);
    used.map(|(number, counts)| {
        let (keys, expires) = (counts.keys, counts.with_deadline);
        let hashes = keyspace.expiring_hashes;
        let subexpiry =
            hashes.map_or_else(String::new, |all| format!(",subexpiry={}", all[number]));
        format!("db{number}:keys={keys},expires={expires},avg_ttl=0{subexpiry}\r\n")
    })
    .collect()
}
