//! The growth scenario, in which the membership changes under load: nodes join, one is drained and removed, all are
//! restarted, and one dies and is replaced. The nodes move the ranges themselves, following the cluster map. This module
//! only proposes changes, starts machines and measures.

use std::collections::VecDeque;

use serde::Serialize;

use super::rolling_restart::RollingRestart;
use super::simulation::Simulation;
use trilith_cluster::ring::meta::{ClusterMap, Proposal};
use trilith_cluster::ring::placement::{Table, moves};
use trilith_cluster::ring::{NodeId, Quorum};
use trilith_store::storage::faulty::CrashMode;

/// The cluster first grows to this many nodes, and then a fifth joins.
const BASE_NODES: usize = 4;

/// A phase fails if it takes longer than this.
const MAX_PHASE_MS: u64 = 90_000;

/// The time between a node's removal and the end of its process.
const SHUTDOWN_DELAY_MS: u64 = 2_000;

/// The maximum number of failed requests that a phase lists.
const MAX_FAILURES: usize = 16;

/// The time for which clients run before the first change.
const WARMUP_MS: u64 = 2_000;

/// The measured cost of one change to the cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Phase {
    /// A description of the change.
    pub name: String,
    /// The number of replicas before the change.
    #[serde(rename = "copies")]
    pub replicas: u64,
    /// The number of replicas that the range table has reassigned to another node.
    pub moved: u64,
    /// `moved` / `replicas`.
    pub share: f64,
    /// The share that hash-modulo-N placement would have moved.
    pub naive_share: f64,
    /// The number of replicas that nodes actually created.
    #[serde(rename = "begun")]
    pub created_replicas: u64,
    /// The virtual seconds until every range was correctly placed.
    pub seconds: f64,
    /// The snapshot bytes that were sent.
    pub bytes: u64,
    /// The number of client requests that timed out or have an unknown outcome.
    pub failed: u64,
    /// The number of attempts that led to a redirect or a retry.
    pub redirected: u64,
    /// Descriptions of the first failed requests.
    pub failures: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    /// No change, while clients write some data.
    Warmup,
    Join,
    /// The second node is drained and removed.
    Drain,
    /// A rolling restart of all nodes.
    Restart,
    /// The third node dies, and a new node replaces it.
    Replace,
}

/// A change in progress, with the cluster's state at its start.
struct ActiveChange {
    change: Change,
    start_ms: u64,
    table: Table,
    node_count: usize,
    start_counters: [u64; 5],
    /// The index of the machine that joins.
    joining: Option<usize>,
    leaving: Option<NodeId>,
    shutdown_at_ms: Option<u64>,
    rolling: RollingRestart,
}

pub(super) struct Growth {
    changes: VecDeque<Change>,
    current: Option<ActiveChange>,
    pub(super) phases: Vec<Phase>,
}

impl Growth {
    /// Plans the changes for a cluster of the given size.
    pub(super) fn new(quorum: Quorum, nodes: usize, has_faults: bool) -> Self {
        let joins = BASE_NODES.saturating_sub(nodes);
        let mut changes = VecDeque::from([Change::Warmup]);
        changes.extend(std::iter::repeat_n(Change::Join, joins + 1));
        changes.push_back(Change::Drain);
        if !has_faults
            && quorum.write_quorum().max(quorum.election_quorum()) < quorum.replica_count()
        {
            changes.push_back(Change::Restart);
        }
        // Skip the replacement if elections need all replicas: a range then does not survive the loss of its leader's disk.
        if quorum.election_quorum() < quorum.replica_count() {
            changes.push_back(Change::Replace);
        }
        Self {
            changes,
            current: None,
            phases: Vec::new(),
        }
    }

    #[cfg(test)]
    pub(super) fn current_change(&self) -> Option<Change> {
        self.current.as_ref().map(|current| current.change)
    }
}

impl Simulation {
    pub(super) fn is_growing(&self) -> bool {
        let growth = self.growth.as_ref();
        growth.is_some_and(|growth| growth.current.is_some() || !growth.changes.is_empty())
    }

