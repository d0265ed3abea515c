//! The commit path of everything that runs on an overlay: speculate if that pays, lock, run, commit.

use super::Executor;
use super::job::{Deadline, Job, JobBatch, Progress, Reach};
use super::run::Ran;
use crate::ring::driver::log::{RangeLog, ReadPoint};
use crate::ring::driver::response::{Abort, RETRY};
use crate::ring::ids::RangeId;
use crate::ring::replica::Mutation;
use trilith_redis::command::{Command, Receipt, read_set_holds};
use trilith_store::sorted::SortedSet;
use trilith_store::{Runtime, Storage};

impl<S: Storage, R: Runtime> Executor<S, R> {
    /// Runs a batch, and leaves each of its jobs a result.
    pub(super) async fn run_jobs(&self, batch: JobBatch<'_>) {
        // Most scripts run in database 0, and use the keys that they declare.
        let keys = || batch.commands().flat_map(Command::keys);
        self.env.store.prefetch(keys().map(|key| (0, &key[..])));
        let reads_named_keys = |it: &Command| !it.is_write() && !it.touches_any_range();
        let named: SortedSet<RangeId>;
        let ranges: &[RangeId] = match &batch.first().reach {
            Reach::Range(range) => std::slice::from_ref(range),
            _ if batch.large_command().is_some_and(reads_named_keys) => {
                named = keys().map(|key| self.env.mode.range_of(key)).collect();
                &named
            }
            _ => &self.all_ranges,
        };
        let ended = match batch.first().reach {
            Reach::Nothing => {
                let ran = self.run(batch, self.env.runtime.wall_ms(), None).await;
                ran.map(|ran| ran.progress).map_err(Abort::from)
            }
            Reach::Range(range) if self.compat.must_run(batch, range) => {
                Box::pin(self.compat.run(self, batch, range)).await
            }
            reach => {
                let log = self.logs.select(reach == Reach::All);
                self.run_and_commit(batch, log, ranges).await
            }
        };
        match ended {
            Ok(all) => {
                for (job, progress) in batch.0.iter().zip(all) {
                    job.ended.lock().get_or_insert(Ok(progress));
                }
            }
            Err(abort) => batch.0.iter().for_each(|job| job.fail(&abort)),
        }
    }

    async fn run_and_commit(
        &self,
        batch: JobBatch<'_>,
        log: RangeLog<'_, S, R>,
        ranges: &[RangeId],
    ) -> Result<Vec<Progress>, Abort> {
        let mut speculated = None;
        if should_speculate(batch, log.is_solo()) {
            speculated = Box::pin(self.speculate(batch, &log, ranges)).await?;
        }
        if let Some((then, ran)) = speculated.take_if(|it| self.is_final(batch, it, ranges[0])) {
            (self.logs.log_expiry(&ran.effects.expired_in, then.time_ms)).await;
            return Ok(ran.progress);
        }

        // A replica has only one fence, whereas the gate has a queue of its own.
        let _turn = match log {
            RangeLog::Solo(_) => None,
            RangeLog::Replicated(_) => self.take_turn(batch.first()).await,
        };
        let exclusive = log.exclusive(ranges).await?;
        let (now, time_ms) = (&exclusive.point, exclusive.point.time_ms);
        for job in batch.0 {
            // Its node has sent it again by now, or its client has been told that it has failed.
            let is_late = !log.is_solo() && self.deadline_ms(job, ranges[0]) <= self.env.now_ms();
            if is_late || job.origin.is_some_and(|it| Some(it.term) != now.term) {
                job.fail(&RETRY);
            }
        }
        let mut ran = match speculated {
            Some((then, ran)) if Box::pin(self.is_valid(batch, &ran, &then, now)).await? => ran,
            _ => self.run(batch, time_ms, None).await?,
        };
        self.add_receipts(batch, &mut ran);
        let writers = batch
            .0
            .iter()
            .zip(&ran.progress)
            .filter(|(_, it)| it.has_written);
        let deadline_ms = writers
            .map(|(job, _)| self.deadline_ms(job, ranges[0]))
            .min();
        let (effects, how) = (&mut ran.effects, batch.consistency());
        (exclusive.commit(effects, how, deadline_ms.unwrap_or(u64::MAX))).await?;
        if log.is_solo() {
            // The effects are applied, so the replies stand even if this fails.
            self.logs.log_expiry(&ran.effects.expired_in, time_ms).await;
        }
        Ok(ran.progress)
    }

