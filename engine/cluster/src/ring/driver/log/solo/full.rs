//! Admission of writes on a storage that [keeps a reserve](Storage::keeps_reserve). While the storage is full, writes
//! that add data are rejected, and other writes are retried for up to 5 s, until the log has space for them. The last
//! 256 KiB (2 MiB in OPFS) are reserved for elections, DEL, FLUSHDB and FLUSHALL.

use super::SoloLog;
use crate::ring::driver::Op;
use crate::ring::driver::response::RETRY_TIMEOUT_MS;
use crate::ring::effect::{Outcome, Rejection};
use trilith_redis::command::Command;
use trilith_store::{Runtime, Storage};

/// The outcome of a write that the store rejected or discarded.
pub(super) const REJECTED_BY_STORE: Outcome = Outcome::Rejected(Rejection::ReadOnly);

/// The bytes that DEL may log once the space reserve is nearly exhausted. The rest is for FLUSHDB, FLUSHALL and elections.
const MAX_DEL_BYTES_PAST_HEADROOM: u64 = 16 << 10;

impl Op<'_> {
    /// Whether the operation is accepted when deletes have nearly exhausted the reserve.
    fn may_exceed_headroom(&self, overdraft: u64) -> bool {
        match self.command.map(|command| command.split_database().1) {
            Some(Command::FlushAll | Command::FlushDb) => true,
            Some(Command::Del(_)) | None => overdraft < MAX_DEL_BYTES_PAST_HEADROOM,
            Some(_) => !self.is_write(),
        }
    }

    fn adds_data(&self) -> bool {
        self.is_write() && !self.is_cleanup && self.command.is_none_or(Command::adds_data)
    }
}

impl<S: Storage, R: Runtime> SoloLog<S, R> {
    /// Checks how much of the space reserve is left, if any of these operations will use it.
    pub(super) async fn probe_headroom(&self, ops: &[Op<'_>]) {
        let uses_reserve = |op: &Op<'_>| op.is_write() && !op.adds_data();
        if ops.iter().any(uses_reserve) {
            self.env.store.ranges().probe_headroom().await;
        }
    }

    /// Rejects the operations for which a full storage has no space.
    pub(super) fn reject_ops_without_space(&self, ops: &mut [Op<'_>]) {
        let overdraft = self.env.store.ranges().bytes_past_headroom();
        for op in ops {
            if op.adds_data() || overdraft.is_some_and(|bytes| !op.may_exceed_headroom(bytes)) {
                op.outcome = Some(REJECTED_BY_STORE);
            }
        }
    }

    /// Whether an operation that was rejected for lack of space should be retried.
    pub fn should_retry_when_full(&self, op: &Op<'_>, start_ms: u64) -> bool {
        self.env.was_storage_full()
            && !op.adds_data()
            && !self.env.is_overdue(start_ms + RETRY_TIMEOUT_MS)
    }

    /// On a single node, waits until the driver owns the ranges that `ops` write, for example after a start. An entry
    /// appended through Raft cannot be discarded, so one that does not fit would block the log.
    pub async fn await_ownership(&self, ops: &[Op<'_>], start_ms: u64) {
        self.await_clock_step_back(ops).await;
        let (env, cluster) = (&self.env, &self.replicated.cluster);
        let may_be_single_node = || cluster.is_single_node() || cluster.map().is_none();
        for op in ops.iter().filter(|op| op.is_write()) {
            let is_rejected = || env.is_delete_only() && op.adds_data();
            let must_wait = || !self.try_acquire(op) && !is_rejected() && may_be_single_node();
            env.wait_while(start_ms + RETRY_TIMEOUT_MS, must_wait).await;
        }
    }

    fn try_acquire(&self, op: &Op<'_>) -> bool {
        if !self.owns(op.range) {
            let index = self.shards.shard_of(op.range);
            (self.shards).step(index, |shard, now| self.acquire(shard, now));
        }
        self.owns(op.range)
    }
}
