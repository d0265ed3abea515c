//! Runs a batch on the leader of a replicated range, behind its replica's fence (rule 14).

use std::sync::Arc;

use bytes::Bytes;

use super::super::atomic::{TOO_LARGE, is_too_large};
use super::super::inner::Inner;
use super::super::view::Consistency;
use super::batch::{Batch, Ran};
use super::{Failure, Progress, REROUTE};
use crate::ring::effect::{Input, Outcome, Refusal};
use crate::ring::ids::{NodeId, RangeId, Term};
use crate::ring::node::NodeInput;
use trilith_redis::command::{Receipt, no_effects_payload, read_set_holds, with_receipts};
use trilith_store::{Runtime, Storage};

/// A raised fence. It is lowered when this is dropped, so that a cancelled task holds back no writes.
struct Fence<'a, S: Storage, R: Runtime> {
    driver: &'a Arc<Inner<S, R>>,
    range: RangeId,
    term: Term,
    is_up: bool,
}

impl<S: Storage, R: Runtime> Drop for Fence<'_, S, R> {
    fn drop(&mut self) {
        if self.is_up {
            let (driver, range) = (self.driver, self.range);
            driver.step(driver.shard_of(range), |shard, now| {
                shard.step(now, NodeInput::Range(range, Input::Unfence));
            });
        }
    }
}

impl<S: Storage, R: Runtime> Fence<'_, S, R> {
    async fn commit(mut self, payload: Bytes, at_least: u8) -> Result<(), Failure> {
        let _large = self.driver.announce_write(payload.len()).await;
        let range = self.range;
        let commit = |request| {
            let commit = Input::Commit {
                request,
                payload,
                at_least,
            };
            NodeInput::Range(range, commit)
        };
        // The input is stepped before the next await.
        self.is_up = false;
        match self.driver.ask_one(range, Outcome::Unknown, commit).await {
            Outcome::Done { .. } => Ok(()),
            outcome => Err(Failure::Outcome(outcome)),
        }
    }
}

impl<S: Storage, R: Runtime> Inner<S, R> {
    pub(super) async fn run_as_leader(
        self: &Arc<Self>,
        batch: Batch<'_>,
        range: RangeId,
    ) -> Result<Vec<Progress>, Failure> {
        let mut speculated = None;
        if batch.is_slow && batch.large_command().is_none() {
            let ran = Box::pin(self.speculate(batch, range)).await?;
            if !ran.has_completed && !is_unfinished(&ran) {
                // It was stopped, and has written nothing.
                return Ok(ran.progress);
            }
            speculated = Some(ran).filter(|ran| !is_unfinished(ran));
        }
        // The task of a batch that is not slow has the turn already.
        let _turn = match self.scripts.queue(batch.reach).filter(|_| batch.is_slow) {
            Some(queue) => Some(queue.turns.wait().await),
            None => None,
        };
        let fence = self.fence(range).await?;
        for job in batch.jobs {
            if job.origin.is_some_and(|origin| origin.term != fence.term) {
                job.fail(&REROUTE);
            }
        }
        let now_ms = self.time_of(range);
        let ran = match speculated {
            Some(ran) if Box::pin(self.is_still_valid(batch, &ran, now_ms)).await? => ran,
            _ => self.run_batch(batch, now_ms).await?,
        };
        self.conclude(batch, fence, ran).await
    }

    /// Runs a slow script on a snapshot, while other writes continue.
    async fn speculate(self: &Arc<Self>, batch: Batch<'_>, range: RangeId) -> Result<Ran, Failure> {
        if !self.leads(range) || self.doubts_clock(range) {
            return Err(REROUTE);
        }
        let now_ms = self.time_of(range);
        Ok(self.run_batch(batch.speculative(), now_ms).await?)
    }

