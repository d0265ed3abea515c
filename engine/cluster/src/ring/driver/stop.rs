//! A planned stop: the node hands over its ranges, answers for a moment longer, and closes its store.

use std::sync::Arc;

use super::inner::Inner;
use crate::ring::ids::RangeId;
use crate::ring::membership::Member;
use crate::ring::node::NodeInput;
use crate::ring::replica::Replica;
use trilith_store::{Result, Runtime, Storage};

/// How long a planned stop waits for other nodes to take over.
const LEAVING_MS: u64 = 3_000;
/// How often to check whether other nodes have taken over.
const LOOK_MS: u64 = 20;
/// How long a node still answers after it has handed over its ranges.
const LINGERING_MS: u64 = 100;

impl<S: Storage, R: Runtime> Inner<S, R> {
    /// Ranges led here that another reachable voter can take over.
    fn to_hand_over(&self) -> Vec<RangeId> {
        let view = self.view.load();
        let is_there = |voter: &Member| voter.node != self.id && !view.silent.contains(&voter.node);
        let can_go = |range: &&Replica| {
            let voters = &range.configuration().voters.members;
            range.is_leader() && voters.iter().any(is_there)
        };
        let mut ranges = Vec::new();
        for shard in &self.shards {
            let shard = shard.lock();
            ranges.extend(shard.node.ranges().filter(can_go).map(|range| range.id()));
        }
        ranges
    }

    fn lacks_leader(&self, ranges: &[RangeId]) -> bool {
        let lacks = |range: &Replica| range.leader().is_none() && ranges.contains(&range.id());
        self.shards
            .iter()
            .any(|shard| shard.lock().node.ranges().any(lacks))
    }

    pub(super) async fn step_down(self: &Arc<Self>) {
        let began_ms = self.now_ms();
        let is_late = || self.now_ms() >= began_ms + LEAVING_MS;
        let mut ranges = self.to_hand_over();
        let led = ranges.clone();
        while !ranges.is_empty() && !is_late() && self.stop_reason().is_none() {
            for range in ranges {
                self.hand_over(range, None);
            }
            self.sleep_ms(LOOK_MS).await;
            ranges = self.to_hand_over();
        }
        // Not earlier, or nodes that all stop at once would wait for each other to take over.
        for place in 0..self.shards.len() {
            self.step(place, |shard, now| shard.step(now, NodeInput::Stopping));
        }
        // Requests already on their way are answered with the new leader; if they were dropped, their outcome would be
        // unknown.
        if !led.is_empty() {
            // A leader is deposed when the election begins, which a slow disk may prolong.
            while self.lacks_leader(&led) && !is_late() && self.stop_reason().is_none() {
                self.sleep_ms(LOOK_MS).await;
            }
            self.sleep_ms(LINGERING_MS).await;
            // Writes that waited for the handover have been forwarded by now, and may be slow. Their clients can only be
            // redirected when they send their next request.
            self.await_pending_writes(is_late).await;
            self.sleep_ms(LINGERING_MS).await;
        }
    }

    /// Later writes are not waited for: clients that are not redirected never stop sending them.
    async fn await_pending_writes(&self, is_late: impl Fn() -> bool) {
        let shards = self.shards.iter();
        let pending = Vec::from_iter(shards.map(|shard| (shard, shard.lock().waiting.writes())));
        for (shard, requests) in pending {
            for request in requests {
                while shard.lock().waiting.has(request) && !is_late() {
                    self.sleep_ms(LOOK_MS).await;
                }
            }
        }
    }

    pub(super) async fn close(self: &Arc<Self>) -> Result<()> {
        self.step_down().await;
        self.drain_pages().await;
        if self.set_closed() {
            // Appended entries still become durable, so that no task waits in vain.
            self.reclaim_all();
            let began_ms = self.now_ms();
            let is_idle = || {
                let are_idle = self.shards.iter().all(|shard| shard.lock().is_idle());
                are_idle && self.local.is_empty()
            };
            while !is_idle() && self.now_ms() < began_ms + LEAVING_MS {
                self.sleep_ms(5).await;
            }
            let mut wakers = Vec::new();
            for shard in &self.shards {
                shard.lock().waiting.give_up(&mut wakers);
            }
            wakers.into_iter().for_each(|waker| waker.wake());
            self.forget_remote();
        }
        self.store.close().await
    }
}
