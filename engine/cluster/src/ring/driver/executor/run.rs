//! Runs a batch of jobs on one overlay (a private write buffer). Nothing here is logged.

use std::cell::Cell;
use std::ops::Range;
use std::pin::pin;
use std::time::Duration;

use parking_lot::Mutex;

use super::Executor;
use super::job::{Job, JobBatch, KeyScope, Progress};
use super::scans::ScriptScans;
use crate::ring::HAS_PEERS;
use crate::ring::driver::log::Effects;
use crate::ring::ids::RangeId;
use crate::ring::store::Overlay;
use trilith_redis::command::{
    Author, BuildState, Command, Interrupt, Paging, ReadSet, Reply, ReplyQuota, STORAGE_FULL,
    Scanner, Scope, ScriptContext, Search, State, apply_nested, effect_payloads, exec,
};
use trilith_store::abort::Abort;
use trilith_store::ranges::{Changes, Records};
use trilith_store::{Runtime, Storage};

/// The number of times that a batch may be rerun after a cache miss. A script that needs more reruns becomes a slow job.
const MAX_CACHE_MISSES: u32 = 4;
/// Limits how long a batch keeps starting further scripts, because other writes are paused while the batch runs.
const MAX_BATCH_TIME: Duration = Duration::from_millis(5);

/// The result of running a batch of jobs.
#[derive(Default)]
pub struct RunOutput {
    /// The progress of each job.
    pub progress: Vec<Progress>,
    pub effects: Effects,
    /// The encoded read set, if one was recorded.
    pub read_set: Option<Vec<u8>>,
    /// Whether the run scanned or counted keys, which exposes writes later than its snapshot.
    pub(super) has_scanned_keyspace: bool,
    pub(super) builds: Option<Box<BuildState>>,
    pub(super) search: Option<Box<Search>>,
    /// The owner of a key lock that blocked a command.
    pub(super) locked_by: Option<u64>,
}

impl RunOutput {
    /// Moves the results of a run out of its `State`.
    fn finish(&mut self, state: &mut State<'_>, authors: &[(Author, Range<usize>)]) {
        self.effects.ranges_with_expired = std::mem::take(&mut state.ranges_with_expired);
        self.effects.payloads = effect_payloads(state, authors);
        (self.builds, self.search) = (state.builds.take(), state.take_search());
    }
}

impl<S: Storage, R: Runtime> Executor<S, R> {
    /// Runs a batch on the current state. With `speculative_range`, writes to that range continue, and the run records its
    /// read set. A finished job must have no effect, because the node that forwarded it may have retried it.
    pub async fn run(
        &self,
        batch: JobBatch<'_>,
        now_ms: u64,
        speculative_range: Option<RangeId>,
    ) -> Result<RunOutput, Reply> {
        let (job, env) = (batch.first(), &self.env);
        let seed = (job.slow.lock().seed).unwrap_or_else(|| env.runtime.seed());
        let scope = Scope {
            params: self.cluster.overlay_params(),
            // The AOF may be enabled on a replica by the time that the replica applies the effects.
            has_journal: true,
            logs_effects: true,
            is_delete_only: env.is_delete_only(),
            ..Scope::at(env.mode, now_ms, seed)
        };
        let (mut output, overlay) = match batch.large_command().filter(|_| !job.is_finished()) {
            Some(command) => Box::pin(self.run_large(job, command, scope)).await?,
            None => self.run_batch(batch, scope, speculative_range).await?,
        };
        if job.is_slow {
            self.record_dependency(job, &mut output, &overlay);
        }
        Ok(output)
    }

