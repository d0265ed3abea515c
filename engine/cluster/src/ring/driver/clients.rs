//! Submits clients' requests to the shards, and waits for their outcomes.

use std::sync::Arc;

use super::inner::Inner;
use super::requests::{Round, Waiter};
use super::riders::Riders;
use super::shard::Shard;
use super::view::Consistency;
use crate::ring::effect::{Input, Now, Outcome, ReadLevel};
use crate::ring::ids::{NodeId, RangeId, RequestId, Term};
use crate::ring::node::NodeInput;
use trilith_redis::command::Command;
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
}

impl Op<'_> {
    /// A write of the node's own.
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

impl<S: Storage, R: Runtime> Shard<S, R> {
    /// Submits a command. False if another node has to read it.
    pub(super) fn submit(
        &mut self,
        now: Now,
        op: &Op<'_>,
        how: Consistency,
        place: usize,
        round: &Arc<Round>,
    ) -> bool {
        let is_write = op.kind == Kind::Write;
        let range = op.range;
        if !is_write && (op.hint.is_some() || self.node.range(range).is_none()) {
            return false;
        }
        if let Some(lane) = self.lanes.get_mut(&range)
            && op.tries == 0
        {
            lane.writes += u64::from(is_write);
            lane.reads += u64::from(op.kind == Kind::Read);
        }
        let request = self.waiting.add(Waiter {
            round: Arc::clone(round),
            place,
            until_ms: now.monotonic_ms + PATIENCE_MS,
            at_last: if is_write {
                Outcome::Unknown
            } else {
                Outcome::NotLeader(None)
            },
        });
        let input = match op.kind {
            Kind::Write => NodeInput::Write {
                request,
                range,
                payload: op.payload.clone(),
                at_least: how.w,
            },
            Kind::Read => NodeInput::Read {
                request,
                range,
                level: how.level(),
            },
            Kind::Elapse => NodeInput::Range(range, Input::Elapse { request }),
        };
        self.step(now, input);
        true
    }
}

impl<S: Storage, R: Runtime> Inner<S, R> {
    /// Runs commands, and returns the outcome of each. Those of one range take effect in their order.
    pub(super) async fn ask(
        self: &Arc<Self>,
        ops: &mut [Op<'_>],
        how: Consistency,
    ) -> Vec<Outcome> {
        let mut outcomes: Vec<Option<Outcome>> = vec![None; ops.len()];
        let _passes = if ops.iter().any(|op| op.kind != Kind::Read) {
            Some(self.pass_gate().await)
        } else {
            None
        };
        let mut riders = ops.iter().any(|op| op.rides).then(Riders::new);
        // The local path stores one replica, which is too few if more are asked for. Its writes would overtake riders.
        let appended = (how.w <= 1 && riders.is_none())
            .then(|| self.append_local(ops, &mut outcomes))
            .flatten();
        let is_appended = |&place: &usize| appended.as_ref().is_some_and(|all| all.has(place));
        let rest: Vec<usize> = (0..ops.len())
            .filter(|place| !is_appended(place) && outcomes[*place].is_none())
            .collect();
        let round = self.hand_in(ops, &rest, how, riders.as_mut()).await;
        if let Some(appended) = appended {
            self.finish_appended(appended, &mut outcomes).await;
        }
        for (place, outcome) in rest.into_iter().zip(round.all().await) {
            outcomes[place] = Some(outcome);
        }
        if let Some(riders) = riders {
            Box::pin(self.finish_riders(riders, ops, &mut outcomes)).await;
        }
        let outcomes = outcomes.into_iter();
        outcomes
            .map(|outcome| outcome.unwrap_or(Outcome::Unknown))
            .collect()
    }

    /// Submits the operations at `places`, to the shards and to other nodes.
    async fn hand_in(
        self: &Arc<Self>,
        ops: &[Op<'_>],
        places: &[usize],
        how: Consistency,
        mut riders: Option<&mut Riders<S, R>>,
    ) -> Arc<Round> {
        let round = Round::new(places.len());
        if places.is_empty() {
            return round;
        }
        let mut elsewhere = Vec::new();
        for shard in 0..self.shards.len() {
            let ops = places.iter().map(|&place| &ops[place]).enumerate();
            let mut its = ops
                .filter(|(_, op)| self.shard_of(op.range) == shard)
                .peekable();
            if its.peek().is_none() {
                continue;
            }
            self.gather(shard, |shard, now| {
                elsewhere.extend(its.filter(|&(place, op)| match &mut riders {
                    Some(riders) => {
                        !riders.submit(shard, now, (places[place], op), how, (place, &round))
                    }
                    None => !shard.submit(now, op, how, place, &round),
                }));
            });
        }
        for (place, op) in elsewhere {
            self.read_elsewhere(op, how.level(), place, &round);
        }
        self.carry_out_gathered().await;
        round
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
        led.sort_unstable();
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
