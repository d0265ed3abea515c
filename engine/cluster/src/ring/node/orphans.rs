//! Replicas that hear no leader: their range has moved on while they were away, and the members that they know may be
//! gone too. The map names the nodes that hold the range now; these know whether the replica is still a member.

use super::packet::Said;
use super::{Node, NodeEffect};
use crate::ring::effect::{Input, Now};
use crate::ring::ids::{NodeId, RangeId};
use crate::ring::membership::Member;
use crate::ring::message::{Body, Message};

/// How long a map must be known before it counts that it does not list a replica.
const BELIEVED_AFTER_MS: u64 = 10_000;

/// How often an orphan probes.
const PROBE_EVERY_MS: u64 = 1_000;

impl Node {
    /// Asks for replicas that hear no leader whether they are still members.
    pub(super) fn look_after_orphans(&mut self, now: Now) {
        let Some(map) = &self.steering.map else {
            return;
        };
        let learned_ms = *self.steering.learned_ms.get_or_insert(now.monotonic_ms);
        if now.monotonic_ms < self.steering.next_probe_ms {
            return;
        }
        self.steering.next_probe_ms = now.monotonic_ms + PROBE_EVERY_MS;
        let is_old = now.monotonic_ms >= learned_ms + BELIEVED_AFTER_MS;
        for replica in self.ranges.values() {
            if replica.leader().is_some() {
                continue;
            }
            let (holders, _) = map.wanted(replica.id());
            let knows_nobody = replica.configuration().members().is_empty();
            if !knows_nobody && (!is_old || holders.contains(&self.id)) {
                continue;
            }
            for &holder in holders.iter().filter(|&&holder| holder != self.id) {
                let probe = Said::Probe(replica.id(), replica.me());
                self.packets.add(holder, probe);
            }
        }
    }

    /// Handles a probe from a replica of another node. The replica here answers if it knows that the other one was
    /// removed.
    pub(super) fn take_probe(
        &mut self,
        now: Now,
        range: RangeId,
        from: Member,
        out: &mut Vec<NodeEffect>,
    ) {
        let Some(replica) = self.ranges.get(&range) else {
            return;
        };
        let message = Message {
            range,
            from,
            to: replica.me(),
            term: 0,
            body: Body::Probe { passed_on: false },
        };
        self.step_range(now, range, Input::Message(message), out);
    }

    /// The other nodes that hold a range by the map.
    pub(super) fn holders_elsewhere(&self, range: RangeId) -> Vec<NodeId> {
        let holders = self.map().map(|map| map.wanted(range).0);
        let holders = holders.iter().flat_map(|holders| holders.iter().copied());
        holders.filter(|&node| node != self.id).collect()
    }
}
