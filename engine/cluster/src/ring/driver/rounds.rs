//! Runs operations in rounds, so that what one connection asks of a range happens in its order, and everything else
//! concurrently.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use super::backlog::Backlog;
use super::clients::{Kind, Op};
use super::execute::{RETRY_TIMEOUT_MS, UNKNOWN};
use super::inner::Inner;
use super::read::Read;
use super::retry::{Backoff, QUORUM_TIMEOUT_MS};
use super::view::Consistency;
use crate::ring::effect::{Outcome, Refusal};
use crate::ring::ids::RangeId;
use trilith_redis::command::{Command, Paging, Reply};
use trilith_store::sorted::{SortedMap, SortedSet};
use trilith_store::{ErrorKind, Runtime, Storage};

/// Bounds the replies that a round holds: so many reads may ride, and so many may come before any of its writes.
const MAX_OVERTAKEN_READS: usize = 32;
/// Commands in progress may take one part in this many of the store's memory.
pub(super) const OPEN_SHARE: usize = 4;
/// About how much memory a command takes besides its payload.
pub(super) const COMMAND_BYTES: usize = 512;

const TOO_BUSY: Reply =
    Reply::error("TRYAGAIN too many commands are in progress: nothing was written, try again");

/// What to do with an operation next.
enum Verdict<'a> {
    Answer(Reply),
    /// Try again after a pause.
    Again(Op<'a>),
    /// Try again at once.
    AtOnce(Op<'a>),
}

/// What is left of a round.
#[derive(Default)]
struct Judged<'a> {
    again: Vec<Op<'a>>,
    must_wait: bool,
    /// Whether any operation was carried out.
    has_progressed: bool,
}

/// Bytes that a batch takes of the memory for commands, until it is dropped.
pub(super) struct Held<'a>(&'a AtomicUsize, usize);

impl Drop for Held<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(self.1, SeqCst);
    }
}

impl<S: Storage, R: Runtime> Inner<S, R> {
    /// Runs operations, those of one range in order.
    pub(super) async fn run_ops(
        self: &Arc<Self>,
        ops: Vec<Op<'_>>,
        how: Consistency,
        replies: &mut [Option<Reply>],
    ) {
        self.run_ops_within(ops, how, replies, &mut Backlog::new(false))
            .await
    }

    /// Runs one operation, whose `place` is 0.
    pub(super) async fn run_op(self: &Arc<Self>, op: Op<'_>, how: Consistency) -> Reply {
        let mut replies = [None];
        self.run_ops(vec![op], how, &mut replies).await;
        replies[0].take().unwrap_or(UNKNOWN)
    }

