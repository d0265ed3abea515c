//! Runs a client's [`Pipeline`] of writes and reads in one append, if all of its ranges are owned.

use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;

use super::SoloLog;
use super::append::AppendOutcome;
use crate::ring::driver::Consistency;
use crate::ring::driver::env::memory::COMMAND_OVERHEAD_BYTES;
use crate::ring::driver::log::ownership::OwnedRangesGuard;
use crate::ring::driver::log::payloads::packable_bytes;
use crate::ring::entry::Content;
use crate::ring::ids::RangeId;
use crate::ring::store::{Submission, WalAppendEnd};
use trilith_redis::command::{
    ApplyParams, Command, Pipeline, PipelineResult, ReadOptions, payload_with_params, put_payload,
};
use trilith_store::db::Pin;
use trilith_store::{Runtime, Storage};

enum Payload {
    /// The command is a read.
    None,
    /// The payload's byte range in [`PipelinePlan::shared`].
    Shared(Range<usize>),
    Separate(Bytes),
}

/// An encoded pipeline that is ready to be logged.
pub struct PipelinePlan {
    commands: Vec<(RangeId, Payload)>,
    /// The small payloads, which share an allocation.
    shared: Bytes,
    payload_bytes: usize,
    has_reads: bool,
}

/// The results of a pipeline's commands, the snapshots that they refer to, and the time of its reads. If the outcome of the
/// writes is unknown, there are no results, and at most one snapshot, which precedes all of the writes.
type PipelineOutput<S, R> = (Vec<PipelineResult>, Vec<Pin<S, R>>, u64);

impl<S: Storage, R: Runtime> SoloLog<S, R> {
    /// Encodes the writes among `commands`, which go to `ranges`. Returns `None` if a command cannot be logged directly.
    pub fn plan(
        &self,
        commands: &[Command],
        ranges: impl Iterator<Item = RangeId>,
        params: ApplyParams,
    ) -> Option<PipelinePlan> {
        let (store, params) = (&self.env.store, Some(params));
        let capacity = packable_bytes(&commands[0]).unwrap_or(0) * commands.len().min(64);
        let mut shared = Vec::with_capacity(capacity);
        let mut planned = Vec::with_capacity(commands.len());
        let (mut separate_bytes, mut has_reads) = (0, false);
        for (command, range) in commands.iter().zip(ranges) {
            let payload = if !command.is_write() {
                if command.needs_entry() {
                    return None;
                }
                has_reads = true;
                Payload::None
            } else if packable_bytes(command).is_some() {
                let start = shared.len();
                put_payload(&mut shared, command, params);
                let payload = &shared[start..];
                store.check_entry_size(command, payload, params).ok()?;
                Payload::Shared(start..shared.len())
            } else {
                let payload = payload_with_params(command, params);
                store.check_entry_size(command, &payload, params).ok()?;
                separate_bytes += payload.len();
                Payload::Separate(payload)
            };
            planned.push((range, payload));
        }
        Some(PipelinePlan {
            commands: planned,
            payload_bytes: shared.len() + separate_bytes,
            shared: shared.into(),
            has_reads,
        })
    }

    /// Runs the planned commands, `commands[run]`. Returns `None` if nothing took effect: all unusual cases, including
    /// rejections, are left to [`SoloLog::propose`].
    pub async fn run_pipeline(
        &self,
        plan: PipelinePlan,
        commands: &mut Vec<Command>,
        run: Range<usize>,
        consistency: Consistency,
    ) -> Option<PipelineOutput<S, R>> {
        let (env, store) = (&self.env, &self.env.store);
        let bytes = plan.payload_bytes + run.len() * COMMAND_OVERHEAD_BYTES;
        let _memory = env.command_memory.try_reserve(bytes)?;
        store.admit(plan.payload_bytes).await.ok()?;
        if store.should_read_ahead(run.len()) {
            let now_ms = env.runtime.wall_ms();
            let commands = commands[run.clone()].iter();
            let ahead = Vec::from_iter(commands.map(|command| (command, now_ms, 0)));
            Box::pin(store.read_ahead(&ahead)).await.ok()?;
        }
        let _admitted = self.admission.admit().await;
        let (append_end, submission, time_ms) =
            self.append_pipeline(plan, commands, run, consistency)?;
        let outcome = self.finish(append_end, &submission).await;
        // If no entry has run by the time that the results are taken, this snapshot precedes all entries.
        let before = (outcome == AppendOutcome::Interrupted).then(|| store.ranges().pin());
        let submitted = submission.take();
        let pipeline = submitted.requests;
        *commands = pipeline.commands;
        let (results, pins) = match outcome {
            AppendOutcome::Applied => {
                (env.counters).record_reads(pipeline.reads.hits, pipeline.reads.misses);
                (pipeline.results, submitted.pins)
            }
            AppendOutcome::Discarded => return None,
            AppendOutcome::Interrupted => {
                let before = before.filter(|_| pipeline.results.is_empty());
                (Vec::new(), before.into_iter().collect())
            }
        };
        Some((results, pins, time_ms))
    }

    /// Appends the writes, and lends the commands to the applier. Also returns the time of the reads.
    fn append_pipeline(
        &self,
        plan: PipelinePlan,
        commands: &mut Vec<Command>,
        run: Range<usize>,
        consistency: Consistency,
    ) -> Option<(WalAppendEnd, Submission<S, R>, u64)> {
        if self.env.is_read_only() || self.env.is_delete_only() {
            return None;
        }
        let seed = plan.has_reads.then(|| self.env.runtime.seed());
        let mut owned = self.lock();
        let time_ms = advance_read_clocks(&mut owned, &plan)?;
        let options = ReadOptions {
            mode: self.env.mode,
            time_ms,
            seed: seed.unwrap_or(0),
            can_stream: consistency.accepts_streaming,
        };
        let submission = Submission::new(Pipeline::new(std::mem::take(commands), run, options));
        // Ranges that the pipeline only reads must also stay owned until the pipeline has run.
        let ranges = plan.commands.iter().map(|&(range, _)| range);
        let writes = plan.commands.iter().filter_map(|(range, payload)| {
            let payload = match payload {
                Payload::None => return None,
                Payload::Shared(span) => plan.shared.slice(span.clone()),
                Payload::Separate(payload) => payload.clone(),
            };
            Some((*range, Content::Command(payload), false))
        });
        let Ok(append_end) = self.append(owned, writes, ranges, &submission) else {
            *commands = submission.take().requests.commands;
            return None;
        };
        Some((append_end, submission, time_ms))
    }
}

/// Advances the clocks of the ranges that the plan reads to a common time, and returns that time. Returns `None` unless
/// every range of the plan is owned and writable.
#[inline]
fn advance_read_clocks(owned: &mut OwnedRangesGuard<'_>, plan: &PipelinePlan) -> Option<u64> {
    let ranges =
        (plan.commands.iter()).map(|(range, payload)| (*range, matches!(payload, Payload::None)));
    let mut time_ms = owned.now.wall_ms;
    for (range, is_read) in ranges.clone() {
        let ownership = &owned.writable(range)?.ownership;
        if is_read {
            time_ms = time_ms.max(ownership.time_ms());
        }
    }
    for (range, _) in ranges.filter(|&(_, is_read)| is_read) {
        owned.advance_clock(range, time_ms);
        owned.atomics[range as usize].reads.fetch_add(1, Relaxed);
    }
    Some(time_ms)
}
