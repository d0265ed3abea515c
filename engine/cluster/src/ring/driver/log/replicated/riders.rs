//! Lets the reads of a pipeline [ride](Rider) with its writes to a replicated range, so that a pipeline which alternates
//! between them takes one round.
//!
//! A rider takes effect right after the write before it, as if it were logged. That write's commit shows that its leader
//! still led after the read had arrived, so the read needs no confirmation of its own.

use std::sync::Arc;

use crate::ring::driver::requests::done;
use crate::ring::driver::{Consistency, Env, Kind, Op, Shard};
use crate::ring::effect::{Outcome, ReadLevel};
use crate::ring::ids::RangeId;
use crate::ring::membership::Configuration;
use crate::ring::store::Rider;
use trilith_redis::Mode;
use trilith_redis::command::Reply;
use trilith_store::sorted::SortedSet;
use trilith_store::{Runtime, Storage};

/// The riders of a round, each with the index of its operation.
pub(super) type Riding<S, R> = Vec<(usize, Arc<Rider<S, R>>)>;

/// Whether a range has several replicas, and a commit proves as much as these reads ask for.
pub(super) fn commit_confirms(configuration: &Configuration, how: Consistency) -> bool {
    let quorum = configuration.voters.quorum;
    let needed = match how.level() {
        ReadLevel::Strong { at_least } => quorum.confirm().max(at_least),
        ReadLevel::Configured if configuration.reads_are_strong() => quorum.confirm(),
        ReadLevel::Configured | ReadLevel::Weak => 0,
    };
    !configuration.has_one_member() && !configuration.is_joint() && quorum.commit() >= needed
}

/// Whether reads can ride here. A follower has to learn of commits at once, and find the writes by their receipt.
pub(super) fn are_possible<S: Storage, R: Runtime>(
    shard: &Shard<S, R>,
    range: RangeId,
    how: Consistency,
) -> bool {
    shard.node.range(range).is_some_and(|replica| {
        let configuration = replica.configuration();
        let finds_writes = || {
            shard.env.mode == Mode::Standalone
                && replica.is_current()
                && configuration.writes_survive()
                && configuration.commit_acknowledges(how.w)
        };
        commit_confirms(configuration, how) && (replica.is_leader() || finds_writes())
    })
}

/// Sets the outcomes of the riders, once the writes have theirs. That of a rider is unknown if it has not run, and
/// a later write may have taken effect.
pub(super) async fn finish<S: Storage, R: Runtime>(
    env: &Env<S, R>,
    riding: Riding<S, R>,
    ops: &mut [Op<'_>],
) {
    // The riders after one that has not run may still run, but too early for their turn.
    let mut interrupted = SortedSet::new();
    for (index, rider) in riding {
        let range = ops[index].range;
        let may_be_written = |op: &Op<'_>| {
            (op.range, op.kind) == (range, Kind::Write)
                && matches!(op.outcome, Some(Outcome::Done { .. } | Outcome::Unknown))
        };
        let finished = match interrupted.contains(&range) {
            true => None,
            false => env.store.finish_rider(&rider).await,
        };
        ops[index].outcome = if let Some(read) = finished {
            let reply = read.map_or_else(Reply::from, |(reply, reads)| {
                env.counters.note_reads(reads.hits, reads.misses);
                reply
            });
            Some(done(reply, 0))
        } else {
            interrupted.insert(range);
            (ops[index..].iter().any(may_be_written)).then_some(Outcome::Unknown)
        };
    }
}
