//! Queries a cluster's nodes, and waits for them to converge.

use std::io;
use std::time::Duration;

use serde_json::Value;

use super::{Cluster, poll_for};
use crate::Reply;

impl Cluster {
    /// Returns a node's reply to `RING STATUS`.
    pub fn status(&self, number: usize) -> io::Result<Value> {
        self.query_json(number, &["RING", "STATUS"])
    }

    /// Returns a node's reply to `RING RANGES`, which describes its replicas.
    pub fn ranges(&self, number: usize) -> io::Result<Value> {
        self.query_json(number, &["RING", "RANGES"])
    }

    fn query_json(&self, number: usize, command: &[&str]) -> io::Result<Value> {
        match self.connect(number)?.call(command)? {
            Reply::Bulk(text) => Ok(serde_json::from_slice(&text)?),
            other => Err(io::Error::other(format!("{command:?}: {other:?}"))),
        }
    }

    /// Waits until all running nodes have the same cluster map, and every range is placed as the map specifies.
    pub fn await_converged(&self, timeout: Duration) -> io::Result<()> {
        let result = poll_for("a settled cluster", timeout, || {
            self.is_converged().ok()?.then_some(())
        });
        result.inspect_err(|_| {
            let nodes = self.running().into_iter().map(|node| self.describe(node));
            eprintln!("{}", String::from_iter(nodes));
        })
    }

    /// Returns a node's progress and the tail of its log, to distinguish a slow cluster from a stuck one.
    fn describe(&self, number: usize) -> String {
        let progress = (self.status(number))
            .map(|status| format!("map {}, {}", status["version"], status["progress"]));
        let output = self.output(number);
        let lines = Vec::from_iter(output.lines());
        let last_lines = lines[lines.len().saturating_sub(12)..].join("\n");
        format!("node {number}: {progress:?}\n{last_lines}\n")
    }

    fn is_converged(&self) -> io::Result<bool> {
        let running = self.running();
        let statuses = running.iter().map(|&number| self.status(number));
        let statuses: Vec<Value> = statuses.collect::<io::Result<_>>()?;
        let sum = |metric: &str| -> u64 {
            let values = statuses.iter().map(|status| &status["progress"][metric]);
            values.filter_map(Value::as_u64).sum()
        };
        let Some(first) = statuses.first() else {
            return Ok(false);
        };
        let members = first["members"].as_array().map_or(&[][..], Vec::as_slice);
        let led = members.iter().filter_map(|row| row["masters"].as_u64());
        // Add one for the meta range, which the members' leader counts exclude.
        let ranges = led.sum::<u64>() + 1;
        let is_current = |status: &Value| status["version"] == first["version"];
        let is_member = |&number: &usize| members.iter().any(|row| row["id"] == *self.id(number));
        Ok(statuses.iter().all(is_current)
            && running.iter().all(is_member)
            && sum("mastered") == ranges
            && sum("in_place") == ranges)
    }
}
