//! Recreates a range that has no replica left, at an operator's request: without keys or, for the meta range, with the
//! newest map that this node knows.

use std::sync::Arc;

use super::inner::Inner;
use crate::ring::ids::{META, RangeId};
use crate::ring::membership::Member;
use crate::ring::meta::{Map, encode_map};
use crate::ring::store::anew_at;
use trilith_store::{Error, ErrorKind, Result, Runtime, Storage};

/// Map versions that are skipped: the lost nodes may have made some that no other node has heard of.
const VERSIONS_PASSED: u64 = 1000;

/// How long it may take until the range is served, and how often to check.
const PATIENCE_MS: u64 = 10_000;
const LOOK_MS: u64 = 20;

fn failed<T>(kind: ErrorKind, detail: impl Into<String>) -> Result<T> {
    Err(Error::new(kind, "recreating a range", detail))
}

impl<S: Storage, R: Runtime> Inner<S, R> {
    pub(super) async fn begin_anew(self: &Arc<Self>, range: RangeId) -> Result<()> {
        let Some(map) = self.map() else {
            return failed(ErrorKind::Invalid, "this node has no cluster map");
        };
        if range != META && !self.mode.ranges().contains(&range) {
            return failed(ErrorKind::Invalid, "the cluster has no such range");
        }
        let place = self.shard_of(range);
        {
            let shard = self.shards[place].lock();
            if let Some(copy) = shard.node.range(range)
                && !copy.configuration().members().is_empty()
            {
                return failed(
                    ErrorKind::Invalid,
                    "this node still has a replica of the range; recover from it instead",
                );
            }
            let is_clear = |lane: &super::lane::Lane<S, R>| lane.is_clear();
            if !shard.lanes.get(&range).is_none_or(is_clear) {
                let detail = "an old replica is still being removed from this node; try again";
                return failed(ErrorKind::Failed, detail);
            }
        }
        if self.is_led(range) {
            return failed(
                ErrorKind::Invalid,
                "the range has a leader and needs no recovery",
            );
        }
        let now = self.now();
        let me = Member {
            node: self.id,
            incarnation: anew_at(now.wall_ms),
        };
        let first = (range == META).then(|| Map {
            version: map.version.saturating_add(VERSIONS_PASSED),
            ..Map::clone(&map)
        });
        let state = first.as_ref().map(encode_map);
        let begun = self.store.begin_anew(range, me, now.wall_ms, state).await?;
        tracing::warn!(range, "recreated a range that had no replica left");
        self.step(place, |shard, _| {
            shard.add_lane(range, me.incarnation);
            shard.node.restore(begun);
        });
        if let Some(map) = first {
            self.learn_map(&map);
        }
        while !self.leads(range) {
            if self.due_ms() >= now.monotonic_ms + PATIENCE_MS || self.stop_reason().is_some() {
                let detail = "the range was recreated but has no leader yet; check its status";
                return failed(ErrorKind::Unknown, detail);
            }
            self.sleep_ms(LOOK_MS).await;
        }
        Ok(())
    }

    /// Whether another reachable node claims to lead the range.
    fn is_led(&self, range: RangeId) -> bool {
        let view = self.view.load();
        let heard = self.heard.lock();
        let mut led = heard.led();
        led.any(|(led, _, node)| led == range && !view.silent.contains(&node))
    }
}
