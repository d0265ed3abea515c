//! Connections that were closed because they spoke another protocol. A web page can cause thousands of them.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Instant;

use parking_lot::Mutex;

use crate::log_limit::LogLimit;
use crate::resp::ForeignProtocol;

/// See the module.
#[derive(Debug, Default)]
pub struct ForeignConnections {
    count: AtomicU64,
    logged: Mutex<LogLimit>,
}

impl ForeignConnections {
    /// Counts one and logs it, unless another was logged a moment ago.
    pub fn note(&self, from: &dyn fmt::Display, spoke: ForeignProtocol) {
        let count = self.count.fetch_add(1, Relaxed) + 1;
        if !self.logged.lock().is_due(Instant::now()) {
            return;
        }
        let hint = match spoke {
            ForeignProtocol::HttpRequest | ForeignProtocol::HttpHeader => {
                "possible cross-protocol attack from a web page"
            }
            ForeignProtocol::Tls => "TLS clients must connect to --tls-port",
        };
        tracing::warn!(%from, count, "closed client connection and discarded its remaining input: {spoke} ({hint})");
    }
}