    pub(super) async fn run_ops_within(
        self: &Arc<Self>,
        mut ops: Vec<Op<'_>>,
        how: Consistency,
        replies: &mut [Option<Reply>],
        backlog: &mut Backlog,
    ) {
        if ops.is_empty() {
            return;
        }
        let mut began_ms = self.now_ms();
        let bytes: usize = ops.iter().map(|op| op.payload.len() + COMMAND_BYTES).sum();
        let Some(_held) = self.hold(bytes, began_ms).await else {
            return ops.iter().for_each(|op| replies[op.place] = Some(TOO_BUSY));
        };
        let is_held = |op: &Op<'_>| {
            op.kind == Kind::Write && op.command.is_some() && self.scripts.hold(op.range)
        };
        while ops.iter().any(is_held) && self.now_ms() < began_ms + QUORUM_TIMEOUT_MS {
            self.sleep_ms(1).await;
        }
        self.prepare(&mut ops, replies).await;
        let mut backoff = Backoff::default();
        while !ops.is_empty() {
            let mut round = self.next_round(&mut ops, how);
            if self.keeps_reserve() {
                Box::pin(self.await_ownership(&round, began_ms)).await;
            }
            let writes = round.iter().filter(|op| op.kind == Kind::Write);
            writes.for_each(|op| backlog.note_write(op.place));
            let outcomes = self.ask(&mut round, how).await;
            let judged = self.judge_round(
                round.into_iter().zip(outcomes),
                how,
                began_ms,
                replies,
                backlog,
            );
            let Judged {
                mut again,
                must_wait,
                has_progressed,
            } = judged.await;
            // Retries go before the later operations of their ranges.
            again.append(&mut ops);
            ops = again;
            ops.retain(|op| !backlog.is_left_out(op.place));
            if has_progressed && !ops.is_empty() {
                began_ms = self.now_ms();
            } else if must_wait {
                self.back_off(&mut backoff).await;
            }
        }
    }

    /// Stores the replies of a round, and returns what has to be submitted again.
    async fn judge_round<'a>(
        self: &Arc<Self>,
        round: impl Iterator<Item = (Op<'a>, Option<Outcome>)>,
        how: Consistency,
        began_ms: u64,
        replies: &mut [Option<Reply>],
        backlog: &mut Backlog,
    ) -> Judged<'a> {
        let (mut judged, max_bytes) = (Judged::default(), self.store.command_bytes());
        // A read that is repeated may see a newer state, so the later reads of its range are repeated too.
        let mut repeated: SortedSet<RangeId> = SortedSet::new();
        for (op, outcome) in round {
            let (place, range, is_read) = (op.place, op.range, op.kind != Kind::Write && !op.rides);
            let is_answered = matches!(outcome, Some(Outcome::Done { .. } | Outcome::Read { .. }));
            let verdict = match outcome.filter(|_| !is_read || !repeated.contains(&range)) {
                None => Verdict::AtOnce(op),
                Some(_) if is_read && backlog.ends_before(place) => continue,
                Some(Outcome::Done { at, .. }) if is_read && self.is_outdated(range, at, how) => {
                    self.again(Op { hint: None, ..op }, began_ms)
                }
                Some(Outcome::Done { reply, .. }) if !op.rides => {
                    backlog.add(&reply);
                    (replies[place], judged.has_progressed) = (Some(reply), true);
                    continue;
                }
                Some(outcome) => match self.get_granted(&op, &outcome) {
                    Some(reply) => Verdict::Answer(reply),
                    None => self.judge(op, outcome, how, began_ms).await,
                },
            };
            judged.must_wait |= matches!(verdict, Verdict::Again(_));
            match verdict {
                Verdict::Answer(reply) => {
                    replies[place] = Some(backlog.admit(place, reply, max_bytes));
                    judged.has_progressed |= is_answered;
                }
                Verdict::Again(op) | Verdict::AtOnce(op) => {
                    repeated.insert(range);
                    judged.again.push(op);
                }
            }
        }
        judged
    }

    /// The reply to a GET that has its read index, if memory has it.
    #[inline]
    fn get_granted(&self, op: &Op<'_>, outcome: &Outcome) -> Option<Reply> {
        let &Outcome::Read { index, .. } = outcome else {
            return None;
        };
        let reply = (self.store).get_in(op.range, op.command?, index, || self.time_of(op.range))?;
        let is_hit = !matches!(reply, Reply::Null);
        self.counters.note_reads(is_hit.into(), (!is_hit).into());
        Some(reply)
    }

    /// Takes the operations that can run now: the first ones of each range that are of one kind, and reads that can
    /// ride. Where all ranges are under exclusive ownership, operations run in their overall order, as in a store
    /// without a cluster: a crash leaves a prefix of them.
    fn next_round<'a>(&self, ops: &mut Vec<Op<'a>>, how: Consistency) -> Vec<Op<'a>> {
        ops.iter_mut().for_each(|op| op.rides = false);
        let is_write = |op: &Op<'_>| op.kind == Kind::Write;
        let first = ops.first().map(is_write);
        let Some(others) = ops.iter().position(|op| Some(is_write(op)) != first) else {
            return std::mem::take(ops);
        };
        // With a reserve, writes wait for ownership.
        if self.keeps_reserve() || ops.iter().all(|op| self.local.has(op.range)) {
            return ops.drain(..others).collect();
        }
        // For each range, whether its first operation is a write, and whether one of the other kind has come.
        let mut seen: SortedMap<RangeId, (bool, bool)> = SortedMap::new();
        let (mut riders, mut last_ridden) = (0, None);
        let goes_now = |op: &mut Op<'_>| {
            let (first, is_over) = seen.entry(op.range).or_insert((is_write(op), false));
            let takes_riders = || {
                last_ridden == Some(op.range)
                    || self.shards[self.shard_of(op.range)]
                        .lock()
                        .takes_riders(op.range, how)
            };
            let may_ride = op.kind == Kind::Read && riders < MAX_OVERTAKEN_READS;
            op.rides = *first && !*is_over && may_ride && takes_riders();
            if op.rides {
                (riders, last_ridden) = (riders + 1, Some(op.range));
            }
            *is_over |= is_write(op) != *first && !op.rides;
            !*is_over
        };
        // A batch cannot end before a write that was submitted, so the replies of the reads before it are all held.
        let mut reads = 0;
        let follows_many_reads = |op: &Op<'_>| {
            reads += usize::from(!is_write(op));
            is_write(op) && reads > MAX_OVERTAKEN_READS
        };
        let end = ops.iter().position(follows_many_reads).unwrap_or(ops.len());
        ops.extract_if(..end, goes_now).collect()
    }

    /// Takes memory for a batch, if there is enough.
    pub(super) fn try_hold(&self, bytes: usize) -> Option<Held<'_>> {
        let before = self.open_bytes.fetch_add(bytes, SeqCst);
        let held = Held(&self.open_bytes, bytes);
        // A batch that is too large by itself runs alone.
        let fits = before == 0 || before + bytes <= self.options.store.memory_bytes / OPEN_SHARE;
        fits.then_some(held)
    }

    /// Waits until there is memory for a batch; `None` if there is not in time.
    async fn hold(&self, bytes: usize, began_ms: u64) -> Option<Held<'_>> {
        loop {
            if let Some(held) = self.try_hold(bytes) {
                return Some(held);
            }
            if self.due_ms() >= began_ms + RETRY_TIMEOUT_MS + self.slack_ms() {
                return None;
            }
            self.sleep_ms(5).await;
        }
    }

    /// Waits until the store admits writes, and loads what they will read into memory.
    async fn prepare(&self, ops: &mut Vec<Op<'_>>, replies: &mut [Option<Reply>]) {
        if ops.len() > 1 {
            // The applier prefetches for entries.
            let reads = ops.iter().filter(|op| op.kind == Kind::Read);
            self.store
                .prefetch_first_keys(reads.filter_map(|op| op.command));
        }
        let is_write = |op: &&Op<'_>| op.kind == Kind::Write;
        let bytes: usize = ops.iter().filter(is_write).map(|op| op.payload.len()).sum();
        if bytes == 0 {
            return;
        }
        let mut ready = self.store.admit(bytes).await;
        if ready.is_ok() && self.store.should_read_ahead(ops.len()) {
            // Entries of other ranges are read ahead by each of their replicas.
            let is_local = |op: &&Op<'_>| is_write(op) && self.local.has(op.range);
            let (commands, now_ms) = (ops.iter().filter(is_local), self.runtime.wall_ms());
            let commands = commands.filter_map(|op| Some((op.command?, now_ms, 0)));
            ready = Box::pin(self.store.read_ahead(&commands.collect::<Vec<_>>())).await;
        }
        if let Err(error) = ready {
            ops.retain(|op| {
                // Another node may still take writes to the ranges that it leads.
                let is_refused = op.kind == Kind::Write && self.leads(op.range);
                if is_refused {
                    replies[op.place] = Some(Reply::from(&error));
                }
                !is_refused
            });
        }
    }

    async fn judge<'a>(
        self: &Arc<Self>,
        mut op: Op<'a>,
        outcome: Outcome,
        how: Consistency,
        began_ms: u64,
    ) -> Verdict<'a> {
        match outcome {
            Outcome::Done { reply, .. } => Verdict::Answer(reply),
            Outcome::Read { index, behind_ms } => {
                let strong_at = behind_ms.is_none().then_some(index);
                match op.command {
                    Some(command) => {
                        self.answer_read(op, command, strong_at, how, began_ms)
                            .await
                    }
                    None => Verdict::Answer(UNKNOWN),
                }
            }
            Outcome::Refused(Refusal::ReadOnly) if self.waits_for_space(&op, began_ms) => {
                Verdict::Again(op)
            }
            outcome if op.kind == Kind::Write => {
                match self.judge_write(&outcome, &mut op.short_since_ms, began_ms) {
                    Some(reply) => Verdict::Answer(reply),
                    None => Verdict::Again(Op {
                        tries: op.tries + 1,
                        ..op
                    }),
                }
            }
            outcome => {
                if let Some(reply) = self.final_refusal(&outcome) {
                    return Verdict::Answer(reply);
                }
                // Reads alternate between this node and others.
                let is_here = op.hint.is_none() && self.is_here(op.range);
                let hint = match outcome {
                    Outcome::NotLeader(hint) => hint.filter(|&node| node != self.id),
                    _ => None,
                };
                let next = is_here
                    .then(|| self.next_holder(op.range, op.tries))
                    .flatten();
                let op = Op {
                    hint: hint.or(next),
                    ..op
                };
                self.again(op, began_ms)
            }
        }
    }

    /// Tries a read again, unless no time is left.
    fn again<'a>(&self, op: Op<'a>, began_ms: u64) -> Verdict<'a> {
        match self.timed_out(began_ms) {
            Some(reply) => Verdict::Answer(reply),
            None => Verdict::Again(Op {
                tries: op.tries + 1,
                ..op
            }),
        }
    }

    async fn answer_read<'a>(
        self: &Arc<Self>,
        op: Op<'a>,
        command: &Command,
        strong_at: Option<u64>,
        how: Consistency,
        began_ms: u64,
    ) -> Verdict<'a> {
        let read = self
            .read_state(
                op.range,
                command,
                strong_at,
                op.has_elapsed,
                Paging::direct(how.streams),
            )
            .await;
        match read {
            Ok(Read::Answer(reply)) => Verdict::Answer(reply),
            Ok(Read::Elapses) => match self.leader_of(op.range) {
                Some(leader) if leader == self.id => Verdict::AtOnce(Op {
                    kind: Kind::Elapse,
                    has_elapsed: true,
                    ..op
                }),
                None => self.again(op, began_ms),
                hint => Verdict::AtOnce(Op {
                    hint,
                    tries: op.tries + 1,
                    ..op
                }),
            },
            Ok(Read::Again) => self.again(op, began_ms),
            // The replica here has just been destroyed.
            Err(error) if error.kind() == ErrorKind::Invalid && !self.is_here(op.range) => {
                self.again(op, began_ms)
            }
            Err(error) => Verdict::Answer(Reply::from(&error)),
        }
    }

    pub(super) fn is_here(&self, range: RangeId) -> bool {
        let shard = self.shards[self.shard_of(range)].lock();
        shard.node.range(range).is_some()
    }
}
