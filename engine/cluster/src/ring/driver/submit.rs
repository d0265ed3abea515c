//! Submits the operations of a round. Those of one range are one request: a batch of writes, or one read index.

use std::sync::Arc;

use super::clients::{Kind, Op, PATIENCE_MS};
use super::inner::Inner;
use super::requests::{Round, Waiter};
use super::riders::Riding;
use super::shard::Shard;
use super::view::Consistency;
use crate::ring::effect::{Input, Now, Outcome};
use crate::ring::ids::{RangeId, RequestId};
use crate::ring::node::NodeInput;
use crate::ring::replica::Replica;
use crate::ring::store::Rider;
use trilith_redis::command::Command;
use trilith_store::sorted::sort_cold_by_key;
use trilith_store::{Runtime, Storage};

/// A batch of a client's writes takes no further one at this size.
const MAX_BATCH_BYTES: usize = 1 << 20;
/// The most writes in a forwarded batch that return values: its replies come back in one message.
const MAX_FORWARDED_VALUES: usize = 8;

/// The requests of a round, in the order of their outcomes.
struct Requests<'a, S: Storage, R: Runtime> {
    round: Arc<Round>,
    /// The indexes of each one's operations.
    all: Vec<&'a [usize]>,
    riding: Riding<S, R>,
    /// Whether they are the first to gather in some shard. Otherwise another task is about to carry out their effects.
    are_first: bool,
}

impl<S: Storage, R: Runtime> Shard<S, R> {
    /// Submits operations on one range, or the first of them. False if another node has to read them.
    fn submit<'a>(
        &mut self,
        now: Now,
        (ops, group): (&[Op<'_>], &'a [usize]),
        how: Consistency,
        requests: &mut Requests<'a, S, R>,
    ) -> bool {
        let first = &ops[group[0]];
        let range = first.range;
        // Every other attempt is made here, in case no other node can be reached.
        let is_slow = |replica: &Replica| {
            replica.is_far_behind() && !how.weak && first.tries.is_multiple_of(2)
        };
        if first.kind != Kind::Write
            && (first.hint.is_some() || self.node.range(range).is_none_or(is_slow))
        {
            return false;
        }
        let request = self.waiting.add(Waiter {
            round: Arc::clone(&requests.round),
            place: requests.round.add(),
            until_ms: now.monotonic_ms + PATIENCE_MS,
            at_last: match first.kind {
                Kind::Write => Outcome::Unknown,
                Kind::Read | Kind::Elapse => Outcome::NotLeader(None),
            },
        });
        let level = how.level();
        let (input, submitted) = match first.kind {
            Kind::Write => self.batch_writes(request, (ops, group), how, &mut requests.riding),
            Kind::Read => (
                NodeInput::Read {
                    request,
                    range,
                    level,
                },
                group,
            ),
            Kind::Elapse => (
                NodeInput::Range(range, Input::Elapse { request }),
                &group[..1],
            ),
        };
        self.count(range, submitted.iter().map(|&index| &ops[index]));
        requests.all.push(submitted);
        self.step(now, input);
        true
    }

    /// The input for the first writes of a group, whose riders it registers.
    fn batch_writes<'a>(
        &mut self,
        request: RequestId,
        (ops, group): (&[Op<'_>], &'a [usize]),
        how: Consistency,
        riding: &mut Riding<S, R>,
    ) -> (NodeInput, &'a [usize]) {
        let range = ops[group[0]].range;
        let (mut payloads, mut riders, mut bytes) =
            (Vec::with_capacity(group.len()), Vec::new(), 0);
        let is_forwarded = !self.node.range(range).is_some_and(Replica::is_leader);
        let mut values = 0;
        for &index in group {
            let op = &ops[index];
            let has_values = |command| is_forwarded && Command::writes_and_returns_values(command);
            values += usize::from(op.kind == Kind::Write && op.command.is_some_and(has_values));
            let is_full = bytes >= MAX_BATCH_BYTES || values > MAX_FORWARDED_VALUES;
            match op.command.filter(|_| op.rides) {
                Some(_) if riders.is_empty() && !self.takes_riders(range, how) => break,
                Some(command) => {
                    let rider = Arc::new(Rider::new(command.clone(), how.streams));
                    riders.push((payloads.len() as u64 - 1, Arc::clone(&rider)));
                    riding.push((index, rider));
                }
                None if op.kind != Kind::Write || (is_full && op.command.is_some()) => {
                    break;
                }
                None => {
                    bytes += op.payload.len();
                    payloads.push(op.payload.clone());
                }
            }
        }
        let (len, has_riders) = (payloads.len() + riders.len(), !riders.is_empty());
        if has_riders {
            self.unplaced.insert(request, riders);
        }
        let input = NodeInput::Write {
            request,
            range,
            payloads,
            at_least: how.w,
            has_riders,
        };
        (input, &group[..len])
    }

