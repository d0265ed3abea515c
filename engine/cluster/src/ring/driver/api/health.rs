//! The host's interface to a node's health checks and peer admission.

use super::Driver;
use crate::ring::driver::{Diagnosis, HostHealth};
use crate::ring::ids::NodeId;
use crate::ring::lineage::{Claim, LastSeenRun, Verdict};
use trilith_store::sorted::SortedMap;
use trilith_store::{Error, Runtime, Storage};

impl<S: Storage, R: Runtime> Driver<S, R> {
    /// Checks the node's health now. The periodic tick also does, but its thread may be blocked in a write.
    pub fn check_health(&self) -> Diagnosis {
        self.parts.health.check()
    }

    /// Sets the host's own health information, which later checks include.
    pub fn set_host_health(&self, health: HostHealth) {
        *self.parts.health.host.lock() = health;
    }

    /// Records that the host has been unresponsive to clients until now. Writes from clients that have disconnected are
    /// dropped.
    pub fn record_outage(&self) {
        self.parts.env.outages.extend(self.parts.env.now_ms());
    }

    /// The storage failure that has stopped the node, if any. The node must then be reopened.
    pub fn failure(&self) -> Option<Error> {
        self.parts.env.failure()
    }

    /// Returns the transient error that currently blocks writes, if any: a full disk, or a WAL repair in progress.
    pub fn transient_error(&self) -> Option<Error> {
        self.parts.env.store.transient_error()
    }

    /// Whether the node has neither failed nor been closed.
    pub fn is_running(&self) -> bool {
        self.parts.env.stop_reason().is_none()
    }

    /// The disk operation that has exceeded the stall timeout, if any.
    pub fn stall(&self) -> Option<Error> {
        self.parts.env.stall.error()
    }

    /// Returns the identity claim that this node sends in a handshake.
    pub fn claim(&self) -> Claim {
        self.parts.health.witness.claim()
    }

    /// Verifies the peer of a new connection, which advertises `address`. The connection must be closed unless each side
    /// admits the other.
    pub fn verify_peer(&self, node: NodeId, address: &str, claim: &Claim) -> Verdict {
        self.parts.health.witness.verify(node, address, claim)
    }

    /// Applies the verdict of a peer that this node has admitted. Verdicts of other peers must be ignored, as they may be
    /// running from copied data directories.
    pub fn apply_verdict(&self, witness: NodeId, verdict: Verdict) {
        if self.parts.health.witness.on_verdict(witness, verdict) {
            self.parts.health.mark_lagging();
        }
    }

    /// Returns the last process seen for each member. The host persists these for the next start.
    pub fn sightings(&self) -> SortedMap<NodeId, LastSeenRun> {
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
