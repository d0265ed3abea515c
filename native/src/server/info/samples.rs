//! The peak and the rates of INFO. They are sampled, so that commands do not pay for them.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use crate::server::Member;
use crate::server::shared::{Shared, stopped, unix_time_us};

const INTERVAL: Duration = Duration::from_secs(1);

/// See the module.
#[derive(Clone, Copy, Debug, Default)]
pub struct Samples {
    pub(super) peak_bytes: u64,
    pub(super) peak_time_s: u128,
    /// Received from clients, and sent to them.
    pub(super) bytes_per_second: [f64; 2],
}

impl Samples {
    /// Records the current `used_memory`, and returns the result.
    pub(super) fn record_memory(&mut self, bytes: u64) -> Self {
        if bytes > self.peak_bytes {
            (self.peak_bytes, self.peak_time_s) = (bytes, unix_time_us() / 1_000_000);
        }
        *self
    }
}

/// Takes samples until the server stops.
pub async fn sample(member: Member, shared: Arc<Shared>) {
    let counters = [&shared.counters.bytes_in, &shared.counters.bytes_out];
    let mut stopping = shared.stopping();
    loop {
        let (began, before) = (Instant::now(), counters.map(|bytes| bytes.load(Relaxed)));
        tokio::select! {
            () = stopped(&mut stopping) => return,
            () = tokio::time::sleep(INTERVAL) => {}
        }
        let memory_bytes = member.memory_bytes();
        let mut samples = member.samples.lock();
        samples.record_memory(memory_bytes);
        samples.bytes_per_second = std::array::from_fn(|index| {
            let bytes = counters[index].load(Relaxed).saturating_sub(before[index]);
            bytes as f64 / began.elapsed().as_secs_f64()
        });
    }
}
