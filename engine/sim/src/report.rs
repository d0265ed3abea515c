//! The findings of a run.

use serde::Serialize;

use trilith_store::sorted::SortedMap;

/// See the module.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Report {
    /// The seed.
    pub seed: u64,
    /// N, W and R.
    pub quorum: String,
    /// Virtual time that has passed, healing included.
    pub simulated_seconds: f64,
    /// Processor time that it took, if the caller has measured it.
    pub core_seconds: f64,
    /// Requests of clients.
    pub operations: u64,
    /// Acknowledged requests.
    pub acknowledged: u64,
    /// Elements that blocking consumers have received from queues.
    pub popped: u64,
    /// How often a script has taken a lock.
    pub locked: u64,
    /// Acknowledged writes that are gone.
    pub lost: u64,
    /// Of these, writes that no lost-writes file lists.
    pub unnamed: u64,
    /// Stale reads.
    pub stale: u64,
    /// Whether the history is linearizable; none if the search took too long.
    pub linearizable: Option<bool>,
    /// Milliseconds from the end of all faults until every range had a leader and equal replicas.
    pub healed_ms: u64,
    /// Leaders elected.
    pub elections: u64,
    /// Elections that needed votes of replicas which may have forgotten entries.
    pub by_flagged: u64,
    /// Snapshots installed.
    pub snapshots: u64,
    /// Ranges that an operator had to recover from one replica.
    pub recovered: u64,
    /// Replicas that were found to differ from the others.
    pub mismatches: u64,
    /// Violations, in words.
    pub violations: Vec<String>,
    /// How often each kind of fault was injected.
    pub faults: SortedMap<&'static str, u64>,
    /// The cost of joining, draining and replacing nodes, in the scenario about that.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub phases: Vec<super::growth::Phase>,
    /// Equal for equal runs.
    pub trace_hash: String,
}

impl Report {
    /// Whether there were no violations.
    pub fn is_clean(&self) -> bool {
        self.violations.is_empty()
    }
}
