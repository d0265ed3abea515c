//! Recovers a range that has lost its quorum, at an operator's request: from the local replica or, if no replica remains,
//! as an empty range. The meta range then starts from this node's newest cluster map.

use super::Admin;
use crate::ring::effect::{Input, Outcome, Rejection};
use crate::ring::ids::{META, RangeId};
use crate::ring::membership::Member;
use crate::ring::meta::{ClusterMap, Proposal, encode_map};
use crate::ring::replica::Replica;
use crate::ring::store::recreation_log_id;
use trilith_store::{Error, ErrorKind, Result, Runtime, Storage};

/// Cluster map versions skipped when the meta range is recovered or recreated. The lost nodes may have created versions
/// that no other node has seen.
const RECOVERY_VERSION_GAP: u64 = 1 << 20;
const RECREATION_VERSION_GAP: u64 = 1000;

/// How long to wait for a recreated range to have a leader.
const RECREATE_TIMEOUT_MS: u64 = 10_000;

const HAS_LEADER_MESSAGE: &str = "the range has a leader and needs no recovery";
const NO_DATA_MESSAGE: &str = "the replica on this node has no usable data";
const UNCONFIRMED_MESSAGE: &str = "recovery was not confirmed; check the range and try again";

impl<S: Storage, R: Runtime> Admin<S, R> {
    pub async fn recover(&self, range: RangeId) -> Result<()> {
        let fail = |kind, detail| Err(Error::new(kind, "recovering a range", detail));
        if !self.shards.has_replica(range) {
            return fail(ErrorKind::Invalid, "this node has no replica of the range");
        }
        let recover = |request| Input::Recover { request };
        match self.shards.request(range, Outcome::Unknown, recover).await {
            Outcome::ConfigChanged(_) if range == META => {
                self.bump_map_version().await;
                Ok(())
            }
            Outcome::ConfigChanged(_) => Ok(()),
            Outcome::Rejected(Rejection::HasLeader) => fail(ErrorKind::Invalid, HAS_LEADER_MESSAGE),
            Outcome::Rejected(_) | Outcome::NotLeader(_) => {
                fail(ErrorKind::Invalid, NO_DATA_MESSAGE)
            }
            _ => fail(ErrorKind::Unknown, UNCONFIRMED_MESSAGE),
        }
    }

    /// Proposes the current cluster map with a version higher than any that another node can have.
    async fn bump_map_version(&self) {
        let Some(map) = self.cluster.map() else {
            return;
        };
        let mut map = ClusterMap::clone(&map);
        map.version = map.version.saturating_add(RECOVERY_VERSION_GAP);
        if let Err(error) = self.propose(&Proposal::Bootstrap(Box::new(map))).await {
            tracing::warn!(
                %error,
                "cannot advance the version of the recovered cluster map; returning nodes may have a newer one"
            );
        }
    }

    pub async fn recreate_range(&self, range: RangeId) -> Result<()> {
        let fail = |kind, detail| Err(Error::new(kind, "recreating a range", detail));
        let Some(map) = self.cluster.map() else {
            return fail(ErrorKind::Invalid, "this node has no cluster map");
        };
        if range != META && !self.env.mode.ranges().contains(&range) {
            return fail(ErrorKind::Invalid, "the cluster has no such range");
        }
        let has_members = |replica: &Replica| !replica.configuration().members().is_empty();
        if self.shards.replica_matches(range, has_members) {
            let detail = "this node still has a replica of the range; recover from it instead";
            return fail(ErrorKind::Invalid, detail);
        }
        if (self.shards.lock(range).queues.get(&range)).is_some_and(|queue| !queue.is_idle()) {
            let detail = "an old replica is still being removed from this node; try again";
            return fail(ErrorKind::Failed, detail);
        }
        if self.cluster.is_led_elsewhere(range) {
            return fail(ErrorKind::Invalid, HAS_LEADER_MESSAGE);
        }
        let now = self.env.now();
        let me = Member {
            node: self.env.id,
            incarnation: recreation_log_id(now.wall_ms),
        };
        let initial_map = (range == META).then(|| ClusterMap {
            version: map.version.saturating_add(RECREATION_VERSION_GAP),
            ..ClusterMap::clone(&map)
        });
        let state = initial_map.as_ref().map(encode_map);
        let restored = (self.env.store.recreate(range, me, now.wall_ms, state)).await?;
        tracing::warn!(range, "recreated a range that had no replica left");
        self.shards.step(self.shards.shard_of(range), |shard, _| {
            shard.add_queue(range, me.incarnation);
            shard.mux.restore(restored);
        });
        if let Some(map) = initial_map {
            self.adopt_map(&map);
        }
        let deadline_ms = now.monotonic_ms + RECREATE_TIMEOUT_MS;
        let is_leaderless = || !self.shards.leads(range);
        if !self.env.wait_while(deadline_ms, is_leaderless).await {
            let detail = "the range was recreated but has no leader yet; check its status";
            return fail(ErrorKind::Unknown, detail);
        }
        Ok(())
    }
}
