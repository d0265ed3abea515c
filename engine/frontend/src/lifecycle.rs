//! Attaches a server's shared state to its node, and defines the periodic tasks that the host runs.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures_lite::future::zip;
use trilith_cluster::ring::Mode;
use trilith_session::pubsub::KeyEvents;

use crate::live_settings::Setting;
use crate::stats::from_store;
use crate::{Host, Shared, config, replication};

const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
const STALE_CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Subscribes to the changes of a node's keys, and applies the settings.
pub fn attach<H: Host>(shared: &Shared<H>, host: &H) {
    let driver = host.clone();
    let publishes = move |range| match driver.mode() {
        Mode::Cluster => driver.leads(range),
        Mode::Standalone => !driver.store().is_replaying(),
    };
    let (events, notifier) = KeyEvents::new(&shared.hub, host.mode(), publishes);
    host.add_listener(notifier);
    if shared.key_events.set(events).is_err() {
        tracing::error!(
            "server is already attached to a node; ignoring keyspace events from the second"
        );
    }
    config::apply_settings(shared);
}

/// The periodic work that every server needs. Runs until the server stops.
pub async fn run_maintenance<H: Host>(host: H, shared: Arc<Shared<H>>) {
    let sampling = sample(&host, &shared);
    let pinging = replication::keep_alive(&host, &shared);
    zip(tick(&host, &shared), zip(sampling, pinging)).await;
}

/// Each second, updates the command rate and closes connections that are idle or stalled.
async fn tick<H: Host>(host: &H, shared: &Shared<H>) {
    let Shared { counters, hub, .. } = shared;
    let mut before = 0;
    while shared.sleep(host, Duration::from_secs(1)).await {
        let total = counters.commands.load(Relaxed);
        let rate = total.saturating_sub(before);
        counters.commands_per_second.store(rate, Relaxed);
        before = total;
        let limit_s = |setting| u64::try_from(shared.settings.get(setting)).unwrap_or(0);
        let (idle_s, stalled_s) = (limit_s(Setting::Timeout), limit_s(Setting::WriteTimeout));
        let now_s = shared.uptime().as_secs();
        hub.clients.tick(now_s, idle_s, stalled_s);
        hub.evict_tracked_keys();
    }
}

/// Samples the peak memory and the network rates for INFO, until the server stops.
async fn sample<H: Host>(host: &H, shared: &Shared<H>) {
    let counters = [
        &shared.counters.bytes_in,
        &shared.counters.bytes_out,
        &shared.replicas.sent_bytes,
    ];
    loop {
        let (start, before) = (shared.now(), counters.map(|bytes| bytes.load(Relaxed)));
        if !shared.sleep(host, SAMPLE_INTERVAL).await {
            return;
        }
        let memory_bytes = from_store(&host.stats().store).memory_bytes;
        let mut samples = shared.samples.lock();
        samples.record_memory(memory_bytes, &shared.hub);
        samples.bytes_per_second = std::array::from_fn(|index| {
            let bytes = counters[index].load(Relaxed).saturating_sub(before[index]);
            bytes as f64 / shared.now().saturating_sub(start).as_secs_f64()
        });
    }
}

/// Polls the local replicas for staleness while any client tracks keys, until the server stops.
pub async fn monitor_stale_ranges<H: Host>(host: H, shared: Arc<Shared<H>>) {
    while shared.sleep(&host, STALE_CHECK_INTERVAL).await {
        if shared.hub.tracked_keys.clients() > 0 {
            let ranges = host.mode().ranges();
            for range in ranges.filter(|&range| host.has_replica(range)) {
                shared.stale_ranges.check(range, &host, &shared.hub);
            }
        }
    }
}
