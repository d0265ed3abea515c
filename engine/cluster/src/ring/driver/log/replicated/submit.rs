//! Submits the operations of a round. Those of one range are one request: a batch of writes, or one read index.

use std::sync::Arc;

use super::Replicated;
use super::riders::{self, Riding};
use crate::ring::driver::cluster::messages::REQUEST_TIMEOUT_MS;
use crate::ring::driver::shards::SHARD_TIMEOUT_MS;
use crate::ring::driver::{Consistency, Kind, Op, RequestGroup, Shard};
use crate::ring::effect::{Input, Now, Outcome};
use crate::ring::ids::RequestId;
use crate::ring::node::{ForwardedRead, NodeInput, Said};
use crate::ring::replica::Replica;
use crate::ring::store::Rider;
use trilith_redis::command::{Command, command_payload};
use trilith_store::sorted::sort_cold_by_key;
use trilith_store::{Runtime, Storage};

/// A batch of a client's writes takes no further one at this size.
const MAX_BATCH_BYTES: usize = 1 << 20;
/// The most writes in a forwarded batch that return values: its replies come back in one message.
const MAX_FORWARDED_VALUES: usize = 8;

/// The requests for the operations of a round.
pub struct Submitted<S: Storage, R: Runtime> {
    how: Consistency,
    group: RequestGroup,
    /// The indexes of the operations, in the order of their requests.
    indexes: Vec<usize>,
    /// The number of operations of each request.
    lens: Vec<usize>,
    riding: Riding<S, R>,
}

