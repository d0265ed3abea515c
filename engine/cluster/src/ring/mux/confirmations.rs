//! Confirms the leadership of many ranges by one exchange with a peer, for the strong reads of cluster mode (rule 5).
//!
//! A heartbeat round costs several steps and messages per range, and a pipeline has about as many ranges as reads. Instead,
//! the leader sends one follower a list of ranges and terms, and the follower names those that it cannot confirm. A read that
//! is not confirmed in time falls back to a heartbeat round, which also detects a lost leadership.

use trilith_store::sorted::{SortedMap, sort_unstable};

use super::packet::{LeadershipClaim, PeerMessage};
use super::{MuxEffect, ReplicaMux};
use crate::ring::Mode;
use crate::ring::effect::{Input, Now, ReadLevel};
use crate::ring::ids::{NodeId, RangeId, RequestId};
use crate::ring::membership::Member;

/// The reads that wait for a peer's confirmation, by peer.
#[derive(Debug, Default)]
pub(super) struct Confirmations(SortedMap<NodeId, PeerReads>);

#[derive(Debug, Default)]
struct PeerReads {
    /// The reads for the next query. A query confirms only reads that arrived before it was sent.
    unsent: Vec<WaitingRead>,
    in_flight: Option<Query>,
}

#[derive(Debug)]
struct Query {
    id: RequestId,
    sent_ms: u64,
    reads: Vec<WaitingRead>,
}

#[derive(Debug)]
struct WaitingRead {
    request: RequestId,
    claim: LeadershipClaim,
}

impl ReplicaMux {
    /// Queues a read for the next query to a follower, and returns whether it did.
    pub(super) fn share_confirmation(
        &mut self,
        now: Now,
        request: RequestId,
        range: RangeId,
        level: ReadLevel,
    ) -> bool {
        let is_useful = self.map().is_some_and(|map| map.mode == Mode::Cluster);
        let is_allowed = is_useful && self.supports_semantics_v5();
        let Some(replica) = self.replicas.get(&range).filter(|_| is_allowed) else {
            return false;
        };
        let Some(follower) = replica.fastest_confirmer(now, level) else {
            return false;
        };
        let claim = LeadershipClaim {
            range,
            term: replica.term(),
            follower: follower.incarnation,
        };
        let peer = self.confirmations.0.entry(follower.node).or_default();
        peer.unsent.push(WaitingRead { request, claim });
        true
    }

    /// Sends a query to each peer that has waiting reads and no query in flight.
    pub(super) fn send_confirmation_queries(&mut self, now: Now) {
        for (&peer, waiting) in self.confirmations.0.iter_mut() {
            if waiting.unsent.is_empty() || waiting.in_flight.is_some() {
                continue;
            }
            let mut reads = std::mem::take(&mut waiting.unsent);
            sort_unstable(&mut reads, |a, b| a.claim.range.cmp(&b.claim.range));
            let mut claims = Vec::from_iter(reads.iter().map(|read| read.claim));
            claims.dedup();
            let (id, sent_ms) = (self.outbound.next_id(), now.monotonic_ms);
            waiting.in_flight = Some(Query { id, sent_ms, reads });
            let query = PeerMessage::ConfirmLeader {
                request: id,
                claims,
            };
            self.outbox.add(peer, query);
        }
    }

    /// Handles a peer's response to a query. `refused` lists the ranges that it did not confirm.
    pub(super) fn handle_confirmation(
        &mut self,
        now: Now,
        (node, id): (NodeId, RequestId),
        refused: &[RangeId],
        out: &mut Vec<MuxEffect>,
    ) {
        let peer = self.confirmations.0.get_mut(&node);
        let query = peer.and_then(|peer| peer.in_flight.take_if(|query| query.id == id));
        for read in query.into_iter().flat_map(|query| query.reads) {
            let WaitingRead { request, claim } = read;
            let incarnation = claim.follower;
            let input = match refused.contains(&claim.range) {
                true => read.with_heartbeat_round(),
                false => Input::ConfirmedRead {
                    request,
                    term: claim.term,
                    by: Member { node, incarnation },
                },
            };
            self.step_range(now, claim.range, input, out);
        }
    }

    /// Hands the reads that wait for an unresponsive peer to their replicas.
    pub(super) fn expire_confirmations(&mut self, now: Now, out: &mut Vec<MuxEffect>) {
        let (now_ms, timeout_ms) = (now.monotonic_ms, self.options.heartbeat_interval_ms);
        let mut overdue = Vec::new();
        self.confirmations.0.retain(|_, peer| {
            let is_overdue = |query: &mut Query| query.sent_ms + timeout_ms <= now_ms;
            if let Some(query) = peer.in_flight.take_if(is_overdue) {
                overdue.extend(query.reads);
                overdue.append(&mut peer.unsent);
            }
            peer.in_flight.is_some() || !peer.unsent.is_empty()
        });
        for read in overdue {
            self.step_range(now, read.claim.range, read.with_heartbeat_round(), out);
        }
    }
}

impl WaitingRead {
    fn with_heartbeat_round(&self) -> Input {
        Input::Read {
            request: self.request,
            level: ReadLevel::Strong { min_replicas: 0 },
        }
    }
}
