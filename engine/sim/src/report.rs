//! The findings of a run.

use serde::Serialize;

use trilith_store::sorted::SortedMap;

/// The statistics and violations of a [`Simulation`](super::Simulation).
#[derive(Clone, Debug, Default, Serialize)]
pub struct Report {
    /// The seed of the run.
    pub seed: u64,
    /// N, W and R.
    pub quorum: String,
    /// The elapsed virtual time, including the final recovery.
    pub simulated_seconds: f64,
    /// The real time that the run took on its thread, if the caller has measured it.
    #[serde(rename = "core_seconds")]
    pub real_seconds: f64,
    /// The total number of client requests.
    pub operations: u64,
    /// Acknowledged requests.
    pub acknowledged: u64,
    /// Elements that blocking consumers have received from queues.
    pub popped: u64,
    /// Lock acquisitions by scripts.
    #[serde(rename = "locked")]
    pub lock_acquisitions: u64,
    /// Evictions that the running processes have applied, on all replicas.
    pub evicted: u64,
    /// Removals of expired hash fields that the running processes have applied, on all replicas.
    pub expired_fields: u64,
    /// The results of the clients that run multi-key transactions.
    pub transactions: TransactionCounts,
    /// Writes with an unknown outcome, each of which was checked against the later ones.
    pub unknown: u64,
    /// Members that the cluster has replaced without an operator.
    pub replaced: u64,
    /// Acknowledged writes that were lost.
    pub lost: u64,
    /// Lost writes that no lost-writes file records.
    #[serde(rename = "unnamed")]
    pub unrecorded: u64,
    /// Stale reads.
    pub stale: u64,
    /// Whether the history is linearizable; `None` if the search exceeded its budget.
    pub linearizable: Option<bool>,
    /// Milliseconds from the end of all faults until every range had a leader and equal replicas.
    #[serde(rename = "healed_ms")]
    pub recovery_ms: u64,
    /// Leaders elected.
    pub elections: u64,
    /// Elections that needed the votes of replicas that may have lost entries.
    #[serde(rename = "by_flagged")]
    pub lossy_elections: u64,
    /// Snapshots installed.
    pub snapshots: u64,
    /// Ranges that an operator had to recover from one replica.
    pub recovered: u64,
    /// Replicas that were found to differ from the others.
    pub mismatches: u64,
    /// Descriptions of the violations.
    pub violations: Vec<String>,
    /// How often each kind of fault was injected.
    pub faults: SortedMap<&'static str, u64>,
    /// The cost of joining, draining and replacing nodes, in the growth scenario.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub phases: Vec<super::growth::Phase>,
    /// A hash of the trace, which is equal for equal runs.
    pub trace_hash: String,
}

/// The requests of the clients that run multi-key transactions, by outcome, and the results of their checks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct TransactionCounts {
    /// Committed transactions with neither watches nor scripts.
    pub multi: u64,
    /// Committed transactions with watches.
    pub watched: u64,
    /// Committed scripts, and transactions with a script but no watches.
    pub scripts: u64,
    /// Successful single commands, including WATCH.
    pub plain: u64,
    /// Transactions that WATCH aborted, and scripts that were killed.
    pub aborted: u64,
    /// Requests that failed with an error, and wrote nothing.
    pub rejected: u64,
    /// Requests with an unknown outcome.
    pub unknown: u64,
    /// Checks of a bank's total balance.
    pub audits: u64,
    /// Counterexamples to strict serializability, at most one for each kind and group of keys. This includes those that
    /// the run's quorums or faults allow.
    pub anomalies: u64,
}

impl Report {
    /// Whether there were no violations.
    pub fn is_clean(&self) -> bool {
        self.violations.is_empty()
    }
}
