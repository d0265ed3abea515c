//! Nodes that are sick rather than dead, and how the cluster repairs itself (rules 16, 17, 19 and 20).

mod late_writes;
mod probation;
mod reach;
mod replacement;
mod stalls;

use super::*;
use crate::ring::health::Condition;
use trilith_store::storage::faulty::{Fault, Plan, When};

/// Packets to this node are lost.
const NOWHERE: NodeId = NodeId(0);

const MODES: [Mode; 2] = [Mode::Standalone, Mode::Cluster];

/// The key whose leader the tests make sick.
const KEY: &str = "n";

impl Cluster {
    /// A cluster whose nodes are all ready, and break this rule.
    fn ready(mode: Mode, nodes: usize, mutation: Option<Mutation>) -> Self {
        let mut cluster = Self::in_mode(mode, nodes, BALANCED);
        if mutation.is_some() {
            cluster.break_rule(mutation);
        }
        cluster.await_all_ready();
        // Until preferred leaders have their ranges, leadership moves for no fault.
        cluster.pass(3_000);
        cluster
    }

    fn condition(&self, place: usize) -> Condition {
        self.node(place).check_health().condition
    }

    fn await_condition(&self, place: usize, condition: Condition) {
        let what = format!("node {place} is {condition:?}");
        self.await_that(&what, |cluster| cluster.condition(place) == condition);
    }

    fn await_all_ready(&self) {
        self.await_that("all nodes are ready", |cluster| {
            (cluster.nodes()).all(|node| node.check_health().condition == Condition::Ready)
        });
    }

    fn range_of_key(&self) -> u32 {
        match self.mode {
            Mode::Standalone => 0,
            Mode::Cluster => range_of_key(KEY),
        }
    }

    /// The leader of [`KEY`] in a cluster of three, and its two followers.
    fn roles(&self) -> [usize; 3] {
        let leader = self.leader_of(self.range_of_key());
        [leader, (leader + 1) % 3, (leader + 2) % 3]
    }

    /// Loses the packets from the first of each pair of machines to the second, without breaking their connection.
    fn lose_packets(&self, links: &[(usize, usize)]) {
        let ids = |&(from, to): &(usize, usize)| (self.node(from).id(), self.node(to).id());
        let links: Vec<_> = links.iter().map(ids).collect();
        self.wire.set_tap(move |packet| {
            if links.contains(&(packet.from, packet.to)) {
                packet.to = NOWHERE;
            }
        });
    }

    fn isolate(&self, place: usize) {
        let others = (0..self.machines.len()).filter(|&other| other != place);
        let links = others.flat_map(|other| [(place, other), (other, place)]);
        self.lose_packets(&links.collect::<Vec<_>>());
    }

    fn hang_disk(&self, place: usize, when: When) {
        let plan = Plan::new().always(when, Fault::Hold);
        self.machines[place].storage.set_plan(plan);
    }

    fn release_disk(&self, place: usize) {
        let disk = &self.machines[place].storage;
        disk.set_plan(Plan::new());
        disk.release_all();
    }

    fn heal(&self) {
        self.lose_packets(&[]);
    }

    /// Whether a node acknowledges a write within this time, if its client retries.
    fn writes_within(&self, place: usize, time_ms: u64) -> bool {
        let replies = self.client(place, vec![vec![command("SET n written")]; 10]);
        (0..time_ms / 50).any(|_| {
            self.pass(50);
            replies.lock().contains(&Reply::OK)
        })
    }
}
