//! The sections of INFO that describe the process: Server and CPU.

use trilith_redis::resp::REDIS_VERSION;

use crate::stats::{InfoFields, Process};
use crate::{Host, Shared};

/// Redis's LRU clock counts seconds in 24 bits.
const LRU_CLOCK_MASK: u64 = (1 << 24) - 1;

pub(super) fn server<H: Host>(shared: &Shared<H>, mode: &str, process: &Process) -> InfoFields {
    let uptime_s = shared.uptime().as_secs();
    let now = shared.hub.host().unix_time();
    let is_supervised = process.is_supervised;
    let supervisor = if is_supervised { "systemd" } else { "no" };
    let is_threaded = u8::from(process.is_threaded);
    let mut lines = vec![
        ("redis_version", REDIS_VERSION.into()),
        ("trilith_version", env!("CARGO_PKG_VERSION").into()),
        ("redis_git_sha1", "00000000".into()),
        ("redis_git_dirty", "0".into()),
        ("redis_mode", mode.into()),
        ("os", process.os.clone()),
        ("arch_bits", usize::BITS.to_string()),
        ("multiplexing_api", process.event_loop.into()),
        ("process_id", process.id.to_string()),
        ("process_supervised", supervisor.into()),
        ("run_id", format!("{:040x}", shared.run_id)),
        ("tcp_port", process.port.to_string()),
        ("server_time_usec", now.as_micros().to_string()),
        ("uptime_in_seconds", uptime_s.to_string()),
        ("uptime_in_days", (uptime_s / 86_400).to_string()),
        ("io_threads_active", is_threaded.to_string()),
        ("lru_clock", (now.as_secs() & LRU_CLOCK_MASK).to_string()),
        ("executable", process.executable.clone()),
        ("config_file", process.config_file.clone()),
    ];
    let names = ["listener0", "listener1", "listener2"];
    lines.extend(names.into_iter().zip(process.listeners.iter().cloned()));
    lines
}

/// The CPU section: the process's CPU time in seconds, if the system reports it.
pub(super) fn cpu(process: &Process) -> InfoFields {
    let Some((user_s, system_s)) = process.cpu_seconds else {
        return Vec::new();
    };
    vec![
        ("used_cpu_sys", format!("{system_s:.6}")),
        ("used_cpu_user", format!("{user_s:.6}")),
        ("used_cpu_sys_children", "0.000000".into()),
        ("used_cpu_user_children", "0.000000".into()),
    ]
}
