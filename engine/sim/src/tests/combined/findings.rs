//! The counts and violations that the tasks of a run record. They outlive the tasks' processes.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

pub(super) type SharedFindings = Arc<Mutex<Findings>>;

#[derive(Debug, Default)]
pub(super) struct Findings {
    /// How often each feature, command and fault has occurred.
    pub(super) counts: BTreeMap<String, u64>,
    pub(super) violations: Vec<String>,
    /// Errors that are violations unless a fault has corrupted a disk.
    pub(super) corruptions: Vec<String>,
}

impl Findings {
    pub(super) fn count(&mut self, feature: &str, times: u64) {
        if times > 0 {
            *self.counts.entry(feature.to_owned()).or_default() += times;
        }
    }

    /// Records a failed check.
    pub(super) fn check(&mut self, subject: &str, result: Result<(), String>) {
        let violation = result.err().map(|reason| format!("{subject}: {reason}"));
        self.violations.extend(violation);
    }
}
