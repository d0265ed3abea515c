//! The peak memory and network rates of INFO. They are sampled, so that they add no cost to commands.

use trilith_session::Hub;

/// The peak memory usage, and the latest network rates.
#[derive(Clone, Copy, Debug, Default)]
pub struct Samples {
    pub peak_bytes: u64,
    pub peak_time_s: u64,
    /// Network rates: from clients, to clients, and to Redis replicas.
    pub bytes_per_second: [f64; 3],
}

impl Samples {
    /// Records the current `used_memory`, and returns a copy of the updated samples.
    pub fn record_memory(&mut self, bytes: u64, hub: &Hub) -> Self {
        if bytes > self.peak_bytes {
            (self.peak_bytes, self.peak_time_s) = (bytes, hub.host().unix_time().as_secs());
        }
        *self
    }
}
