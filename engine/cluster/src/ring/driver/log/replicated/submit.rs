//! Submits a round: one attempt at a set of operations. The operations on one range form one request: a batch of
//! writes, or one read index.

use std::sync::Arc;

use super::ReplicatedLog;
use super::piggyback::{self, PiggybackedReads};
use crate::ring::HAS_PEERS;
use crate::ring::driver::cluster::messages::REQUEST_TIMEOUT_MS;
use crate::ring::driver::shards::SHARD_TIMEOUT_MS;
use crate::ring::driver::{Consistency, Kind, Op, RequestGroup, Shard};
use crate::ring::effect::{Input, Now, Outcome};
use crate::ring::ids::RequestId;
use crate::ring::mux::{ForwardedRead, MuxInput, PeerMessage};
use crate::ring::replica::Replica;
use crate::ring::store::PiggybackedRead;
use trilith_redis::command::{Command, command_payload};
use trilith_store::sorted::sort_cold_by_key;
use trilith_store::{Runtime, Storage};

/// A batch of a client's writes is closed once it reaches this size.
const MAX_BATCH_BYTES: usize = 1 << 20;
/// The maximum number of value-returning writes in a forwarded batch, whose replies all travel in one message.
const MAX_FORWARDED_VALUES: usize = 8;

/// The in-flight requests for one attempt at a set of operations.
pub struct PendingRound<S: Storage, R: Runtime> {
    consistency: Consistency,
    group: RequestGroup,
    /// The indexes of the operations, in the order of their requests.
    indexes: Vec<usize>,
    /// The number of operations of each request.
    ops_per_request: Vec<usize>,
    piggybacked: PiggybackedReads<S, R>,
}

