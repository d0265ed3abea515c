//! Runs a client's [`Pipeline`] of writes and reads in one append, where all of its ranges are owned.

use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;

use super::Solo;
use super::append::Finished;
use crate::ring::driver::Consistency;
use crate::ring::driver::env::memory::COMMAND_BYTES;
use crate::ring::driver::log::ownership::Locked;
use crate::ring::driver::log::payloads::small_bytes;
use crate::ring::entry::Content;
use crate::ring::ids::RangeId;
use crate::ring::store::{Submission, Ticket};
use trilith_redis::command::{
    Bounds, Command, Pipeline, PipelineResult, ReadOptions, bounded_payload, put_payload,
};
use trilith_store::db::Pin;
use trilith_store::{Runtime, Storage};

enum Payload {
    /// The command is a read.
    None,
    /// Where it lies in [`Plan::shared`].
    Shared(Range<usize>),
    Own(Bytes),
}

/// A pipeline that is ready to be logged.
pub struct Plan {
    commands: Vec<(RangeId, Payload)>,
    /// The small payloads, which share an allocation.
    shared: Bytes,
    payload_bytes: usize,
    has_reads: bool,
}

/// The answers to the commands of a pipeline, the states that they refer to, and the time of its reads. If the outcome of
/// the writes is unknown, there are no answers, and at most one state: from before all of them.
type Answers<S, R> = (Vec<PipelineResult>, Vec<Pin<S, R>>, u64);

impl<S: Storage, R: Runtime> Solo<S, R> {
    /// Encodes the writes among commands for these ranges. `None` if a command cannot be logged as it is.
    pub fn plan(
        &self,
        commands: &[Command],
        ranges: impl Iterator<Item = RangeId>,
        bounds: Bounds,
    ) -> Option<Plan> {
        let (store, bounds) = (&self.env.store, Some(bounds));
        let capacity = small_bytes(&commands[0]).unwrap_or(0) * commands.len().min(64);
        let mut shared = Vec::with_capacity(capacity);
        let mut planned = Vec::with_capacity(commands.len());
        let (mut own_bytes, mut has_reads) = (0, false);
        for (command, range) in commands.iter().zip(ranges) {
            let payload = if !command.is_write() {
                if command.needs_entry() {
                    return None;
                }
                has_reads = true;
                Payload::None
            } else if small_bytes(command).is_some() {
                let start = shared.len();
                put_payload(&mut shared, command, bounds);
                store.check_needs(command, &shared[start..], bounds).ok()?;
                Payload::Shared(start..shared.len())
            } else {
                let payload = bounded_payload(command, bounds);
                store.check_needs(command, &payload, bounds).ok()?;
                own_bytes += payload.len();
                Payload::Own(payload)
            };
            planned.push((range, payload));
        }
        Some(Plan {
            commands: planned,
            payload_bytes: shared.len() + own_bytes,
            shared: shared.into(),
            has_reads,
        })
    }

    /// Runs the planned commands, which are `run` of `commands`. `None` if nothing was done: whatever is unusual, a
    /// rejection included, is left to [`Solo::propose`].
    pub async fn run_pipeline(
        &self,
        plan: Plan,
        commands: &mut Vec<Command>,
        run: Range<usize>,
        how: Consistency,
    ) -> Option<Answers<S, R>> {
        let (env, store) = (&self.env, &self.env.store);
        let bytes = plan.payload_bytes + run.len() * COMMAND_BYTES;
        let _memory = env.command_memory.try_reserve(bytes)?;
        store.admit(plan.payload_bytes).await.ok()?;
        if store.should_read_ahead(run.len()) {
            let now_ms = env.runtime.wall_ms();
            let ahead = Vec::from_iter(commands[run.clone()].iter().map(|it| (it, now_ms, 0)));
            Box::pin(store.read_ahead(&ahead)).await.ok()?;
        }
        let _passes = self.gate.pass().await;
        let (ticket, submission, time_ms) = self.append_pipeline(plan, commands, run, how)?;
        let finished = self.finish(ticket, &submission).await;
        // If no entry has run by the time that the answers are taken, this is a state before all of them.
        let before = (finished == Finished::Interrupted).then(|| store.ranges().pin());
        let submitted = submission.take();
        let pipeline = submitted.requests;
        *commands = pipeline.commands;
        let (answers, pins) = match finished {
            Finished::Applied => {
                (env.counters).note_reads(pipeline.reads.hits, pipeline.reads.misses);
                (pipeline.results, submitted.pins)
            }
            Finished::Void => return None,
            Finished::Interrupted => {
                let before = before.filter(|_| pipeline.results.is_empty());
                (Vec::new(), before.into_iter().collect())
            }
        };
        Some((answers, pins, time_ms))
    }

    /// Appends the writes, and lends the commands to the applier. Returns the time of the reads too.
    fn append_pipeline(
        &self,
        plan: Plan,
        commands: &mut Vec<Command>,
        run: Range<usize>,
        how: Consistency,
    ) -> Option<(Ticket, Submission<S, R>, u64)> {
        if self.env.is_read_only() || self.env.is_delete_only() {
            return None;
        }
        let seed = plan.has_reads.then(|| self.env.runtime.seed());
        let mut owned = self.lock();
        let time_ms = time_of_reads(&mut owned, &plan)?;
        let options = ReadOptions {
            mode: self.env.mode,
            time_ms,
            seed: seed.unwrap_or(0),
            can_stream: how.streams,
        };
        let submission = Submission::new(Pipeline::new(std::mem::take(commands), run, options));
        // A range that is only read must not be reclaimed before the pipeline has run either.
        let ranges = plan.commands.iter().map(|&(range, _)| range);
        let writes = plan.commands.iter().filter_map(|(range, payload)| {
            let payload = match payload {
                Payload::None => return None,
                Payload::Shared(span) => plan.shared.slice(span.clone()),
                Payload::Own(payload) => payload.clone(),
            };
            Some((*range, Content::Command(payload), false))
        });
        let Ok(ticket) = self.append(owned, writes, ranges, &submission) else {
            *commands = submission.take().requests.commands;
            return None;
        };
        Some((ticket, submission, time_ms))
    }
}

/// Moves the clocks of the ranges that are read to one time, and returns it. `None` unless all ranges of the plan can be
/// written to.
#[inline]
fn time_of_reads(owned: &mut Locked<'_>, plan: &Plan) -> Option<u64> {
    let ranges = (plan.commands.iter()).map(|(range, it)| (*range, matches!(it, Payload::None)));
    let mut time_ms = owned.now.wall_ms;
    for (range, is_read) in ranges.clone() {
        let ownership = &owned.writable(range)?.ownership;
        if is_read {
            time_ms = time_ms.max(ownership.time_ms());
        }
    }
    for (range, _) in ranges.filter(|&(_, is_read)| is_read) {
        owned.advance_clock(range, time_ms);
        owned.slots[range as usize].reads.fetch_add(1, Relaxed);
    }
    Some(time_ms)
}
