//! Passes the messages of other nodes to the parts that they are for.

use super::Parts;
use crate::ring::effect::Outcome;
use crate::ring::ids::NodeId;
use crate::ring::message::Body;
use crate::ring::meta::Map;
use crate::ring::node::{NodeInput, Packet, Said};
use trilith_redis::command::Paging;
use trilith_store::{Runtime, Storage};

impl<S: Storage, R: Runtime> Parts<S, R> {
    /// Processes a packet. The effects of its messages to replicas stay gathered in their shards.
    pub fn receive(&self, packet: Packet) {
        let (from, map_version) = (packet.from, packet.map_version);
        if packet.to != self.env.id || self.env.is_closed() {
            return;
        }
        if !self.cluster.note_packet(from, map_version) && self.rejects_replaced(from) {
            return;
        }
        let has_failed = self.env.failure().is_some();
        let mut shares: Vec<Vec<Said>> = vec![Vec::new(); self.shards.count()];
        let mut reads = Vec::new();
        for said in packet.said {
            match said {
                Said::Led(led) => {
                    if self.cluster.note_led(from, led) && !has_failed {
                        self.shards.refresh_view_soon();
                    }
                }
                Said::Health(report) => {
                    let is_current = self.health.witness.observe(from, &report);
                    if is_current && self.cluster.note_report(from, *report) && !has_failed {
                        self.shards.refresh_view_soon();
                    }
                }
                // A node that has failed only needs to know where to redirect clients.
                _ if has_failed => {}
                Said::AskedToRead(asked) => reads.push((asked, Paging::Never)),
                Said::AskedToPage(asked) => reads.push((asked, Paging::IfLarge)),
                said => {
                    if let Some(said) = self.deliver(from, said) {
                        shares[self.shard_for(&said)].push(said);
                    }
                }
            }
        }
        if !reads.is_empty() {
            self.reads.serve(from, reads);
        }
        let has_other_map = !has_failed && self.cluster.map_version() != map_version;
        for (index, said) in shares.into_iter().enumerate() {
            if said.is_empty() && !(index == 0 && has_other_map) {
                continue;
            }
            // Only the first shard compares map versions.
            let map_version = if index == 0 { map_version } else { u64::MAX };
            let share = Packet {
                map_version,
                said,
                ..packet
            };
            self.shards.gather(index, |shard, now| {
                for said in &share.said {
                    if let Some(asked) = said.forwarded()
                        && let Some(lane) = shard.lanes.get_mut(&asked.range)
                    {
                        lane.writes += said.forwarded_count();
                    }
                }
                shard.step(now, NodeInput::Packet(share));
            });
        }
    }

    /// Whether a node was replaced. It is then told only that, so that it stops before its replicas are destroyed.
    #[cold]
    fn rejects_replaced(&self, node: NodeId) -> bool {
        let map = self.cluster.map();
        let Some(map) = map.filter(|map| map.replacements.replaced.contains_key(&node)) else {
            return false;
        };
        self.cluster
            .notify(node, Said::Map(Box::new(Map::clone(&map))));
        true
    }

    /// Handles a message for the driver. Returns one that is for a shard.
    #[inline]
    fn deliver(&self, from: NodeId, said: Said) -> Option<Said> {
        match said {
            Said::Quota(bytes) => self.cluster.note_quota(from, bytes),
            Said::LargeTransfer(bytes) => self.cluster.grant_slack(bytes),
            Said::Watches { ended, renewed } => self.watches.note_remote(from, &ended, &renewed),
            Said::AskedHost { request, payload } => self.cluster.serve_host(from, request, payload),
            Said::Waiting(waiters) => self.blocking.note_waiters(from, waiters),
            Said::Hold { owner, keys } => self.executor.holds.note_remote(owner, keys),
            Said::Pages(asked) => self.pages.serve(from, asked),
            Said::AnsweredRead {
                request,
                mut outcome,
            } => {
                // Dropping the pages of a repeated answer would close those of the first.
                if let Outcome::Done { reply, .. } = &mut outcome
                    && self.cluster.is_pending(request)
                {
                    self.pages.import(from, reply);
                }
                self.cluster.complete(request, outcome);
            }
            Said::Map(map) if self.cluster.is_foreign(&map) || self.admin.must_keep(&map) => {}
            said => return Some(said),
        }
        None
    }

    /// Messages about a range go to that range's shard, and those about the node to the first one.
    fn shard_for(&self, said: &Said) -> usize {
        let shards = &self.shards;
        match said {
            Said::Replica(message) => {
                if let (0, Body::Append(append)) = (message.range, &message.body) {
                    self.env.store.note_commit(append.commit);
                }
                shards.shard_of(message.range)
            }
            Said::Asked(asked) | Said::AskedInTerm { asked, .. } | Said::Request { asked, .. } => {
                shards.shard_of(asked.range)
            }
            Said::Inquiry(inquiry) => shards.shard_of(inquiry.range),
            Said::Probe(range, _) | Said::Extend { range, .. } => shards.shard_of(*range),
            Said::Answered { request, .. } | Said::Status { request, .. } => {
                shards.sender_of(*request)
            }
            _ => 0,
        }
    }
}