    /// Runs a command that contains no script. The command may use the whole memory quota and reply in pages.
    async fn run_large(
        &self,
        job: &Job,
        command: &Command,
        mut scope: Scope,
    ) -> Result<(RunOutput, Overlay<'_, S, R>), Reply> {
        if scope.is_delete_only && command.adds_data() {
            return Err(STORAGE_FULL);
        }
        scope.paging = Paging::indirect(job.consistency.accepts_streaming);
        let scans = self.keyspace.run_scans(command, &job.scans).await?;
        let run = |state: &mut State<'_>| {
            self.restore_job_state(job, state);
            let run = |metered: &mut State<'_>| run_with_scans(command, &scans, metered);
            let reply = match self.watches.are_keys_unmodified(command) {
                true => state.within_quota(command, run)?,
                false => Reply::NullArray,
            };
            let (mut output, events) = (RunOutput::default(), 0..state.event_offset());
            let author = job.consistency.author.map(|author| (author, events));
            output.finish(state, author.as_slice());
            let pagers = std::mem::take(&mut state.pagers);
            Ok((output, reply, state.reads, pagers))
        };
        let mut overlay = self.env.store.overlay();
        let (mut output, mut reply, reads, pagers) = overlay.run(&scope, run).await?;
        overlay.attach(&mut reply, pagers);
        if HAS_PEERS && job.is_forwarded() {
            self.pages.export(&mut reply);
        }
        self.env.counters.record_reads(reads.hits, reads.misses);
        output.effects.has_read = true;
        output.has_scanned_keyspace = command.parts().iter().any(Command::is_keyspace_wide);
        output.progress.push(Progress {
            has_written: !output.effects.payloads.is_empty(),
            ..Progress::repeat(reply, 1)
        });
        Ok((output, overlay))
    }

    /// Reruns a batch until all records and scans that it needs are available.
    async fn run_batch(
        &self,
        batch: JobBatch<'_>,
        mut scope: Scope,
        speculative_range: Option<RangeId>,
    ) -> Result<(RunOutput, Overlay<'_, S, R>), Reply> {
        let (store, cache) = (&self.env.store, &batch.first().scans);
        let scans = Mutex::new(ScriptScans::new(ReplyQuota::new(store.max_command_bytes())));
        cache.lock().rewind();
        let (mut overlay, mut attempts) = (store.overlay(), 0);
        // The time is read after the state is pinned, so that no entry in that state has a later timestamp.
        let clock_ms = speculative_range.map_or(0, |range| self.logs.time_of(range));
        scope.now_ms = scope.now_ms.max(clock_ms);
        let mut run = |records: &dyn Records| {
            scans.lock().rewind();
            let may_abort = batch.first().is_slow || attempts < MAX_CACHE_MISSES;
            attempts += 1;
            if speculative_range.is_none() {
                return self.run_once(batch, records, &scope, &scans, may_abort, false);
            }
            let records = ReadSet::new(records, scope.now_ms, self.cluster.supports_semantics_v4());
            let output = self.run_once(batch, &records, &scope, &scans, may_abort, true)?;
            let read_set = Some(records.encode());
            Ok(RunOutput { read_set, ..output })
        };
        loop {
            let output = overlay.run_on_records(&mut run).await?;
            let Some(scan) = scans.lock().pending.take() else {
                return Ok((output, overlay));
            };
            let reply = Box::pin(self.keyspace.scan_for_overlay(&scan, cache)).await;
            scans.lock().record(scan, reply)?;
        }
    }

    fn run_once(
        &self,
        batch: JobBatch<'_>,
        records: &dyn Records,
        scope: &Scope,
        scans: &Mutex<ScriptScans>,
        may_abort: bool,
        is_speculative: bool,
    ) -> Result<RunOutput, Abort> {
        let (env, first) = (&self.env, batch.first());
        let host = first.commands[0].first_script();
        let scan = |command: &Command| {
            let scan = || self.keyspace.scan_for_overlay(command, &first.scans);
            let wait = || host?.block_on(pin!(scan()));
            scans.lock().replay_or_scan(command, wait)
        };
        let scanner = first.is_slow.then_some::<Scanner<'_>>(&scan);
        let mut changes = Changes::default();
        let mut state = State::new(records, &mut changes, scope.clone());
        self.restore_job_state(first, &mut state);
        let (key_locks, locked_by) = (env.store.key_locks(), Cell::new(None));
        let is_locked = |key: &[u8]| {
            let owner = key_locks.owner_of(key);
            owner.inspect(|_| locked_by.set(owner)).is_some()
        };
        let can_span_ranges = first.scope == KeyScope::All;
        let mut calls = ScriptContext::new(&mut state, env.mode, can_span_ranges, scanner);
        calls.set_speculative(is_speculative);
        if key_locks.has_locks() && first.slow.lock().waits_for_key_locks() {
            calls.set_write_blocked(&is_locked);
        }
        let deadline = env.runtime.monotonic() + MAX_BATCH_TIME;
        let mut output = RunOutput::default();
        let mut authors = Vec::new();
        for job in batch.0 {
            let first_event = calls.event_offset();
            let (mut progress, writes_before) = (Progress::default(), calls.write_count());
            for command in job.commands.iter().take_while(|_| !job.is_finished()) {
                // Each job runs at least one command, unless the log entry is full.
                let is_late =
                    || !progress.replies.is_empty() && env.runtime.monotonic() >= deadline;
                if progress.is_slow || calls.is_full() || is_late() {
                    break;
                }
                if !self.watches.are_keys_unmodified(command) {
                    progress.replies.push(Reply::NullArray);
                    continue;
                }
                let (index, write_count) = (progress.replies.len(), calls.write_count());
                // A read set cannot cover a scan, so a speculative run that scans only fills the scan cache.
                let result = match calls.run(command) {
                    Ok(_) if is_speculative && calls.has_scanned_keyspace() => Err(Interrupt::Slow),
                    result => result,
                };
                output.effects.has_read |= result.is_ok();
                match result {
                    Ok(reply) | Err(Interrupt::Terminated(reply)) => progress.replies.push(reply),
                    Err(Interrupt::Abort(abort)) if may_abort => return Err(abort),
                    Err(Interrupt::Abort(_) | Interrupt::Slow) => progress.is_slow = true,
                }
                let is_leading_write =
                    index == progress.leading_writes && calls.write_count() > write_count;
                progress.leading_writes += usize::from(is_leading_write);
            }
            progress.has_written = calls.write_count() > writes_before;
            output.progress.push(progress);
            if let Some(author) = job.consistency.author {
                authors.push((author, first_event..calls.event_offset()));
            }
        }
        output.has_scanned_keyspace = calls.has_scanned_keyspace();
        (env.counters).record_reads(state.reads.hits, state.reads.misses);
        output.finish(&mut state, &authors);
        output.locked_by = locked_by.get();
        Ok(output)
    }
}

/// Runs a command, given the replies of its scans.
fn run_with_scans(
    command: &Command,
    scans: &[Reply],
    state: &mut State<'_>,
) -> Result<Reply, Abort> {
    let mut scans = scans.iter();
    let mut run = |command: &Command, state: &mut State<'_>| {
        let scan_reply = command.scans().then(|| scans.next()).flatten();
        match scan_reply {
            Some(scan_reply) => state.finish_scan(command, scan_reply.clone()),
            None => apply_nested(command, state),
        }
    };
    match command {
        Command::Exec(transaction) => exec(transaction, state, &mut run),
        command => run(command, state),
    }
}
