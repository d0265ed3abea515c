//! The results of the phases, as a table and as JSON.

use serde_json::{Value, json};

use super::movement::Moves;
use crate::cluster_status::ProgressSample;
use crate::load::Stats;
use crate::metrics::format_thousands;
use crate::table::Table;

const COLUMNS: &str = "phase | time | copies | must | masters | must | sent | writes | failed | moved | p50 | \
    p99 | p99.9 | longest | p99/before | looks";

pub struct Phase {
    pub name: String,
    pub seconds: f64,
    pub movement: Option<Movement>,
    pub writes: Stats,
}

/// The data that a join or a drain has moved.
pub struct Movement {
    pub expected: Moves,
    pub actual: Moves,
    pub sent_bytes: u64,
    pub samples: Vec<ProgressSample>,
}

/// Formats the table of phases, followed by the reasons of failed writes.
pub fn text(phases: &[Phase]) -> String {
    let mut table = Table::new(COLUMNS);
    let baseline_p99 = phases.first().map_or(f64::NAN, Phase::p99_ms);
    let mut failures = String::new();
    for phase in phases {
        table.add_row(phase.cells(baseline_p99));
        for (reason, count) in &phase.writes.errors {
            failures += &format!("{}: {count} failed: {reason}\n", phase.name);
        }
    }
    format!("{}\n{failures}", table.text())
}

impl Phase {
    fn p99_ms(&self) -> f64 {
        self.writes.latencies.quantile_ms(0.99)
    }

    pub fn summary(&self) -> String {
        format!(
            "{}: {} writes, {} failed, {} redirects, {}",
            self.name,
            format_thousands(self.writes.commands as f64),
            self.writes.failed(),
            self.writes.redirects,
            self.writes.latencies.summary()
        )
    }

    fn cells(&self, baseline_p99: f64) -> Vec<String> {
        let cell =
            |format: fn(&Movement) -> String| self.movement.as_ref().map_or("-".into(), format);
        let mut cells = vec![
            self.name.clone(),
            format!("{:.1} s", self.seconds),
            cell(|movement| movement.actual.replicas.to_string()),
            cell(|movement| movement.expected.replicas.to_string()),
            cell(|movement| movement.actual.leaders.to_string()),
            cell(|movement| movement.expected.leaders.to_string()),
            cell(|movement| format!("{:.1} MB", movement.sent_bytes as f64 / 1e6)),
            format_thousands(self.writes.commands as f64),
            self.writes.failed().to_string(),
            self.writes.redirects.to_string(),
        ];
        cells.extend(self.writes.latencies.cells());
        cells.push(format!("{:.2}", self.p99_ms() / baseline_p99));
        cells.push(cell(|movement| movement.samples.len().to_string()));
        cells
    }

    pub fn json(&self) -> Value {
        let movement = self.movement.as_ref().map(|movement| {
            let samples = movement.samples.iter().map(|sample| {
                json!({
                    "seconds": sample.seconds,
                    "in_place": sample.placed_ranges,
                    "moving": sample.moving_ranges,
                    "sent_bytes": sample.sent_bytes,
                })
            });
            json!({
                "copies": movement.actual.replicas,
                "copies_expected": movement.expected.replicas,
                "masters": movement.actual.leaders,
                "masters_expected": movement.expected.leaders,
                "sent_bytes": movement.sent_bytes,
                "looks": samples.collect::<Vec<_>>(),
            })
        });
        json!({
            "phase": self.name,
            "seconds": self.seconds,
            "moved": movement,
            "clients": {
                "latency": self.writes.latencies.json(),
                "failed": self.writes.failed(),
                "failures": self.writes.errors,
                "redirects": self.writes.redirects,
            },
        })
    }
}
