//! Dispatches incoming peer messages to the driver's components.

use super::Components;
use crate::ring::effect::Outcome;
use crate::ring::ids::NodeId;
use crate::ring::message::Body;
use crate::ring::meta::ClusterMap;
use crate::ring::mux::{MuxInput, Packet, PeerMessage};
use trilith_redis::command::Paging;
use trilith_store::{Runtime, Storage};

impl<S: Storage, R: Runtime> Components<S, R> {
    /// Processes a packet. The effects of its messages to replicas remain buffered in their shards.
    pub fn receive(&self, packet: Packet) {
        let (from, map_version) = (packet.from, packet.map_version);
        if packet.to != self.env.id || self.env.is_closed() {
            return;
        }
        if !self.cluster.record_packet(from, map_version) && self.reject_if_replaced(from) {
            return;
        }
        let has_failed = self.env.failure().is_some();
        let mut by_shard: Vec<Vec<PeerMessage>> = vec![Vec::new(); self.shards.count()];
        let mut reads = Vec::new();
        for message in packet.messages {
            match message {
                PeerMessage::LedRanges(led) => {
                    if self.cluster.record_led_ranges(from, led) && !has_failed {
                        self.shards.refresh_view_soon();
                    }
                }
                PeerMessage::Health(report) => {
                    let is_current = self.health.witness.record_position(from, &report);
                    if is_current && self.cluster.record_report(from, *report) && !has_failed {
                        self.shards.refresh_view_soon();
                    }
                }
                // A failed node only needs the messages above, to redirect clients.
                _ if has_failed => {}
                PeerMessage::ReadRequest(read) => reads.push((read, Paging::Never)),
                PeerMessage::PagedReadRequest(read) => reads.push((read, Paging::IfLarge)),
                message => {
                    if let Some(message) = self.deliver(from, message) {
                        by_shard[self.shard_for(&message)].push(message);
                    }
                }
            }
        }
        if !reads.is_empty() {
            self.reads.serve(from, reads);
        }
        let has_other_map = !has_failed && self.cluster.map_version() != map_version;
        for (index, messages) in by_shard.into_iter().enumerate() {
            if messages.is_empty() && !(index == 0 && has_other_map) {
                continue;
            }
            // Only the first shard compares map versions.
            let map_version = if index == 0 { map_version } else { u64::MAX };
            let shard_packet = Packet {
                map_version,
                messages,
                ..packet
            };
            self.shards.step_buffered(index, |shard, now| {
                for message in &shard_packet.messages {
                    if let Some(request) = message.forwarded()
                        && let Some(queue) = shard.queues.get_mut(&request.range)
                    {
                        queue.writes += message.forwarded_count();
                    }
                }
                shard.step(now, MuxInput::Packet(shard_packet));
            });
        }
    }

    /// Whether `node` was replaced. If so, the only response is the cluster map, so that `node` stops before its replicas
    /// are destroyed.
    #[cold]
    fn reject_if_replaced(&self, node: NodeId) -> bool {
        let map = self.cluster.map();
        let Some(map) = map.filter(|map| map.replacements.replaced.contains_key(&node)) else {
            return false;
        };
        let map = Box::new(ClusterMap::clone(&map));
        self.cluster.notify(node, PeerMessage::Map(map));
        true
    }

    /// Handles a message for the driver, or returns the message if it is for a shard.
    #[inline]
    fn deliver(&self, from: NodeId, message: PeerMessage) -> Option<PeerMessage> {
        match message {
            PeerMessage::Quota(bytes) => self.cluster.record_quota(from, bytes),
            PeerMessage::LargeTransfer(bytes) => self.cluster.grant_timeout_extension(bytes),
            PeerMessage::Watches { ended, renewed } => {
                self.watches.on_remote_update(from, &ended, &renewed)
            }
            PeerMessage::HostRequest { request, payload } => {
                self.cluster.serve_host_query(from, request, payload)
            }
            PeerMessage::Waiters(waiters) => self.blocking.on_remote_waiters(from, waiters),
            PeerMessage::KeyLock { owner, keys } => {
                self.executor.key_locks.on_remote_lock(owner, keys)
            }
            PeerMessage::Pages(request) => self.pages.serve(from, request),
            PeerMessage::ConfirmLeader { request, claims } => {
                let refused = self.shards.unconfirmed_ranges(&claims);
                (self.cluster).notify(from, PeerMessage::LeaderConfirmed { request, refused });
            }
            PeerMessage::ReadResponse {
                request,
                mut outcome,
            } => {
                // Do not attach a page reader to a duplicate response: dropping that reader would close the paged reply of
                // the original response.
                if let Outcome::Done { reply, .. } = &mut outcome
                    && self.cluster.is_pending(request)
                {
                    self.pages.import(from, reply);
                }
                self.cluster.complete(request, outcome);
            }
            PeerMessage::Map(map)
                if self.cluster.has_different_mode(&map)
                    || self.admin.defer_until_persisted(&map) => {}
            message => return Some(message),
        }
        None
    }

    /// Returns the shard for a message: the shard of its range, or the first shard for a node-level message.
    fn shard_for(&self, message: &PeerMessage) -> usize {
        let range = match message {
            PeerMessage::Replica(message) => {
                if let (0, Body::Append(append)) = (message.range, &message.body) {
                    self.env.store.record_initial_commit(append.commit);
                }
                message.range
            }
            PeerMessage::Request(forwarded)
            | PeerMessage::RequestInTerm { forwarded, .. }
            | PeerMessage::RequestWithDeadline { forwarded, .. } => forwarded.range,
            PeerMessage::StatusQuery(inquiry) => inquiry.range,
            PeerMessage::Probe(range, _) | PeerMessage::ExtendDeadline { range, .. } => *range,
            PeerMessage::Response { request, .. }
            | PeerMessage::Status { request, .. }
            | PeerMessage::LeaderConfirmed { request, .. } => {
                return self.shards.shard_of_request(*request);
            }
            _ => return 0,
        };
        self.shards.shard_of(range)
    }
}
