//! Owned ranges, whose logs the driver appends to directly: see [`Replica::grant`](crate::ring::replica::Replica::grant).
//!
//! An input that needs such a range's log is deferred, and the multiplexer requests the ownership back from the driver.

use super::{MuxEffect, ReplicaMux};
use crate::ring::effect::{Input, Now};
use crate::ring::ids::{META, RangeId};
use crate::ring::replica::{Ownership, Replica};

impl ReplicaMux {
    /// Grants the driver ownership of a single-replica range's log, if possible.
    pub fn grant_log_ownership(&mut self, now: Now, range: RangeId) -> Option<Ownership> {
        if range == META || self.raft_bypassed.contains_key(&range) {
            return None;
        }
        let ownership = self.replicas.get_mut(&range)?.grant(now)?;
        self.raft_bypassed.insert(range, Vec::new());
        Some(ownership)
    }

    /// Takes ownership of a range's log back from the driver, and processes the range's deferred inputs.
    pub fn reclaim_log_ownership(
        &mut self,
        now: Now,
        range: RangeId,
        ownership: &Ownership,
        out: &mut Vec<MuxEffect>,
    ) {
        let deferred = self.raft_bypassed.remove(&range);
        if let Some(replica) = self.replicas.get_mut(&range) {
            replica.reclaim(ownership);
        }
        for input in deferred.into_iter().flatten() {
            self.step_range(now, range, input, out);
        }
    }

    /// Whether a range is currently owned, so that the driver bypasses Raft for it.
    pub fn is_raft_bypassed(&self, range: RangeId) -> bool {
        self.raft_bypassed.contains_key(&range)
    }

    /// Returns the input if the replica can process it now. While the range is owned, other inputs are deferred or dropped.
    pub(super) fn defer_if_raft_bypassed(
        &mut self,
        range: RangeId,
        input: Input,
        out: &mut Vec<MuxEffect>,
    ) -> Option<Input> {
        let Some(deferred) = self.raft_bypassed.get_mut(&range) else {
            return Some(input);
        };
        match input {
            Input::Read { .. } | Input::Flushed { .. } | Input::ReadOnly(_) | Input::Failed => {
                Some(input)
            }
            // A read-only replica rejects these immediately.
            Input::Propose { .. } | Input::AdvanceClock { .. }
                if (self.replicas.get(&range)).is_some_and(Replica::is_read_only) =>
            {
                Some(input)
            }
            // A sole replica needs no heartbeats, and has no other replica to scrub against.
            Input::Tick | Input::Scrub => None,
            input => {
                if deferred.is_empty() {
                    out.push(MuxEffect::Reclaim(range));
                }
                deferred.push(input);
                None
            }
        }
    }
}
