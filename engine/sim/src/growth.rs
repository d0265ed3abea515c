//! A cluster that grows and shrinks while clients use it: nodes join, one is drained and removed, all are restarted,
//! one dies and is replaced. The nodes themselves move the ranges, as the meta range's map says; this module only proposes changes,
//! starts machines and observes.

use std::collections::VecDeque;

use serde::Serialize;

use super::rolling::Rolling;
use super::simulation::Simulation;
use trilith_cluster::ring::meta::{ClusterMap, Proposal};
use trilith_cluster::ring::placement::{Table, moves};
use trilith_cluster::ring::{NodeId, Quorum};
use trilith_store::storage::faulty::CrashMode;

/// The cluster first grows to this many nodes: the next one that joins is a fifth.
const NODES_BEFORE: usize = 4;

/// A phase that takes longer has failed.
const MAX_PHASE_MS: u64 = 90_000;

/// Time between a node's removal and the end of its process.
const FAREWELL_MS: u64 = 2_000;

/// Failed requests that a phase lists.
const MAX_FAILURES: usize = 16;

/// Clients use the cluster for this long before anything is changed.
const SETTLE_MS: u64 = 2_000;

/// The cost of one change of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Phase {
    /// The change.
    pub name: String,
    /// Replicas before the change.
    pub copies: u64,
    /// Replicas that the range table has on another node since.
    pub moved: u64,
    /// `moved` / `copies`.
    pub share: f64,
    /// The share that placing by a hash modulo the number of nodes would have moved.
    pub naive_share: f64,
    /// Replicas that nodes have in fact begun.
    pub begun: u64,
    /// Virtual seconds until every range was in place.
    pub seconds: f64,
    /// Bytes of snapshots that were sent.
    pub bytes: u64,
    /// Requests of clients that were given up, or have an unknown outcome.
    pub failed: u64,
    /// Answers that sent a client to another node.
    pub redirected: u64,
    /// Descriptions of the first failed requests.
    pub failures: Vec<String>,
}

/// A change of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// No change, for a while.
    Settle,
    /// A new node joins.
    Join,
    /// The second node is drained and removed.
    Drain,
    /// Each node is stopped and started.
    Restart,
    /// The third node dies, and a new one takes its place.
    Replace,
}

/// A step that has begun.
struct Current {
    step: Step,
    since_ms: u64,
    table: Table,
    nodes: usize,
    counts: [u64; 5],
    /// The machine that joins.
    joins: Option<usize>,
    /// The node that leaves.
    goes: Option<NodeId>,
    goes_at_ms: Option<u64>,
    rolling: Rolling,
}

/// See the module.
pub(super) struct Growth {
    steps: VecDeque<Step>,
    current: Option<Current>,
    pub(super) phases: Vec<Phase>,
}

impl Growth {
    /// The steps for a cluster of this size.
    pub(super) fn new(quorum: Quorum, nodes: usize, has_faults: bool) -> Self {
        let joins = NODES_BEFORE.saturating_sub(nodes);
        let mut steps = VecDeque::from([Step::Settle]);
        steps.extend(std::iter::repeat_n(Step::Join, joins + 1));
        steps.push_back(Step::Drain);
        if !has_faults && quorum.acknowledge().max(quorum.elect()) < quorum.replicas() {
            steps.push_back(Step::Restart);
        }
        // If all replicas must vote in an election, a range does not survive the loss of its leader's disk.
        if quorum.elect() < quorum.replicas() {
            steps.push_back(Step::Replace);
        }
        Self {
            steps,
            current: None,
            phases: Vec::new(),
        }
    }

    /// The present step.
    #[cfg(test)]
    pub(super) fn step(&self) -> Option<Step> {
        self.current.as_ref().map(|current| current.step)
    }
}

impl Simulation {
    /// Whether any step is left.
    pub(super) fn is_growing(&self) -> bool {
        let growth = self.growth.as_ref();
        growth.is_some_and(|growth| growth.current.is_some() || !growth.steps.is_empty())
    }

