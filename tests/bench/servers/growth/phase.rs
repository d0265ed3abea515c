//! Client statistics for one phase.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};

use crate::metrics::{Latencies, format_ms, format_thousands};

/// Latencies, failures and redirects of the requests that were scheduled in one phase.
pub struct PhaseStats {
    latencies: Latencies,
    /// Latencies since the last call of `recent_p99`.
    recent: Latencies,
    failures: BTreeMap<String, u64>,
    redirects: u64,
}

impl PhaseStats {
    pub fn new() -> Self {
        Self {
            latencies: Latencies::new(),
            recent: Latencies::new(),
            failures: BTreeMap::new(),
            redirects: 0,
        }
    }

    pub fn record_success(&mut self, latency: Duration, redirects: u8) {
        self.latencies.record(latency);
        self.recent.record(latency);
        self.redirects += u64::from(redirects);
    }

    pub fn record_failure(&mut self, reason: &str) {
        *self.failures.entry(reason.to_owned()).or_default() += 1;
    }

    fn failed_count(&self) -> u64 {
        self.failures.values().sum()
    }

    pub fn p99_ms(&self) -> f64 {
        self.latencies.quantile_ms(0.99)
    }

    /// Returns the p99 latency, in milliseconds, of the writes since the last call.
    pub fn recent_p99(&mut self) -> f64 {
        std::mem::replace(&mut self.recent, Latencies::new()).quantile_ms(0.99)
    }

    /// Returns a one-line summary.
    pub fn summary(&self) -> String {
        format!(
            "{} writes, {} failed, {} redirects, p50 {}, p99 {}, longest {}",
            format_thousands(self.latencies.count() as f64),
            self.failed_count(),
            self.redirects,
            format_ms(self.latencies.quantile_ms(0.5)),
            format_ms(self.p99_ms()),
            format_ms(self.latencies.max_ms()),
        )
    }

    pub fn cells(&self) -> Vec<String> {
        vec![
            format_thousands(self.latencies.count() as f64),
            self.failed_count().to_string(),
            self.redirects.to_string(),
            format_ms(self.latencies.quantile_ms(0.5)),
            format_ms(self.p99_ms()),
            format_ms(self.latencies.quantile_ms(0.999)),
            format_ms(self.latencies.max_ms()),
        ]
    }

    /// Formats one line for each failure reason.
    pub fn failures(&self, phase: &str) -> String {
        let line =
            |(reason, count): (&String, &u64)| format!("{phase}: {count} failed: {reason}\n");
        self.failures.iter().map(line).collect()
    }

    pub fn json(&self) -> Value {
        json!({
            "latency": self.latencies.json(),
            "failed": self.failed_count(),
            "failures": self.failures,
            "redirects": self.redirects,
        })
    }
}
