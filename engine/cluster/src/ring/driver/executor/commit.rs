//! The commit path for jobs. A batch first runs speculatively if that is worthwhile. Then other writes are paused, the
//! speculative run is validated (or the batch runs, if it has no valid run), and the batch's writes are committed.

use super::Executor;
use super::job::{Deadline, Job, JobBatch, KeyScope, Progress};
use super::run::RunOutput;
use crate::ring::driver::log::{RangeLog, ReadPoint};
use crate::ring::driver::response::{JobError, RETRY};
use crate::ring::ids::RangeId;
use crate::ring::replica::Mutation;
use trilith_redis::command::{Command, Receipt, is_read_set_valid};
use trilith_store::sorted::SortedSet;
use trilith_store::{Runtime, Storage};

impl<S: Storage, R: Runtime> Executor<S, R> {
    /// Runs a batch, and stores a result in each of its jobs.
    pub(super) async fn run_jobs(&self, batch: JobBatch<'_>) {
        // Most scripts run in database 0, and use the keys that they declare.
        let keys = || batch.commands().flat_map(Command::keys);
        self.env.store.prefetch(keys().map(|key| (0, &key[..])));
        let reads_named_keys =
            |command: &Command| !command.is_write() && !command.touches_any_range();
        let key_ranges: SortedSet<RangeId>;
        let ranges: &[RangeId] = match &batch.first().scope {
            KeyScope::Range(range) => std::slice::from_ref(range),
            _ if batch.large_command().is_some_and(reads_named_keys) => {
                key_ranges = keys().map(|key| self.env.mode.range_of(key)).collect();
                &key_ranges
            }
            _ => &self.all_ranges,
        };
        let result = match batch.first().scope {
            KeyScope::NoKeys => {
                let run = self.run(batch, self.env.runtime.wall_ms(), None).await;
                run.map(|output| output.progress).map_err(JobError::from)
            }
            #[cfg(feature = "peers")]
            KeyScope::Range(range) if self.follower_scripts.must_run_on_follower(batch, range) => {
                Box::pin(self.follower_scripts.run(self, batch, range)).await
            }
            scope => {
                let log = self.logs.select(scope == KeyScope::All);
                self.run_and_commit(batch, log, ranges).await
            }
        };
        match result {
            Ok(progress_by_job) => {
                for (job, progress) in batch.0.iter().zip(progress_by_job) {
                    job.result.lock().get_or_insert(Ok(progress));
                }
            }
            Err(error) => batch.0.iter().for_each(|job| job.fail(&error)),
        }
    }

    async fn run_and_commit(
        &self,
        batch: JobBatch<'_>,
        log: RangeLog<'_, S, R>,
        ranges: &[RangeId],
    ) -> Result<Vec<Progress>, JobError> {
        let mut speculation = None;
        if should_speculate(batch, log.is_solo()) {
            speculation = Box::pin(self.speculate(batch, &log, ranges)).await?;
        }
        if let Some((start, output)) =
            speculation.take_if(|run| self.can_skip_validation(batch, run, ranges[0]))
        {
            let ranges_with_expired = &output.effects.ranges_with_expired;
            self.logs
                .log_expiry(ranges_with_expired, start.time_ms)
                .await;
            return Ok(output.progress);
        }

        // Only one task at a time can pause a replica's writes. Unlike a single node, a replica does not queue competing
        // tasks, so serialize them here.
        let _turn = match log {
            RangeLog::Solo(_) => None,
            RangeLog::Replicated(_) => self.lock_queue(batch.first()).await,
        };
        // A slow job can read without pausing writes.
        let spare_all = |error: &JobError| self.spare_reads(batch, error, |_| Some(0));
        let exclusive = log.exclusive(ranges).await.inspect_err(spare_all)?;
        let (now, time_ms) = (&exclusive.point, exclusive.point.time_ms);
        for job in batch.0 {
            // Skip a job past its deadline: the forwarding node has already retried it, or reported the failure.
            let is_late = !log.is_solo() && self.deadline_ms(job, ranges[0]) <= self.env.now_ms();
            let is_outdated = (job.origin).is_some_and(|origin| Some(origin.term) != now.term);
            if is_late || is_outdated {
                job.fail(&RETRY);
            }
        }
        let mut output = match speculation {
            Some((start, run))
                if Box::pin(self.is_speculation_valid(batch, &run, &start, now)).await? =>
            {
                run
            }
            _ => self.run(batch, time_ms, None).await?,
        };
        self.add_receipts(batch, &mut output);
        let deadline_ms = (batch.0.iter().zip(&output.progress))
            .filter(|(_, progress)| progress.has_written)
            .map(|(job, _)| self.deadline_ms(job, ranges[0]))
            .min();
        let effects = &mut output.effects;
        // A write that changes nothing is not logged here, but must still not be answered from a deposed leader's state.
        let consistency = match effects.payloads.is_empty() && batch.has_writes_or_watches() {
            true => batch.consistency().strong(),
            false => batch.consistency(),
        };
        let commit = exclusive.commit(effects, consistency, deadline_ms.unwrap_or(u64::MAX));
        let first_read = |job: usize| output.progress[job].first_read();
        (commit.await).inspect_err(|error| self.spare_reads(batch, error, first_read))?;
        if log.is_solo() {
            // The effects are applied, so the replies remain valid even if logging the expiry fails.
            self.logs
                .log_expiry(&effects.ranges_with_expired, time_ms)
                .await;
        }
        Ok(output.progress)
    }

