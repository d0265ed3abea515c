//! The handshake in which two processes judge each other's data directories, as on the cluster bus (ring rule 18). No packet
//! passes between them until each has admitted the other.

use crate::machine::Machine;
use crate::simulation::Simulation;
use crate::wire::Node;
use trilith_cluster::ring::lineage::Verdict;
use trilith_store::sorted::SortedMap;

/// How often processes that are not connected try again.
pub(crate) const DIAL_INTERVAL_US: u64 = 50_000;
/// How often a server saves its sightings.
const SAVE_INTERVAL_MS: u64 = 1_000;

/// The connections between machines.
#[derive(Default)]
pub(crate) struct Connections {
    /// For a machine and a peer, the last process of the machine that was connected to some process of the peer.
    lives: SortedMap<(usize, usize), u64>,
    /// For the same, which process of the peer that was.
    peer_lives: SortedMap<(usize, usize), u64>,
    saved_ms: u64,
}

/// Exchanges claims and verdicts between two processes, each with its address. Returns each one's verdict on the other.
pub(super) fn shake_hands(ends: [(&Node, String); 2]) -> [Verdict; 2] {
    let claims = ends.each_ref().map(|(node, _)| node.claim());
    let verdicts = [0, 1].map(|own| {
        let (peer, address) = &ends[1 - own];
        ends[own]
            .0
            .verify_peer(peer.id(), address, &claims[1 - own])
    });
    for own in [0, 1] {
        if verdicts[own] == Verdict::Admitted {
            let witness = ends[1 - own].0.id();
            ends[own]
                .0
                .apply_verdict(witness, verdicts[1 - own].clone());
        }
    }
    verdicts
}

/// A machine's end of a handshake, if its process can take part in one.
pub(super) fn end_of(machine: &Machine) -> Option<(&Node, String)> {
    let node = machine.node.as_ref().filter(|_| !machine.is_paused)?;
    (node.expulsion().is_none()).then(|| (node, machine.address()))
}

impl Simulation {
    /// Whether a machine's present process takes packets from another machine. Those of an earlier process there may
    /// still arrive, as a transport may delay packets at will.
    pub(crate) fn listens_to(&self, index: usize, peer: usize) -> bool {
        let life = self.health.connections.lives.get(&(index, peer));
        life == Some(&self.cluster.machines[index].life)
    }

    /// Whether the present processes of two machines have admitted each other.
    pub(crate) fn are_connected(&self, index: usize, peer: usize) -> bool {
        let life = self.health.connections.peer_lives.get(&(index, peer));
        self.listens_to(index, peer) && life == Some(&self.cluster.machines[peer].life)
    }

    /// Attempts a handshake between each two processes that are not connected.
    pub(crate) fn dial(&mut self) {
        for one in 0..self.cluster.machines.len() {
            for other in 0..one {
                if !self.are_connected(one, other) {
                    self.connect(one, other);
                }
            }
        }
    }

    fn connect(&mut self, one: usize, other: usize) {
        let (cluster, mut is_connected) = (&self.cluster, false);
        let ends = end_of(&cluster.machines[one]).zip(end_of(&cluster.machines[other]));
        if let Some(ends) = ends.filter(|_| cluster.network.is_open(one, other)) {
            is_connected = shake_hands(ends.into()) == [Verdict::Admitted, Verdict::Admitted];
        }
        for (index, peer) in [(one, other), (other, one)] {
            self.cluster.set_connected(index, peer, is_connected);
            if is_connected {
                let (machines, connections) =
                    (&self.cluster.machines, &mut self.health.connections);
                (connections.lives).insert((index, peer), machines[index].life);
                (connections.peer_lives).insert((index, peer), machines[peer].life);
                self.check_admitted(index);
            }
        }
    }

    pub(super) fn save_sightings(&mut self) {
        let (now_ms, connections) = (self.cluster.now_ms(), &mut self.health.connections);
        if now_ms < connections.saved_ms + SAVE_INTERVAL_MS {
            return;
        }
        connections.saved_ms = now_ms;
        for machine in &mut self.cluster.machines {
            if let Some(node) = machine.node.as_ref().filter(|_| !machine.is_paused) {
                machine.directory.save_sightings(node.sightings());
            }
        }
    }

    /// Checks that no intact directory was found to be a copy, and gives an empty disk to a machine that was expelled.
    pub(super) fn check_verdicts(&mut self) {
        for index in 0..self.cluster.machines.len() {
            let machine = &self.cluster.machines[index];
            let (number, Some(node)) = (machine.number, machine.node.clone()) else {
                continue;
            };
            // Recovery cuts a damaged tail off the WAL, so bit rot can roll a directory back too.
            let is_intact = self.steward.rotten != Some(index)
                && !self.health.copies.rolled_back.contains(&node.id());
            if node.is_rolled_back() && is_intact {
                let what = format!("machine {number}: an intact directory was found rolled back");
                self.cluster.invariants.violate(what);
            }
            let Some(verdict) = node.expulsion() else {
                continue;
            };
            if *verdict != Verdict::Replaced || !self.health.replacements.was_ever_on {
                let what = format!("machine {number}: a member was expelled as {verdict:?}");
                self.cluster.invariants.violate(what);
            }
            self.swap_disk(index, 200);
        }
    }
}
