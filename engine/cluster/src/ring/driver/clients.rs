//! Clients' operations, and single requests to the shards.

use std::sync::Arc;

use super::inner::Inner;
use super::requests::{Round, Waiter};
use super::view::Consistency;
use crate::ring::effect::{Outcome, ReadLevel};
use crate::ring::ids::{NodeId, RangeId, RequestId, Term};
use crate::ring::node::NodeInput;
use trilith_redis::command::Command;
use trilith_store::sorted::sort_cold;
use trilith_store::{Runtime, Storage};

use bytes::Bytes;

/// How long a request that a shard has taken waits at most. Forwarded ones time out earlier.
pub(super) const PATIENCE_MS: u64 = 10_000;

/// How a command is carried out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// It is appended to its range's log.
    Write,
    /// Its range's state is read.
    Read,
    /// Its range's clock is moved forward first, as a key may have expired.
    Elapse,
}

/// A command in progress.
#[derive(Clone, Debug)]
pub(super) struct Op<'a> {
    /// Its index among the replies.
    pub(super) place: usize,
    pub(super) range: RangeId,
    /// `None` if it is the node's own write.
    pub(super) command: Option<&'a Command>,
    /// That of its entry; empty for a read.
    pub(super) payload: Bytes,
    pub(super) kind: Kind,
    /// The range's clock has been moved forward for it.
    pub(super) has_elapsed: bool,
    /// How many attempts have failed.
    pub(super) tries: usize,
    /// The node to ask next.
    pub(super) hint: Option<NodeId>,
    /// Since when its range has had too few reachable replicas.
    pub(super) short_since_ms: Option<u64>,
    /// Whether it takes effect atomically with the next one, where both ranges are under exclusive ownership.
    pub(super) continues: bool,
    /// Whether it is a read that [rides](super::riders) with the write before it in this round.
    pub(super) rides: bool,
    /// Whether it is the node's own removal of expired keys, evicted keys or garbage.
    pub(super) is_upkeep: bool,
}

impl Op<'_> {
    /// A write of the node's own.
    #[inline]
    pub(super) fn own(range: RangeId, payload: Bytes) -> Self {
        Self {
            place: 0,
            range,
            command: None,
            payload,
            kind: Kind::Write,
            has_elapsed: false,
            tries: 0,
            hint: None,
            short_since_ms: None,
            continues: false,
            rides: false,
            is_upkeep: false,
        }
    }
}

impl Consistency {
    /// The level that reads are done at.
    pub(super) fn level(self) -> ReadLevel {
        match self {
            Self { weak: true, .. } => ReadLevel::Weak,
            Self { r: 0, .. } => ReadLevel::Configured,
            Self { r, .. } => ReadLevel::Strong { at_least: r },
        }
    }
}

impl<S: Storage, R: Runtime> Inner<S, R> {
    /// Asks the local replica for an index to read at. [`Outcome::Read`] means that the index is applied.
    pub(super) async fn read_index(self: &Arc<Self>, range: RangeId, level: ReadLevel) -> Outcome {
        let read = |request| NodeInput::Read {
            request,
            range,
            level,
        };
        self.ask_one(range, Outcome::NotLeader(None), read).await
    }

    /// Sends one request to a range, and waits for its outcome.
    pub(super) async fn ask_one(
        self: &Arc<Self>,
        range: RangeId,
        at_last: Outcome,
        input: impl FnOnce(RequestId) -> NodeInput,
    ) -> Outcome {
        self.ask_within(range, PATIENCE_MS, at_last, input).await
    }

    /// The same with a timeout, after which the outcome is `at_last`.
    pub(super) async fn ask_within(
        self: &Arc<Self>,
        range: RangeId,
        timeout_ms: u64,
        at_last: Outcome,
        input: impl FnOnce(RequestId) -> NodeInput,
    ) -> Outcome {
        let round = Round::new(1);
        self.step(self.shard_of(range), |shard, now| {
            let request = shard.waiting.add(Waiter {
                round: Arc::clone(&round),
                place: 0,
                until_ms: now.monotonic_ms.saturating_add(timeout_ms),
                at_last,
            });
            shard.step(now, input(request));
        });
        let outcome = round.all().await.pop();
        outcome.unwrap_or(Outcome::Unknown)
    }

    /// The ranges of keys that are led here, in order.
    pub(super) fn led(&self) -> Vec<RangeId> {
        let mut led = Vec::new();
        for shard in &self.shards {
            let shard = shard.lock();
            let ranges = shard.node.ranges().filter(|range| range.is_leader());
            led.extend(ranges.map(|range| range.id()));
        }
        led.retain(|&range| u16::try_from(range).is_ok());
        sort_cold(&mut led, Ord::cmp);
        led
    }

    /// The term of a range, if it is led here.
    pub(super) fn term_as_leader(&self, range: RangeId) -> Option<Term> {
        let shard = self.shards[self.shard_of(range)].lock();
        let replica = shard.node.range(range)?;
        replica.is_leader().then(|| replica.term())
    }

    /// Whether a range is led here.
    pub(super) fn leads(&self, range: RangeId) -> bool {
        let shard = self.shards[self.shard_of(range)].lock();
        shard.node.leader_of(range) == Some(self.id)
    }
}