impl<S: Storage, R: Runtime> ReplicatedLog<S, R> {
    /// Submits the operations that have no outcome yet, to local replicas and to other nodes.
    pub async fn submit(&self, ops: &[Op<'_>], consistency: Consistency) -> PendingRound<S, R> {
        let range = |index: usize| ops[index].range;
        let shard = |index: usize| self.shards.shard_of(range(index));
        let is_pending = |&index: &usize| ops[index].outcome.is_none();
        let mut pending = Vec::from_iter((0..ops.len()).filter(is_pending));
        sort_cold_by_key(&mut pending, |&index| (shard(index), range(index)));
        let mut round = PendingRound {
            consistency,
            group: RequestGroup::default(),
            indexes: Vec::with_capacity(pending.len()),
            ops_per_request: Vec::new(),
            piggybacked: Vec::new(),
        };
        let (mut must_execute_effects, mut remote_reads) = (false, Vec::new());
        for shard_ops in pending.chunk_by(|&a, &b| range(a) == range(b) || shard(a) == shard(b)) {
            let index = shard(shard_ops[0]);
            self.shards.step_buffered(index, |shard, now| {
                must_execute_effects |= !shard.has_buffered_effects();
                for range_ops in shard_ops.chunk_by(|&a, &b| range(a) == range(b)) {
                    if !round.add(shard, now, ops, range_ops) {
                        remote_reads.push(range_ops);
                    }
                }
            });
        }
        for reads in remote_reads {
            self.forward_reads(ops, reads, &mut round);
        }
        // If every shard already had buffered effects, the task that buffered them executes this round's effects too.
        if must_execute_effects {
            self.shards.execute_buffered().await;
        }
        round
    }

    /// Waits for the outcomes of submitted operations.
    pub async fn finish(&self, round: PendingRound<S, R>, ops: &mut [Op<'_>]) {
        let mut indexes = &round.indexes[..];
        for (&len, outcome) in round
            .ops_per_request
            .iter()
            .zip(round.group.wait_all().await)
        {
            assign_outcomes(outcome, &indexes[..len], ops);
            indexes = &indexes[len..];
        }
        if !round.piggybacked.is_empty() {
            Box::pin(piggyback::finish(&self.env, round.piggybacked, ops)).await;
        }
    }

    /// Forwards reads of one range to another node, choosing a different node on each retry of the first read. The reads
    /// share a packet, so that they run in order.
    fn forward_reads(&self, ops: &[Op<'_>], reads: &[usize], round: &mut PendingRound<S, R>) {
        let (first, consistency, group) = (&ops[reads[0]], round.consistency, &round.group);
        round.indexes.extend(reads);
        let next = || {
            self.cluster
                .next_candidate(first.range, first.failed_attempts)
        };
        let Some(to) = first
            .next_node
            .filter(|&node| node != self.env.id)
            .or_else(next)
            .filter(|_| HAS_PEERS)
        else {
            group.add(Some(Outcome::NotLeader(None)));
            return round.ops_per_request.push(reads.len());
        };
        round.ops_per_request.extend(reads.iter().map(|_| 1));
        let kind = match consistency.accepts_streaming && self.cluster.supports_semantics_v4() {
            true => PeerMessage::PagedReadRequest,
            false => PeerMessage::ReadRequest,
        };
        let request = |&index: &usize| {
            kind(ForwardedRead {
                request: self.cluster.add_request(group, REQUEST_TIMEOUT_MS),
                range: first.range,
                level: consistency.read_level(),
                payload: ops[index].command.map(command_payload).unwrap_or_default(),
            })
        };
        (self.cluster).send_all(to, reads.iter().map(request).collect());
    }
}

impl<S: Storage, R: Runtime> PendingRound<S, R> {
    /// Submits a prefix of the pending operations on one range. Returns false if they are reads that must be forwarded.
    fn add(
        &mut self,
        shard: &mut Shard<S, R>,
        now: Now,
        ops: &[Op<'_>],
        pending: &[usize],
    ) -> bool {
        let consistency = self.consistency;
        let (range, level) = (ops[pending[0]].range, consistency.read_level());
        let can_piggyback = || piggyback::can_piggyback(shard, range, consistency);
        let mut own_requests =
            (pending.iter().map(|&index| &ops[index])).filter(|op| !op.is_piggybacked);
        // If the leadership has changed since the reads were piggybacked, the next round is planned anew.
        let first = own_requests.next();
        let Some(first) = first.filter(|_| !ops[pending[0]].is_piggybacked || can_piggyback())
        else {
            return true;
        };
        // A slow local replica still serves every second attempt, in case no other node is reachable.
        let is_slow = |replica: &Replica| {
            let is_stalled = replica.is_stalled() && !replica.is_leader();
            (is_stalled || replica.is_far_behind() && !consistency.weak)
                && first.failed_attempts.is_multiple_of(2)
        };
        let fallback = match first.kind {
            Kind::Write => Outcome::Unknown,
            _ if first.next_node.is_some() || shard.mux.replica(range).is_none_or(is_slow) => {
                return false;
            }
            Kind::Read | Kind::AdvanceClock => Outcome::NotLeader(None),
        };
        // The outcome of a client's write must not be reported as unknown while the write can still be appended.
        let append_ms = Some(first.deadline_ms).filter(|&at_ms| at_ms != u64::MAX);
        let deadline_ms = (now.monotonic_ms + SHARD_TIMEOUT_MS).max(append_ms.unwrap_or(0));
        let request = shard.requests.add(&self.group, deadline_ms, fallback);
        let read = MuxInput::Read {
            request,
            range,
            level,
        };
        let (input, len) = match first.kind {
            Kind::Write => self.batch_writes(shard, request, first.deadline_ms, ops, pending),
            Kind::Read => (read, pending.len()),
            Kind::AdvanceClock => (MuxInput::Range(range, Input::AdvanceClock { request }), 1),
        };
        self.indexes.extend(&pending[..len]);
        self.ops_per_request.push(len);
        if let Some(queue) = shard.queues.get_mut(&range) {
            let submitted = pending[..len].iter().map(|&index| &ops[index]);
            for op in submitted.filter(|op| op.failed_attempts == 0) {
                queue.writes += u64::from(op.is_write());
                queue.reads += u64::from(op.kind == Kind::Read);
            }
        }
        shard.step(now, input);
        true
    }

    /// Builds the input for a prefix of the pending writes, and registers their piggybacked reads. Also returns the number
    /// of operations included.
    fn batch_writes(
        &mut self,
        shard: &mut Shard<S, R>,
        request: RequestId,
        deadline_ms: u64,
        ops: &[Op<'_>],
        pending: &[usize],
    ) -> (MuxInput, usize) {
        let (range, consistency) = (ops[pending[0]].range, self.consistency);
        let (mut payloads, mut reads) = (Vec::with_capacity(pending.len()), Vec::new());
        let is_forwarded = !shard.mux.replica(range).is_some_and(Replica::is_leader);
        let can_piggyback = || piggyback::can_piggyback(shard, range, consistency);
        let (mut bytes, mut values) = (0, 0);
        for &index in pending {
            let op = &ops[index];
            let has_values = |command| is_forwarded && Command::writes_and_returns_values(command);
            values += usize::from(op.is_write() && op.command.is_some_and(has_values));
            let is_full = bytes >= MAX_BATCH_BYTES || values > MAX_FORWARDED_VALUES;
            match op.command.filter(|_| op.is_piggybacked) {
                Some(_) if reads.is_empty() && !can_piggyback() => break,
                Some(command) => {
                    let can_stream = consistency.accepts_streaming;
                    let read = Arc::new(PiggybackedRead::new(command.clone(), can_stream));
                    reads.push((payloads.len() as u64, Arc::clone(&read)));
                    self.piggybacked.push((index, read));
                }
                None if !op.is_write() || (is_full && op.command.is_some()) => break,
                None => {
                    bytes += op.payload.len();
                    payloads.push(op.payload.clone());
                }
            }
        }
        let (len, has_reads) = (payloads.len() + reads.len(), !reads.is_empty());
        if has_reads {
            shard.reads_awaiting_index.insert(request, reads);
        }
        let input = MuxInput::Write {
            request,
            range,
            payloads,
            min_replicas: consistency.w,
            has_piggybacked_reads: has_reads,
            deadline_ms,
        };
        (input, len)
    }
}

/// Sets the outcomes of a request's operations, except for piggybacked reads.
fn assign_outcomes(outcome: Outcome, indexes: &[usize], ops: &mut [Op<'_>]) {
    let (mut replies, mut at, rest) = match outcome {
        Outcome::Batch {
            replies,
            first,
            is_rest_unknown,
        } => {
            let rest = is_rest_unknown.then_some(Outcome::Unknown);
            (replies.into_iter(), first, rest)
        }
        done @ Outcome::Done { .. } => {
            if let Some(&index) = indexes.iter().find(|&&index| !ops[index].is_piggybacked) {
                ops[index].outcome = Some(done);
            }
            return;
        }
        outcome => (Default::default(), Default::default(), Some(outcome)),
    };
    for &index in indexes {
        if !ops[index].is_piggybacked {
            let done = replies.next().map(|reply| Outcome::Done { reply, at });
            ops[index].outcome = done.or_else(|| rest.clone());
            at = at.plus(1);
        }
    }
}
