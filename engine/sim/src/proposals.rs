//! Pending changes to a simulated cluster's map. Each is proposed at random nodes until one reports a definite result.

use super::cluster::{Cluster, Controller};
use super::output::Output;
use trilith_cluster::ring::meta::Proposal;
use trilith_store::{ErrorKind, Result};

/// The time after which a proposal without a definite result is retried.
const RETRY_US: u64 = 3_000_000;

struct PendingProposal {
    id: u64,
    proposal: Proposal,
    retry_at_us: u64,
}

#[derive(Default)]
pub(super) struct Proposals {
    pending: Vec<PendingProposal>,
    last_id: u64,
}

impl Proposals {
    /// Queues a proposal. It replaces an equal one, and a change of a setting replaces any earlier one.
    pub(super) fn add(&mut self, proposal: Proposal) {
        self.pending
            .retain(|pending| match (&pending.proposal, &proposal) {
                (Proposal::Quorum(_), Proposal::Quorum(_))
                | (Proposal::ReplaceAfter(_), Proposal::ReplaceAfter(_)) => false,
                (old, new) => old != new,
            });
        self.last_id += 1;
        self.pending.push(PendingProposal {
            id: self.last_id,
            proposal,
            retry_at_us: 0,
        });
    }

    /// Queues a proposal unless an equal one is pending.
    pub(super) fn add_if_absent(&mut self, proposal: Proposal) {
        if self.pending.iter().all(|old| old.proposal != proposal) {
            self.add(proposal);
        }
    }

    pub(super) fn len(&self) -> usize {
        self.pending.len()
    }

    /// Records a node's response. Returns whether the proposal was accepted, or `None` if it will be retried.
    pub(super) fn complete(&mut self, id: u64, result: Result<(), ErrorKind>) -> Option<bool> {
        let is_accepted = match result {
            Ok(()) => true,
            // The change was made already, or is not possible.
            Err(ErrorKind::Invalid) => false,
            Err(_) => return None,
        };
        self.pending.retain(|pending| pending.id != id);
        Some(is_accepted)
    }
}

impl<C: Controller> Cluster<C> {
    /// Queues a proposal and sends it immediately.
    pub(super) fn propose(&mut self, proposal: Proposal) {
        self.proposals.add(proposal);
        self.send_proposals();
    }

    /// Sends each proposal that is new or due for a retry to a random running node.
    pub(super) fn send_proposals(&mut self) {
        let running = self.indexes(|machine| machine.node.is_some() && !machine.is_paused);
        for position in 0..self.proposals.len() {
            let pending = &mut self.proposals.pending[position];
            if running.is_empty() || pending.retry_at_us > self.now_us {
                continue;
            }
            pending.retry_at_us = self.now_us + RETRY_US;
            let (id, proposal) = (pending.id, pending.proposal.clone());
            let index = running[self.random.index(running.len())];
            self.call(index, |node| async move {
                let result = node.propose(proposal).await;
                Output::Proposed(id, result.map_err(|error| error.kind()))
            });
        }
    }
}
