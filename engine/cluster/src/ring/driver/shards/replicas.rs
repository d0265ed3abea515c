//! Questions about the replicas on this node. Each locks the shards that it needs.

use super::Shards;
use crate::ring::ids::{META, NodeId, RangeId, Term};
use crate::ring::replica::Replica;
use trilith_redis::Mode;
use trilith_store::sorted::sort_cold;
use trilith_store::{Runtime, Storage};

impl<S: Storage, R: Runtime> Shards<S, R> {
    /// Inspects the replica of a range, if there is one here.
    pub fn inspect<O>(&self, range: RangeId, inspect: impl FnOnce(&Replica) -> O) -> Option<O> {
        self.lock(range).node.range(range).map(inspect)
    }

    /// Whether a range has a replica here that meets a condition.
    pub fn is(&self, range: RangeId, condition: impl FnOnce(&Replica) -> bool) -> bool {
        self.inspect(range, condition) == Some(true)
    }

    pub fn any(&self, condition: impl Fn(&Replica) -> bool) -> bool {
        self.each().any(|shard| shard.node.ranges().any(&condition))
    }

    /// The ranges whose replicas meet a condition, in order.
    pub fn select(&self, condition: &dyn Fn(&Replica) -> bool) -> Vec<RangeId> {
        let mut ranges = Vec::new();
        for shard in self.each() {
            let selected = shard.node.ranges().filter(|replica| condition(replica));
            ranges.extend(selected.map(Replica::id));
        }
        sort_cold(&mut ranges, Ord::cmp);
        ranges
    }

    pub fn is_here(&self, range: RangeId) -> bool {
        self.is(range, |_| true)
    }

    pub fn leader_of(&self, range: RangeId) -> Option<NodeId> {
        self.lock(range).node.leader_of(range)
    }

    pub fn leads(&self, range: RangeId) -> bool {
        self.leader_of(range) == Some(self.env.id)
    }

    /// The term of a range, if it is led here.
    pub fn term_as_leader(&self, range: RangeId) -> Option<Term> {
        self.inspect(range, |replica| replica.is_leader().then(|| replica.term()))?
    }

    /// The ranges of keys that are led here, in order.
    pub fn led(&self) -> Vec<RangeId> {
        self.select(&|replica| replica.is_leader() && replica.id() != META)
    }

    /// The ranges that commands about all keys read on this node.
    pub fn served(&self) -> Vec<RangeId> {
        match self.env.mode {
            Mode::Cluster => self.led(),
            Mode::Standalone => vec![0],
        }
    }

    /// Identifies the state of a replica here. `None` if there is none, or while it is being replaced.
    pub fn generation_of(&self, range: RangeId) -> Option<u64> {
        let status = self.env.store.ranges().status(range).ok()?;
        (!status.is_replacing && self.is_here(range)).then_some(status.generation)
    }

    /// Whether a range is led here, and writes have to wait for its clock.
    pub fn doubts_clock(&self, range: RangeId) -> bool {
        self.is(range, |replica| replica.doubts_clock(self.env.now()))
    }
}
