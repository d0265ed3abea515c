//! Runs a batch of jobs on one overlay. Nothing here is logged.

use std::cell::Cell;
use std::ops::Range;
use std::pin::pin;
use std::time::Duration;

use parking_lot::Mutex;

use super::Executor;
use super::job::{Job, JobBatch, Progress, Reach};
use super::scans::Scans;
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

/// How often a batch runs again for records that only the disk has. A script that needs more is slow.
const MAX_HALTS: u32 = 4;
/// After this time a batch takes no further script, as other writes wait for it.
const BATCH_TIME: Duration = Duration::from_millis(5);

/// The result of a batch.
#[derive(Default)]
pub struct Ran {
    /// That of each job.
    pub progress: Vec<Progress>,
    pub effects: Effects,
    /// What it has read, if that was recorded.
    pub read_set: Option<Vec<u8>>,
    /// Whether it has scanned or counted keys, which shows later writes than its pinned state does.
    pub(super) has_used_all_keys: bool,
    pub(super) builds: Option<Box<BuildState>>,
    pub(super) search: Option<Box<Search>>,
    /// The owner of a hold that a command has met.
    pub(super) held_by: Option<u64>,
}

impl Ran {
    /// Takes the results of a run from its state.
    fn finish(&mut self, state: &mut State<'_>, authors: &[(Author, Range<usize>)]) {
        self.effects.expired_in = std::mem::take(&mut state.expired_in);
        self.effects.payloads = effect_payloads(state, authors);
        (self.builds, self.search) = (state.builds.take(), state.take_search());
    }
}

impl<S: Storage, R: Runtime> Executor<S, R> {
    /// Runs a batch on the state as it is now. With `recorded`, writes to that range continue, and the run records what it
    /// reads. A job that has ended must have no effect, as it may have been sent again.
    pub async fn run(
        &self,
        batch: JobBatch<'_>,
        now_ms: u64,
        recorded: Option<RangeId>,
    ) -> Result<Ran, Reply> {
        let (job, env) = (batch.first(), &self.env);
        let seed = (job.slow.lock().seed).unwrap_or_else(|| env.runtime.seed());
        let scope = Scope {
            bounds: self.cluster.overlay_bounds(),
            // The AOF may be on where and when the effects are applied.
            has_journal: true,
            logs_effects: true,
            is_delete_only: env.is_delete_only(),
            ..Scope::at(env.mode, now_ms, seed)
        };
        let (mut ran, overlay) = match batch.large_command().filter(|_| !job.has_ended()) {
            Some(command) => Box::pin(self.run_large(job, command, scope)).await?,
            None => self.run_batch(batch, scope, recorded).await?,
        };
        if job.is_slow {
            self.record_need(job, &mut ran, &overlay);
        }
        Ok(ran)
    }