    async fn is_still_valid(
        &self,
        batch: Batch<'_>,
        ran: &Ran,
        now_ms: u64,
    ) -> Result<bool, Failure> {
        if batch.jobs.iter().any(|job| job.has_ended())
            || !batch.commands().all(|command| self.watches_hold(command))
        {
            return Ok(false);
        }
        let mut overlay = self.store.overlay();
        let holds =
            overlay.run_on_records(|records| read_set_holds(&ran.read_set, records, now_ms));
        Ok(holds.await?)
    }

    /// Holds back writes to a range, and waits until its log is applied.
    async fn fence(self: &Arc<Self>, range: RangeId) -> Result<Fence<'_, S, R>, Failure> {
        // A range under exclusive ownership returns to its replica only once the store has applied its entries.
        if self.is_read_only() && self.local.has(range) {
            return Err(Failure::Outcome(Outcome::Refused(Refusal::ReadOnly)));
        }
        let mut fence = Fence {
            driver: self,
            range,
            term: 0,
            is_up: true,
        };
        let raise = |request| NodeInput::Range(range, Input::Fence { request });
        match self.ask_one(range, Outcome::NotLeader(None), raise).await {
            Outcome::Done { at, .. } => fence.term = at.term,
            outcome => return Err(Failure::Outcome(outcome)),
        }
        Ok(fence)
    }

    /// Logs the effects of a batch or, if there are none, confirms that it has read the newest state.
    async fn conclude(
        self: &Arc<Self>,
        batch: Batch<'_>,
        fence: Fence<'_, S, R>,
        mut ran: Ran,
    ) -> Result<Vec<Progress>, Failure> {
        let (range, term, how) = (fence.range, fence.term, batch.consistency());
        // A key that has expired by the clock must also have by the log, or the next leader could revive it (rule 11).
        let elapses = !ran.expired_in.is_empty() && !self.is_read_only();
        let effects = ran.payloads.remove(&range);
        let Some(effects) = effects.or_else(|| elapses.then(no_effects_payload)) else {
            drop(fence);
            if ran.has_completed {
                self.confirm_leadership(range, term, how).await?;
            }
            return Ok(ran.progress);
        };
        let shard = &self.shards[self.shard_of(range)];
        if !shard.lock().commit_confirms_reads(range, how) {
            self.confirm_leadership(range, term, how).await?;
        }
        let payload = add_receipts(self.id, batch, &ran.progress, effects);
        if is_too_large(payload.len()) {
            return Err(TOO_LARGE.into());
        }
        // On a full disk the replica decides, as another may be able to take over.
        if !self.is_read_only() {
            self.store.admit(payload.len()).await?;
        }
        fence.commit(payload, how.w).await?;
        Ok(ran.progress)
    }

    async fn confirm_leadership(
        self: &Arc<Self>,
        range: RangeId,
        term: Term,
        how: Consistency,
    ) -> Result<(), Failure> {
        match self.read_index(range, how.level()).await {
            Outcome::Read { .. } if self.term_as_leader(range) == Some(term) => Ok(()),
            outcome @ Outcome::Refused(_) => Err(Failure::Outcome(outcome)),
            _ => Err(REROUTE),
        }
    }
}

/// Whether a speculative run was given up at a command about all keys.
fn is_unfinished(ran: &Ran) -> bool {
    ran.progress.iter().any(|progress| progress.is_slow)
}

/// Adds the results of forwarded jobs, which would otherwise be lost with this node. A job that has only read can be
/// repeated instead.
fn add_receipts(node: NodeId, batch: Batch<'_>, progress: &[Progress], effects: Bytes) -> Bytes {
    let mut receipts = Vec::new();
    for (job, progress) in batch.jobs.iter().zip(progress) {
        if let Some(origin) = job.origin.filter(|_| progress.has_written) {
            let receipt = Receipt {
                origin: origin.node.0,
                request: origin.request,
                result: &job.encode_result(node, progress),
            };
            receipt.encode(&mut receipts);
        }
    }
    match receipts.is_empty() {
        true => effects,
        false => with_receipts(&receipts, &effects),
    }
}