    fn count<'a>(&mut self, range: RangeId, ops: impl Iterator<Item = &'a Op<'a>>) {
        if let Some(lane) = self.lanes.get_mut(&range) {
            for op in ops.filter(|op| op.tries == 0) {
                lane.writes += u64::from(op.kind == Kind::Write);
                lane.reads += u64::from(op.kind == Kind::Read);
            }
        }
    }
}

impl<S: Storage, R: Runtime> Inner<S, R> {
    /// Runs operations, and returns the outcome of each; `None` if it has had no effect and may be submitted again at
    /// once. Those of one range take effect in their order.
    pub(super) async fn ask(
        self: &Arc<Self>,
        ops: &mut [Op<'_>],
        how: Consistency,
    ) -> Vec<Option<Outcome>> {
        let mut outcomes: Vec<Option<Outcome>> = vec![None; ops.len()];
        if self.is_delete_only() {
            Box::pin(self.probe_headroom(ops)).await;
        }
        let _guards = if ops.iter().any(|op| op.kind != Kind::Read) {
            let bytes = ops.iter().map(|op| op.payload.len()).sum();
            Some((self.announce_write(bytes).await, self.pass_gate().await))
        } else {
            None
        };
        self.reject_growth(ops, &mut outcomes);
        // The local path stores one replica, which is too few if more are asked for. Its writes would overtake riders.
        let appended = (how.w <= 1 && !ops.iter().any(|op| op.rides) && self.may_own(ops))
            .then(|| self.append_local(ops, &mut outcomes))
            .flatten();
        let is_appended = |&index: &usize| appended.as_ref().is_some_and(|all| all.has(index));
        let mut rest: Vec<usize> = (0..ops.len())
            .filter(|index| !is_appended(index) && outcomes[*index].is_none())
            .collect();
        sort_cold_by_key(&mut rest, |&index| {
            (self.shard_of(ops[index].range), ops[index].range)
        });
        let requests = self.submit(ops, &rest, how);
        if requests.are_first {
            self.carry_out_gathered().await;
        }
        if let Some(appended) = appended {
            self.finish_appended(appended, &mut outcomes).await;
        }
        for (request, outcome) in requests.all.into_iter().zip(requests.round.all().await) {
            distribute(outcome, request, ops, &mut outcomes);
        }
        if !requests.riding.is_empty() {
            Box::pin(self.finish_riders(requests.riding, ops, &mut outcomes)).await;
        }
        outcomes
    }

    fn may_own(&self, ops: &[Op<'_>]) -> bool {
        ops.iter()
            .any(|op| op.kind != Kind::Read && self.local.has(op.range))
    }

    /// Submits the operations at `indexes`, which are sorted by shard and range, to the shards and to other nodes.
    fn submit<'a>(
        &self,
        ops: &[Op<'_>],
        indexes: &'a [usize],
        how: Consistency,
    ) -> Requests<'a, S, R> {
        let mut requests = Requests {
            round: Round::new(0),
            all: Vec::new(),
            riding: Vec::new(),
            are_first: false,
        };
        let shard_of = |index: usize| self.shard_of(ops[index].range);
        let mut elsewhere = Vec::new();
        for of_shard in
            indexes.chunk_by(|&a, &b| ops[a].range == ops[b].range || shard_of(a) == shard_of(b))
        {
            self.gather(shard_of(of_shard[0]), |shard, now| {
                requests.are_first |= !shard.has_gathered();
                let groups = of_shard.chunk_by(|&a, &b| ops[a].range == ops[b].range);
                elsewhere.extend(
                    groups.filter(|group| !shard.submit(now, (ops, group), how, &mut requests)),
                );
            });
        }
        for group in elsewhere {
            let reads = group.iter().map(|&index| &ops[index]);
            self.read_elsewhere(&ops[group[0]], reads, how, &requests.round);
            requests.all.extend(group.chunks(1));
        }
        requests
    }
}

/// Sets the outcomes of a request's operations, except those of riders.
fn distribute(
    outcome: Outcome,
    indexes: &[usize],
    ops: &[Op<'_>],
    outcomes: &mut [Option<Outcome>],
) {
    let mut indexes = indexes.iter().copied().filter(|&index| !ops[index].rides);
    let rest = match outcome {
        Outcome::Batch {
            replies,
            first,
            is_rest_unknown,
        } => {
            for ((number, reply), index) in (0..).zip(replies).zip(&mut indexes) {
                let at = first.plus(number);
                outcomes[index] = Some(Outcome::Done { reply, at });
            }
            is_rest_unknown.then_some(Outcome::Unknown)
        }
        done @ Outcome::Done { .. } => {
            if let Some(index) = indexes.next() {
                outcomes[index] = Some(done);
            }
            None
        }
        outcome => Some(outcome),
    };
    indexes.for_each(|index| outcomes[index].clone_from(&rest));
}
