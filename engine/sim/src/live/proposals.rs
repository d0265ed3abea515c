//! Pending changes of the cluster: each is proposed until a node has accepted it, and drained nodes are removed when
//! they are empty.

use super::events::Kind;
use super::ring::{Due, Ring};
use crate::machine::{Machine, State, newest_map};
use trilith_cluster::ring::meta::Proposal;
use trilith_store::{ErrorKind, Result};

/// How often pending changes are looked after.
pub(super) const TEND_US: u64 = 100_000;
/// Ranges of a cluster, the meta range included.
const RANGES: usize = trilith_redis::slot::RANGE_COUNT as usize + 1;

impl Ring {
    pub(super) fn pending(&mut self, proposal: Proposal) {
        self.proposals.add(proposal, self.now_us);
        self.tend_proposals();
    }

    fn tend_proposals(&mut self) {
        let (machines, random) = (&self.machines, &mut self.random);
        self.proposals
            .propose_due(self.now_us, machines, &self.gathered, random);
    }

    pub(super) fn take_proposed(&mut self, serial: u64, outcome: Result<(), ErrorKind>) {
        match self.proposals.answered(serial, outcome) {
            Some(true) => self.note(Kind::Done, 0),
            Some(false) => self.note(Kind::Failed, 0),
            None => {}
        }
    }

    /// Repeats proposals that are due, and removes drained nodes.
    pub(super) fn tend(&mut self) {
        self.after(TEND_US, Due::Tend);
        self.tend_proposals();
        let draining = |machine: &&Machine| machine.is_draining && !machine.is_gone;
        if !self.machines.iter().any(|machine| draining(&machine)) {
            return;
        }
        let Some(map) = newest_map(&self.machines) else {
            return;
        };
        let is_whole = self.is_in_place();
        for place in 0..self.machines.len() {
            let machine = &self.machines[place];
            let Some(id) = machine.id.filter(|_| draining(&machine)) else {
                continue;
            };
            let is_empty = machine
                .node
                .as_ref()
                .is_none_or(|node| node.ranges().is_empty());
            if map.removed.contains(&id) {
                self.leave(place);
            } else if map.is_draining(id) && is_whole && is_empty {
                let remove = Proposal::Remove(id);
                if !self.proposals.has(&remove) {
                    self.pending(remove);
                }
            }
        }
    }

    fn leave(&mut self, place: usize) {
        self.kill(place, false);
        let machine = &mut self.machines[place];
        machine.is_gone = true;
        let number = machine.number;
        self.note(Kind::Gone, number);
    }

    /// Whether every range has a leader and is where the map wants it, as far as running nodes know.
    pub fn is_in_place(&self) -> bool {
        let nodes = self
            .machines
            .iter()
            .filter_map(|machine| machine.node.as_ref());
        let mut led = 0;
        for node in nodes {
            let progress = node.view().progress;
            if progress.in_place != progress.led {
                return false;
            }
            led += progress.led;
        }
        led == RANGES
    }

    /// Whether every machine runs, every change has been made, and every range is in place.
    pub fn is_whole(&self) -> bool {
        let is_well = |machine: &Machine| {
            machine.is_gone || matches!(machine.state(), State::Running | State::Draining)
        };
        let members = self.members();
        let knows_all = newest_map(&self.machines).is_some_and(|map| {
            let active = map.members.keys().filter(|&&node| !map.is_draining(node));
            active.count() == members
        });
        self.machines.iter().all(is_well)
            && self.proposals.len() == 0
            && knows_all
            && self.is_in_place()
    }
}
