//! Lets the reads of a pipeline [ride](Rider) with its writes to a replicated range, so that a pipeline which alternates
//! between them takes one round.
//!
//! A rider takes effect right after the write before it, as if it were logged. That write's commit shows that its leader
//! still led after the read had arrived, so the read needs no confirmation of its own.

use std::sync::Arc;

use super::clients::{Kind, Op};
use super::inner::Inner;
use super::shard::Shard;
use super::view::Consistency;
use crate::ring::effect::{Outcome, ReadLevel};
use crate::ring::ids::{LogId, RangeId, RequestId};
use crate::ring::membership::Configuration;
use crate::ring::store::Rider;
use trilith_redis::Mode;
use trilith_redis::command::Reply;
use trilith_store::sorted::SortedSet;
use trilith_store::{Runtime, Storage};

const OVERTAKEN: Reply = Reply::error(
    "TRYAGAIN the leader changed before this read ran, and a later write of the pipeline may have taken effect: try \
     again",
);

/// The riders of a round, each with the index of its operation.
pub(super) type Riding<S, R> = Vec<(usize, Arc<Rider<S, R>>)>;

/// The riders of a batch, each with the number of the write before it.
pub(super) type Unplaced<S, R> = Vec<(u64, Arc<Rider<S, R>>)>;

/// Whether a range has several replicas, and a commit proves as much as these reads ask for.
fn commit_confirms(configuration: &Configuration, how: Consistency) -> bool {
    let quorum = configuration.voters.quorum;
    let needed = match how.level() {
        ReadLevel::Strong { at_least } => quorum.confirm().max(at_least),
        ReadLevel::Configured if configuration.reads_are_strong() => quorum.confirm(),
        ReadLevel::Configured | ReadLevel::Weak => 0,
    };
    !configuration.has_one_member() && !configuration.is_joint() && quorum.commit() >= needed
}

impl<S: Storage, R: Runtime> Shard<S, R> {
    /// Whether a range is led here, and a commit confirms these reads.
    pub(super) fn commit_confirms_reads(&self, range: RangeId, how: Consistency) -> bool {
        (self.node.range(range)).is_some_and(|replica| {
            replica.is_leader() && commit_confirms(replica.configuration(), how)
        })
    }

    /// Whether reads can ride here. A follower has to learn of commits at once, and find the writes by their receipt.
    pub(super) fn takes_riders(&self, range: RangeId, how: Consistency) -> bool {
        self.node.range(range).is_some_and(|replica| {
            let configuration = replica.configuration();
            let finds_writes = || {
                self.store.mode() == Mode::Standalone
                    && replica.is_current()
                    && configuration.writes_survive()
                    && configuration.commit_acknowledges(how.w)
            };
            commit_confirms(configuration, how) && (replica.is_leader() || finds_writes())
        })
    }

    /// Hands a request's riders to their range, now that its first entry is known.
    pub(super) fn place_riders(&mut self, request: RequestId, range: RangeId, first: LogId) {
        if let Some(riders) = self.unplaced.remove(request)
            && let Some(lane) = self.lanes.get_mut(&range)
        {
            let place = |(number, rider)| (first.plus(number), rider);
            lane.riders.extend(riders.into_iter().map(place));
        }
    }
}

impl<S: Storage, R: Runtime> Inner<S, R> {
    /// Sets the outcomes of the riders, once the writes have theirs.
    pub(super) async fn finish_riders(
        &self,
        riding: Riding<S, R>,
        ops: &[Op<'_>],
        outcomes: &mut [Option<Outcome>],
    ) {
        // The riders after one that has not run may still run, but too early for their turn.
        let mut interrupted = SortedSet::new();
        for (index, rider) in riding {
            let range = ops[index].range;
            let may_be_written = |(op, outcome): (&Op<'_>, &Option<Outcome>)| {
                (op.range, op.kind) == (range, Kind::Write)
                    && matches!(outcome, Some(Outcome::Done { .. } | Outcome::Unknown))
            };
            let finished = match interrupted.contains(&range) {
                true => None,
                false => self.store.finish_rider(&rider).await,
            };
            if finished.is_none() {
                interrupted.insert(range);
            }
            let reply = match finished {
                Some(Ok((reply, reads))) => {
                    self.counters.note_reads(reads.hits, reads.misses);
                    reply
                }
                Some(Err(error)) => error.into(),
                None if ops.iter().zip(&*outcomes).skip(index).any(may_be_written) => OVERTAKEN,
                None => continue,
            };
            let at = LogId::default();
            outcomes[index] = Some(Outcome::Done { reply, at });
        }
    }
}
