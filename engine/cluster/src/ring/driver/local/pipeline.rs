//! Runs a client's [`Pipeline`] in one round, where all of its ranges are under exclusive ownership.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;

use super::super::backlog::Backlog;
use super::super::batch::{Batch, Executed};
use super::super::clients::Kind;
use super::super::execute::{NO_LEADER, UNKNOWN};
use super::super::inner::Inner;
use super::super::payloads::small_bytes;
use super::super::rounds::COMMAND_BYTES;
use super::super::route::Route;
use super::super::view::Consistency;
use super::{Finished, Owned};
use crate::ring::effect::Now;
use crate::ring::entry::Content;
use crate::ring::ids::RangeId;
use crate::ring::store::{LocalEntry, Submission, Ticket};
use trilith_redis::command::{
    Answer, Command, Pipeline, ReadOptions, Reply, bounded_payload, put_payload,
};
use trilith_store::db::Pin;
use trilith_store::{Runtime, Storage};

/// A command of the pipeline.
struct Planned {
    range: RangeId,
    payload: Payload,
}

enum Payload {
    /// It is a read.
    None,
    /// Where it lies in [`Plan::payloads`].
    Shared(Range<usize>),
    Own(Bytes),
}

/// A pipeline that is ready to be logged.
struct Plan {
    commands: Vec<Planned>,
    /// The small payloads, which share an allocation.
    payloads: Bytes,
    payload_bytes: usize,
    has_reads: bool,
}

/// A pipeline that is logged.
struct Logged<S: Storage, R: Runtime> {
    ticket: Ticket,
    submission: Submission<S, R>,
    /// The time of its reads.
    time_ms: u64,
}

impl<S: Storage, R: Runtime> Inner<S, R> {
    /// Whether commands with these routes can run as a pipeline, as far as is known without a lock.
    pub(in crate::ring::driver) fn is_local(&self, routes: &[Route], how: Consistency) -> bool {
        let is_local =
            |route: &Route| matches!(*route, Route::Range(range) if self.local.has(range));
        // The local path has one replica, which is too few if more are asked for. Rounds attach authors.
        how.author.is_none() && how.w <= 1 && how.r <= 1 && routes.iter().all(is_local)
    }

    /// Runs the next commands of a batch, which have these routes and begin with a write. Adds their replies to `out`,
    /// and leaves them with the batch from the first read on that is yet to run. False if nothing was done: whatever
    /// is unusual, a rejection included, is left to [rounds](super::super::rounds).
    pub(in crate::ring::driver) async fn execute_pipeline(
        self: &Arc<Self>,
        batch: &mut Batch,
        routes: &[Route],
        how: Consistency,
        backlog: &mut Backlog,
        out: &mut Vec<Reply>,
    ) -> bool {
        let run = out.len()..out.len() + routes.len();
        let Some(mut plan) = self.plan(&batch.commands[run.clone()], routes) else {
            return false;
        };
        let Some(_held) = self.try_hold(plan.payload_bytes + run.len() * COMMAND_BYTES) else {
            return false;
        };
        if self.store.admit(plan.payload_bytes).await.is_err() {
            return false;
        }
        if self.store.should_read_ahead(run.len()) {
            let now_ms = self.runtime.wall_ms();
            let commands = batch.commands[run.clone()].iter();
            let commands: Vec<_> = commands.map(|command| (command, now_ms, 0)).collect();
            if Box::pin(self.store.read_ahead(&commands)).await.is_err() {
                return false;
            }
        }
        let _passes = self.pass_gate().await;
        let Some(logged) = self.append_pipeline(&mut plan, &mut batch.commands, run, how) else {
            return false;
        };
        drop(plan);
        let finished = self.finish_local(logged.ticket, &logged.submission).await;
        if finished == Finished::Void {
            batch.commands = logged.submission.take().requests.commands;
            return false;
        }
        let is_applied = finished == Finished::Applied;
        let (answers, pins) = self.take_answers(&logged, is_applied, batch, out.len(), routes);
        for ((answer, route), index) in answers.into_iter().zip(routes).zip(out.len()..) {
            match (answer, *route) {
                (Answer::Pinned(pin), Route::Range(range)) => {
                    let (pin, command) = (pins[pin].clone(), batch.commands[index].clone());
                    let read =
                        Arc::clone(self).read_pinned(pin, command, range, logged.time_ms, how);
                    batch.executed.push_back(Executed::Read(Box::pin(read)));
                }
                (Answer::Reply(reply), _) if batch.executed.is_empty() => {
                    backlog.add(&reply);
                    out.push(reply);
                }
                (Answer::Reply(reply), _) => batch.executed.push_back(Executed::Reply(reply)),
                _ => batch.executed.push_back(Executed::Reply(UNKNOWN)),
            }
        }
        true
    }

    /// Encodes the writes. `None` if a command cannot be logged as it is.
    fn plan(&self, commands: &[Command], routes: &[Route]) -> Option<Plan> {
        let bounds = Some(self.bounds()?);
        let capacity = small_bytes(&commands[0]).unwrap_or(0) * commands.len().min(64);
        let mut payloads = Vec::with_capacity(capacity);
        let mut planned = Vec::with_capacity(commands.len());
        let (mut own_bytes, mut has_reads) = (0, false);
        for (command, route) in commands.iter().zip(routes) {
            let Route::Range(range) = *route else {
                return None;
            };
            let payload = if !command.is_write() {
                if command.needs_entry() {
                    return None;
                }
                has_reads = true;
                Payload::None
            } else if small_bytes(command).is_some() {
                let start = payloads.len();
                put_payload(&mut payloads, command, bounds);
                (self.store.check_needs(command, &payloads[start..], bounds)).ok()?;
                Payload::Shared(start..payloads.len())
            } else {
                let payload = bounded_payload(command, bounds);
                self.store.check_needs(command, &payload, bounds).ok()?;
                own_bytes += payload.len();
                Payload::Own(payload)
            };
            planned.push(Planned { range, payload });
        }
        Some(Plan {
            commands: planned,
            payload_bytes: payloads.len() + own_bytes,
            payloads: payloads.into(),
            has_reads,
        })
    }

