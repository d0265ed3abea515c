//! Scripts and watches during an upgrade, while a leader may be of a version that runs nothing for other nodes.
//!
//! A follower then runs its own clients' scripts, and its entry carries their read set. If any of that has changed at
//! apply, the entry has no effect and they run again, while this node holds back its clients' writes to the range.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use bytes::Bytes;

use super::super::atomic::{TOO_LARGE, is_too_large};
use super::super::clients::Op;
use super::super::execute::NO_LEADER;
use super::super::inner::Inner;
use super::super::view::Consistency;
use super::batch::Batch;
use super::{Failure, Progress, REROUTE};
use crate::ring::effect::{Outcome, ReadLevel};
use crate::ring::ids::RangeId;
use trilith_redis::command::{Command, Reply, conditional_payload};
use trilith_store::{Runtime, Storage};

/// Holds back writes to a range until it is dropped.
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
    /// Logs a transaction with watches as a command, which every version can apply. Its fingerprints are checked then.
    pub(super) async fn log_watched(
        self: &Arc<Self>,
        range: RangeId,
        command: &Command,
        how: Consistency,
    ) -> Progress {
        let reply = match self.operation_on(range, 0, command, self.bounds()) {
            _ if !self.watches_hold(command) => Reply::NullArray,
            Ok(op) => self.run_op(op, how).await,
            Err(reply) => reply,
        };
        Progress::repeat(reply, 1)
    }

    /// A node that has forwarded a job has a newer map than this one, and relies on the leader's receipt.
    pub(super) fn may_run_as_follower(&self, batch: Batch<'_>, range: RangeId) -> bool {
        !self.is_upgraded()
            && !self.leads(range)
            && batch.jobs.iter().all(|job| job.origin.is_none())
    }

    pub(super) async fn run_as_follower(
        self: &Arc<Self>,
        batch: Batch<'_>,
        range: RangeId,
    ) -> Result<Vec<Progress>, Failure> {
        if let Some(progress) = self.try_as_follower(batch, range).await? {
            return Ok(progress);
        }
        let queue = self.scripts.queue(batch.reach).ok_or(REROUTE)?;
        let _turn = match batch.is_slow {
            true => Some(queue.turns.wait().await),
            false => None,
        };
        let _hold = Hold::new(&queue.holds);
        // An entry without an effect: once it is applied, so are the writes that were under way.
        let barrier = self.log_conditional(range, conditional_payload(&[], None), 0);
        barrier.await.map_err(|_| NO_LEADER)?;
        self.try_as_follower(batch, range).await?.ok_or(REROUTE)
    }

    /// `None` if something that the scripts have read has changed.
    async fn try_as_follower(
        self: &Arc<Self>,
        batch: Batch<'_>,
        range: RangeId,
    ) -> Result<Option<Vec<Progress>>, Failure> {
        let Outcome::Read { .. } = self
            .read_index(range, ReadLevel::Strong { at_least: 0 })
            .await
        else {
            return Err(REROUTE);
        };
        let now_ms = self.time_of(range);
        let mut ran = self.run_batch(batch.speculative(), now_ms).await?;
        let effects = ran.payloads.remove(&range);
        if !ran.has_completed || (ran.read_set.is_empty() && effects.is_none()) {
            return Ok(Some(ran.progress));
        }
        // Also where nothing is written: only the log confirms that what was read is the newest.
        let payload = conditional_payload(&ran.read_set, effects.as_deref());
        let holds = self.log_conditional(range, payload, batch.consistency().w);
        Ok(holds.await?.then_some(ran.progress))
    }

    /// Returns whether the entry's read set held.
    async fn log_conditional(
        self: &Arc<Self>,
        range: RangeId,
        payload: Bytes,
        w: u8,
    ) -> Result<bool, Reply> {
        if is_too_large(payload.len()) {
            return Err(TOO_LARGE);
        }
        let how = Consistency {
            w,
            ..Consistency::default()
        };
        match self.run_op(Op::own(range, payload), how).await {
            reply if reply.is_error() => Err(reply),
            reply => Ok(reply == Reply::OK),
        }
    }
}
