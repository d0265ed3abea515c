//! Connects the settings that CONFIG SET can change to the flags and to the process.

mod log;
#[cfg(test)]
#[cfg(unix)] // Some settings exist only on Unix.
mod reference;

use trilith_frontend::archive::SavePoints;
use trilith_frontend::live_settings::{LiveSettings, OutputLimits, Setting};
use trilith_store::sorted::SortedMap;

use super::{Config, YesNo};
use crate::server::process::descriptors::reserve_for_clients;

/// Returns the runtime settings with their values at startup.
pub fn initial(config: &Config) -> LiveSettings {
    let (limits, monitoring, access) = (&config.limits, &config.monitoring, &config.access);
    let size = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
    let value = |setting| match setting {
        Setting::AclLogMaxLen => monitoring.acllog_max_len.into(),
        Setting::LatencyMonitorThreshold => monitoring.latency_monitor_threshold.into(),
        Setting::LogLevel => config.log_level as i64,
        Setting::MaxClients => limits.maxclients.into(),
        Setting::MaxData => size(config.eviction.max_data),
        Setting::MaxMemoryPolicy => config.eviction.maxmemory_policy as i64,
        Setting::MaxMemory => size(config.memory),
        Setting::MaxMemoryClients => limits.maxmemory_clients,
        Setting::NotifyKeyspaceEvents => monitoring.notify_keyspace_events.bits(),
        Setting::ProtectedMode => (access.protected_mode == YesNo::Yes).into(),
        Setting::ProtoMaxBulkLen => size(limits.proto_max_bulk_len),
        Setting::PubSubBufferLimit => limits.initial_pubsub_limit(),
        Setting::QueryBufferLimit => size(limits.client_query_buffer_limit),
        Setting::SlowLogLogSlowerThan => monitoring.slowlog_log_slower_than,
        Setting::ReplRdbVersion => limits.repl_rdb_version.into(),
        Setting::SlowLogMaxLen => monitoring.slowlog_max_len.into(),
        Setting::TcpKeepalive => limits.tcp_keepalive.into(),
        Setting::Timeout => limits.timeout.into(),
        Setting::WriteTimeout => limits.write_timeout.into(),
        Setting::ScriptTimeLimit => limits.script_time_limit.into(),
        Setting::ScriptMemoryLimit => size(limits.script_memory_limit),
        Setting::BusyReplyThreshold => limits.busy_reply_threshold.into(),
        Setting::LatencyTracking => (monitoring.latency_tracking == YesNo::Yes).into(),
        Setting::SlowLogEntryMaxArgc => monitoring.slowlog_entry_max_argc.into(),
        Setting::SlowLogEntryMaxStringLen => size(monitoring.slowlog_entry_max_string_len),
        Setting::TrackingTableMaxKeys => size(limits.tracking_table_max_keys),
    };
    let save = config.archive.save.clone();
    let live = LiveSettings::new(value, save, limits.client_output_buffer_limit);
    live.set_percentiles(monitoring.latency_tracking_info_percentiles.clone());
    for (position, &value) in config.ignored.0.iter().enumerate() {
        live.set_ignored(position, value);
    }
    live
}

/// Applies the log level and the open file limit.
pub fn apply(live: &LiveSettings) {
    log::set_level(live.get(Setting::LogLevel));
    let clients = live.get(Setting::MaxClients);
    let max_clients = i64::try_from(reserve_for_clients(clients.unsigned_abs())).unwrap_or(clients);
    if max_clients < clients {
        tracing::warn!(
            maxclients = max_clients,
            "open file limit is too low for {clients} clients, reducing maxclients; \
                 raise it with ulimit -n or LimitNOFILE"
        );
        live.set(Setting::MaxClients, max_clients);
    }
}

/// Returns the `serve` option that corresponds to a CONFIG parameter name.
pub fn option_of(name: &str) -> &str {
    match name {
        "maxmemory" => "memory",
        "loglevel" => "log-level",
        name => name,
    }
}

/// Returns the values that CONFIG GET shows on a node started without options, by name.
pub(crate) fn defaults() -> SortedMap<&'static str, String> {
    let save = SavePoints::parse("auto").unwrap_or_default();
    let live = LiveSettings::new(Setting::default_value, save, OutputLimits::defaults());
    live.entries().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::tests::config;

    #[test]
    fn flags_have_the_defaults_of_the_front_end() {
        assert_eq!(defaults(), initial(&config(&[])).entries().collect());
    }

    #[test]
    fn log_levels_are_numbered_as_in_the_front_end() {
        for name in ["nothing", "warning", "notice", "verbose", "debug", "trace"] {
            let live = initial(&config(&["--log-level", name]));
            let expected = ("loglevel", name.to_owned());
            assert!(live.entries().any(|entry| entry == expected), "{name}");
        }
    }
}
