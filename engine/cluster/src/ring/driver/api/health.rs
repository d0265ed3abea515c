//! The part of a node's interface to its host that concerns health, and the admission of other nodes' processes.

use super::Driver;
use crate::ring::driver::{Diagnosis, HostHealth};
use crate::ring::ids::NodeId;
use crate::ring::lineage::{Claim, Sighting, Verdict};
use trilith_store::sorted::SortedMap;
use trilith_store::{Error, Runtime, Storage};

impl<S: Storage, R: Runtime> Driver<S, R> {
    /// Assesses the node's health now. Ticks do so too, but the thread that runs them may hang in a write.
    pub fn check_health(&self) -> Diagnosis {
        self.parts.health.check()
    }

    /// Adds what only the host knows to the next assessments.
    pub fn set_host_health(&self, health: HostHealth) {
        *self.parts.health.host.lock() = health;
    }

    /// Records that the host has left its clients waiting until now. The writes of those that have hung up are dropped.
    pub fn note_outage(&self) {
        self.parts.env.outages.prolong(self.parts.env.now_ms());
    }

    /// The storage failure that has stopped the node, if any. The node must then be reopened.
    pub fn failure(&self) -> Option<Error> {
        self.parts.env.failure()
    }

    /// Why the node takes no writes at present, if the reason may pass by itself: its disk is full, or its log is being
    /// repaired.
    pub fn trouble(&self) -> Option<Error> {
        self.parts.env.store.trouble()
    }

    /// Whether the node has neither failed nor been closed.
    pub fn is_running(&self) -> bool {
        self.parts.env.stop_reason().is_none()
    }

    /// The disk operation that has exceeded the stall timeout, if any.
    pub fn stall(&self) -> Option<Error> {
        self.parts.env.stall.error()
    }

    /// What this node presents to another one when they connect.
    pub fn claim(&self) -> Claim {
        self.parts.health.witness.claim()
    }

    /// Judges the process at the other end of a new connection, which gives `address` as its own. The connection must be
    /// closed unless each side admits the other.
    pub fn judge(&self, node: NodeId, address: &str, claim: &Claim) -> Verdict {
        self.parts.health.witness.judge(node, address, claim)
    }

    /// Acts on the verdict of a node that this one has admitted. That of any other must be ignored: it may be a copy.
    pub fn obey(&self, witness: NodeId, verdict: Verdict) {
        if self.parts.health.witness.obey(witness, verdict) {
            self.parts.health.fall_behind();
        }
    }

    /// The last process that this node has seen of each member. The host stores them for the next start.
    pub fn sightings(&self) -> SortedMap<NodeId, Sighting> {
        self.parts.health.witness.sightings()
    }

    /// Whether a witness has found this node's data directory to be an older copy.
    pub fn is_rolled_back(&self) -> bool {
        self.parts.health.witness.is_rolled_back()
    }

    /// The verdict that has stopped the node, if any. Its process should then exit.
    pub fn expulsion(&self) -> Option<&Verdict> {
        self.parts.health.witness.expulsion()
    }
}
