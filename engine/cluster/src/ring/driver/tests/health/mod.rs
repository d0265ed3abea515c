//! Nodes that are unhealthy rather than dead, and the cluster's self-repair (rules 16, 17, 19 and 20).

mod late_writes;
mod probation;
mod reachability;
mod replacement;
mod stalls;

use super::*;
use crate::ring::health::Condition;
use trilith_store::storage::faulty::{Fault, Plan, When};

/// A node id that drops all packets addressed to it.
const BLACK_HOLE: NodeId = NodeId(0);

const MODES: [Mode; 2] = [Mode::Standalone, Mode::Cluster];

/// The tests inject faults into the leader of this key's range.
const KEY: &str = "n";

impl Cluster {
    /// Starts a cluster with an optional protocol mutation, and waits until all nodes are ready.
    fn start_ready(mode: Mode, nodes: usize, mutation: Option<Mutation>) -> Self {
        let mut cluster = Self::in_mode(mode, nodes, MAJORITY);
        if mutation.is_some() {
            cluster.restart_with_mutation(mutation);
        }
        cluster.await_all_ready();
        // Wait until the preferred leaders have their ranges, so that any later leader change is due to a fault.
        cluster.sleep_ms(3_000);
        cluster
    }

    fn condition(&self, index: usize) -> Condition {
        self.node(index).check_health().condition
    }

    fn await_condition(&self, index: usize, condition: Condition) {
        let description = format!("node {index} is {condition:?}");
        self.wait_until(&description, |_| self.condition(index) == condition);
    }

    fn await_all_ready(&self) {
        self.wait_until("all nodes are ready", |cluster| {
            (cluster.nodes()).all(|node| node.check_health().condition == Condition::Ready)
        });
    }

    fn test_key_range(&self) -> u32 {
        match self.mode {
            Mode::Standalone => 0,
            Mode::Cluster => range_of_key(KEY),
        }
    }

    /// The leader of [`KEY`] in a cluster of three, and its two followers.
    fn key_leader_and_followers(&self) -> [usize; 3] {
        let leader = self.leader_of(self.test_key_range());
        [leader, (leader + 1) % 3, (leader + 2) % 3]
    }

    /// Drops all packets on these `(from, to)` links, without closing their connections.
    fn drop_packets(&self, links: &[(usize, usize)]) {
        let ids = |&(from, to): &(usize, usize)| (self.node(from).id(), self.node(to).id());
        let links: Vec<_> = links.iter().map(ids).collect();
        self.network.set_tap(move |packet| {
            if links.contains(&(packet.from, packet.to)) {
                packet.to = BLACK_HOLE;
            }
        });
    }

    fn isolate(&self, index: usize) {
        let others = (0..self.machines.len()).filter(|&other| other != index);
        let links = others.flat_map(|other| [(index, other), (other, index)]);
        self.drop_packets(&links.collect::<Vec<_>>());
    }

    fn hang_disk(&self, index: usize, trigger: When) {
        let plan = Plan::new().always(trigger, Fault::Hold);
        self.machines[index].storage.set_plan(plan);
    }

    fn release_disk(&self, index: usize) {
        let disk = &self.machines[index].storage;
        disk.set_plan(Plan::new());
        disk.release_all();
    }

    fn heal_network(&self) {
        self.drop_packets(&[]);
    }

    /// Whether a node acknowledges a write within `timeout_ms`, given that the client retries.
    fn acknowledges_write_within(&self, index: usize, timeout_ms: u64) -> bool {
        let replies = self.spawn_client(index, vec![vec![command("SET n written")]; 10]);
        (0..timeout_ms / 50).any(|_| {
            self.sleep_ms(50);
            replies.lock().contains(&Reply::OK)
        })
    }
}