    /// Logs the writes, and hands the commands to the applier. `None` if nothing was logged.
    fn append_pipeline(
        &self,
        plan: &mut Plan,
        commands: &mut Vec<Command>,
        run: Range<usize>,
        how: Consistency,
    ) -> Option<Logged<S, R>> {
        if self.is_read_only() || self.is_delete_only() {
            return None;
        }
        let seed = if plan.has_reads {
            self.runtime.seed()
        } else {
            0
        };
        let mut table = self.local.table.lock();
        let now = self.now();
        let time_ms = self.time_of_reads(&mut table, plan, now)?;
        let options = ReadOptions {
            mode: self.mode,
            time_ms,
            seed,
            streams: how.streams,
        };
        let submission = Submission::new(Pipeline::new(std::mem::take(commands), run, options));
        let entries = plan
            .commands
            .iter_mut()
            .filter_map(|Planned { range, payload }| {
                let payload = match payload {
                    Payload::None => return None,
                    Payload::Shared(span) => plan.payloads.slice(span.clone()),
                    Payload::Own(payload) => std::mem::take(payload),
                };
                let owned = table[*range as usize].as_mut()?;
                let entry = owned.ownership.next(now, Content::Command(payload));
                self.local.slots[*range as usize].note_entry(Kind::Write, entry.time_ms);
                Some(LocalEntry::new(*range, entry))
            });
        let Ok(ticket) = self.store.ranges().append_local(entries, &submission) else {
            *commands = submission.take().requests.commands;
            return None;
        };
        // A range that is only read must not be reclaimed before that either.
        for planned in &plan.commands {
            if let Some(owned) = &mut table[planned.range as usize] {
                owned.ticket = Some(ticket);
            }
        }
        self.counters.appends.add(1);
        Some(Logged {
            ticket,
            submission,
            time_ms,
        })
    }

    /// Moves the clocks of the ranges that are read to one time, and returns it. `None` unless all ranges of the plan
    /// are under exclusive ownership, and no clock has to step back.
    fn time_of_reads(&self, table: &mut [Option<Owned>], plan: &Plan, now: Now) -> Option<u64> {
        let is_read = |planned: &&Planned| matches!(planned.payload, Payload::None);
        let mut time_ms = now.wall_ms;
        for planned in &plan.commands {
            let ownership = &table.get(planned.range as usize)?.as_ref()?.ownership;
            if ownership.is_ahead(now) {
                return None;
            }
            if is_read(&planned) {
                time_ms = time_ms.max(ownership.time_ms());
            }
        }
        for &Planned { range, .. } in plan.commands.iter().filter(is_read) {
            self.local.advance_clock(table, range, time_ms, now);
            (self.local.slots[range as usize].reads).fetch_add(1, Relaxed);
        }
        Some(time_ms)
    }

    /// Returns the commands to their batch, where the pipeline's begin at `first`. Returns an answer for each of those,
    /// and the pins that they refer to.
    fn take_answers(
        &self,
        logged: &Logged<S, R>,
        is_applied: bool,
        batch: &mut Batch,
        first: usize,
        routes: &[Route],
    ) -> (Vec<Answer>, Vec<Pin<S, R>>) {
        // If no entry has run by the time that the answers are taken, this is a state before all of them.
        let before = (!is_applied).then(|| self.store.ranges().pin());
        let submitted = logged.submission.take();
        let pipeline = submitted.requests;
        batch.commands = pipeline.commands;
        if is_applied {
            (self.counters).note_reads(pipeline.reads.hits, pipeline.reads.misses);
            return (pipeline.answers, submitted.pins);
        }
        let before = before.filter(|_| pipeline.answers.is_empty());
        let answer = |command: &Command| match (command.is_write(), &before) {
            (true, _) => {
                self.counters.unknown.add(1);
                Answer::Reply(UNKNOWN)
            }
            (false, Some(_)) => Answer::Pinned(0),
            (false, None) => Answer::Reply(NO_LEADER),
        };
        let answers = batch.commands[first..][..routes.len()].iter().map(answer);
        (answers.collect(), before.into_iter().collect())
    }

    /// Runs a read that the applier has left, on the state at its position.
    async fn read_pinned(
        self: Arc<Self>,
        pin: Pin<S, R>,
        command: Command,
        range: RangeId,
        time_ms: u64,
        how: Consistency,
    ) -> Reply {
        let read = self.store.read_at(&pin, &command, time_ms, how.streams);
        let (reply, reads) = match read.await {
            Ok(read) => read,
            Err(error) => return error.into(),
        };
        drop(pin);
        self.counters.note_reads(reads.hits, reads.misses);
        if reads.has_expired && !self.log_expiry(&[range], time_ms).await {
            return self.store.trouble().map_or(NO_LEADER, Reply::from);
        }
        reply
    }
}
