//! Pending changes of a simulated cluster's map: each is proposed until a node reports its outcome.

use std::sync::Arc;

use super::machine::Machine;
use super::wire::{Gathered, Said, Wire};
use trilith_cluster::ring::meta::Proposal;
use trilith_store::random::Random;
use trilith_store::{ErrorKind, Result, Runtime, Work};

/// Time until a proposal is repeated at another node.
const AGAIN_US: u64 = 3_000_000;

struct Pending {
    serial: u64,
    proposal: Proposal,
    /// When it is proposed again.
    next_us: u64,
}

/// See the module.
#[derive(Default)]
pub(super) struct Proposals {
    pending: Vec<Pending>,
    count: u64,
}

impl Proposals {
    pub(super) fn add(&mut self, proposal: Proposal, now_us: u64) {
        // A new proposal replaces an equal one, and a new quorum the last.
        let is_same = |pending: &Pending| match (&pending.proposal, &proposal) {
            (Proposal::Quorum(_), Proposal::Quorum(_)) => true,
            (one, other) => one == other,
        };
        self.pending.retain(|pending| !is_same(pending));
        self.count += 1;
        self.pending.push(Pending {
            serial: self.count,
            proposal,
            next_us: now_us,
        });
    }

    pub(super) fn len(&self) -> usize {
        self.pending.len()
    }

    pub(super) fn has(&self, proposal: &Proposal) -> bool {
        self.pending
            .iter()
            .any(|pending| pending.proposal == *proposal)
    }

    /// Proposes what is due, each at some running node.
    pub(super) fn propose_due(
        &mut self,
        now_us: u64,
        machines: &[Machine],
        gathered: &Arc<Gathered>,
        random: &mut Random,
    ) {
        let able: Vec<usize> = (machines.iter().enumerate())
            .filter(|(_, machine)| machine.node.is_some() && !machine.is_paused)
            .map(|(place, _)| place)
            .collect();
        if able.is_empty() {
            return;
        }
        let due = |pending: &&mut Pending| pending.next_us <= now_us;
        for pending in self.pending.iter_mut().filter(due) {
            pending.next_us = now_us + AGAIN_US;
            let place = able[random.index(able.len())];
            let machine = &machines[place];
            let Some(node) = machine.node.clone() else {
                continue;
            };
            let wire = Wire::new(gathered, place, machine.life);
            let (serial, proposal) = (pending.serial, pending.proposal.clone());
            machine.process.spawn(Work::Ring, async move {
                let proposed = node.propose(proposal).await;
                let outcome = proposed.map_err(|error| error.kind());
                wire.say(Said::Proposed(serial, outcome));
            });
        }
    }

    /// Takes the outcome of a proposal. Returns whether it was accepted; `None` if it has to be proposed again.
    pub(super) fn answered(&mut self, serial: u64, outcome: Result<(), ErrorKind>) -> Option<bool> {
        let is_taken = match outcome {
            Ok(()) => true,
            // The change was made already, or is not possible.
            Err(ErrorKind::Invalid) => false,
            Err(_) => return None,
        };
        self.pending.retain(|pending| pending.serial != serial);
        Some(is_taken)
    }
}
