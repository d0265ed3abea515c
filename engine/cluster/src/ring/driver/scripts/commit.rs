//! Runs a batch of scripts on an overlay and logs its effects, until no other write has come in between.
//!
//! On a node that is the whole cluster the effects are an atomic cross-range batch. In a replicated range they are one
//! entry with a [`ReadSet`].

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;

use super::super::atomic::{Logged, REST_MS, TOO_LARGE, is_too_large};
use super::super::clients::Op;
use super::super::execute::{NO_LEADER, PATIENCE_MS, UNKNOWN};
use super::super::inner::Inner;
use super::super::view::Consistency;
use super::{Job, Progress, Reach};
use crate::ring::effect::{Outcome, ReadLevel};
use crate::ring::ids::RangeId;
use crate::ring::node::NodeInput;
use trilith_redis::command::{
    Calls, Command, Interrupt, METERED_SINCE, ReadSet, Reply, Scanner, Scope, State,
    conditional_payload, effect_payloads,
};
use trilith_store::halt::Halt;
use trilith_store::ranges::{Changes, Records};
use trilith_store::sorted::SortedMap;
use trilith_store::{Result, Runtime, Storage};

/// How often a batch runs again for records that only the disk has. A script that needs more is slow.
const HALTS_MAX: u32 = 4;
/// After this time a batch takes no further script, as other writes wait for it.
const BATCH_TIME: Duration = Duration::from_millis(5);

/// Scripts that run together.
#[derive(Clone, Copy)]
struct Batch<'a> {
    reach: Reach,
    jobs: &'a [Arc<Job>],
    /// Whether it is one script on a thread of its own.
    is_slow: bool,
}

/// What a batch has come to: each job's progress, and each range's payload.
type Ran = (Vec<Progress>, SortedMap<RangeId, Bytes>);

/// Holds writes to a range until it is dropped.
struct Hold<'a>(&'a AtomicUsize);

impl<'a> Hold<'a> {
    fn new(holds: &'a AtomicUsize) -> Self {
        holds.fetch_add(1, Relaxed);
        Self(holds)
    }
}

impl Drop for Hold<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

impl<S: Storage, R: Runtime> Inner<S, R> {
    /// Runs jobs, and leaves each its progress.
    pub(super) async fn run_jobs(self: &Arc<Self>, reach: Reach, jobs: &[Arc<Job>], is_slow: bool) {
        let batch = Batch {
            reach,
            jobs,
            is_slow,
        };
        let mut retries_until_ms = None;
        let ended = loop {
            let is_retry = retries_until_ms.is_some();
            let tried = match reach {
                Reach::All => self.try_locally(batch, is_retry).await,
                Reach::Range(range) => self.try_in_range(batch, range, is_retry).await,
                Reach::Nothing => self
                    .run_batch(batch, self.runtime.wall_ms())
                    .await
                    .map(|(progress, _)| Some(progress)),
            };
            let until_ms = *retries_until_ms.get_or_insert(self.now_ms() + PATIENCE_MS);
            match tried.transpose() {
                Some(ended) => break ended,
                None if self.now_ms() >= until_ms || self.trouble().is_some() => {
                    break Err(NO_LEADER);
                }
                // Another node has joined.
                None if reach == Reach::All && !self.is_all() => break Err(NO_LEADER),
                None if is_retry => self.sleep_ms(self.runtime.seed() % REST_MS).await,
                None => {}
            }
        };
        let all = ended.unwrap_or_else(|reply| jobs.iter().map(|job| job.fail(&reply)).collect());
        for (job, progress) in jobs.iter().zip(all) {
            *job.progress.lock() = Some(progress);
        }
    }

    /// `None` if a range was written to meanwhile, or is not under exclusive ownership.
    async fn try_locally(
        self: &Arc<Self>,
        batch: Batch<'_>,
        is_retry: bool,
    ) -> Result<Option<Vec<Progress>>, Reply> {
        let mut gate = None;
        if is_retry || !batch.is_slow {
            gate = Some(self.close_gate().await);
        }
        let Some((standing, now_ms)) = self.await_standing(self.mode.ranges()).await? else {
            return self.try_read_only(batch).await;
        };
        let (progress, payloads) = self.run_batch(batch, now_ms).await?;
        if gate.is_none() && !payloads.is_empty() {
            gate = Some(self.close_gate().await);
        }
        match self.log_atomic(&standing, payloads, gate).await? {
            Logged::Applied => Ok(Some(progress)),
            Logged::Overtaken => Ok(None),
        }
    }

    /// While the store takes no writes, scripts that only read are still answered.
    async fn try_read_only(
        self: &Arc<Self>,
        batch: Batch<'_>,
    ) -> Result<Option<Vec<Progress>>, Reply> {
        let Some(error) = self.store.trouble() else {
            return Ok(None);
        };
        let (progress, payloads) = self.run_batch(batch, self.latest_time()).await?;
        if payloads.is_empty() {
            Ok(Some(progress))
        } else {
            Err(error.into())
        }
    }