    fn deadline_ms(&self, job: &Job, range: RangeId) -> u64 {
        match job.deadline {
            _ if self.env.options.ring.breaks(Mutation::AppendLate) => u64::MAX,
            Deadline::At(at_ms) => at_ms,
            Deadline::OfCall(call) => self.shards.lock(range).node.deadline_of(call),
        }
    }

    /// Runs a batch while other writes continue. Returns nothing if the run cannot be validated later.
    async fn speculate(
        &self,
        batch: JobBatch<'_>,
        log: &RangeLog<'_, S, R>,
        ranges: &[RangeId],
    ) -> Result<Option<(ReadPoint, Ran)>, Abort> {
        let then = log.read_point(ranges, batch.consistency()).await?;
        // A solo log knows whether anything was written since. Otherwise the run has to record what it reads.
        let recorded = (!log.is_solo()).then(|| ranges[0]);
        let ran = self.run(batch, then.time_ms, recorded).await?;
        // No read set covers a command about all keys, so the run is given up there.
        Ok((log.is_solo() || !ran.progress[0].is_slow).then_some((then, ran)))
    }

    /// Whether a speculative run needs no lock.
    fn is_final(&self, batch: JobBatch<'_>, run: &(ReadPoint, Ran), range: RangeId) -> bool {
        let (then, ran) = run;
        // Watches, scans and counts of keys are exact only while no write is being applied.
        let is_isolated = !ran.has_used_all_keys && !batch.commands().any(Command::has_watches);
        // A leader logs an expiry behind its fence (rule 11), and its state may have been replaced in a later term.
        let is_current = |term| {
            ran.effects.expired_in.is_empty() && self.shards.term_as_leader(range) == Some(term)
        };
        ran.effects.payloads.is_empty()
            && (!ran.effects.has_read || is_isolated && then.term.is_none_or(is_current))
    }

    /// Whether a speculative run would have the same result now.
    async fn is_valid(
        &self,
        batch: JobBatch<'_>,
        ran: &Ran,
        then: &ReadPoint,
        now: &ReadPoint,
    ) -> Result<bool, Abort> {
        let Some(read_set) = &ran.read_set else {
            return Ok(now.is_unchanged_since(then));
        };
        if batch.0.iter().any(|job| job.has_ended())
            || !batch.commands().all(|it| self.watches.are_intact(it))
        {
            return Ok(false);
        }
        let mut overlay = self.env.store.overlay();
        let holds = overlay.run_on_records(|it| read_set_holds(read_set, it, now.time_ms));
        Ok(holds.await?)
    }

    /// A forwarded job gets a receipt only if it has written; otherwise it can be repeated.
    fn add_receipts(&self, batch: JobBatch<'_>, ran: &mut Ran) {
        for (job, progress) in batch.0.iter().zip(&ran.progress) {
            if let Some(origin) = job.origin.filter(|_| progress.has_written) {
                let receipt = Receipt {
                    origin: origin.node.0,
                    request: origin.request,
                    result: &job.encode_result(self.env.id, progress),
                };
                receipt.encode(&mut ran.effects.receipts);
            }
        }
    }
}

/// Whether a batch first runs while other writes continue.
fn should_speculate(batch: JobBatch<'_>, is_solo: bool) -> bool {
    let Some(command) = batch.large_command() else {
        return batch.first().is_slow;
    };
    // Such a command records no read set. A write that names all of its keys is limited by its quota, so a second run
    // would cost more than it saves.
    is_solo && (!command.is_write() || command.has_scans() || command.touches_any_range())
}
