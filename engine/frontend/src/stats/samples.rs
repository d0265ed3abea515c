//! The peak and the rates of INFO. They are sampled, so that commands do not pay for them.

use trilith_session::Hub;

/// See the module.
#[derive(Clone, Copy, Debug, Default)]
pub struct Samples {
    pub peak_bytes: u64,
    pub peak_time_s: u64,
    /// Received from clients, sent to them, and sent to Redis replicas.
    pub bytes_per_second: [f64; 3],
}

impl Samples {
    /// Records the current `used_memory`, and returns the result.
    pub fn record_memory(&mut self, bytes: u64, hub: &Hub) -> Self {
        if bytes > self.peak_bytes {
            (self.peak_bytes, self.peak_time_s) = (bytes, hub.host().unix_time().as_secs());
        }
        *self
    }
}
