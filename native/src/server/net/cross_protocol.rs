//! Counts and logs connections that were closed for using another protocol. A web page can open thousands of them.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Instant;

use parking_lot::Mutex;

use crate::resp::ForeignProtocol;
use crate::server::process::log_limit::LogThrottle;

/// A counter of HTTP and TLS connections to a plaintext Redis port, with a rate-limited warning.
#[derive(Debug, Default)]
pub struct CrossProtocolCounter {
    count: AtomicU64,
    log_limit: Mutex<LogThrottle>,
}

impl CrossProtocolCounter {
    /// Counts a connection, and logs it subject to the rate limit.
    pub fn record(&self, from: &dyn fmt::Display, protocol: ForeignProtocol) {
        let count = self.count.fetch_add(1, Relaxed) + 1;
        if !self.log_limit.lock().is_due(Instant::now()) {
            return;
        }
        let hint = match protocol {
            ForeignProtocol::HttpRequest | ForeignProtocol::HttpHeader => {
                "possible cross-protocol attack from a web page"
            }
            ForeignProtocol::Tls => "TLS clients must connect to --tls-port",
        };
        tracing::warn!(%from, count, "closed client connection and discarded its remaining input: {protocol} ({hint})");
    }
}