impl<S: Storage, R: Runtime> Replicated<S, R> {
    /// Submits the operations that have no outcome, to the replicas here and to other nodes.
    pub async fn submit(&self, ops: &[Op<'_>], how: Consistency) -> Submitted<S, R> {
        let range = |index: usize| ops[index].range;
        let shard = |index: usize| self.shards.shard_of(range(index));
        let mut due = Vec::from_iter((0..ops.len()).filter(|&index| ops[index].outcome.is_none()));
        sort_cold_by_key(&mut due, |&index| (shard(index), range(index)));
        let mut submitted = Submitted {
            how,
            group: RequestGroup::default(),
            indexes: Vec::with_capacity(due.len()),
            lens: Vec::new(),
            riding: Vec::new(),
        };
        let (mut must_carry_out, mut elsewhere) = (false, Vec::new());
        for of_shard in due.chunk_by(|&a, &b| range(a) == range(b) || shard(a) == shard(b)) {
            self.shards.gather(shard(of_shard[0]), |shard, now| {
                must_carry_out |= !shard.has_gathered();
                for of_range in of_shard.chunk_by(|&a, &b| range(a) == range(b)) {
                    if !submitted.add(shard, now, ops, of_range) {
                        elsewhere.push(of_range);
                    }
                }
            });
        }
        for reads in elsewhere {
            self.forward_reads(ops, reads, &mut submitted);
        }
        // Otherwise another task is about to carry out the effects that have gathered.
        if must_carry_out {
            self.shards.carry_out_gathered().await;
        }
        submitted
    }

    /// Waits for the outcomes of submitted operations.
    pub async fn finish(&self, submitted: Submitted<S, R>, ops: &mut [Op<'_>]) {
        let mut indexes = &submitted.indexes[..];
        for (&len, outcome) in submitted.lens.iter().zip(submitted.group.all().await) {
            distribute(outcome, &indexes[..len], ops);
            indexes = &indexes[len..];
        }
        if !submitted.riding.is_empty() {
            Box::pin(riders::finish(&self.env, submitted.riding, ops)).await;
        }
    }

    /// Forwards reads of one range to another node, a different one at each try of the first. They share a packet, so
    /// that they run in order.
    fn forward_reads(&self, ops: &[Op<'_>], reads: &[usize], submitted: &mut Submitted<S, R>) {
        let (first, how, group) = (&ops[reads[0]], submitted.how, &submitted.group);
        submitted.indexes.extend(reads);
        let next = || self.cluster.next_holder(first.range, first.tries);
        let Some(to) = first.hint.filter(|&node| node != self.env.id).or_else(next) else {
            group.add(Some(Outcome::NotLeader(None)));
            return submitted.lens.push(reads.len());
        };
        submitted.lens.extend(reads.iter().map(|_| 1));
        let kind = match how.streams && self.cluster.is_upgraded() {
            true => Said::AskedToPage,
            false => Said::AskedToRead,
        };
        let request = |&index: &usize| {
            kind(ForwardedRead {
                request: self.cluster.add_request(group, REQUEST_TIMEOUT_MS),
                range: first.range,
                level: how.level(),
                payload: ops[index].command.map(command_payload).unwrap_or_default(),
            })
        };
        (self.cluster).send_all(to, reads.iter().map(request).collect());
    }
}

impl<S: Storage, R: Runtime> Submitted<S, R> {
    /// Submits operations on one range, or the first of them. False if another node has to read them.
    fn add(&mut self, shard: &mut Shard<S, R>, now: Now, ops: &[Op<'_>], due: &[usize]) -> bool {
        let (first, how) = (&ops[due[0]], self.how);
        let (range, level) = (first.range, how.level());
        // Every other attempt is made here, in case no other node can be reached.
        let is_slow = |it: &Replica| {
            let is_stalled = it.is_stalled() && !it.is_leader();
            (is_stalled || it.is_far_behind() && !how.weak) && first.tries.is_multiple_of(2)
        };
        let fallback = match first.kind {
            Kind::Write => Outcome::Unknown,
            _ if first.hint.is_some() || shard.node.range(range).is_none_or(is_slow) => {
                return false;
            }
            Kind::Read | Kind::Elapse => Outcome::NotLeader(None),
        };
        // The outcome of a client's write must not be reported as unknown while it can still be appended.
        let appends_until_ms = Some(first.deadline_ms).filter(|&it| it != u64::MAX);
        let deadline_ms = (now.monotonic_ms + SHARD_TIMEOUT_MS).max(appends_until_ms.unwrap_or(0));
        let request = shard.requests.add(&self.group, deadline_ms, fallback);
        let read = NodeInput::Read {
            request,
            range,
            level,
        };
        let (input, len) = match first.kind {
            Kind::Write => self.batch_writes(shard, request, ops, due),
            Kind::Read => (read, due.len()),
            Kind::Elapse => (NodeInput::Range(range, Input::Elapse { request }), 1),
        };
        self.indexes.extend(&due[..len]);
        self.lens.push(len);
        if let Some(lane) = shard.lanes.get_mut(&range) {
            let submitted = due[..len].iter().map(|&index| &ops[index]);
            for op in submitted.filter(|op| op.tries == 0) {
                lane.writes += u64::from(op.kind == Kind::Write);
                lane.reads += u64::from(op.kind == Kind::Read);
            }
        }
        shard.step(now, input);
        true
    }

    /// The input for the first of these writes, whose riders it registers.
    fn batch_writes(
        &mut self,
        shard: &mut Shard<S, R>,
        request: RequestId,
        ops: &[Op<'_>],
        due: &[usize],
    ) -> (NodeInput, usize) {
        let (range, how) = (ops[due[0]].range, self.how);
        let (mut payloads, mut riders, mut bytes) = (Vec::with_capacity(due.len()), Vec::new(), 0);
        let is_forwarded = !shard.node.range(range).is_some_and(Replica::is_leader);
        let mut values = 0;
        for &index in due {
            let op = &ops[index];
            let has_values = |command| is_forwarded && Command::writes_and_returns_values(command);
            values += usize::from(op.kind == Kind::Write && op.command.is_some_and(has_values));
            let is_full = bytes >= MAX_BATCH_BYTES || values > MAX_FORWARDED_VALUES;
            match op.command.filter(|_| op.rides) {
                Some(_) if riders.is_empty() && !riders::are_possible(shard, range, how) => break,
                Some(command) => {
                    let rider = Arc::new(Rider::new(command.clone(), how.streams));
                    riders.push((payloads.len() as u64 - 1, Arc::clone(&rider)));
                    self.riding.push((index, rider));
                }
                None if op.kind != Kind::Write || (is_full && op.command.is_some()) => break,
                None => {
                    bytes += op.payload.len();
                    payloads.push(op.payload.clone());
                }
            }
        }
        let (len, has_riders) = (payloads.len() + riders.len(), !riders.is_empty());
        if has_riders {
            shard.unplaced.insert(request, riders);
        }
        let input = NodeInput::Write {
            request,
            range,
            payloads,
            at_least: how.w,
            has_riders,
            deadline_ms: ops[due[0]].deadline_ms,
        };
        (input, len)
    }
}

/// Sets the outcomes of a request's operations, except those of riders.
fn distribute(outcome: Outcome, indexes: &[usize], ops: &mut [Op<'_>]) {
    let (mut replies, mut at, rest) = match outcome {
        Outcome::Batch {
            replies,
            first,
            is_rest_unknown,
        } => (
            replies.into_iter(),
            first,
            is_rest_unknown.then_some(Outcome::Unknown),
        ),
        // The first operation never rides.
        done @ Outcome::Done { .. } => return ops[indexes[0]].outcome = Some(done),
        outcome => (Default::default(), Default::default(), Some(outcome)),
    };
    for &index in indexes {
        if !ops[index].rides {
            let done = replies.next().map(|reply| Outcome::Done { reply, at });
            ops[index].outcome = done.or_else(|| rest.clone());
            at = at.plus(1);
        }
    }
}
