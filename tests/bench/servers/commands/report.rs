//! Ranks the cases by their processor time, and prints the worst.

use serde_json::{Value, json};

use crate::metrics::geometric_mean;
use crate::programs::Program;
use crate::table::Table;
use crate::turn::{Turns, processor_us};

pub struct Row {
    pub command: String,
    pub data: &'static str,
    pub turns: Turns,
}

impl Row {
    fn others(&self) -> Vec<usize> {
        (1..self.turns.0.len()).collect()
    }

    /// Trilith's commands per second of processor time, as a multiple of the best other server's.
    fn efficiency(&self) -> f64 {
        self.turns.processor_ratio(&self.others()).recip()
    }

    fn throughput(&self) -> f64 {
        self.turns.throughput_ratio(&self.others())
    }

    /// Each server's processor time per command.
    fn processor_us(&self) -> impl Iterator<Item = f64> {
        self.turns.0.iter().map(|turns| processor_us(turns))
    }
}

pub struct Report {
    servers: Vec<String>,
    /// From the least efficient.
    rows: Vec<Row>,
}

impl Report {
    pub fn new(programs: &[Program], mut rows: Vec<Row>) -> Self {
        rows.sort_by(|a, b| a.efficiency().total_cmp(&b.efficiency()));
        let servers = programs
            .iter()
            .map(|program| program.name.clone())
            .collect();
        Self { servers, rows }
    }

    fn mean(&self, ratio: fn(&Row) -> f64) -> f64 {
        geometric_mean(self.rows.iter().map(ratio))
    }

    pub fn markdown(&self, worst: usize) -> String {
        let mut table = Table::new(&format!(
            "Command | Data | Efficiency | Throughput | {}",
            self.servers.join(" | ")
        ));
        for row in self.rows.iter().take(worst) {
            let mut cells = vec![row.command.clone(), row.data.to_owned()];
            cells.extend([row.efficiency(), row.throughput()].map(|ratio| format!("{ratio:.2}x")));
            cells.extend(row.processor_us().map(|us| format!("{us:.2} µs")));
            table.add_row(cells);
        }
        format!(
            "{}\nGeometric means of all {} cases: efficiency {:.2}x, throughput {:.2}x. Efficiency is commands per second of \
             processor time.\n",
            table.markdown(),
            self.rows.len(),
            self.mean(Row::efficiency),
            self.mean(Row::throughput),
        )
    }

    pub fn json(&self) -> Value {
        let case = |row: &Row| {
            json!({
                "command": row.command,
                "data": row.data,
                "efficiency": row.efficiency(),
                "throughput": row.throughput(),
                "processor_us": Vec::from_iter(row.processor_us()),
            })
        };
        json!({
            "servers": self.servers,
            "efficiency": self.mean(Row::efficiency),
            "throughput": self.mean(Row::throughput),
            "cases": self.rows.iter().map(case).collect::<Value>(),
        })
    }
}