    /// Keeps commands that only read from failing with the rejected writes of their batch, which they may have seen. In each
    /// job, the command at `first_read` runs again by itself.
    fn spare_reads(
        &self,
        batch: JobBatch<'_>,
        error: &JobError,
        first_read: impl Fn(usize) -> Option<usize>,
    ) {
        let rejection = match error {
            JobError::Reply(reply) => Some(reply.clone()),
            JobError::Outcome(outcome) => self.proposer.final_rejection(outcome),
        };
        let Some(rejection) = rejection.filter(|_| !batch.first().is_slow) else {
            return;
        };
        for (index, job) in batch.0.iter().enumerate() {
            if let Some(count) = first_read(index) {
                job.reject_prefix(count, &rejection);
            }
        }
    }

    fn deadline_ms(&self, job: &Job, range: RangeId) -> u64 {
        match job.deadline {
            _ if self.env.has_mutation(Mutation::AppendLate) => u64::MAX,
            Deadline::At(at_ms) => at_ms,
            Deadline::Forwarded(call) => self.shards.lock(range).mux.deadline_of(call),
        }
    }

    /// Runs a batch concurrently with other writes. Returns `None` if the run cannot be validated later.
    async fn speculate(
        &self,
        batch: JobBatch<'_>,
        log: &RangeLog<'_, S, R>,
        ranges: &[RangeId],
    ) -> Result<Option<(ReadPoint, RunOutput)>, JobError> {
        let start = log.read_point(ranges, batch.consistency()).await?;
        // A single-replica log can detect any intervening write. On a replicated log, the run must record its read set.
        let speculative_range = (!log.is_solo()).then(|| ranges[0]);
        let output = self.run(batch, start.time_ms, speculative_range).await?;
        // A read set cannot cover a keyspace-wide command, so a run that reaches one is discarded.
        Ok((log.is_solo() || !output.progress[0].is_slow).then_some((start, output)))
    }

    /// Whether the result of a speculative run can be returned without blocking other writes.
    fn can_skip_validation(
        &self,
        batch: JobBatch<'_>,
        run: &(ReadPoint, RunOutput),
        range: RangeId,
    ) -> bool {
        let (start, output) = run;
        // `WATCH`, scans and key counts are exact only while no write is being applied.
        let is_isolated =
            !output.has_scanned_keyspace && !batch.commands().any(Command::has_watches);
        // On a replicated log, the run is not final if it saw an expired key: the expiry must be logged while other writes
        // are paused (rule 11). Nor is it final if the term has changed: the state may have been replaced.
        let is_current = |term| {
            output.effects.ranges_with_expired.is_empty()
                && self.shards.term_as_leader(range) == Some(term)
        };
        output.effects.payloads.is_empty()
            && (!output.effects.has_read || is_isolated && start.term.is_none_or(is_current))
    }

    /// Whether a speculative run would have the same result now.
    async fn is_speculation_valid(
        &self,
        batch: JobBatch<'_>,
        output: &RunOutput,
        start: &ReadPoint,
        now: &ReadPoint,
    ) -> Result<bool, JobError> {
        let Some(read_set) = &output.read_set else {
            return Ok(now.is_unchanged_since(start));
        };
        let are_keys_unmodified = |command| self.watches.are_keys_unmodified(command);
        if batch.0.iter().any(|job| job.is_finished()) || !batch.commands().all(are_keys_unmodified)
        {
            return Ok(false);
        }
        let mut overlay = self.env.store.overlay();
        let is_unchanged =
            overlay.run_on_records(|records| is_read_set_valid(read_set, records, now.time_ms));
        Ok(is_unchanged.await?)
    }

    /// Adds a receipt for each forwarded job that wrote. The receipt holds the job's result, which the forwarding node can
    /// find in the log if the leader fails. A read-only job needs no receipt, because it is safe to retry.
    fn add_receipts(&self, batch: JobBatch<'_>, output: &mut RunOutput) {
        for (job, progress) in batch.0.iter().zip(&output.progress) {
            if let Some(origin) = job.origin.filter(|_| progress.has_written) {
                let receipt = Receipt {
                    origin: origin.node.0,
                    request: origin.request,
                    result: &job.encode_receipt(self.env.id, progress),
                };
                receipt.encode(&mut output.effects.receipts);
            }
        }
    }
}

/// Whether a batch should first run speculatively, concurrently with other writes.
fn should_speculate(batch: JobBatch<'_>, is_solo: bool) -> bool {
    let Some(command) = batch.large_command() else {
        return batch.first().is_slow;
    };
    // A slow command without a script records no read set, so only a single-replica log can validate its run. A write that
    // declares all of its keys is limited by its memory quota, so a second run would cost more than speculation saves.
    is_solo && (!command.is_write() || command.has_scans() || command.touches_any_range())
}