    /// Whether every range is where the newest map wants it, and nowhere else.
    pub(super) fn is_in_place(&self) -> Result<(), String> {
        self.ranges()
            .into_iter()
            .try_for_each(|range| self.is_placed(range))
    }

    /// Checks whether the present step is done, and begins the next.
    pub(super) fn grow(&mut self) {
        let Some(map) = self.cluster.newest_map() else {
            return;
        };
        let Some(mut growth) = self.growth.take() else {
            return;
        };
        match growth.current.take() {
            // A node may die only while its ranges miss no other replica.
            None if growth.steps.front() == Some(&Step::Replace) && !self.is_whole() => {}
            None => {
                let step = growth.steps.pop_front();
                growth.current = step.map(|step| self.begin_step(step, &map));
            }
            Some(mut current) => {
                if self.is_done(&mut current, &map) {
                    let phase = self.phase(&current, &map);
                    phase
                        .iter()
                        .for_each(|phase| self.check_planned(current.step, phase));
                    growth.phases.extend(phase);
                } else if self.cluster.now_ms() > current.since_ms + MAX_PHASE_MS {
                    let why = self.is_in_place();
                    let what = format!("step {:?} timed out: {why:?}", current.step);
                    self.cluster.invariants.violate(what);
                    growth.steps.clear();
                } else {
                    growth.current = Some(current);
                }
            }
        }
        self.growth = Some(growth);
    }

    /// A planned change fails no request, unless a process has crashed.
    fn check_planned(&mut self, step: Step, phase: &Phase) {
        let has_crashed = self
            .cluster
            .machines
            .iter()
            .any(|machine| machine.life > 1 && !machine.is_gone);
        let is_planned = step == Step::Restart || (step != Step::Replace && !has_crashed);
        if is_planned && self.faults.is_empty() && phase.failed > 0 {
            let what = format!("{}: {} requests have failed", phase.name, phase.failed);
            self.cluster.invariants.violate(what);
        }
    }

    fn counts(&self) -> [u64; 5] {
        let clients = &self.clients;
        [
            self.begun,
            self.moved_bytes,
            clients.failures.len() as u64,
            clients.redirected,
            self.transactions.failed(),
        ]
    }

    fn begin_step(&mut self, step: Step, map: &ClusterMap) -> Current {
        let (since_ms, counts) = (self.cluster.now_ms(), self.counts());
        let second = |nth: usize| map.members.keys().copied().nth(nth);
        let (joins, goes) = match step {
            Step::Settle | Step::Restart => (false, None),
            Step::Join => (true, None),
            Step::Drain => (false, second(1)),
            Step::Replace => (true, second(2)),
        };
        if step == Step::Replace
            && let Some(index) = goes.and_then(|node| self.cluster.index_of(node))
        {
            self.steward.dead.extend(goes);
            self.retire(index);
            // A disk fault that is still pending on another machine would be one failure too many.
            (0..self.cluster.machines.len()).for_each(|index| self.repair_disk(index));
        }
        Current {
            step,
            since_ms,
            table: map.table.clone(),
            nodes: map.members.len(),
            counts,
            joins: joins.then(|| self.cluster.add_machine()),
            goes,
            goes_at_ms: None,
            rolling: Rolling::new(self.cluster.indexes(|machine| machine.node.is_some())),
        }
    }

    /// Ends a machine for good.
    fn retire(&mut self, index: usize) {
        self.end(index, CrashMode::PowerLoss);
        let machine = &mut self.cluster.machines[index];
        (machine.is_gone, machine.id) = (true, None);
    }