    /// Checks that every range is on exactly the nodes that the newest cluster map assigns it to.
    pub(super) fn check_all_placed(&self) -> Result<(), String> {
        let mut ranges = self.ranges().into_iter();
        ranges.try_for_each(|range| self.check_placement(range))
    }

    /// Polls the active change, or starts the next one.
    pub(super) fn advance_growth(&mut self) {
        let Some(map) = self.cluster.newest_map() else {
            return;
        };
        let Some(mut growth) = self.growth.take() else {
            return;
        };
        match growth.current.take() {
            // Wait for full redundancy before killing a node.
            None if growth.changes.front() == Some(&Change::Replace)
                && !self.is_fully_redundant() => {}
            None => {
                let change = growth.changes.pop_front();
                growth.current = change.map(|change| self.begin_change(change, &map));
            }
            Some(mut current) => {
                if self.poll_change(&mut current, &map) {
                    if let Some(phase) = self.measure_phase(&current, &map) {
                        self.check_no_failures(current.change, &phase);
                        growth.phases.push(phase);
                    }
                } else if self.cluster.now_ms() > current.start_ms + MAX_PHASE_MS {
                    let placement = self.check_all_placed();
                    let violation = format!("step {:?} timed out: {placement:?}", current.change);
                    self.cluster.invariants.add_violation(violation);
                    growth.changes.clear();
                } else {
                    growth.current = Some(current);
                }
            }
        }
        self.growth = Some(growth);
    }

    /// Checks that a planned change caused no failed requests, unless a process has crashed.
    fn check_no_failures(&mut self, change: Change, phase: &Phase) {
        let mut machines = self.cluster.machines.iter();
        let has_crashed = machines.any(|machine| machine.incarnation > 1 && !machine.is_removed);
        let is_planned = change == Change::Restart || (change != Change::Replace && !has_crashed);
        if is_planned && self.faults.is_empty() && phase.failed > 0 {
            let violation = format!("{}: {} requests have failed", phase.name, phase.failed);
            self.cluster.invariants.add_violation(violation);
        }
    }

    fn growth_counters(&self) -> [u64; 5] {
        let clients = &self.clients;
        [
            self.created_replicas,
            self.snapshot_bytes,
            clients.failures.len() as u64,
            clients.retry_count,
            self.transactions.failed(),
        ]
    }

    fn begin_change(&mut self, change: Change, map: &ClusterMap) -> ActiveChange {
        let (start_ms, start_counters) = (self.cluster.now_ms(), self.growth_counters());
        let nth_member = |nth: usize| map.members.keys().copied().nth(nth);
        let (adds_node, leaving) = match change {
            Change::Warmup | Change::Restart => (false, None),
            Change::Join => (true, None),
            Change::Drain => (false, nth_member(1)),
            Change::Replace => (true, nth_member(2)),
        };
        if change == Change::Replace
            && let Some(index) = leaving.and_then(|node| self.cluster.index_of(node))
        {
            self.operator.dead_nodes.extend(leaving);
            self.decommission(index);
            // Cancel the other machines' disk faults: together with this node's loss, they would exceed the fault tolerance.
            (0..self.cluster.machines.len()).for_each(|index| self.repair_disk(index));
        }
        ActiveChange {
            change,
            start_ms,
            table: map.table.clone(),
            node_count: map.members.len(),
            start_counters,
            joining: adds_node.then(|| self.cluster.add_machine()),
            leaving,
            shutdown_at_ms: None,
            rolling: RollingRestart::new(self.cluster.indexes(|machine| machine.node.is_some())),
        }
    }

    /// Shuts a machine down permanently.
    fn decommission(&mut self, index: usize) {
        self.kill_process(index, CrashMode::PowerLoss);
        let machine = &mut self.cluster.machines[index];
        (machine.is_removed, machine.id) = (true, None);
    }

