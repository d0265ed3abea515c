//! The cluster bus handshake, in which two processes verify each other's data directories (ring rule 18). No packets pass
//! between them until each has admitted the other.

use crate::machine::Machine;
use crate::output::Node;
use crate::simulation::Simulation;
use trilith_cluster::ring::lineage::AdmissionVerdict;
use trilith_store::sorted::SortedMap;

/// The interval between connection attempts.
pub(crate) const DIAL_INTERVAL_US: u64 = 50_000;
/// The interval at which a server persists the last seen state of its peers.
const SAVE_INTERVAL_MS: u64 = 1_000;

#[derive(Default)]
pub(crate) struct Connections {
    /// For each (machine, peer), the incarnations of their processes at their last successful handshake.
    incarnations: SortedMap<(usize, usize), (u64, u64)>,
    last_save_ms: u64,
}

/// Has two nodes, each given with its address, verify each other's data directory. Returns each node's verdict on the other.
pub(super) fn handshake(endpoints: [(&Node, String); 2]) -> [AdmissionVerdict; 2] {
    let nodes = endpoints.each_ref().map(|&(node, _)| node);
    let claims = nodes.map(Node::claim);
    let verdicts = [0, 1].map(|side| {
        let (peer, address) = &endpoints[1 - side];
        nodes[side].verify_peer(peer.id(), address, &claims[1 - side])
    });
    for side in [0, 1] {
        if verdicts[side] == AdmissionVerdict::Admitted {
            let witness = nodes[1 - side].id();
            nodes[side].apply_verdict(witness, verdicts[1 - side].clone());
        }
    }
    verdicts
}

/// Returns a machine's node and address, if its process can take part in a handshake.
pub(super) fn endpoint_of(machine: &Machine) -> Option<(&Node, String)> {
    let node = machine.node.as_ref().filter(|_| !machine.is_paused)?;
    (node.fatal_verdict().is_none()).then(|| (node, machine.address()))
}

impl Simulation {
    /// Whether a machine's current process accepts packets from `peer`. Packets from an earlier process of the peer may
    /// still arrive, because a transport may delay packets arbitrarily.
    pub(crate) fn accepts_packets_from(&self, index: usize, peer: usize) -> bool {
        let admitted = self.health.connections.incarnations.get(&(index, peer));
        admitted.is_some_and(|&(own, _)| own == self.cluster.machines[index].incarnation)
    }

    /// Whether the current processes of two machines have admitted each other.
    pub(crate) fn are_connected(&self, index: usize, peer: usize) -> bool {
        let admitted = self.health.connections.incarnations.get(&(index, peer));
        admitted == Some(&self.incarnations(index, peer))
    }

    fn incarnations(&self, index: usize, peer: usize) -> (u64, u64) {
        let machines = &self.cluster.machines;
        (machines[index].incarnation, machines[peer].incarnation)
    }

    /// Attempts a handshake between every pair of processes that are not connected.
    pub(crate) fn dial(&mut self) {
        for a in 0..self.cluster.machines.len() {
            for b in 0..a {
                if !self.are_connected(a, b) {
                    self.connect(a, b);
                }
            }
        }
    }

    fn connect(&mut self, a: usize, b: usize) {
        let (cluster, mut is_connected) = (&self.cluster, false);
        let endpoints = endpoint_of(&cluster.machines[a]).zip(endpoint_of(&cluster.machines[b]));
        if let Some(endpoints) = endpoints.filter(|_| cluster.network.is_reachable(a, b)) {
            is_connected = handshake(endpoints.into())
                == [AdmissionVerdict::Admitted, AdmissionVerdict::Admitted];
        }
        for (index, peer) in [(a, b), (b, a)] {
            self.cluster.set_connected(index, peer, is_connected);
            if is_connected {
                let current = self.incarnations(index, peer);
                (self.health.connections.incarnations).insert((index, peer), current);
                self.check_admitted(index);
            }
        }
    }

    pub(super) fn save_last_seen(&mut self) {
        let (now_ms, connections) = (self.cluster.now_ms(), &mut self.health.connections);
        if now_ms < connections.last_save_ms + SAVE_INTERVAL_MS {
            return;
        }
        connections.last_save_ms = now_ms;
        for machine in &mut self.cluster.machines {
            if let Some(node) = machine.node.as_ref().filter(|_| !machine.is_paused) {
                machine.directory.save_last_seen(node.last_seen_runs());
            }
        }
    }

    /// Checks that no intact directory was mistaken for a copy, and gives each expelled machine an empty disk.
    pub(super) fn check_verdicts(&mut self) {
        for index in 0..self.cluster.machines.len() {
            let machine = &self.cluster.machines[index];
            let (number, Some(node)) = (machine.number, machine.node.clone()) else {
                continue;
            };
            // Recovery truncates a corrupt WAL tail, so bit rot can also roll a directory back.
            let is_intact = self.operator.corrupt_disk != Some(index)
                && !self.health.copies.rolled_back.contains(&node.id());
            if node.is_rolled_back() && is_intact {
                let violation =
                    format!("machine {number}: an intact directory was found rolled back");
                self.cluster.invariants.add_violation(violation);
            }
            let Some(verdict) = node.fatal_verdict() else {
                continue;
            };
            if *verdict != AdmissionVerdict::Replaced || !self.health.replacements.was_ever_enabled
            {
                let violation = format!("machine {number}: a member was expelled as {verdict:?}");
                self.cluster.invariants.add_violation(violation);
            }
            self.swap_disk(index, 200);
        }
    }
}
