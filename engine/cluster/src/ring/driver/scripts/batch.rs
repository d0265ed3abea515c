//! Runs a batch of jobs on one overlay. Nothing here is logged.

use std::cell::Cell;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;

use super::super::inner::Inner;
use super::super::view::Consistency;
use super::scans::Scans;
use super::{Job, Progress, Reach};
use crate::ring::ids::RangeId;
use trilith_redis::command::{
    Builds, Calls, Command, Interrupt, ReadSet, Reply, ReplyQuota, Scanner, Scope, Search, State,
    effect_payloads,
};
use trilith_store::halt::Halt;
use trilith_store::ranges::{Changes, Records};
use trilith_store::sorted::{SortedMap, SortedSet};
use trilith_store::{Runtime, Storage};

/// How often a batch runs again for records that only the disk has. A script that needs more is slow.
const MAX_HALTS: u32 = 4;
/// After this time a batch takes no further script, as other writes wait for it.
const BATCH_TIME: Duration = Duration::from_millis(5);

/// Jobs that run together.
#[derive(Clone, Copy)]
pub(super) struct Batch<'a> {
    pub(super) reach: Reach,
    pub(super) jobs: &'a [Arc<Job>],
    /// Whether it is one command, which may take long and use the whole quota.
    pub(super) is_slow: bool,
    /// Whether other writes to its range continue, so that it records what it reads.
    is_speculative: bool,
}

/// The result of a batch.
#[derive(Default)]
pub(super) struct Ran {
    /// That of each job.
    pub(super) progress: Vec<Progress>,
    /// The effects on each range.
    pub(super) payloads: SortedMap<RangeId, Bytes>,
    /// Whether any command has run to its end. Otherwise no reply depends on the state.
    pub(super) has_completed: bool,
    /// The ranges in which a key or field was missing because it had expired.
    pub(super) expired_in: SortedSet<RangeId>,
    /// What a speculative batch has read.
    pub(super) read_set: Vec<u8>,
    builds: Option<Box<Builds>>,
    search: Option<Box<Search>>,
    /// The owner of a hold that a command has met.
    held_by: Option<u64>,
}

impl<'a> Batch<'a> {
    pub(super) fn new(reach: Reach, jobs: &'a [Arc<Job>], is_slow: bool) -> Self {
        Self {
            reach,
            jobs,
            is_slow,
            is_speculative: false,
        }
    }

    pub(super) fn speculative(self) -> Self {
        Self {
            is_speculative: true,
            ..self
        }
    }

    pub(super) fn commands(self) -> impl Iterator<Item = &'a Command> {
        self.jobs.iter().flat_map(|job| &job.commands)
    }

    /// Its command, if that is slow and has no script: a large transaction, or one that scans.
    pub(super) fn large_command(self) -> Option<&'a Command> {
        let first = self.commands().next();
        first.filter(|command| self.is_slow && command.first_script().is_none())
    }

    /// The highest of the jobs' consistencies.
    pub(super) fn consistency(self) -> Consistency {
        let all = || self.jobs.iter().map(|job| job.how);
        Consistency {
            w: all().map(|how| how.w).max().unwrap_or(0),
            r: all().map(|how| how.r).max().unwrap_or(0),
            weak: all().all(|how| how.weak),
            ..Consistency::default()
        }
    }
}

impl<S: Storage, R: Runtime> Inner<S, R> {
    /// Runs a batch on the state as it is now. A job that has ended must have no effect, as it may have been sent again.
    pub(super) async fn run_batch(
        self: &Arc<Self>,
        batch: Batch<'_>,
        now_ms: u64,
    ) -> Result<Ran, Reply> {
        if let Some(command) = batch.large_command()
            && !batch.jobs[0].has_ended()
        {
            return Box::pin(self.run_large(&batch.jobs[0], command, now_ms)).await;
        }
        let scope = self.scope_of_job(&batch.jobs[0], now_ms);
        let marks_lengths = self.is_upgraded();
        let mut halts = 0;
        let scans = Mutex::new(Scans::new(ReplyQuota::new(self.store.command_bytes())));
        let scan_cache = &batch.jobs[0].prepared.scans;
        scan_cache.lock().rewind();
        let mut run = |records: &dyn Records| {
            scans.lock().rewind();
            let may_halt = batch.is_slow || halts < MAX_HALTS;
            halts += 1;
            if !batch.is_speculative {
                return self.run_scripts(batch, records, &scope, &scans, may_halt);
            }
            let records = ReadSet::new(records, now_ms, marks_lengths);
            let ran = self.run_scripts(batch, &records, &scope, &scans, may_halt)?;
            let read_set = records.encode();
            Ok(Ran { read_set, ..ran })
        };
        let mut overlay = self.store.overlay();
        let mut ran = loop {
            let ran = overlay.run_on_records(&mut run).await?;
            let Some(scan) = scans.lock().pending.take() else {
                break ran;
            };
            let reply = Box::pin(self.scan_for_overlay(&scan, scan_cache)).await;
            scans.lock().record(scan, reply)?;
        };
        if batch.is_slow {
            self.record_builds(&batch.jobs[0], ran.builds.take(), &overlay);
            self.record_search(&batch.jobs[0], ran.search.take(), &overlay);
            if let Some(owner) = ran.held_by {
                batch.jobs[0].slow.lock().wait_for(owner);
            }
        }
        Ok(ran)
    }