    /// `None` if something that the scripts have read has changed, or this node's replica or its clock is not up to
    /// date.
    async fn try_in_range(
        self: &Arc<Self>,
        batch: Batch<'_>,
        range: RangeId,
        is_retry: bool,
    ) -> Result<Option<Vec<Progress>>, Reply> {
        if !self.is_here(range) {
            return Err(NO_LEADER);
        }
        let queue = self.scripts.queue(batch.reach).filter(|_| is_retry);
        let _turn = match queue.filter(|_| batch.is_slow) {
            Some(queue) => Some(queue.turns.wait().await),
            None => None,
        };
        let _hold = queue.map(|queue| Hold::new(&queue.holds));
        if is_retry {
            // An entry without an effect: once it is applied, so are the writes that were under way.
            self.log_in_range(range, conditional_payload(&[], None), 0)
                .await
                .map_err(|_| NO_LEADER)?;
        }
        if !self.leads(range) {
            let level = ReadLevel::Strong { at_least: 0 };
            let read = |request| NodeInput::Read {
                request,
                range,
                level,
            };
            let Outcome::Read { .. } = self.ask_one(range, Outcome::NotLeader(None), read).await
            else {
                return Ok(None);
            };
        }
        if self.doubts_clock(range) {
            return Ok(None);
        }
        let (applied, _) = self.store.ranges().applied(range).map_err(|_| NO_LEADER)?;
        let (progress, mut payloads) = self
            .run_batch(batch, self.time_of(range).max(applied.time_ms))
            .await?;
        let replicas = batch.jobs.iter().map(|job| job.how.w).max().unwrap_or(0);
        let holds = match payloads.remove(&range) {
            Some(payload) => self.log_in_range(range, payload, replicas).await?,
            None => true,
        };
        Ok(holds.then_some(progress))
    }

    /// Returns whether the entry's read set held.
    async fn log_in_range(
        self: &Arc<Self>,
        range: RangeId,
        payload: Bytes,
        w: u8,
    ) -> Result<bool, Reply> {
        if is_too_large(payload.len()) {
            return Err(TOO_LARGE);
        }
        let (how, mut replies) = (
            Consistency {
                w,
                ..Consistency::default()
            },
            [None],
        );
        self.run_ops(vec![Op::own(range, payload)], how, &mut replies)
            .await;
        match replies[0].take().unwrap_or(UNKNOWN) {
            reply if reply.is_error() => Err(reply),
            reply => Ok(reply == Reply::OK),
        }
    }

    /// Runs the scripts on the state as it is now.
    async fn run_batch(self: &Arc<Self>, batch: Batch<'_>, now_ms: u64) -> Result<Ran, Reply> {
        let scope = self.scope_of_overlay(now_ms);
        let marks_lengths = self.semantics() >= METERED_SINCE;
        let mut halts = 0;
        let run = |records: &dyn Records| {
            let may_halt = batch.is_slow || halts < HALTS_MAX;
            halts += 1;
            let Reach::Range(range) = batch.reach else {
                return Ok(self.run_scripts(batch, records, &scope, may_halt)?.0);
            };
            let records = ReadSet::new(records, now_ms, marks_lengths);
            let ((progress, mut payloads), any_counts) =
                self.run_scripts(batch, &records, &scope, may_halt)?;
            let read_set = records.encode();
            if any_counts && !read_set.is_empty() {
                // Also where nothing is written: only the log confirms that what was read is the newest.
                let effects = payloads.remove(&range);
                payloads.insert(range, conditional_payload(&read_set, effects.as_deref()));
            }
            Ok((progress, payloads))
        };
        Ok(self.store.overlay().run_on_records(run).await?)
    }

    /// Also returns whether any script has run to its end.
    fn run_scripts(
        self: &Arc<Self>,
        batch: Batch<'_>,
        records: &dyn Records,
        scope: &Scope,
        may_halt: bool,
    ) -> Result<(Ran, bool), Halt> {
        let host = batch
            .jobs
            .first()
            .and_then(|job| job.commands.first()?.first_script());
        let scan = |command: &Command| {
            let scan = pin!(self.execute_whole(command, Consistency::default()));
            host.map_or(Reply::Null, |host| host.block_on(scan))
        };
        let scanner = batch.is_slow.then_some::<Scanner<'_>>(&scan);
        let mut changes = Changes::default();
        let mut state = State::new(records, &mut changes, scope.clone());
        let mut calls = Calls::new(&mut state, self.mode, batch.reach == Reach::All, scanner);
        let until = self.runtime.monotonic() + BATCH_TIME;
        let (mut all, mut any_ended) = (Vec::with_capacity(batch.jobs.len()), false);
        for job in batch.jobs {
            let mut progress = Progress::default();
            for command in &job.commands {
                // Each job gets at least one script further, unless the entry is full.
                let is_late = || !progress.replies.is_empty() && self.runtime.monotonic() >= until;
                // The observer of its watches has not seen the writes on this overlay.
                let must_wait = any_ended && command.has_watches();
                if progress.is_slow || calls.is_full() || must_wait || is_late() {
                    break;
                }
                let ran = calls.run(command);
                any_ended |= ran.is_ok();
                match ran {
                    Ok(reply) | Err(Interrupt::Abort(reply)) => progress.replies.push(reply),
                    Err(Interrupt::Halt(halt)) if may_halt => return Err(halt),
                    Err(Interrupt::Halt(_) | Interrupt::Slow) => progress.is_slow = true,
                }
            }
            all.push(progress);
        }
        self.counters
            .note_reads(state.reads.hits, state.reads.misses);
        Ok(((all, effect_payloads(&state)), any_ended))
    }
}