    /// Proposes the next cluster map change that draining and removing `node` needs.
    fn drain(&mut self, node: NodeId, map: &ClusterMap) {
        let may_hold_ranges = |index: usize| {
            let node = self.cluster.machines[index].node.as_ref();
            node.is_none_or(|node| !node.ranges().is_empty())
        };
        let proposal = match map.is_draining(node) {
            false => Proposal::Drain(node),
            true if self.check_all_placed().is_err() => return,
            true if self.cluster.index_of(node).is_some_and(may_hold_ranges) => return,
            true => Proposal::Remove(node),
        };
        self.cluster.proposals.add_if_absent(proposal);
    }

    /// Advances the active change, and returns whether it is complete.
    fn poll_change(&mut self, current: &mut ActiveChange, map: &ClusterMap) -> bool {
        let now_ms = self.cluster.now_ms();
        let is_member = |node: &NodeId| map.members.contains_key(node);
        let leaving_member = current.leaving.filter(is_member);
        if let (Change::Drain, Some(node)) = (current.change, leaving_member) {
            self.drain(node, map);
        }
        if current.change == Change::Restart && !self.advance_restart(&mut current.rolling) {
            return false;
        }
        let has_joined = |index: usize| self.cluster.machines[index].id.iter().any(is_member);
        let is_map_updated = current.joining.is_none_or(has_joined) && leaving_member.is_none();
        if !is_map_updated || self.check_all_placed().is_err() {
            return false;
        }
        match current.change {
            Change::Warmup => now_ms >= WARMUP_MS,
            Change::Join | Change::Restart | Change::Replace => true,
            Change::Drain => {
                let index = current.leaving.and_then(|node| self.cluster.index_of(node));
                let Some(index) = index else {
                    return true;
                };
                self.cluster.machines[index].is_draining = true;
                let earliest_ms = now_ms + SHUTDOWN_DELAY_MS;
                let is_due = now_ms >= *current.shutdown_at_ms.get_or_insert(earliest_ms);
                if is_due {
                    self.decommission(index);
                }
                is_due
            }
        }
    }

    fn measure_phase(&self, current: &ActiveChange, map: &ClusterMap) -> Option<Phase> {
        let (before, after) = (current.node_count, map.members.len());
        let name = match current.change {
            Change::Warmup => return None,
            Change::Join => format!("join: {before} to {after} nodes"),
            Change::Drain => format!("drain: {before} to {after} nodes"),
            Change::Restart => "restart every node".to_owned(),
            Change::Replace => "replace a dead node".to_owned(),
        };
        let table = &current.table;
        let replicas = table.rows().map(<[NodeId]>::len).sum::<usize>();
        let moved = moves(table, &map.table).added.len();
        let [created, bytes, failed, redirected, failed_transactions] =
            std::array::from_fn(|at| self.growth_counters()[at] - current.start_counters[at]);
        let ended_ms = match current.shutdown_at_ms {
            Some(at_ms) => at_ms - SHUTDOWN_DELAY_MS,
            None => self.cluster.now_ms(),
        };
        let failures = &self.clients.failures[current.start_counters[2] as usize..];
        Some(Phase {
            name,
            replicas: replicas as u64,
            moved: moved as u64,
            share: moved as f64 / replicas.max(1) as f64,
            naive_share: naive_share(table.range_count(), table.replica_count(), before, after),
            created_replicas: created,
            seconds: (ended_ms - current.start_ms) as f64 / 1000.0,
            bytes,
            failed: failed + failed_transactions,
            redirected,
            failures: failures.iter().take(MAX_FAILURES).cloned().collect(),
        })
    }
}

/// The share of replicas that would move if each range's replicas were on consecutive nodes, starting at its hash modulo
/// the number of nodes.
fn naive_share(ranges: u16, replicas: usize, before: usize, after: usize) -> f64 {
    let holders = |range: u16, nodes: usize| {
        let hash = usize::from(range) * 7919;
        (0..replicas.min(nodes)).map(move |replica| (hash + replica) % nodes)
    };
    let moved = |range: u16| {
        holders(range, after)
            .filter(|node| !holders(range, before).any(|old| old == *node))
            .count()
    };
    let total = usize::from(ranges) * replicas;
    (0..ranges).map(moved).sum::<usize>() as f64 / total.max(1) as f64
}
