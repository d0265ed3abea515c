//! INFO for people and monitors, and the same figures for Prometheus.

use std::path::PathBuf;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use trilith::command::Databases;
use trilith::ring::Mode;
use trilith_session::pubsub::Topic;

use super::cluster::Figures;
use super::live::Setting;
use super::shared::{Shared, processor_seconds, resident_bytes, unix_time_us};
use super::stats::{Figure, figures};
use super::{Member, Stats};
use super::{archive, replication};
use crate::resp::REDIS_VERSION;

type Lines = Vec<(&'static str, String)>;

/// INFO's text. Without sections: all of them.
pub async fn text(sections: &[Bytes], shared: &Shared, member: &Member) -> String {
    let stats = &member.stats().await;
    let databases = match is_wanted(sections, "Keyspace") {
        true => member.databases().await,
        false => None,
    };
    let scripts = joined(scripts(shared, member).await);
    let cluster = &member.figures();
    let all: [(&str, String); 14] = [
        (
            "Server",
            joined(server(shared, member.mode().name(), shared.port)),
        ),
        ("Clients", joined(clients(shared))),
        ("Memory", joined(memory(shared, stats)) + &scripts),
        ("Persistence", joined(persistence(shared, stats))),
        ("Stats", joined(totals(shared, stats))),
        ("Replication", joined(replication::info(shared, cluster))),
        ("CPU", joined(processor())),
        ("Modules", String::new()),
        ("Commandstats", shared.calls.commandstats()),
        ("Errorstats", shared.errors.errorstats()),
        ("Latencystats", shared.calls.latencystats()),
        ("Cluster", joined(membership(cluster, member.mode()))),
        ("Store", joined(store(stats))),
        ("Keyspace", keyspace(&databases.unwrap_or_default())),
    ];
    wanted(sections, all)
}

/// INFO's text on the Sentinel port, where `sentinel` is the section of that name.
pub fn of_sentinel(sections: &[Bytes], shared: &Shared, sentinel: Lines) -> String {
    let port = shared.config.sentinel.sentinel_port;
    let all = [
        ("Server", joined(server(shared, "sentinel", port))),
        ("Clients", joined(clients(shared))),
        ("CPU", joined(processor())),
        ("Sentinel", joined(sentinel)),
    ];
    wanted(sections, all)
}

fn wanted<const N: usize>(sections: &[Bytes], all: [(&str, String); N]) -> String {
    let mut text = String::new();
    for (name, lines) in all {
        if !is_wanted(sections, name) {
            continue;
        }
        if !text.is_empty() {
            text.push_str("\r\n");
        }
        text += &format!("# {name}\r\n{lines}");
    }
    text
}

fn joined(lines: Lines) -> String {
    let lines = lines.into_iter();
    lines
        .map(|(field, value)| format!("{field}:{value}\r\n"))
        .collect()
}

/// Sections with a line for each command: only if they are asked for by name, or with all.
const LONG: [&str; 2] = ["Commandstats", "Latencystats"];

fn is_wanted(sections: &[Bytes], name: &str) -> bool {
    let is_usual = !LONG.contains(&name);
    let names: &[&str] = match is_usual {
        true => &[name, "all", "everything", "default"],
        false => &[name, "all", "everything"],
    };
    let is_named = |section: &Bytes| {
        let mut names = names.iter();
        names.any(|name| section.eq_ignore_ascii_case(name.as_bytes()))
    };
    match sections {
        [] => is_usual,
        sections => sections.iter().any(is_named),
    }
}

fn server(shared: &Shared, mode: &str, port: u16) -> Lines {
    let uptime_s = shared.uptime().as_secs();
    vec![
        ("redis_version", REDIS_VERSION.into()),
        ("trilith_version", env!("CARGO_PKG_VERSION").into()),
        ("redis_git_sha1", "00000000".into()),
        ("redis_mode", mode.into()),
        (
            "os",
            format!("{} {}", std::env::consts::OS, std::env::consts::ARCH),
        ),
        ("arch_bits", usize::BITS.to_string()),
        ("multiplexing_api", "tokio".into()),
        ("process_id", std::process::id().to_string()),
        ("run_id", format!("{:040x}", shared.run_id)),
        ("tcp_port", port.to_string()),
        ("server_time_usec", unix_time_us().to_string()),
        ("uptime_in_seconds", uptime_s.to_string()),
        ("uptime_in_days", (uptime_s / 86_400).to_string()),
        ("executable", path(std::env::current_exe().ok())),
        ("config_file", path(shared.config.config.clone())),
    ]
}

fn path(path: Option<PathBuf>) -> String {
    path.map_or_else(String::new, |path| path.display().to_string())
}

fn clients(shared: &Shared) -> Lines {
    vec![
        ("connected_clients", shared.hub.clients.count().to_string()),
        (
            "maxclients",
            shared.live.get(Setting::MaxClients).to_string(),
        ),
        ("blocked_clients", shared.hub.clients.blocked().to_string()),
        (
            "tracking_clients",
            shared.hub.tracked_keys.clients().to_string(),
        ),
    ]
}

fn memory(shared: &Shared, stats: &Stats) -> Lines {
    let resident = resident_bytes().unwrap_or(0);
    let ratio = resident as f64 / stats.memory_bytes.max(1) as f64;
    vec![
        ("used_memory", stats.memory_bytes.to_string()),
        ("used_memory_human", human(stats.memory_bytes)),
        ("used_memory_rss", resident.to_string()),
        ("used_memory_rss_human", human(resident)),
        ("used_memory_dataset", stats.memory_bytes.to_string()),
        (
            "mem_clients_normal",
            shared.hub.clients.buffered().to_string(),
        ),
        ("mem_fragmentation_ratio", format!("{ratio:.2}")),
        ("mem_allocator", "mimalloc".into()),
        ("maxmemory", shared.live.memory().to_string()),
        ("maxmemory_human", human(shared.live.memory())),
        // What memory cannot hold is on disk: nothing is lost to make room.
        ("maxmemory_policy", "noeviction".into()),
    ]
}

async fn scripts(shared: &Shared, member: &Member) -> Lines {
    let (libraries, functions) = shared.scripts.libraries.current(member).await.counts();
    let (cached, cached_bytes) = shared.scripts.cache.size();
    let lines = [
        ("used_memory_lua", crate::script::memory_bytes()),
        ("used_memory_scripts", cached_bytes),
        ("number_of_cached_scripts", cached),
        ("number_of_functions", functions),
        ("number_of_libraries", libraries),
    ];
    lines.map(|(name, value)| (name, value.to_string())).into()
}

fn persistence(shared: &Shared, stats: &Stats) -> Lines {
    let mut lines = archive::persistence(&stats.archive);
    lines.extend([
        ("appendfsync", shared.config.appendfsync.name().into()),
        ("disk_bytes", stats.disk_bytes.to_string()),
        ("disk_live_bytes", stats.space.live.to_string()),
        ("disk_dead_bytes", stats.space.dead.to_string()),
        ("disk_archived_bytes", stats.space.archived.to_string()),
        ("disk_full", u8::from(stats.disk_full).to_string()),
        ("read_only", u8::from(stats.read_only.is_some()).to_string()),
        (
            "read_only_reason",
            stats.read_only.clone().unwrap_or_default(),
        ),
    ]);
    lines
}

fn totals(shared: &Shared, stats: &Stats) -> Lines {
    let counters = &shared.counters;
    let mut lines = vec![
        (
            "total_connections_received",
            counters.connections.load(Relaxed).to_string(),
        ),
        (
            "total_commands_processed",
            counters.commands.load(Relaxed).to_string(),
        ),
        (
            "instantaneous_ops_per_sec",
            counters.commands_per_second.load(Relaxed).to_string(),
        ),
        (
            "total_net_input_bytes",
            counters.bytes_in.load(Relaxed).to_string(),
        ),
        (
            "total_net_output_bytes",
            counters.bytes_out.load(Relaxed).to_string(),
        ),
        (
            "rejected_connections",
            counters.connections_rejected.load(Relaxed).to_string(),
        ),
        (
            "total_error_replies",
            counters.errors.load(Relaxed).to_string(),
        ),
        ("expired_keys", stats.expired.to_string()),
        // What memory cannot hold is on disk.
        ("evicted_keys", "0".into()),
        (
            "pubsub_channels",
            shared.hub.channels.count(Topic::Channel).to_string(),
        ),
        (
            "pubsub_patterns",
            shared.hub.channels.count(Topic::Pattern).to_string(),
        ),
        (
            "pubsubshard_channels",
            shared.hub.channels.count(Topic::ShardChannel).to_string(),
        ),
        (
            "tracking_total_keys",
            shared.hub.tracked_keys.keys().to_string(),
        ),
        (
            "tracking_total_prefixes",
            shared.hub.tracked_keys.prefixes().to_string(),
        ),
        ("latest_fork_usec", "0".into()),
        ("keyspace_hits", stats.hits.to_string()),
        ("keyspace_misses", stats.misses.to_string()),
    ];
    let disconnections = shared.disconnections();
    lines.extend(disconnections.map(|counter| (counter.name, counter.value.to_string())));
    lines
}

/// Seconds that the processors have worked for this process, where the system tells.
fn processor() -> Lines {
    let Some((user_s, system_s)) = processor_seconds() else {
        return Vec::new();
    };
    vec![
        ("used_cpu_sys", format!("{system_s:.6}")),
        ("used_cpu_user", format!("{user_s:.6}")),
        ("used_cpu_sys_children", "0.000000".into()),
        ("used_cpu_user_children", "0.000000".into()),
    ]
}

fn membership(cluster: &Figures, mode: Mode) -> Lines {
    let mut lines = vec![(
        "cluster_enabled",
        u8::from(mode == Mode::Cluster).to_string(),
    )];
    lines.extend(cluster.cluster());
    lines
}

fn store(stats: &Stats) -> Lines {
    stats
        .more
        .iter()
        .map(|figure| (figure.name, figure.value.to_string()))
        .collect()
}

fn keyspace(databases: &Databases) -> String {
    let databases = databases.iter().enumerate();
    let used = databases.filter(|(_, counts)| counts.keys > 0);
    used.map(|(number, counts)| {
        let (keys, expires) = (counts.keys, counts.with_deadline);
        format!("db{number}:keys={keys},expires={expires},avg_ttl=0\r\n")
    })
    .collect()
}

/// Formats a size as Redis does in `INFO`, for example `512.00M`.
pub fn human(bytes: u64) -> String {
    let mut value = bytes as f64;
    for unit in ["B", "K", "M", "G"] {
        if value < 1024.0 {
            return if unit == "B" {
                format!("{bytes}B")
            } else {
                format!("{value:.2}{unit}")
            };
        }
        value /= 1024.0;
    }
    format!("{value:.2}T")
}

/// All figures in Prometheus's text format.
pub fn metrics(shared: &Shared, stats: &Stats, cluster: &Figures) -> String {
    let counters = &shared.counters;
    let mut all = Vec::from(figures! {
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
        gauge blocked_clients = shared.hub.clients.blocked() as u64,
        /// Keys in all replicas on this node.
        gauge keys = stats.keys,
        /// Keys on this node that have a TTL.
        gauge keys_with_deadline = stats.keys_with_deadline,
        /// Keys deleted because their TTL expired.
        counter keys_expired = stats.expired,
        /// Key lookups that found the key.
        counter hits = stats.hits,
        /// Key lookups that did not find the key.
        counter misses = stats.misses,
        /// Memory in use by the storage engine for records and the block cache.
        gauge memory_bytes = stats.memory_bytes,
        /// Memory budget of the storage engine (maxmemory).
        gauge memory_budget_bytes = shared.live.memory(),
    });
    if let Some(bytes) = resident_bytes() {
        all.extend(figures! {
            /// Resident set size of the process.
            gauge resident_bytes = bytes,
        });
    }
    all.extend(figures! {
        /// Disk space used by the data directory, including the WAL and the archive.
        gauge disk_bytes = stats.disk_bytes,
        /// Estimated size of the current data in SSTables and values files.
        gauge disk_live_bytes = stats.space.live,
        /// Estimated size of the deleted and overwritten data in those files. COMPACT frees it.
        gauge disk_dead_bytes = stats.space.dead,
        /// Disk space used by the AOF and RDB files.
        gauge disk_archived_bytes = stats.space.archived,
        /// 1 while the disk is full or too full to flush the memtables. Clears once space is freed.
        gauge disk_full = stats.disk_full.into(),
        /// 1 while the node cannot write to its storage. INFO persistence shows the reason.
        gauge read_only = stats.read_only.is_some().into(),
    });
    all.extend(stats.more.iter().cloned());
    all.extend(cluster.metrics());
    all.extend(shared.disconnections());
    all.iter().map(Figure::to_prometheus).collect()
}