    /// Runs a command without scripts, which may use the whole quota and reply in pages.
    async fn run_large(
        &self,
        job: &Job,
        command: &Command,
        mut scope: Scope,
    ) -> Result<(Ran, Overlay<'_, S, R>), Reply> {
        if scope.is_delete_only && command.adds_data() {
            return Err(STORAGE_FULL);
        }
        scope.paging = Paging::indirect(job.how.streams);
        let scans = self.keyspace.scans_of(command, &job.scans).await?;
        let run = |state: &mut State<'_>| {
            self.resume(job, state);
            let reply = match self.watches.are_intact(command) {
                true => state.within_quota(command, |it| run_with_scans(command, &scans, it))?,
                false => Reply::NullArray,
            };
            let (mut ran, events) = (Ran::default(), 0..state.event_offset());
            ran.finish(state, job.how.author.map(|it| (it, events)).as_slice());
            Ok((ran, reply, state.reads, std::mem::take(&mut state.pagers)))
        };
        let mut overlay = self.env.store.overlay();
        let (mut ran, mut reply, reads, pagers) = overlay.run(&scope, run).await?;
        overlay.attach(&mut reply, pagers);
        if job.is_forwarded() {
            self.pages.export(&mut reply);
        }
        self.env.counters.note_reads(reads.hits, reads.misses);
        ran.effects.has_read = true;
        ran.has_used_all_keys = command.parts().iter().any(Command::is_keyspace_wide);
        ran.progress.push(Progress {
            has_written: !ran.effects.payloads.is_empty(),
            ..Progress::repeat(reply, 1)
        });
        Ok((ran, overlay))
    }

    /// Runs a batch again and again, until it has the records and the scans that it asks for.
    async fn run_batch(
        &self,
        batch: JobBatch<'_>,
        mut scope: Scope,
        recorded: Option<RangeId>,
    ) -> Result<(Ran, Overlay<'_, S, R>), Reply> {
        let (store, cache) = (&self.env.store, &batch.first().scans);
        let scans = Mutex::new(Scans::new(ReplyQuota::new(store.command_bytes())));
        cache.lock().rewind();
        let (mut overlay, mut halts) = (store.overlay(), 0);
        // The time is read after the state is pinned, so that no entry in that state is later.
        scope.now_ms = (scope.now_ms).max(recorded.map_or(0, |range| self.logs.time_of(range)));
        let mut run = |records: &dyn Records| {
            scans.lock().rewind();
            let may_halt = batch.first().is_slow || halts < MAX_HALTS;
            halts += 1;
            if recorded.is_none() {
                return self.run_once(batch, records, &scope, &scans, may_halt, false);
            }
            let records = ReadSet::new(records, scope.now_ms, self.cluster.is_upgraded());
            let ran = self.run_once(batch, &records, &scope, &scans, may_halt, true)?;
            let read_set = Some(records.encode());
            Ok(Ran { read_set, ..ran })
        };
        loop {
            let ran = overlay.run_on_records(&mut run).await?;
            let Some(scan) = scans.lock().pending.take() else {
                return Ok((ran, overlay));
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
        scans: &Mutex<Scans>,
        may_halt: bool,
        records_reads: bool,
    ) -> Result<Ran, Abort> {
        let (env, first) = (&self.env, batch.first());
        let host = first.commands[0].first_script();
        let scan = |command: &Command| {
            let scan = || self.keyspace.scan_for_overlay(command, &first.scans);
            let wait = || host?.block_on(pin!(scan()));
            scans.lock().answer(command, wait)
        };
        let scanner = first.is_slow.then_some::<Scanner<'_>>(&scan);
        let mut changes = Changes::default();
        let mut state = State::new(records, &mut changes, scope.clone());
        self.resume(first, &mut state);
        let (holds, held_by) = (env.store.holds_on_keys(), Cell::new(None));
        let is_held = |key: &[u8]| {
            let owner = holds.owner_of(key);
            owner.inspect(|_| held_by.set(owner)).is_some()
        };
        let mut calls =
            ScriptContext::new(&mut state, env.mode, first.reach == Reach::All, scanner);
        calls.set_speculative(records_reads);
        if holds.is_any() && first.slow.lock().respects_holds() {
            calls.set_held(&is_held);
        }
        let until = env.runtime.monotonic() + BATCH_TIME;
        let mut ran = Ran::default();
        let mut authors = Vec::new();
        for job in batch.0 {
            let first_event = calls.event_offset();
            let (mut progress, writes_before) = (Progress::default(), calls.write_count());
            for command in job.commands.iter().take_while(|_| !job.has_ended()) {
                // Each job gets at least one script further, unless the entry is full.
                let is_late = || !progress.replies.is_empty() && env.runtime.monotonic() >= until;
                if progress.is_slow || calls.is_full() || is_late() {
                    break;
                }
                if !self.watches.are_intact(command) {
                    progress.replies.push(Reply::NullArray);
                    continue;
                }
                // No read set covers a scan, so such a run has only filled the cache of scans.
                let result = match calls.run(command) {
                    Ok(_) if records_reads && calls.has_used_all_keys() => Err(Interrupt::Slow),
                    result => result,
                };
                ran.effects.has_read |= result.is_ok();
                match result {
                    Ok(reply) | Err(Interrupt::Terminated(reply)) => progress.replies.push(reply),
                    Err(Interrupt::Abort(halt)) if may_halt => return Err(halt),
                    Err(Interrupt::Abort(_) | Interrupt::Slow) => progress.is_slow = true,
                }
            }
            progress.has_written = calls.write_count() > writes_before;
            ran.progress.push(progress);
            if let Some(author) = job.how.author {
                authors.push((author, first_event..calls.event_offset()));
            }
        }
        ran.has_used_all_keys = calls.has_used_all_keys();
        (env.counters).note_reads(state.reads.hits, state.reads.misses);
        ran.finish(&mut state, &authors);
        ran.held_by = held_by.get();
        Ok(ran)
    }
}

/// Runs a command, given the replies of its scans.
fn run_with_scans(
    command: &Command,
    scanned: &[Reply],
    state: &mut State<'_>,
) -> Result<Reply, Abort> {
    let mut scanned = scanned.iter();
    let mut run = |command: &Command, state: &mut State<'_>| {
        let before = command.scans().then(|| scanned.next()).flatten();
        match before {
            Some(before) => state.finish_scan(command, before.clone()),
            None => apply_nested(command, state),
        }
    };
    match command {
        Command::Exec(transaction) => exec(transaction, state, &mut run),
        command => run(command, state),
    }
}
