//! Queries on the local replicas. Each locks the shards that it needs.

use super::Shards;
use crate::ring::ids::{META, NodeId, RangeId, Term};
use crate::ring::mux::LeadershipClaim;
use crate::ring::replica::Replica;
use trilith_redis::Mode;
use trilith_store::sorted::sort_cold;
use trilith_store::{Runtime, Storage};

impl<S: Storage, R: Runtime> Shards<S, R> {
    /// Inspects the local replica of a range, if there is one.
    pub fn inspect<O>(&self, range: RangeId, inspect: impl FnOnce(&Replica) -> O) -> Option<O> {
        self.lock(range).mux.replica(range).map(inspect)
    }

    /// Whether a range has a local replica that passes `test`.
    pub fn replica_matches(&self, range: RangeId, test: impl FnOnce(&Replica) -> bool) -> bool {
        self.inspect(range, test) == Some(true)
    }

    pub fn any(&self, test: impl Fn(&Replica) -> bool) -> bool {
        self.lock_each()
            .any(|shard| shard.mux.replicas().any(&test))
    }

    /// The ranges whose replicas pass `test`, in order.
    pub fn select(&self, test: &dyn Fn(&Replica) -> bool) -> Vec<RangeId> {
        let mut ranges = Vec::new();
        for shard in self.lock_each() {
            let selected = shard.mux.replicas().filter(|replica| test(replica));
            ranges.extend(selected.map(Replica::id));
        }
        sort_cold(&mut ranges, Ord::cmp);
        ranges
    }

    /// The ranges in which the local replica cannot confirm another node's claim to lead.
    pub fn unconfirmed_ranges(&self, claims: &[LeadershipClaim]) -> Vec<RangeId> {
        let is_unconfirmed = |claim: &&LeadershipClaim| {
            let confirms = |replica: &Replica| replica.confirms_term(claim.term, claim.follower);
            !self.replica_matches(claim.range, confirms)
        };
        let unconfirmed = claims.iter().filter(is_unconfirmed);
        unconfirmed.map(|claim| claim.range).collect()
    }

    pub fn has_replica(&self, range: RangeId) -> bool {
        self.replica_matches(range, |_| true)
    }

    pub fn leader_of(&self, range: RangeId) -> Option<NodeId> {
        self.lock(range).mux.leader_of(range)
    }

    pub fn leads(&self, range: RangeId) -> bool {
        self.leader_of(range) == Some(self.env.id)
    }

    /// The term of a range, if this node leads it.
    pub fn term_as_leader(&self, range: RangeId) -> Option<Term> {
        self.inspect(range, |replica| replica.is_leader().then(|| replica.term()))?
    }

    /// The data ranges that this node leads, in order.
    pub fn led_ranges(&self) -> Vec<RangeId> {
        self.select(&|replica| replica.is_leader() && replica.id() != META)
    }

    /// The ranges that keyspace-wide commands read on this node.
    pub fn served_ranges(&self) -> Vec<RangeId> {
        match self.env.mode {
            Mode::Cluster => self.led_ranges(),
            Mode::Standalone => vec![0],
        }
    }

    /// The generation of a local replica's state. `None` if there is no replica, or while its state is being replaced.
    pub fn generation_of(&self, range: RangeId) -> Option<u64> {
        let status = self.env.store.ranges().status(range).ok()?;
        (!status.is_replacing && self.has_replica(range)).then_some(status.generation)
    }

    /// Whether this node leads a range, and writes must wait because the range's clock is uncertain.
    pub fn is_clock_uncertain(&self, range: RangeId) -> bool {
        self.replica_matches(range, |replica| replica.is_clock_uncertain(self.env.now()))
    }
}