    /// Proposes the next change that the present step needs for a node that is drained.
    fn drain(&mut self, node: NodeId, map: &ClusterMap) {
        let holds_something = |index: usize| {
            let node = self.cluster.machines[index].node.as_ref();
            node.is_none_or(|node| !node.ranges().is_empty())
        };
        let proposal = match map.is_draining(node) {
            false => Proposal::Drain(node),
            true if self.is_in_place().is_err() => return,
            true if self.cluster.index_of(node).is_some_and(holds_something) => return,
            true => Proposal::Remove(node),
        };
        self.cluster.proposals.add_if_absent(proposal);
    }

    fn is_done(&mut self, current: &mut Current, map: &ClusterMap) -> bool {
        let now_ms = self.cluster.now_ms();
        if current.step == Step::Drain
            && let Some(node) = current.goes.filter(|node| map.members.contains_key(node))
        {
            self.drain(node, map);
        }
        if current.step == Step::Restart && !self.roll(&mut current.rolling) {
            return false;
        }
        let is_member =
            |node: Option<NodeId>| node.is_some_and(|node| map.members.contains_key(&node));
        let has_joined = current
            .joins
            .is_none_or(|index| is_member(self.cluster.machines[index].id));
        let has_gone = current
            .goes
            .is_none_or(|node| !map.members.contains_key(&node));
        if !has_joined || !has_gone || self.is_in_place().is_err() {
            return false;
        }
        match current.step {
            Step::Settle => now_ms >= SETTLE_MS,
            Step::Join | Step::Restart | Step::Replace => true,
            Step::Drain => {
                let Some(index) = current.goes.and_then(|node| self.cluster.index_of(node)) else {
                    return true;
                };
                self.cluster.machines[index].is_draining = true;
                let goes_at_ms = *current.goes_at_ms.get_or_insert(now_ms + FAREWELL_MS);
                let goes = now_ms >= goes_at_ms;
                if goes {
                    self.retire(index);
                }
                goes
            }
        }
    }

    fn phase(&self, current: &Current, map: &ClusterMap) -> Option<Phase> {
        let (before, after) = (current.nodes, map.members.len());
        let name = match current.step {
            Step::Settle => return None,
            Step::Join => format!("join: {before} to {after} nodes"),
            Step::Drain => format!("drain: {before} to {after} nodes"),
            Step::Restart => "restart every node".to_owned(),
            Step::Replace => "replace a dead node".to_owned(),
        };
        let copies = current.table.rows().map(<[NodeId]>::len).sum::<usize>();
        let moved = moves(&current.table, &map.table).added.len();
        let [begun, bytes, failed, redirected, failed_transactions] =
            std::array::from_fn(|at| self.counts()[at] - current.counts[at]);
        let ended_ms = current
            .goes_at_ms
            .map_or(self.cluster.now_ms(), |at_ms| at_ms - FAREWELL_MS);
        Some(Phase {
            name,
            copies: copies as u64,
            moved: moved as u64,
            share: moved as f64 / copies.max(1) as f64,
            naive_share: naive_share(
                current.table.range_count(),
                current.table.copies(),
                before,
                after,
            ),
            begun,
            seconds: (ended_ms - current.since_ms) as f64 / 1000.0,
            bytes,
            failed: failed + failed_transactions,
            redirected,
            failures: self
                .clients
                .failures
                .iter()
                .skip(current.counts[2] as usize)
                .take(MAX_FAILURES)
                .cloned()
                .collect(),
        })
    }
}

/// The share of replicas that move if each range's replicas are on consecutive nodes, from its hash modulo their number
/// on.
fn naive_share(arcs: u16, copies: usize, before: usize, after: usize) -> f64 {
    let holders = |range: u16, nodes: usize| {
        let hash = usize::from(range) * 7919;
        (0..copies.min(nodes)).map(move |copy| (hash + copy) % nodes)
    };
    let moved = |range: u16| {
        holders(range, after)
            .filter(|node| !holders(range, before).any(|old| old == *node))
            .count()
    };
    let total = usize::from(arcs) * copies;
    (0..arcs).map(moved).sum::<usize>() as f64 / total.max(1) as f64
}
