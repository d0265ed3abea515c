//! The outcomes of a load's requests.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::Call;
use super::pool::LOOP_REDIRECTS;
use crate::metrics::Latencies;

/// Failed requests count only in `errors`.
#[derive(Default)]
pub struct Stats {
    pub commands: u64,
    /// The duration of the run, up to its last reply.
    pub elapsed: Duration,
    /// The round-trip times of whole requests.
    pub latencies: Latencies,
    /// The number of failed requests, by reason.
    pub errors: BTreeMap<String, u64>,
    pub redirects: u64,
    /// The number of requests that were redirected more often than most client libraries allow.
    pub redirect_loops: u64,
}

impl Stats {
    pub fn record(&mut self, call: &Call, now: Instant) {
        if let Some(error) = &call.error {
            *self.errors.entry(error.clone()).or_default() += 1;
            return;
        }
        self.commands += call.commands;
        self.latencies.record(now - call.started_at);
        self.redirects += call.redirects;
        self.redirect_loops += u64::from(call.redirects >= LOOP_REDIRECTS);
    }

    pub fn failed(&self) -> u64 {
        self.errors.values().sum()
    }
}
