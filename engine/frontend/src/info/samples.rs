//! The peak and the rates of INFO. They are sampled, so that commands do not pay for them.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use trilith_session::Hub;

use crate::Host;
use crate::Shared;
use crate::stats::stats_of;

const INTERVAL: Duration = Duration::from_secs(1);

/// See the module.
#[derive(Clone, Copy, Debug, Default)]
pub struct Samples {
    pub(super) peak_bytes: u64,
    pub(super) peak_time_s: u64,
    /// Received from clients, sent to them, and sent to Redis replicas.
    pub(super) bytes_per_second: [f64; 3],
}

impl Samples {
    /// Records the current `used_memory`, and returns the result.
    pub(super) fn record_memory(&mut self, bytes: u64, hub: &Hub) -> Self {
        if bytes > self.peak_bytes {
            (self.peak_bytes, self.peak_time_s) = (bytes, hub.host().unix_time().as_secs());
        }
        *self
    }
}

/// Takes samples until the server stops.
pub async fn sample<H: Host>(host: &H, shared: &Shared<H>) {
    let counters = [
        &shared.counters.bytes_in,
        &shared.counters.bytes_out,
        &shared.replicas.sent_bytes,
    ];

    loop {
        let (began, before) = (shared.now(), counters.map(|bytes| bytes.load(Relaxed)));
        if !shared.sleep(host, INTERVAL).await {
            return;
        }
        let memory_bytes = stats_of(&host.stats().store).memory_bytes;
        let mut samples = shared.samples.lock();
        samples.record_memory(memory_bytes, &shared.hub);
        samples.bytes_per_second = std::array::from_fn(|index| {
            let bytes = counters[index].load(Relaxed).saturating_sub(before[index]);
            bytes as f64 / shared.now().saturating_sub(began).as_secs_f64()
        });
    }
}
