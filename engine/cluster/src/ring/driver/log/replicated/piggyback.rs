//! [Piggybacks](PiggybackedRead) a pipeline's reads on its writes to a replicated range, so that a pipeline that alternates
//! between reads and writes takes one replication round trip.
//!
//! A piggybacked read takes effect next to a write of its pipeline, as if it were logged. That write's commit proves that
//! the leader was still leader after the read arrived, so the read needs no separate leadership confirmation.

use std::sync::Arc;

use crate::ring::driver::requests::done_outcome;
use crate::ring::driver::{Consistency, Env, Op, Shard};
use crate::ring::effect::{Outcome, ReadLevel};
use crate::ring::ids::RangeId;
use crate::ring::membership::Configuration;
use crate::ring::store::PiggybackedRead;
use trilith_redis::Mode;
use trilith_redis::command::Reply;
use trilith_store::sorted::SortedSet;
use trilith_store::{Runtime, Storage};

/// The reads that run when the preceding writes are applied, each with the index of its operation.
pub(super) type PiggybackedReads<S, R> = Vec<(usize, Arc<PiggybackedRead<S, R>>)>;

/// Whether a range has several replicas, and a commit confirms leadership as strongly as `consistency` requires.
pub(super) fn commit_confirms_leadership(
    configuration: &Configuration,
    consistency: Consistency,
) -> bool {
    let quorum = configuration.voters.quorum;
    let needed = match consistency.read_level() {
        ReadLevel::Strong { min_replicas } => quorum.confirm_quorum().max(min_replicas),
        ReadLevel::Default if configuration.reads_are_strong() => quorum.confirm_quorum(),
        ReadLevel::Default | ReadLevel::Weak => 0,
    };
    !configuration.has_one_member() && !configuration.is_joint() && quorum.commit_quorum() >= needed
}

/// Whether reads can be piggybacked on this node. A follower must receive commits promptly, and be able to recognise its
/// forwarded writes in the log by their receipt (origin node and request number).
pub(super) fn can_piggyback<S: Storage, R: Runtime>(
    shard: &Shard<S, R>,
    range: RangeId,
    consistency: Consistency,
) -> bool {
    shard.mux.replica(range).is_some_and(|replica| {
        let configuration = replica.configuration();
        let can_find_writes = || {
            shard.env.mode == Mode::Standalone
                && replica.is_up_to_date()
                && configuration.writes_survive_failover()
                && configuration.commit_implies_ack(consistency.w)
        };
        commit_confirms_leadership(configuration, consistency)
            && (replica.is_leader() || can_find_writes())
    })
}

/// Sets the outcomes of piggybacked reads, once the outcomes of the writes are known. A read's outcome is unknown if
/// the read has not run and a later write may have taken effect.
pub(super) async fn finish<S: Storage, R: Runtime>(
    env: &Env<S, R>,
    piggybacked: PiggybackedReads<S, R>,
    ops: &mut [Op<'_>],
) {
    // After a skipped read, later reads of its range may still run, but out of order, so their results are discarded.
    let mut interrupted = SortedSet::new();
    for (index, read) in piggybacked {
        let range = ops[index].range;
        let may_be_written = |op: &Op<'_>| {
            op.range == range
                && op.is_write()
                && matches!(op.outcome, Some(Outcome::Done { .. } | Outcome::Unknown))
        };
        let finished = match interrupted.contains(&range) {
            true => None,
            false => env.store.finish_piggybacked(&read).await,
        };
        ops[index].outcome = if let Some(result) = finished {
            let reply = result.map_or_else(Reply::from, |(reply, reads)| {
                env.counters.record_reads(reads.hits, reads.misses);
                reply
            });
            Some(done_outcome(reply, 0))
        } else {
            interrupted.insert(range);
            (ops[index..].iter().any(may_be_written)).then_some(Outcome::Unknown)
        };
    }
}
