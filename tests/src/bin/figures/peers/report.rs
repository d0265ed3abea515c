//! A section's figures as tables in Markdown, a column for each server.

use std::time::Duration;

use serde_json::{Value, json};

use crate::figures::{median_and_worst, milliseconds, thousands};

/// What the clients of one turn saw.
pub struct Speed {
    pub commands: u64,
    pub per_second: f64,
    pub p99_ms: f64,
}

/// One turn of one server.
pub struct Turn {
    pub speed: Speed,
    /// The server's, until it was idle again.
    pub processor: Duration,
}

/// A row's name, and its figures by server and round.
type Row<T> = (String, Vec<Vec<T>>);

/// See the module. The first server is Trilith.
pub struct Report {
    title: String,
    servers: Vec<String>,
    turns: Vec<Row<Turn>>,
    times_ms: Vec<Row<f64>>,
}

impl Report {
    pub fn new(title: String, servers: Vec<String>) -> Self {
        Self {
            title,
            servers,
            turns: Vec::new(),
            times_ms: Vec::new(),
        }
    }

    pub fn add_turns(&mut self, name: String, turns: Vec<Vec<Turn>>) {
        self.turns.push((name, turns));
    }

    pub fn add_times(&mut self, name: &str, times: Vec<Vec<Duration>>) {
        let in_ms =
            |times: Vec<Duration>| times.iter().map(|time| time.as_secs_f64() * 1e3).collect();
        self.times_ms
            .push((name.into(), times.into_iter().map(in_ms).collect()));
    }

    pub fn markdown(&self) -> String {
        let time = |times: &[f64], _: Option<&[f64]>| milliseconds(median_and_worst(times).0);
        [
            format!("{}\n", self.title),
            self.table("commands a second", &self.turns, throughput),
            self.table("p99; processor time each", &self.turns, |turns, _| {
                cost(turns)
            }),
            self.table("time", &self.times_ms, time),
        ]
        .concat()
    }

    /// `cell` is given a server's figures and, for the others, Trilith's.
    fn table<T>(
        &self,
        what: &str,
        rows: &[Row<T>],
        cell: impl Fn(&[T], Option<&[T]>) -> String,
    ) -> String {
        if rows.is_empty() {
            return String::new();
        }
        let rule = "|---".repeat(self.servers.len() + 1);
        let mut text = format!("\n| {what} | {} |\n{rule}|\n", self.servers.join(" | "));
        for (name, servers) in rows {
            text += &format!("| {name} |");
            for (at, figures) in servers.iter().enumerate() {
                text += &format!(" {} |", cell(figures, (at > 0).then_some(&servers[0])));
            }
            text.push('\n');
        }
        text
    }

    pub fn json(&self) -> Value {
        let rounds = |turns: &Vec<Turn>| turns.iter().map(Turn::json).collect::<Value>();
        let turns = self.turns.iter().map(|(name, servers)| {
            let turns: Value = servers.iter().map(rounds).collect();
            json!({ "what": name, "turns": turns })
        });
        let times = self
            .times_ms
            .iter()
            .map(|(name, times)| json!({ "what": name, "times_ms": times }));
        let rows: Value = turns.chain(times).collect();
        json!({ "title": self.title, "servers": self.servers, "rows": rows })
    }
}

impl Turn {
    fn json(&self) -> Value {
        json!({
            "commands": self.speed.commands,
            "per_second": self.speed.per_second,
            "p99_ms": self.speed.p99_ms,
            "processor_seconds": self.processor.as_secs_f64(),
        })
    }
}

fn median(figures: impl Iterator<Item = f64>) -> f64 {
    median_and_worst(&figures.collect::<Vec<_>>()).0
}

/// The median, and Trilith's throughput as a multiple of it within rounds.
fn throughput(turns: &[Turn], trilith: Option<&[Turn]>) -> String {
    let own = thousands(median(turns.iter().map(|turn| turn.speed.per_second)));
    let Some(trilith) = trilith else { return own };
    let pairs = trilith.iter().zip(turns);
    let ratio = median(pairs.map(|(ours, theirs)| ours.speed.per_second / theirs.speed.per_second));
    format!("{own} ({ratio:.2}x)")
}

/// Processor time is that of all rounds: a median would leave out background work that only some of them start.
fn cost(turns: &[Turn]) -> String {
    let worked: Duration = turns.iter().map(|turn| turn.processor).sum();
    let commands: u64 = turns.iter().map(|turn| turn.speed.commands).sum();
    let p99_ms = median(turns.iter().map(|turn| turn.speed.p99_ms));
    format!(
        "{p99_ms:.2} ms; {:.1} us",
        worked.as_secs_f64() * 1e6 / commands as f64
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ratios_are_taken_within_rounds_and_processor_time_over_all() {
        let turn = |(per_second, processor_ms)| Turn {
            speed: Speed {
                commands: 1_000,
                per_second,
                p99_ms: 1.0,
            },
            processor: Duration::from_millis(processor_ms),
        };
        let ours = [(200.0, 1), (20.0, 1), (90.0, 7)].map(turn);
        let theirs = [(100.0, 2), (10.0, 2), (90.0, 2)].map(turn);
        let mut report = Report::new(String::new(), vec!["Trilith".into(), "Redis".into()]);
        report.add_turns("SET".into(), vec![ours.into(), theirs.into()]);
        let text = report.markdown();
        assert!(text.contains("| SET | 90 | 90 (2.00x) |"), "{text}");
        assert!(
            text.contains("| SET | 1.00 ms; 3.0 us | 1.00 ms; 2.0 us |"),
            "{text}"
        );
    }
}
