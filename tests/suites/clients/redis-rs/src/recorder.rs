//! Records the results of the workers' operations during one test phase.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use redis::RedisError;
use serde_json::{Value, json};

use crate::{WORKER_COUNT, value_of};

/// Maximum number of wrong values, or of lost keys, listed in a report.
const MAX_REPORTED: usize = 10;

/// Operation counts, errors and acknowledged writes of all workers in one phase.
pub struct Recorder {
    operation_count: u64,
    errors: BTreeMap<String, u64>,
    mismatches: Vec<String>,
    longest_gap: Duration,
    last_success: [Instant; WORKER_COUNT],
    /// The keys whose writes were acknowledged.
    pub acknowledged: Vec<String>,
    /// Whether the workers should stop.
    pub is_stopping: bool,
}

impl Recorder {
    pub fn new() -> Self {
        Self {
            operation_count: 0,
            errors: BTreeMap::new(),
            mismatches: Vec::new(),
            longest_gap: Duration::ZERO,
            last_success: [Instant::now(); WORKER_COUNT],
            acknowledged: Vec::new(),
            is_stopping: false,
        }
    }

    fn record_success(&mut self, worker: usize) {
        self.longest_gap = self.longest_gap.max(self.last_success[worker].elapsed());
        self.last_success[worker] = Instant::now();
        self.operation_count += 1;
    }

    /// Records the result of a write. Returns whether the write succeeded.
    pub fn record_write(
        &mut self,
        worker: usize,
        key: &str,
        result: Result<(), RedisError>,
    ) -> bool {
        if let Err(error) = result {
            self.record_error(&error);
            return false;
        }
        self.record_success(worker);
        self.acknowledged.push(key.to_owned());
        true
    }

    /// Records the result of a read. Returns whether the read succeeded, even with a wrong value.
    pub fn record_read(
        &mut self,
        worker: usize,
        key: &str,
        result: Result<Option<String>, RedisError>,
    ) -> bool {
        match result {
            Ok(value) => {
                self.record_success(worker);
                if value.as_deref() != Some(&value_of(key)) {
                    self.mismatches.push(format!("{key}: {value:?}"));
                }
                true
            }
            Err(error) => {
                self.record_error(&error);
                false
            }
        }
    }

    fn record_error(&mut self, error: &RedisError) {
        *self.errors.entry(error.to_string()).or_default() += 1;
    }

    /// Whether the workers have completed one operation each, on average.
    pub fn has_started(&self) -> bool {
        self.operation_count >= WORKER_COUNT as u64
    }

    /// Signals the workers to stop. The time since each worker's last success counts towards `longest_gap`.
    pub fn stop(&mut self) {
        for last_success in self.last_success {
            self.longest_gap = self.longest_gap.max(last_success.elapsed());
        }
        self.is_stopping = true;
    }

    /// Builds the reply to the runner's `end` command.
    pub fn report(&self) -> Value {
        json!({
            "operations": self.operation_count,
            "errors": self.errors,
            "wrong": self.mismatches[..self.mismatches.len().min(MAX_REPORTED)],
            "gap_ms": self.longest_gap.as_millis() as u64,
        })
    }
}

/// Builds the reply to the runner's `verify` command from the values read back.
pub fn verify_report(reads: Vec<(String, Result<Option<String>, RedisError>)>) -> Value {
    let operation_count = reads.len();
    let is_lost = |(key, value): &(String, Result<Option<String>, RedisError>)| !matches!(value, Ok(Some(value)) if *value == value_of(key));
    let lost = reads.iter().filter(|read| is_lost(read)).take(MAX_REPORTED);
    let lost: Vec<String> = lost
        .map(|(key, value)| format!("{key}: {value:?}"))
        .collect();
    json!({ "operations": operation_count, "lost": lost })
}
