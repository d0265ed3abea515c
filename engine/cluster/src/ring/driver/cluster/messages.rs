//! Messages and requests to the drivers of other nodes. The replicas' messages also pass through here.

use std::sync::Arc;
use std::task::Waker;

use bytes::Bytes;

use super::Cluster;
use super::timeout_extensions::{LARGE_TRANSFER_BYTES, LargeWrite};
use crate::ring::HAS_PEERS;
use crate::ring::driver::requests::{RequestGroup, done_outcome};
use crate::ring::effect::{Outcome, Rejection};
use crate::ring::ids::{NodeId, RequestId};
use crate::ring::mux::{Packet, PeerMessage};
use trilith_redis::command::Reply;
use trilith_store::{Runtime, Storage};

/// The timeout for an ordinary request to another node.
pub const REQUEST_TIMEOUT_MS: u64 = 1_500;
/// A pause before a large write, so that the request to extend timeouts is sent before the value occupies this thread.
const EXTENSION_SEND_DELAY_MS: u64 = 2;

impl<S: Storage, R: Runtime> Cluster<S, R> {
    pub fn send(&self, packet: Packet) {
        if !HAS_PEERS {
            return;
        }
        let messages = || packet.messages.iter();
        let forwarded = messages().map(PeerMessage::forwarded_count).sum();
        if forwarded > 0 {
            self.env.counters.forwards.add(forwarded);
        }
        let largest = messages().map(PeerMessage::data_bytes).max();
        if let Some(bytes @ LARGE_TRANSFER_BYTES..) = largest {
            self.request_timeout_extension(bytes);
        }
        self.env.transport.send(packet);
    }

    /// Sends messages in one packet, so that they arrive in order.
    pub fn send_all(&self, to: NodeId, messages: Vec<PeerMessage>) {
        self.send(Packet {
            from: self.env.id,
            to,
            map_version: self.map_version(),
            messages,
        });
    }

    pub fn notify(&self, to: NodeId, message: PeerMessage) {
        self.send_all(to, vec![message]);
    }

    /// Sends a message to all other members.
    pub fn broadcast(&self, message: &PeerMessage) {
        if !HAS_PEERS {
            return;
        }
        let map = self.map();
        let members = map.iter().flat_map(|map| map.members.keys());
        for &node in members.filter(|&&node| node != self.env.id) {
            self.notify(node, message.clone());
        }
    }

    /// Broadcasts a message that needs semantics version 4, if all members support it.
    pub fn notify_members(&self, message: &PeerMessage) {
        if self.supports_semantics_v4() {
            self.broadcast(message);
        }
    }

    /// Registers a request to another node and returns its ID. On timeout, the request's outcome is `NotLeader`.
    pub fn add_request(&self, group: &RequestGroup, timeout_ms: u64) -> RequestId {
        let deadline_ms = self.env.now_ms() + timeout_ms;
        (self.requests.lock()).add(group, deadline_ms, Outcome::NotLeader(None))
    }

    /// Sends one request to another node, and waits for its outcome.
    pub async fn request(
        &self,
        to: NodeId,
        timeout_ms: u64,
        make_message: impl FnOnce(RequestId) -> PeerMessage,
    ) -> Outcome {
        let group = RequestGroup::default();
        self.notify(to, make_message(self.add_request(&group, timeout_ms)));
        group.wait_one().await
    }

    /// Sends `reply` as the response to another node's request.
    pub fn respond(&self, to: NodeId, request: RequestId, reply: Reply) {
        let outcome = done_outcome(reply, 0);
        self.notify(to, PeerMessage::ReadResponse { request, outcome });
    }

    pub fn is_pending(&self, request: RequestId) -> bool {
        self.requests.lock().contains(request)
    }

    /// Completes a request with another node's response.
    pub fn complete(&self, request: RequestId, outcome: Outcome) {
        let waker = self.requests.lock().complete(request, outcome);
        waker.into_iter().for_each(Waker::wake);
    }

    /// Fails the requests whose deadline is at or before `now_ms`.
    pub fn expire_requests(&self, now_ms: u64) {
        let wakers = self.requests.lock().expire(now_ms, self.env.is_closed());
        wakers.into_iter().for_each(Waker::wake);
    }

    /// Returns the current extension of leaders' and client requests' timeouts.
    pub fn timeout_extension_ms(&self) -> u64 {
        self.extensions.lock().current_ms(self.env.now_ms())
    }

    /// Extends this node's timeouts for a transfer of this size.
    pub fn grant_timeout_extension(&self, bytes: u64) {
        let extension_ms = self.env.options.ring.transfer_ms(bytes);
        self.extensions
            .lock()
            .grant(extension_ms, self.env.now_ms());
        self.invalidate_view();
    }

    /// Extends every member's timeouts.
    fn request_timeout_extension(&self, bytes: usize) {
        self.grant_timeout_extension(bytes as u64);
        self.notify_members(&PeerMessage::LargeTransfer(bytes as u64));
    }

    /// Repeats the timeout extension request for the largest write in progress.
    pub fn renew_timeout_extension(&self) {
        let largest = self.extensions.lock().writes.iter().copied().max();
        if let Some(bytes) = largest {
            self.request_timeout_extension(bytes);
        }
    }

    /// Extends all members' timeouts before a large write is submitted. Returns `None` for small writes and on a single
    /// node.
    pub async fn announce_write(&self, bytes: usize) -> Option<LargeWrite<'_>> {
        if !HAS_PEERS || bytes < LARGE_TRANSFER_BYTES || self.is_single_node() {
            return None;
        }
        self.request_timeout_extension(bytes);
        Box::pin(self.env.sleep_ms(EXTENSION_SEND_DELAY_MS)).await;
        let extensions = &self.extensions;
        extensions.lock().writes.push(bytes);
        Some(LargeWrite { extensions, bytes })
    }

    pub async fn query_hosts(&self, payload: Bytes) -> Vec<Reply> {
        if !HAS_PEERS || !self.supports_semantics_v4() || self.env.stop_reason().is_some() {
            return Vec::new();
        }
        let group = RequestGroup::default();
        let view = Arc::clone(&self.view());
        let members = view.map.iter().flat_map(|map| map.members.keys());
        let others = members.filter(|&&node| node != self.env.id);
        for &to in others.filter(|node| !view.unreachable.contains(node)) {
            let request = self.add_request(&group, REQUEST_TIMEOUT_MS);
            let payload = payload.clone();
            self.notify(to, PeerMessage::HostRequest { request, payload });
        }
        let reply = |outcome| match outcome {
            Outcome::Done { reply, .. } => Some(reply),
            _ => None,
        };
        let outcomes = group.wait_all().await;
        outcomes.into_iter().filter_map(reply).collect()
    }

    pub fn serve_host_query(self: &Arc<Self>, to: NodeId, request: RequestId, payload: Bytes) {
        let Some(service) = self.env.service.get() else {
            let outcome = Outcome::Rejected(Rejection::Busy);
            return self.notify(to, PeerMessage::ReadResponse { request, outcome });
        };
        let (this, reply) = (Arc::clone(self), service.handle_query(payload));
        (self.env).spawn(async move { this.respond(to, request, reply.await) });
    }
}
