//! Whether the replicas on this node have caught up after a start, and with their leaders, as they must before another node is stopped.

use super::Admin;
use crate::ring::driver::RequestGroup;
use crate::ring::driver::response::RETRY_TIMEOUT_MS;
use crate::ring::effect::{Outcome, ReadLevel};
use crate::ring::ids::{META, RangeId};
use crate::ring::replica::Replica;
use trilith_store::{Runtime, Storage};

/// The pause before a replica that is missing, or has no leader, is asked again.
const RETRY_MS: u64 = 10;

const STRONG: ReadLevel = ReadLevel::Strong { at_least: 0 };

impl<S: Storage, R: Runtime> Admin<S, R> {
    pub async fn catch_up(&self) {
        let is_behind = |range: &Replica| {
            let can_lead = range.votes_alone() && !range.state().void && !range.has_ended();
            can_lead && !range.may_read_alone() && !range.is_stranded()
        };
        // Elections and the first map would otherwise wait for ticks, which is most of the time that a start takes.
        self.shards.check_store();
        self.logs.solo.tick_ranges();
        (self.env.wait_while(u64::MAX, || self.shards.any(is_behind))).await;
        let founds = || self.shards.leads(META) && self.cluster.map().is_none();
        if founds() {
            self.shards.step(self.shards.shard_of(META), |shard, now| {
                shard.node.propose_founding(now, &mut shard.effects);
            });
            self.env.wait_while(u64::MAX, founds).await;
        }
        // A node that is the whole cluster serves every command from its first request on.
        if let Some(upgrade) = self.upgrade()
            && let Err(error) = self.propose(&upgrade).await
        {
            tracing::warn!(%error, "cannot finalize the cluster upgrade yet");
        }
        (self.shards).step_each(|shard, now| self.logs.solo.acquire(shard, now));
        self.shards.refresh_view();
    }

    pub async fn await_applied(&self, range: RangeId) -> bool {
        let deadline_ms = self.env.now_ms() + RETRY_TIMEOUT_MS;
        while self.logs.read_barrier(range, STRONG).await.is_err() {
            if self.env.is_overdue(deadline_ms) {
                return false;
            }
            self.env.sleep_ms(RETRY_MS).await;
        }
        true
    }

    /// A strong read is the test: it is granted once the replica has applied the commit index of a confirmed leader.
    pub async fn lagging(&self, mut ranges: Vec<RangeId>) -> Vec<RangeId> {
        // An owned range has no other voter, and every acknowledged write is applied.
        ranges.retain(|&range| !self.logs.solo.owns(range) && self.counts_for_quorum(range));
        let group = RequestGroup::default();
        for &range in &ranges {
            self.shards.add_read(&group, range, STRONG);
        }
        let mut outcomes = group.all().await.into_iter();
        ranges.retain(|&range| {
            let is_confirmed = matches!(outcomes.next(), Some(Outcome::Read { .. }));
            !is_confirmed || self.shards.is(range, |replica| replica.state().amnesiac)
        });
        ranges
    }

    /// Learners do not count, as a move may take hours or be paused. Nor does a replica that was moved away while this
    /// node was down: no leader will ever answer it.
    fn counts_for_quorum(&self, range: RangeId) -> bool {
        let is_wanted =
            (self.cluster.map()).is_none_or(|map| map.wanted(range).0.contains(&self.env.id));
        self.shards.is(range, |replica| {
            let mut learners = replica.configuration().learners.iter();
            let is_learner = learners.any(|learner| learner.node == self.env.id);
            !is_learner && (is_wanted || replica.leader().is_some())
        })
    }
}
