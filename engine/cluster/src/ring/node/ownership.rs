//! Ranges under exclusive ownership of the driver: see [`Replica::grant`](crate::ring::replica::Replica::grant).
//!
//! Inputs that come for one meanwhile are kept back, and the driver is asked to return the ownership.

use super::{Node, NodeEffect};
use crate::ring::effect::{Input, Now};
use crate::ring::ids::{META, RangeId};
use crate::ring::replica::{Ownership, Replica};

impl Node {
    /// Grants exclusive ownership of a range, if that is possible.
    pub fn grant(&mut self, now: Now, range: RangeId) -> Option<Ownership> {
        if range == META || self.local.contains_key(&range) {
            return None;
        }
        let ownership = self.ranges.get_mut(&range)?.grant(now)?;
        self.local.insert(range, Vec::new());
        Some(ownership)
    }

    /// Takes the ownership back, and handles the inputs that were kept back.
    pub fn reclaim(
        &mut self,
        now: Now,
        range: RangeId,
        ownership: &Ownership,
        out: &mut Vec<NodeEffect>,
    ) {
        let kept_back = self.local.remove(&range);
        if let Some(replica) = self.ranges.get_mut(&range) {
            replica.reclaim(ownership);
        }
        for input in kept_back.into_iter().flatten() {
            self.step_range(now, range, input, out);
        }
    }

    /// Whether a range is under exclusive ownership.
    pub fn is_granted(&self, range: RangeId) -> bool {
        self.local.contains_key(&range)
    }

    /// Returns an input that the range may take now. Under exclusive ownership all others are kept back or dropped.
    pub(super) fn keep_back(
        &mut self,
        range: RangeId,
        input: Input,
        out: &mut Vec<NodeEffect>,
    ) -> Option<Input> {
        let Some(kept_back) = self.local.get_mut(&range) else {
            return Some(input);
        };
        match input {
            Input::Read { .. } | Input::Flushed { .. } | Input::ReadOnly(_) | Input::Failed => {
                Some(input)
            }
            // A store that accepts no writes refuses these at once.
            Input::Propose { .. } | Input::Elapse { .. }
                if (self.ranges.get(&range)).is_some_and(Replica::is_read_only) =>
            {
                Some(input)
            }
            // No other node has to hear a heartbeat, and there is no other replica to compare with.
            Input::Tick | Input::Scrub => None,
            input => {
                if kept_back.is_empty() {
                    out.push(NodeEffect::Reclaim(range));
                }
                kept_back.push(input);
                None
            }
        }
    }
}
