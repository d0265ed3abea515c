//! Detects orphaned replicas. An orphan has no leader because its range moved while its node was down, and the other members
//! in its configuration may have been removed too. The range's current nodes, found in the cluster map, can confirm a
//! replica's removal.

use super::packet::PeerMessage;
use super::{MuxEffect, ReplicaMux};
use crate::ring::effect::{Input, Now};
use crate::ring::ids::{NodeId, RangeId};
use crate::ring::membership::Member;
use crate::ring::message::{Body, Message};

/// A replica that the cluster map omits is treated as orphaned only once the map is this old.
const MIN_MAP_AGE_MS: u64 = 10_000;

const PROBE_INTERVAL_MS: u64 = 1_000;

impl ReplicaMux {
    /// Sends probes to check whether leaderless replicas are still members of their ranges.
    pub(super) fn probe_for_orphans(&mut self, now: Now) {
        let Some(map) = &self.reconciler.map else {
            return;
        };
        let now_ms = now.monotonic_ms;
        let map_received_ms = *self.reconciler.map_received_ms.get_or_insert(now_ms);
        if now_ms < self.reconciler.next_probe_ms {
            return;
        }
        self.reconciler.next_probe_ms = now_ms + PROBE_INTERVAL_MS;
        let is_map_stable = now_ms >= map_received_ms + MIN_MAP_AGE_MS;
        for replica in self.replicas.values() {
            if replica.leader().is_some() {
                continue;
            }
            let (holders, _) = map.target_placement(replica.id());
            let has_no_members = replica.configuration().members().is_empty();
            if !has_no_members && (!is_map_stable || holders.contains(&self.id)) {
                continue;
            }
            for &holder in holders.iter().filter(|&&holder| holder != self.id) {
                let probe = PeerMessage::Probe(replica.id(), replica.me());
                self.outbox.add(holder, probe);
            }
        }
    }

    /// Handles a membership query from another node's replica. The local replica responds if the sender has been removed.
    pub(super) fn handle_probe(
        &mut self,
        now: Now,
        range: RangeId,
        from: Member,
        out: &mut Vec<MuxEffect>,
    ) {
        let Some(replica) = self.replicas.get(&range) else {
            return;
        };
        let message = Message {
            range,
            from,
            to: replica.me(),
            term: 0,
            body: Body::Probe { forwarded: false },
        };
        self.step_range(now, range, Input::Message(message), out);
    }

    /// The other nodes to which the cluster map assigns a range.
    pub(super) fn remote_replica_nodes(&self, range: RangeId) -> Vec<NodeId> {
        let holders = self.map().map(|map| map.target_placement(range).0);
        let holders = holders.iter().flat_map(|holders| holders.iter().copied());
        holders.filter(|&node| node != self.id).collect()
    }
}
