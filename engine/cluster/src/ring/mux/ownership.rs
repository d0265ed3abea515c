//! Ranges that the driver owns exclusively: see [`Replica::grant`](crate::ring::replica::Replica::grant).
//!
//! Inputs for an owned range are deferred, and make the multiplexer reclaim the range from the driver.

use super::{MuxEffect, ReplicaMux};
use crate::ring::effect::{Input, Now};
use crate::ring::ids::{META, RangeId};
use crate::ring::replica::{Ownership, Replica};

impl ReplicaMux {
    /// Grants the driver exclusive ownership of a range, if possible.
    pub fn grant(&mut self, now: Now, range: RangeId) -> Option<Ownership> {
        if range == META || self.owned.contains_key(&range) {
            return None;
        }
        let ownership = self.replicas.get_mut(&range)?.grant(now)?;
        self.owned.insert(range, Vec::new());
        Some(ownership)
    }

    /// Takes back ownership of a range, and processes its deferred inputs.
    pub fn reclaim(
        &mut self,
        now: Now,
        range: RangeId,
        ownership: &Ownership,
        out: &mut Vec<MuxEffect>,
    ) {
        let deferred = self.owned.remove(&range);
        if let Some(replica) = self.replicas.get_mut(&range) {
            replica.reclaim(ownership);
        }
        for input in deferred.into_iter().flatten() {
            self.step_range(now, range, input, out);
        }
    }

    /// Whether a range is under exclusive ownership.
    pub fn is_granted(&self, range: RangeId) -> bool {
        self.owned.contains_key(&range)
    }

    /// Returns the input if the replica can process it now. Other inputs for an owned range are deferred or dropped.
    pub(super) fn defer_if_owned(
        &mut self,
        range: RangeId,
        input: Input,
        out: &mut Vec<MuxEffect>,
    ) -> Option<Input> {
        let Some(deferred) = self.owned.get_mut(&range) else {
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
