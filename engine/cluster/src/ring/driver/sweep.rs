//! Removes expired keys, and nodes that no value uses any more, from the ranges that are led here.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use bytes::Bytes;
use trilith_redis::command::{Command, Reply, expire_fields_payload};

use super::Driver;
use super::clients::Op;
use super::inner::Inner;
use super::view::Consistency;
use crate::ring::effect::Outcome;
use crate::ring::ids::RangeId;
use crate::ring::store::SweepCursor;
use trilith_store::{Runtime, Storage};

/// A full compaction waits so long for the sweep, which may never end while clients keep deleting.
const MAX_SWEEP_WAIT_MS: u64 = 30_000;

/// Reads do not wait for the removals that they submit, so without a limit these would pile up while the log is stalled.
pub(super) const MAX_REMOVALS_BY_READS: usize = 256;

impl<S: Storage, R: Runtime> Driver<S, R> {
    /// Logs an entry that is no client's command.
    pub(crate) async fn log_payload(&self, range: RangeId, payload: Bytes) -> Reply {
        self.inner
            .run_op(Op::own(range, payload), Consistency::default())
            .await
    }

    /// Frees the disk space of everything that was deleted or overwritten on this node.
    ///
    /// # Errors
    /// Those of storage.
    pub async fn compact(&self) -> trilith_store::Result<()> {
        let inner = &self.inner;
        let deadline_ms = inner.now_ms() + MAX_SWEEP_WAIT_MS;
        for range in 0..inner.mode.range_count() {
            while inner.now_ms() < deadline_ms && inner.store.census(range).await?.garbage > 0 {
                inner.sleep_ms(50).await;
            }
        }
        inner.store.ranges().compact().await
    }
}

impl<S: Storage, R: Runtime> Inner<S, R> {
    /// Begins a sweep, if something may be due and none is in progress.
    pub(super) fn sweep(self: &Arc<Self>) {
        if self.keeps_expired.load(SeqCst) || self.store.trouble().is_some() {
            return;
        }
        let commands = self.store.commands();
        if !commands.may_have_expired(self.latest_time()) || self.is_sweeping.swap(true, SeqCst) {
            return;
        }
        let from_ms = commands.begin_sweep();
        let this = Arc::clone(self);
        self.run(async move {
            // An atomic batch notes its deadlines before it is visible, and no later sweep would look for them. An
            // error here stops the node.
            drop(this.store.ranges().begin_apply().await);
            for range in this.led() {
                if let Some(next_ms) = this.sweep_range(range, from_ms).await {
                    this.store.commands().note_deadline(next_ms);
                }
            }
            this.is_sweeping.store(false, SeqCst);
        });
    }

    /// Sweeps a range that has no deadline before `from_ms`. Returns the deadline at which its next sweep begins.
    async fn sweep_range(self: &Arc<Self>, range: RangeId, from_ms: u64) -> Option<u64> {
        if self.doubts_clock(range) {
            return Some(from_ms);
        }
        let now_ms = self.time_of(range);
        let mut cursor = SweepCursor::from_deadline(from_ms);
        loop {
            let (payloads, next_ms) = match self.store.due(range, &mut cursor, now_ms).await {
                Ok(due) => due,
                Err(error) => {
                    tracing::warn!(%error, "cannot scan for expired keys");
                    return Some(from_ms);
                }
            };
            if payloads.is_empty() {
                return next_ms;
            }
            if self.store.should_read_ahead(payloads.len()) {
                let read_ahead = self
                    .store
                    .read_ahead_of_sweep(range as u16, &payloads, now_ms);
                Box::pin(read_ahead).await;
            }
            // After a step back of the clock, the same fields would be due again and again.
            if !self.log_upkeep(range, payloads).await || self.time_of(range) < now_ms {
                return Some(from_ms);
            }
            if next_ms.is_none_or(|next_ms| next_ms > now_ms) {
                return next_ms;
            }
        }
    }

    /// Submits the removal of a hash's expired fields, of which a command has read one. Clients often set such a field at
    /// once, and its expiry would then never be reported. The read does not wait for the result.
    pub(super) fn remove_fields_read_by(
        self: &Arc<Self>,
        command: &Command,
        range: RangeId,
        first_ms: u64,
    ) {
        let (database, Command::Call(_)) = command.unwrapped() else {
            return;
        };
        let is_free = |key: &&Bytes| self.store.holds_on_keys().owner_of(key).is_none();
        if let Some(key) = command.keys().next().filter(is_free)
            && self.leader_of(range).is_some()
            && self.store.trouble().is_none()
        {
            let due = [(first_ms, key.clone())];
            let payload = expire_fields_payload(self.store.limits(), database, &due);
            let this = Arc::clone(self);
            self.run(async move {
                // Otherwise, or if it fails, the sweep removes them.
                if let Some(_permit) = this.removals_by_reads.try_acquire() {
                    this.log_upkeep(range, vec![payload]).await;
                }
            });
        }
    }

    /// Logs removals of the node's own. Returns whether all of them were applied.
    pub(super) async fn log_upkeep(self: &Arc<Self>, range: RangeId, payloads: Vec<Bytes>) -> bool {
        let ops = payloads.into_iter().map(|payload| Op::own(range, payload));
        self.log_own(ops.collect()).await
    }

    /// The same for entries of several ranges.
    pub(super) async fn log_own(self: &Arc<Self>, mut ops: Vec<Op<'_>>) -> bool {
        ops.iter_mut().for_each(|op| op.is_upkeep = true);
        let outcomes = self.ask(&mut ops, Consistency::default()).await;
        let is_done = |outcome: &Option<Outcome>| matches!(outcome, Some(Outcome::Done { .. }));
        outcomes.iter().all(is_done)
    }
}
