//! Messages and requests to the drivers of other nodes. Those of replicas pass through here too.

use std::sync::Arc;
use std::task::Waker;

use bytes::Bytes;

use super::Cluster;
use super::slack::{LARGE_BYTES, LargeWrite};
use crate::ring::driver::requests::{RequestGroup, done};
use crate::ring::effect::{Outcome, Refusal};
use crate::ring::ids::{NodeId, RequestId};
use crate::ring::node::{Packet, Said};
use trilith_redis::command::Reply;
use trilith_store::{Runtime, Storage};

/// How long another node has to answer an ordinary request.
pub const REQUEST_TIMEOUT_MS: u64 = 1_500;
/// How long the transport gets to send a request for slack, before this thread becomes busy with the value.
const HEAD_START_MS: u64 = 2;

impl<S: Storage, R: Runtime> Cluster<S, R> {
    pub fn send(&self, packet: Packet) {
        let asked = packet.said.iter().map(Said::forwarded_count).sum();
        if asked > 0 {
            self.env.counters.forwards.add(asked);
        }
        if let Some(bytes @ LARGE_BYTES..) = packet.said.iter().map(Said::data_bytes).max() {
            self.request_slack(bytes);
        }
        self.env.transport.send(packet);
    }

    /// Sends messages in one packet, so that they arrive in order.
    pub fn send_all(&self, to: NodeId, said: Vec<Said>) {
        self.send(Packet {
            from: self.env.id,
            to,
            map_version: self.map_version(),
            said,
        });
    }

    pub fn notify(&self, to: NodeId, said: Said) {
        self.send_all(to, vec![said]);
    }

    /// Sends a message to all other members.
    pub fn broadcast(&self, said: &Said) {
        let map = self.map();
        let members = map.iter().flat_map(|map| map.members.keys());
        for &node in members.filter(|&&node| node != self.env.id) {
            self.notify(node, said.clone());
        }
    }

    /// Broadcasts a message that needs semantics 4, if all members know it.
    pub fn notify_members(&self, said: &Said) {
        if self.is_upgraded() {
            self.broadcast(said);
        }
    }

    /// Numbers a request to another node. Without an answer its outcome is `NotLeader`.
    pub fn add_request(&self, group: &RequestGroup, timeout_ms: u64) -> RequestId {
        let deadline_ms = self.env.now_ms() + timeout_ms;
        (self.requests.lock()).add(group, deadline_ms, Outcome::NotLeader(None))
    }

    /// Sends one request to another node, and waits for its outcome.
    pub async fn request(
        &self,
        to: NodeId,
        timeout_ms: u64,
        said: impl FnOnce(RequestId) -> Said,
    ) -> Outcome {
        let group = RequestGroup::default();
        self.notify(to, said(self.add_request(&group, timeout_ms)));
        group.only().await
    }

    /// Answers another node's request with a reply.
    pub fn respond(&self, to: NodeId, request: RequestId, reply: Reply) {
        let outcome = done(reply, 0);
        self.notify(to, Said::AnsweredRead { request, outcome });
    }

    pub fn is_pending(&self, request: RequestId) -> bool {
        self.requests.lock().has(request)
    }

    /// Completes a request with the answer of another node.
    pub fn complete(&self, request: RequestId, outcome: Outcome) {
        let waker = self.requests.lock().answer(request, outcome);
        waker.into_iter().for_each(Waker::wake);
    }

    /// Ends the requests whose deadline is at most `now_ms`.
    pub fn expire_requests(&self, now_ms: u64) {
        let wakers = self.requests.lock().expire(now_ms, self.env.is_closed());
        wakers.into_iter().for_each(Waker::wake);
    }

    /// How much longer leaders and clients' requests wait at present.
    pub fn slack_ms(&self) -> u64 {
        self.slack.lock().current_ms(self.env.now_ms())
    }

    /// Extends this node's timeouts for a transfer of this size.
    pub fn grant_slack(&self, bytes: u64) {
        let slack_ms = self.env.options.ring.transfer_ms(bytes);
        self.slack.lock().grant(slack_ms, self.env.now_ms());
        self.invalidate_view();
    }

    /// Extends every member's timeouts.
    fn request_slack(&self, bytes: usize) {
        self.grant_slack(bytes as u64);
        self.notify_members(&Said::LargeTransfer(bytes as u64));
    }

    /// Repeats the request for the largest write in progress.
    pub fn renew_slack(&self) {
        let largest = self.slack.lock().writes.iter().copied().max();
        if let Some(bytes) = largest {
            self.request_slack(bytes);
        }
    }

    /// Requests slack for a write of this size that is about to be submitted, if it is large.
    pub async fn announce_write(&self, bytes: usize) -> Option<LargeWrite<'_>> {
        if bytes < LARGE_BYTES || self.is_single_node() {
            return None;
        }
        self.request_slack(bytes);
        Box::pin(self.env.sleep_ms(HEAD_START_MS)).await;
        let slack = &self.slack;
        slack.lock().writes.push(bytes);
        Some(LargeWrite { slack, bytes })
    }

    pub async fn ask_hosts(&self, payload: Bytes) -> Vec<Reply> {
        if !self.is_upgraded() || self.env.stop_reason().is_some() {
            return Vec::new();
        }
        let group = RequestGroup::default();
        let view = Arc::clone(&self.view());
        let members = view.map.iter().flat_map(|map| map.members.keys());
        for &to in members.filter(|&&it| it != self.env.id && !view.silent.contains(&it)) {
            let request = self.add_request(&group, REQUEST_TIMEOUT_MS);
            let payload = payload.clone();
            self.notify(to, Said::AskedHost { request, payload });
        }
        let reply = |outcome| match outcome {
            Outcome::Done { reply, .. } => Some(reply),
            _ => None,
        };
        group.all().await.into_iter().filter_map(reply).collect()
    }

    pub fn serve_host(self: &Arc<Self>, to: NodeId, request: RequestId, payload: Bytes) {
        let Some(service) = self.env.service.get() else {
            let outcome = Outcome::Refused(Refusal::Busy);
            return self.notify(to, Said::AnsweredRead { request, outcome });
        };
        let (this, answer) = (Arc::clone(self), service.answer(payload));
        (self.env).spawn(async move { this.respond(to, request, answer.await) });
    }
}
