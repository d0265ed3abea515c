//! A replica whose disk has stalled (rule 16).
//!
//! The replica hands over its leadership and does not campaign. It rejects no request that could still succeed, because the
//! other nodes' disks may have stalled too. It becomes read-only (`read_only`) only once one of its own appends hangs.

use super::Replica;

/// The state of the node's storage.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct DiskState {
    /// The store rejects writes, as on a full disk.
    pub rejects_writes: bool,
    /// An operation has exceeded the stall timeout.
    pub is_stalled: bool,
    /// The time at which the replica last became read-only.
    pub read_only_since_ms: u64,
}

impl Replica {
    /// Records whether the disk has stalled. The change takes effect at the next tick.
    pub fn set_stalled(&mut self, is_stalled: bool) {
        self.disk.is_stalled = is_stalled && !self.has_mutation(super::Mutation::IgnoreStall);
    }

    /// Whether the disk has stalled, so that another node should serve the reads.
    pub fn is_stalled(&self) -> bool {
        self.disk.is_stalled
    }

    /// Makes the replica read-only or writable, and hands over its leadership, as the state of the disk requires.
    pub(super) fn check_disk(&mut self) {
        let is_hanging =
            self.disk.is_stalled && self.has_append_older_than(self.options.election_timeout_ms);
        self.set_read_only(self.disk.rejects_writes || is_hanging);
        if self.is_read_only || self.disk.is_stalled {
            self.hand_over_if_electable();
        }
    }

    pub(super) fn has_append_older_than(&self, age_ms: u64) -> bool {
        let since_ms = self.appends.outstanding_since_ms();
        since_ms.is_some_and(|since_ms| since_ms + age_ms <= self.now.monotonic_ms)
    }
}
