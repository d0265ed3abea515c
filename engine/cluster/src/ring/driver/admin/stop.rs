//! A planned stop: the node hands over its ranges, answers for a moment longer, and closes its store.

use super::Admin;
use crate::ring::effect::Input;
use crate::ring::health::Condition;
use crate::ring::ids::RangeId;
use crate::ring::membership::Member;
use crate::ring::node::NodeInput;
use trilith_store::{Runtime, Storage};

/// How long a planned stop waits for other nodes to take over.
const LEAVING_MS: u64 = 3_000;
/// How often to check whether other nodes have taken over.
const POLL_MS: u64 = 20;
/// How long a node still answers after it has handed over its ranges.
const LINGERING_MS: u64 = 100;

impl<S: Storage, R: Runtime> Admin<S, R> {
    /// Ranges led here that another reachable and fit voter can take over.
    fn to_hand_over(&self) -> Vec<RangeId> {
        let view = self.cluster.view();
        let is_there = |voter: &Member| {
            let is_fit = view
                .conditions
                .get(&voter.node)
                .is_none_or(|it| it.is_fit());
            voter.node != self.env.id && !view.silent.contains(&voter.node) && is_fit
        };
        self.shards.select(&|replica| {
            replica.is_leader() && replica.configuration().voters.members.iter().any(is_there)
        })
    }

    fn lacks_leader(&self, ranges: &[RangeId]) -> bool {
        (self.shards).any(|replica| replica.leader().is_none() && ranges.contains(&replica.id()))
    }

    pub async fn step_down(&self) {
        let (env, deadline_ms) = (&self.env, self.env.now_ms() + LEAVING_MS);
        self.cluster.set_condition(Condition::Stopping);
        self.shards.refresh_view();
        let mut ranges = self.to_hand_over();
        let led = ranges.clone();
        while !ranges.is_empty() && !env.is_overdue(deadline_ms) {
            for range in ranges {
                self.shards.input(range, Input::Handover { to: None });
            }
            self.env.sleep_ms(POLL_MS).await;
            ranges = self.to_hand_over();
        }
        // Not earlier, or nodes that all stop at once would wait for each other to take over.
        (self.shards).step_each(|shard, now| shard.step(now, NodeInput::Stopping));
        // Requests already on their way are answered with the new leader; if they were dropped, their outcome would be
        // unknown.
        if !led.is_empty() {
            // A leader is deposed when the election begins, which a slow disk may prolong.
            (env.wait_while(deadline_ms, || self.lacks_leader(&led))).await;
            self.env.sleep_ms(LINGERING_MS).await;
            // Writes that waited for the handover have been forwarded by now, and may be slow. Their clients can only be
            // redirected when they send their next request.
            self.await_pending_writes(deadline_ms).await;
            self.env.sleep_ms(LINGERING_MS).await;
        }
    }

    /// Later writes are not waited for: clients that are not redirected never stop sending them.
    async fn await_pending_writes(&self, deadline_ms: u64) {
        let pending = Vec::from_iter(self.shards.each().map(|shard| shard.requests.writes()));
        let is_pending = || {
            let mut shards = self.shards.each().zip(&pending);
            shards.any(|(shard, requests)| requests.iter().any(|&it| shard.requests.has(it)))
        };
        self.env.wait_while(deadline_ms, is_pending).await;
    }

    /// Lets the appended entries of a closed node become durable, so that no task waits in vain, and ends all requests.
    pub async fn drain(&self) {
        (self.env.mode.ranges()).for_each(|range| self.logs.solo.release(range));
        let deadline_ms = self.env.now_ms() + LEAVING_MS;
        while !self.shards.are_idle() && self.env.now_ms() < deadline_ms {
            self.env.sleep_ms(5).await;
        }
        self.shards.expire_requests(u64::MAX);
    }
}
