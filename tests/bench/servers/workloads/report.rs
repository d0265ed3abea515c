//! The results of the workloads, as a Markdown table, as JSON and as a chart.

use serde_json::{Value, json};

use super::chart;
use crate::load::catalog::Workload;
use crate::metrics::{format_thousands, geometric_mean, median};
use crate::programs::Comparison;
use crate::table::Table;
use crate::turn::{Turn, Turns, processor_us, serial_share};

const MEAN_LABEL: &str = "geometric mean";

pub struct Row {
    pub workload: &'static Workload,
    pub turns: Turns,
}

fn server_cell(turns: &[Turn]) -> String {
    format!(
        "{}k; {:.1} ms; {:.1} µs",
        format_thousands(median(turns.iter().map(Turn::per_second)) / 1e3),
        median(turns.iter().map(|turn| turn.p99_ms)),
        processor_us(turns),
    )
}

pub struct Report {
    pub title: String,
    pub servers: Vec<String>,
    /// The groups that Trilith is compared with. Never empty.
    pub comparisons: Vec<Comparison>,
    pub rows: Vec<Row>,
}

impl Report {
    /// Returns the throughput ratio and the CPU time ratio for each comparison.
    fn ratios(&self, row: &Row) -> Vec<f64> {
        let pair = |Comparison { others, .. }: &Comparison| {
            [
                row.turns.throughput_ratio(others),
                row.turns.processor_ratio(others),
            ]
        };
        self.comparisons.iter().flat_map(pair).collect()
    }

    fn mean_ratios(&self) -> Vec<f64> {
        let columns = 0..2 * self.comparisons.len();
        let mean =
            |column: usize| geometric_mean(self.rows.iter().map(|row| self.ratios(row)[column]));
        columns.map(mean).collect()
    }

    pub fn markdown(&self) -> String {
        let mut columns = vec!["Workload", "Commands", "Pipeline"];
        columns.extend(["Throughput", "Processor time"]);
        if self.comparisons.len() > 1 {
            columns.extend(["Throughput to baseline", "Processor time to baseline"]);
        }
        columns.extend(self.servers.iter().map(String::as_str));
        columns.push("Applier");
        let mut table = Table::new(&columns.join(" | "));
        for row in &self.rows {
            let mut cells = vec![
                row.workload.name.into(),
                row.workload.description.into(),
                row.workload.pipeline().to_string(),
            ];
            cells.extend(self.ratios(row).iter().map(|ratio| format!("{ratio:.2}x")));
            cells.extend(row.turns.0.iter().map(|turns| server_cell(turns)));
            cells.push(format!("{:.0}%", 100.0 * serial_share(&row.turns.0[0])));
            table.add_row(cells);
        }
        let mut cells = vec![format!("**{MEAN_LABEL}**"), String::new(), String::new()];
        let means = self.mean_ratios();
        cells.extend(means.iter().map(|ratio| format!("**{ratio:.2}x**")));
        cells.resize(columns.len(), String::new());
        table.add_row(cells);

        let turns = self
            .rows
            .iter()
            .flat_map(|row| row.turns.0.iter().flatten());
        let generator_shares = turns.map(|turn| turn.generator_seconds / turn.seconds);
        format!(
            "{}\n\n{}\n\
             Throughput and processor time are Trilith's, as multiples of {}.\n\
             A server's column has its commands per second, the p99 of a round trip, and its processor time per command.\n\
             Applier is the share of Trilith's processor time that one node spends applying writes, which is serial.\n\
             The load generator used at most {:.0}% of one core.\n",
            self.title,
            table.markdown(),
            self.comparisons[0].name,
            100.0 * generator_shares.fold(0.0, f64::max),
        )
    }

    pub fn json(&self) -> Value {
        let ratios = |ratios: Vec<f64>| -> Value {
            let pairs = self.comparisons.iter().zip(ratios.chunks_exact(2));
            let object = |(comparison, pair): (&Comparison, &[f64])| json!({"to": comparison.name, "throughput": pair[0], "processor_time": pair[1]});
            pairs.map(object).collect()
        };
        let workloads = self.rows.iter().map(|row| {
            let rounds = |turns: &Vec<Turn>| turns.iter().map(Turn::json).collect::<Value>();
            json!({
                "name": row.workload.name,
                "ratios": ratios(self.ratios(row)),
                "turns": row.turns.0.iter().map(rounds).collect::<Value>(),
            })
        });
        json!({
            "title": self.title,
            "servers": self.servers,
            "workloads": workloads.collect::<Value>(),
            "geometric_means": ratios(self.mean_ratios()),
        })
    }

    /// The throughput ratios of the first comparison, as SVG.
    pub fn chart(&self) -> String {
        let comparison = &self.comparisons[0];
        let ratio = |row: &Row| row.turns.throughput_ratio(&comparison.others);
        let rows = self.rows.iter();
        let mut bars: Vec<_> = rows.map(|row| (row.workload.name, ratio(row))).collect();
        bars.push((MEAN_LABEL, geometric_mean(self.rows.iter().map(ratio))));
        let title = format!("Trilith's throughput vs. {}", comparison.name);
        chart::svg(&title, &bars)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load::catalog::LEADERBOARD;

    /// Builds a row from the command count and CPU milliseconds of one-second turns.
    fn row(servers: [[(u64, u32); 3]; 3]) -> Row {
        let turn = |(commands, processor_ms): (u64, u32)| Turn {
            commands,
            seconds: 1.0,
            p99_ms: 1.0,
            server_seconds: f64::from(processor_ms) / 1e3,
            apply_seconds: 0.0,
            generator_seconds: 0.5,
        };
        Row {
            workload: &LEADERBOARD,
            turns: Turns(servers.map(|turns| turns.map(turn).to_vec()).to_vec()),
        }
    }

    #[test]
    fn ratios_compare_with_the_best_other_server_per_round() {
        let trilith = [(20_000, 0), (2_000, 0), (9_000, 93)];
        let fast = [(10_000, 40), (1_000, 4), (9_000, 36)];
        let frugal = [(1_000, 1), (1_000, 1), (1_000, 1)];
        let report = Report {
            title: String::new(),
            servers: ["Trilith", "fast", "frugal"].map(String::from).to_vec(),
            comparisons: vec![Comparison {
                name: "both".into(),
                others: vec![1, 2],
            }],
            rows: vec![row([trilith, fast, frugal]), row([trilith; 3])],
        };
        let text = report.markdown();
        let row = "| 2.00x | 3.00x | 9k; 1.0 ms; 3.0 µs | 9k; 1.0 ms; 4.0 µs |";
        assert!(text.contains(row), "{text}");
        assert!(text.contains("| **1.41x** | **1.73x** |"), "{text}");
    }
}
