//! Brings back a range that has lost its quorum, at an operator's request: from the replica on this node or, if none is
//! left anywhere, without keys. The meta range then begins with the newest map that this node knows.

use super::Admin;
use crate::ring::effect::{Input, Outcome, Refusal};
use crate::ring::ids::{META, RangeId};
use crate::ring::membership::Member;
use crate::ring::meta::{Map, Proposal, encode_map};
use crate::ring::store::anew_at;
use trilith_store::{Error, ErrorKind, Result, Runtime, Storage};

/// Map versions that are skipped when the meta range is recovered, or recreated: the lost nodes may have made some that
/// no other node has seen.
const SKIPPED_BY_RECOVERY: u64 = 1 << 20;
const SKIPPED_BY_RECREATION: u64 = 1000;

/// How long it may take until a recreated range is served.
const TIMEOUT_MS: u64 = 10_000;

const HAS_LEADER: &str = "the range has a leader and needs no recovery";

impl<S: Storage, R: Runtime> Admin<S, R> {
    pub async fn recover(&self, range: RangeId) -> Result<()> {
        let failed = |kind, detail| Err(Error::new(kind, "recovering a range", detail));
        if !self.shards.is_here(range) {
            return failed(ErrorKind::Invalid, "this node has no replica of the range");
        }
        let recover = |request| Input::Recover { request };
        match self.shards.request(range, Outcome::Unknown, recover).await {
            Outcome::Changed(_) if range == META => {
                self.pass_over_versions().await;
                Ok(())
            }
            Outcome::Changed(_) => Ok(()),
            Outcome::Refused(Refusal::Led) => failed(ErrorKind::Invalid, HAS_LEADER),
            Outcome::Refused(_) | Outcome::NotLeader(_) => failed(
                ErrorKind::Invalid,
                "the replica on this node has no usable data",
            ),
            _ => failed(
                ErrorKind::Unknown,
                "recovery was not confirmed; check the range and try again",
            ),
        }
    }

    /// Proposes the newest known map under a version that no other node can have heard of.
    async fn pass_over_versions(&self) {
        let Some(map) = self.cluster.map() else {
            return;
        };
        let mut map = Map::clone(&map);
        map.version = map.version.saturating_add(SKIPPED_BY_RECOVERY);
        if let Err(error) = self.propose(&Proposal::Found(Box::new(map))).await {
            tracing::warn!(
                %error,
                "cannot advance the version of the recovered cluster map; returning nodes may have a newer one"
            );
        }
    }

    pub async fn begin_anew(&self, range: RangeId) -> Result<()> {
        let failed = |kind, detail| Err(Error::new(kind, "recreating a range", detail));
        let Some(map) = self.cluster.map() else {
            return failed(ErrorKind::Invalid, "this node has no cluster map");
        };
        if range != META && !self.env.mode.ranges().contains(&range) {
            return failed(ErrorKind::Invalid, "the cluster has no such range");
        }
        if (self.shards).is(range, |it| !it.configuration().members().is_empty()) {
            let detail = "this node still has a replica of the range; recover from it instead";
            return failed(ErrorKind::Invalid, detail);
        }
        if (self.shards.lock(range).lanes.get(&range)).is_some_and(|lane| !lane.is_clear()) {
            let detail = "an old replica is still being removed from this node; try again";
            return failed(ErrorKind::Failed, detail);
        }
        if self.cluster.is_led_elsewhere(range) {
            return failed(ErrorKind::Invalid, HAS_LEADER);
        }
        let now = self.env.now();
        let me = Member {
            node: self.env.id,
            incarnation: anew_at(now.wall_ms),
        };
        let first = (range == META).then(|| Map {
            version: map.version.saturating_add(SKIPPED_BY_RECREATION),
            ..Map::clone(&map)
        });
        let state = first.as_ref().map(encode_map);
        let begun = (self.env.store.begin_anew(range, me, now.wall_ms, state)).await?;
        tracing::warn!(range, "recreated a range that had no replica left");
        self.shards.step(self.shards.shard_of(range), |shard, _| {
            shard.add_lane(range, me.incarnation);
            shard.node.restore(begun);
        });
        if let Some(map) = first {
            self.learn_map(&map);
        }
        let (deadline_ms, is_leaderless) =
            (now.monotonic_ms + TIMEOUT_MS, || !self.shards.leads(range));
        if !self.env.wait_while(deadline_ms, is_leaderless).await {
            let detail = "the range was recreated but has no leader yet; check its status";
            return failed(ErrorKind::Unknown, detail);
        }
        Ok(())
    }
}