    async fn run_large(
        self: &Arc<Self>,
        job: &Job,
        command: &Command,
        now_ms: u64,
    ) -> Result<Ran, Reply> {
        let (mut alone, overlay) = self
            .run_on_overlay(
                command,
                self.scope_of_job(job, now_ms),
                job.how,
                self.builds_of(job),
                &job.prepared,
            )
            .await?;
        self.record_builds(job, alone.builds, &overlay);
        self.record_search(job, alone.search, &overlay);
        if job.is_forwarded {
            self.export_pages(&mut alone.reply);
        }
        self.counters
            .note_reads(alone.reads.hits, alone.reads.misses);
        let progress = Progress {
            has_written: !alone.payloads.is_empty(),
            ..Progress::repeat(alone.reply, 1)
        };
        Ok(Ran {
            progress: vec![progress],
            payloads: alone.payloads,
            has_completed: true,
            expired_in: alone.expired_in,
            ..Ran::default()
        })
    }

    fn run_scripts(
        self: &Arc<Self>,
        batch: Batch<'_>,
        records: &dyn Records,
        scope: &Scope,
        scans: &Mutex<Scans>,
        may_halt: bool,
    ) -> Result<Ran, Halt> {
        let host = batch.commands().next().and_then(Command::first_script);
        let (prepared, has_scanned) = (&batch.jobs[0].prepared, Cell::new(false));
        let scan = |command: &Command| {
            has_scanned.set(true);
            let wait = || host?.block_on(pin!(self.scan_for_overlay(command, &prepared.scans)));
            scans.lock().answer(command, wait)
        };
        let scanner = batch.is_slow.then_some::<Scanner<'_>>(&scan);
        let mut changes = Changes::default();
        let mut state = State::new(records, &mut changes, scope.clone());
        state.builds = self.builds_of(&batch.jobs[0]).map(Builds::new);
        state.searches = Some(prepared.searches.lock().for_run());
        let (holds, held_by) = (self.store.holds_on_keys(), Cell::new(None));
        let is_held = |key: &[u8]| {
            holds
                .owner_of(key)
                .inspect(|&owner| held_by.set(Some(owner)))
                .is_some()
        };
        let mut calls = Calls::new(&mut state, self.mode, batch.reach == Reach::All, scanner);
        calls.set_speculative(batch.is_speculative);
        if holds.is_any() && batch.jobs[0].slow.lock().respects_holds() {
            calls.set_held(&is_held);
        }
        let until = self.runtime.monotonic() + BATCH_TIME;
        let mut ran = Ran::default();
        let mut authors = Vec::new();
        for job in batch.jobs {
            let first_event = calls.event_offset();
            let (mut progress, writes_before) = (Progress::default(), calls.write_count());
            for command in job.commands.iter().take_while(|_| !job.has_ended()) {
                // Each job gets at least one script further, unless the entry is full.
                let is_late = || !progress.replies.is_empty() && self.runtime.monotonic() >= until;
                if progress.is_slow || calls.is_full() || is_late() {
                    break;
                }
                if !self.watches_hold(command) {
                    progress.replies.push(Reply::NullArray);
                    continue;
                }
                let result = calls.run(command);
                // No read set covers a scan, so such a run has only filled the cache of scans.
                let result = match result {
                    Ok(_) if batch.is_speculative && has_scanned.get() => Err(Interrupt::Slow),
                    result => result,
                };
                ran.has_completed |= result.is_ok();
                match result {
                    Ok(reply) | Err(Interrupt::Abort(reply)) => progress.replies.push(reply),
                    Err(Interrupt::Halt(halt)) if may_halt => return Err(halt),
                    Err(Interrupt::Halt(_) | Interrupt::Slow) => progress.is_slow = true,
                }
            }
            progress.has_written = calls.write_count() > writes_before;
            ran.progress.push(progress);
            if let Some(author) = job.how.author {
                authors.push((author, first_event..calls.event_offset()));
            }
        }
        self.counters
            .note_reads(state.reads.hits, state.reads.misses);
        ran.expired_in = std::mem::take(&mut state.expired_in);
        ran.payloads = effect_payloads(&state, &authors);
        ran.search = state.take_search();
        (ran.builds, ran.held_by) = (state.builds, held_by.get());
        Ok(ran)
    }
}
