//! Runs a batch on a node that is the whole cluster. Its effects are an [atomic](super::super::atomic) cross-range batch.

use std::sync::Arc;

use super::super::atomic::Logged;
use super::super::inner::Inner;
use super::batch::Batch;
use super::{Failure, Progress, REROUTE};
use trilith_redis::command::Command;
use trilith_store::{Runtime, Storage};

impl<S: Storage, R: Runtime> Inner<S, R> {
    pub(super) async fn run_on_single_node(
        self: &Arc<Self>,
        batch: Batch<'_>,
    ) -> Result<Vec<Progress>, Failure> {
        // A command that neither scans nor has a script is limited by its quota, so a second run would cost more than it saves.
        if batch.is_slow
            && batch.large_command().is_none_or(Command::has_scans)
            && let Some(progress) = self.try_on_single_node(batch, false).await?
        {
            return Ok(progress);
        }
        self.try_on_single_node(batch, true).await?.ok_or(REROUTE)
    }

    /// `None` if a range was written to meanwhile.
    async fn try_on_single_node(
        self: &Arc<Self>,
        batch: Batch<'_>,
        holds_writes: bool,
    ) -> Result<Option<Vec<Progress>>, Failure> {
        let mut gate = None;
        if holds_writes {
            gate = Some(self.close_gate().await);
        }
        let Some(standing) = self.await_standing(self.mode.ranges()).await? else {
            return self.run_read_only(batch).await.map(Some);
        };
        let ran = self.run_batch(batch, standing.time_ms).await?;
        if gate.is_none() && !ran.payloads.is_empty() {
            gate = Some(self.close_gate().await);
        }
        match self.log_atomic(&standing, ran.payloads, gate).await? {
            Logged::Applied => {
                // Its effects are applied, so the reply stands even if this fails.
                self.log_expiry(&ran.expired_in, standing.time_ms).await;
                Ok(Some(ran.progress))
            }
            Logged::Overtaken => Ok(None),
        }
    }

    /// While the store accepts no writes, scripts that only read are still answered.
    async fn run_read_only(self: &Arc<Self>, batch: Batch<'_>) -> Result<Vec<Progress>, Failure> {
        // Otherwise some range is not under exclusive ownership yet, or another node has joined.
        let error = self.store.trouble().ok_or(REROUTE)?;
        let ran = self.run_batch(batch, self.latest_time()).await?;
        match ran.payloads.is_empty() {
            true => Ok(ran.progress),
            // It only removes data, and the log is about to have space for that.
            false if self.lacked_space() => Err(REROUTE),
            false => Err(error.into()),
        }
    }
}
