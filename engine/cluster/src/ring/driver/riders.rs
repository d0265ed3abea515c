//! Lets the reads of a pipeline [ride](Rider) with its writes to a replicated range that is led here, so that a pipeline
//! which alternates between them takes one round.
//!
//! A rider takes effect right after the write before it, as if it were logged. That write's commit shows that this node
//! was still the leader after the read had arrived, so the read needs no confirmation of its own.

use std::sync::Arc;

use super::clients::{Kind, Op};
use super::inner::Inner;
use super::requests::Round;
use super::shard::Shard;
use super::view::Consistency;
use crate::ring::effect::{Now, Outcome, ReadLevel};
use crate::ring::ids::{LogId, RangeId};
use crate::ring::store::Rider;
use trilith_redis::command::Reply;
use trilith_store::sorted::SortedMap;
use trilith_store::{Runtime, Storage};

const OVERTAKEN: Reply = Reply::error(
    "TRYAGAIN the leader changed before this read ran, and a later write of the pipeline may have taken effect: try \
     again",
);

/// The outcome of an operation that was not submitted.
const NOT_SUBMITTED: Outcome = Outcome::NotLeader(None);

/// What a range's next read could ride with.
#[derive(Clone, Copy)]
enum Carrier {
    Entry(LogId),
    /// The last write has no entry here.
    None,
    /// A read was left for a later round, so all operations after it are too.
    Closed,
}

/// The riders of a round.
pub(super) struct Riders<S: Storage, R: Runtime> {
    carriers: SortedMap<RangeId, Carrier>,
    /// Each with the index of its operation.
    riding: Vec<(usize, Arc<Rider<S, R>>)>,
}

impl<S: Storage, R: Runtime> Shard<S, R> {
    /// Whether a range with several replicas is led here, and a commit proves as much as these reads ask for.
    pub(super) fn commit_confirms_reads(&self, range: RangeId, how: Consistency) -> bool {
        let Some(replica) = self.node.range(range).filter(|replica| replica.is_leader()) else {
            return false;
        };
        let configuration = replica.configuration();
        let quorum = configuration.voters.quorum;
        let needed = match how.level() {
            ReadLevel::Strong { at_least } => quorum.confirm().max(at_least),
            ReadLevel::Configured if configuration.reads_are_strong() => quorum.confirm(),
            ReadLevel::Configured | ReadLevel::Weak => 0,
        };
        !configuration.has_one_member() && !configuration.is_joint() && quorum.commit() >= needed
    }

    fn last_as_leader(&self, range: RangeId) -> Option<LogId> {
        let replica = self.node.range(range)?;
        replica.is_leader().then(|| replica.last())
    }
}

impl<S: Storage, R: Runtime> Riders<S, R> {
    pub(super) fn new() -> Self {
        Self {
            carriers: SortedMap::new(),
            riding: Vec::new(),
        }
    }

    /// As [`Shard::submit`], for a round with riders. `index` is that of the operation, `place` that of its outcome.
    pub(super) fn submit(
        &mut self,
        shard: &mut Shard<S, R>,
        now: Now,
        (index, op): (usize, &Op<'_>),
        how: Consistency,
        (place, round): (usize, &Arc<Round>),
    ) -> bool {
        let range = op.range;
        let carrier = self.carriers.entry(range).or_insert(Carrier::None);
        if !op.rides && !matches!(carrier, Carrier::Closed) {
            let before = shard.last_as_leader(range);
            let is_submitted = shard.submit(now, op, how, place, round);
            *carrier = match before.zip(shard.last_as_leader(range)) {
                Some((before, last)) if last.index == before.index + 1 => Carrier::Entry(last),
                _ => Carrier::None,
            };
            return is_submitted;
        }
        let takes_riders = shard.commit_confirms_reads(range, how);
        match (*carrier, op.command, shard.lanes.get_mut(&range)) {
            (Carrier::Entry(after), Some(command), Some(lane)) if takes_riders => {
                let rider = Arc::new(Rider::new(after, command.clone(), how.streams));
                lane.riders.push(Arc::clone(&rider));
                lane.reads += 1;
                self.riding.push((index, rider));
            }
            _ => *carrier = Carrier::Closed,
        }
        // The round is not awaited yet, so there is no task to wake.
        round.put(place, NOT_SUBMITTED);
        true
    }
}

impl<S: Storage, R: Runtime> Inner<S, R> {
    /// Sets the outcomes of the riders, once the writes have theirs.
    pub(super) async fn finish_riders(
        &self,
        riders: Riders<S, R>,
        ops: &[Op<'_>],
        outcomes: &mut [Option<Outcome>],
    ) {
        for (index, rider) in riders.riding {
            let may_be_written = |(op, outcome): (&Op<'_>, &Option<Outcome>)| {
                (op.range, op.kind) == (ops[index].range, Kind::Write)
                    && matches!(outcome, Some(Outcome::Done { .. } | Outcome::Unknown))
            };
            let reply = match self.store.finish_rider(&rider).await {
                Some(Ok((reply, reads))) => {
                    self.counters.note_reads(reads.hits, reads.misses);
                    reply
                }
                Some(Err(error)) => error.into(),
                None if ops.iter().zip(&*outcomes).skip(index).any(may_be_written) => OVERTAKEN,
                None => continue,
            };
            let at = rider.after;
            outcomes[index] = Some(Outcome::Done { reply, at });
        }
    }
}
