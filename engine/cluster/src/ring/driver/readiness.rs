//! Whether the replicas on this node have caught up with their leaders, as they must before another node is stopped.

use std::sync::Arc;

use super::clients::PATIENCE_MS;
use super::inner::Inner;
use super::requests::{Round, Waiter};
use crate::ring::effect::{Outcome, ReadLevel};
use crate::ring::ids::RangeId;
use crate::ring::node::NodeInput;
use trilith_store::{Runtime, Storage};

/// The pause before a replica that is missing, or has no leader, is asked again.
const RETRY_MS: u64 = 10;

impl<S: Storage, R: Runtime> Inner<S, R> {
    pub(super) async fn await_applied(self: &Arc<Self>, range: RangeId) -> bool {
        let deadline_ms = self.now_ms() + super::execute::RETRY_TIMEOUT_MS;
        let level = ReadLevel::Strong { at_least: 0 };
        while !self.is_readable(range, level).await {
            if self.due_ms() >= deadline_ms || self.stop_reason().is_some() {
                return false;
            }
            self.sleep_ms(RETRY_MS).await;
        }
        true
    }

    /// A strong read is the test: it is granted once the replica has applied the commit index of a confirmed leader.
    pub(super) async fn lagging(self: &Arc<Self>, mut ranges: Vec<RangeId>) -> Vec<RangeId> {
        // A range under exclusive ownership has no other voter, and every acknowledged write is applied.
        ranges.retain(|&range| self.local.turn(range).is_none() && self.counts_for_quorum(range));
        let round = Round::new(ranges.len());
        for (place, &range) in ranges.iter().enumerate() {
            self.step(self.shard_of(range), |shard, now| {
                let request = shard.waiting.add(Waiter {
                    round: Arc::clone(&round),
                    place,
                    until_ms: now.monotonic_ms + PATIENCE_MS,
                    at_last: Outcome::NotLeader(None),
                });
                let read = NodeInput::Read {
                    request,
                    range,
                    level: ReadLevel::Strong { at_least: 0 },
                };
                shard.step(now, read);
            });
        }
        let outcomes = ranges.into_iter().zip(round.all().await);
        outcomes
            .filter(|(_, outcome)| !matches!(outcome, Outcome::Read { .. }))
            .map(|(range, _)| range)
            .collect()
    }

    /// Learners do not count, as a move may take hours or be paused. Nor does a replica that was moved away while this
    /// node was down: no leader will ever answer it.
    fn counts_for_quorum(&self, range: RangeId) -> bool {
        let is_wanted = (self.map()).is_none_or(|map| map.wanted(range).0.contains(&self.id));
        let shard = self.shards[self.shard_of(range)].lock();
        shard.node.range(range).is_some_and(|replica| {
            let mut learners = replica.configuration().learners.iter();
            let is_learner = learners.any(|learner| learner.node == self.id);
            !is_learner && (is_wanted || replica.leader().is_some())
        })
    }
}
