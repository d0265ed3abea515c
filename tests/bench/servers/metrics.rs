//! Latency percentiles, number formatting, and the output of a benchmark.

use std::time::Duration;

use hdrhistogram::Histogram;
use serde_json::{Value, json};

/// A benchmark's results in both output formats. `--json` selects the one to print.
pub struct BenchOutput {
    pub text: String,
    pub json: Value,
}

/// The histogram's upper bound. Higher latencies are recorded as this value.
const MAX_LATENCY: Duration = Duration::from_secs(600);

pub struct Latencies(Histogram<u64>);

impl Default for Latencies {
    fn default() -> Self {
        let highest = MAX_LATENCY.as_nanos() as u64;
        let histogram = Histogram::new_with_bounds(1, highest, 3);
        Self(histogram.expect("the bounds are valid"))
    }
}

impl Latencies {
    pub fn record(&mut self, latency: Duration) {
        self.0.saturating_record(latency.as_nanos() as u64);
    }

    pub fn count(&self) -> u64 {
        self.0.len()
    }

    pub fn quantile_ms(&self, quantile: f64) -> f64 {
        self.0.value_at_quantile(quantile) as f64 / 1e6
    }

    pub fn max_ms(&self) -> f64 {
        self.0.max() as f64 / 1e6
    }

    /// Formats the p50, the p99, the p99.9 and the maximum.
    pub fn cells(&self) -> [String; 4] {
        [0.5, 0.99, 0.999, 1.0].map(|quantile| format_ms(self.quantile_ms(quantile)))
    }

    pub fn summary(&self) -> String {
        let [p50, p99, _, longest] = self.cells();
        format!("p50 {p50}, p99 {p99}, longest {longest}")
    }

    pub fn json(&self) -> Value {
        json!({
            "count": self.count(),
            "p50_ms": self.quantile_ms(0.5),
            "p99_ms": self.quantile_ms(0.99),
            "p99_9_ms": self.quantile_ms(0.999),
            "longest_ms": self.max_ms(),
        })
    }
}

/// Returns the median and the maximum, or NaN for both if `samples` is empty.
pub fn median_and_max(samples: &[f64]) -> (f64, f64) {
    let mut samples = samples.to_vec();
    samples.sort_by(f64::total_cmp);
    let at = |index: usize| samples.get(index).copied().unwrap_or(f64::NAN);
    let last = samples.len().saturating_sub(1);
    (at(last / 2).midpoint(at(samples.len() / 2)), at(last))
}

pub fn median(values: impl Iterator<Item = f64>) -> f64 {
    median_and_max(&values.collect::<Vec<_>>()).0
}

pub fn geometric_mean(values: impl ExactSizeIterator<Item = f64>) -> f64 {
    let count = values.len() as f64;
    (values.map(f64::ln).sum::<f64>() / count).exp()
}

pub fn to_ms(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1e3
}

/// Formats a time in milliseconds with a precision that suits its magnitude.
pub fn format_ms(ms: f64) -> String {
    match ms {
        _ if ms < 10.0 => format!("{ms:.3} ms"),
        _ if ms < 1_000.0 => format!("{ms:.0} ms"),
        _ => format!("{:.2} s", ms / 1e3),
    }
}

pub fn format_thousands(number: f64) -> String {
    let digits = format!("{number:.0}");
    let mut out = String::new();
    for (i, digit) in digits.chars().enumerate() {
        if i > 0 && (digits.len() - i).is_multiple_of(3) {
            out.push(',');
        }
        out.push(digit);
    }
    out
}
