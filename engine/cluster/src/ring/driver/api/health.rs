//! The host's interface to a node's health checks and peer admission.

use super::Driver;
use crate::ring::driver::{Diagnosis, HostHealth};
use crate::ring::ids::NodeId;
use crate::ring::lineage::{AdmissionVerdict, LastSeenRun, LineageClaim};
use trilith_store::sorted::SortedMap;
use trilith_store::{Error, Runtime, Storage};

impl<S: Storage, R: Runtime> Driver<S, R> {
    /// Checks the node's health now. The periodic tick runs the same check, but its thread may be blocked in a write.
    pub fn check_health(&self) -> Diagnosis {
        self.inner.health.check()
    }

    /// Sets the host's own health information, which later checks include.
    pub fn set_host_health(&self, health: HostHealth) {
        *self.inner.health.host.lock() = health;
    }

    /// Records that the server has been unresponsive to clients until now. Writes from clients that have disconnected are
    /// dropped.
    pub fn record_outage(&self) {
        self.inner.env.outages.extend(self.inner.env.now_ms());
    }

    /// The storage failure that has stopped the node, if any. The node must then be reopened.
    pub fn failure(&self) -> Option<Error> {
        self.inner.env.failure()
    }

    /// Returns the transient error that currently blocks writes, if any: a full disk, or a WAL repair in progress.
    pub fn transient_error(&self) -> Option<Error> {
        self.inner.env.store.transient_error()
    }

    /// Whether the node has neither failed nor been closed.
    pub fn is_running(&self) -> bool {
        self.inner.env.stop_reason().is_none()
    }

    /// The disk operation that has exceeded the stall timeout, if any.
    pub fn stall_error(&self) -> Option<Error> {
        self.inner.env.stall.error()
    }

    /// Returns the identity claim that this node sends in a handshake.
    pub fn claim(&self) -> LineageClaim {
        self.inner.health.witness.claim()
    }

    /// Verifies the peer of a new connection, which advertises `address`. The connection must be closed unless each side
    /// admits the other.
    pub fn verify_peer(
        &self,
        node: NodeId,
        address: &str,
        claim: &LineageClaim,
    ) -> AdmissionVerdict {
        self.inner.health.witness.verify(node, address, claim)
    }

    /// Applies a peer's decision on whether to admit this node. Call this only for a peer that this node has admitted: any
    /// other peer may be running from a copied data directory.
    pub fn apply_verdict(&self, witness: NodeId, verdict: AdmissionVerdict) {
        if self.inner.health.witness.on_verdict(witness, verdict) {
            self.inner.health.mark_lagging();
        }
    }

    /// Returns the last process seen for each member. The host persists these for the next start.
    pub fn last_seen_runs(&self) -> SortedMap<NodeId, LastSeenRun> {
        self.inner.health.witness.last_seen_runs()
    }

    /// Whether another member has found this node's data directory to be an older copy.
    pub fn is_rolled_back(&self) -> bool {
        self.inner.health.witness.is_rolled_back()
    }

    /// The peer's rejection that caused this node to stop, if any. The node's process should then exit.
    pub fn fatal_verdict(&self) -> Option<&AdmissionVerdict> {
        self.inner.health.witness.fatal_verdict()
    }
}
