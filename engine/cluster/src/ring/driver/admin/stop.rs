//! Graceful shutdown: the node transfers leadership, serves requests briefly, and closes its store.

use super::Admin;
use crate::ring::effect::Input;
use crate::ring::health::Condition;
use crate::ring::ids::RangeId;
use crate::ring::membership::Member;
use crate::ring::mux::MuxInput;
use trilith_store::{Runtime, Storage};

/// How long a graceful shutdown waits for other nodes to take over, or for writes to drain.
const SHUTDOWN_TIMEOUT_MS: u64 = 3_000;
/// How often to check whether other nodes have taken over.
const POLL_INTERVAL_MS: u64 = 20;
/// How long a node keeps serving requests after it has transferred leadership.
const LINGER_MS: u64 = 100;

impl<S: Storage, R: Runtime> Admin<S, R> {
    /// Returns the locally led ranges that another voter, reachable and eligible to lead, can take over.
    fn transferable_ranges(&self) -> Vec<RangeId> {
        let view = self.cluster.view();
        let is_eligible = |voter: &Member| {
            let condition = view.conditions.get(&voter.node);
            let is_leader_eligible =
                condition.is_none_or(|condition| condition.is_leader_eligible());
            voter.node != self.env.id
                && !view.unreachable.contains(&voter.node)
                && is_leader_eligible
        };
        self.shards.select(&|replica| {
            let voters = &replica.configuration().voters.members;
            replica.is_leader() && voters.iter().any(is_eligible)
        })
    }

    fn lacks_leader(&self, ranges: &[RangeId]) -> bool {
        (self.shards).any(|replica| replica.leader().is_none() && ranges.contains(&replica.id()))
    }

    pub async fn step_down(&self) {
        let (env, deadline_ms) = (&self.env, self.env.now_ms() + SHUTDOWN_TIMEOUT_MS);
        self.cluster.set_condition(Condition::Stopping);
        self.shards.refresh_view();
        let mut ranges = self.transferable_ranges();
        let led = ranges.clone();
        while !ranges.is_empty() && !env.is_overdue(deadline_ms) {
            for range in ranges {
                self.shards.input(range, Input::Handover { to: None });
            }
            self.env.sleep_ms(POLL_INTERVAL_MS).await;
            ranges = self.transferable_ranges();
        }
        // Decline leadership transfers only from now on, or nodes that stop simultaneously would wait for each other to
        // take over.
        (self.shards).step_each(|shard, now| shard.step(now, MuxInput::Stopping));
        // In-flight requests are redirected to the new leader. If they were dropped, their outcome would be unknown.
        if !led.is_empty() {
            // A leader is deposed when the election begins, which a slow disk may prolong.
            (env.wait_while(deadline_ms, || self.lacks_leader(&led))).await;
            self.env.sleep_ms(LINGER_MS).await;
            // Writes that waited for the leadership transfer have been forwarded by now, and may be slow. Their clients
            // can only be redirected when they send their next request.
            self.await_pending_writes(deadline_ms).await;
            self.env.sleep_ms(LINGER_MS).await;
        }
    }

    /// Waits for the writes that are pending now, but not for later ones: clients that are not redirected never stop
    /// writing.
    async fn await_pending_writes(&self, deadline_ms: u64) {
        let pending = Vec::from_iter(
            self.shards
                .lock_each()
                .map(|shard| shard.requests.pending_write_ids()),
        );
        let is_pending = || {
            let mut shards = self.shards.lock_each().zip(&pending);
            shards.any(|(shard, ids)| ids.iter().any(|&id| shard.requests.contains(id)))
        };
        self.env.wait_while(deadline_ms, is_pending).await;
    }

    /// Waits for a closed node's appended entries to become durable, so that no task waits forever, and then expires all
    /// requests.
    pub async fn drain(&self) {
        (self.env.mode.ranges()).for_each(|range| self.logs.solo.release(range));
        let deadline_ms = self.env.now_ms() + SHUTDOWN_TIMEOUT_MS;
        while !self.shards.all_appends_durable() && self.env.now_ms() < deadline_ms {
            self.env.sleep_ms(5).await;
        }
        self.shards.expire_requests(u64::MAX);
    }
}
