//! Writes on a storage that [keeps a reserve](Storage::keeps_reserve): while it is full, those that add data are rejected,
//! and the others are retried for up to 5 s, until the log has space for them. The last 256 KiB (2 MiB in OPFS) are kept for
//! elections, DEL, FLUSHDB and FLUSHALL.

use super::Solo;
use crate::ring::driver::response::RETRY_TIMEOUT_MS;
use crate::ring::driver::{Kind, Op};
use crate::ring::effect::{Outcome, Refusal};
use trilith_redis::command::Command;
use trilith_store::{Runtime, Storage};

/// The outcome of a write that the store has not accepted, or has voided.
pub(super) const NOT_WRITTEN: Outcome = Outcome::Refused(Refusal::ReadOnly);

/// How much of the last free space deletes of whole keys may take. The rest is for flushing a database, and for elections.
const MAX_OVERDRAFT_BYTES: u64 = 16 << 10;

impl Op<'_> {
    /// Whether it is accepted when deletes have nearly used up the reserve.
    fn may_overdraw(&self, overdraft: u64) -> bool {
        match self.command.map(|command| command.split_database().1) {
            Some(Command::FlushAll | Command::FlushDb) => true,
            Some(Command::Del(_)) | None => overdraft < MAX_OVERDRAFT_BYTES,
            Some(_) => self.kind != Kind::Write,
        }
    }

    fn adds_data(&self) -> bool {
        self.kind == Kind::Write && !self.is_upkeep && self.command.is_none_or(Command::adds_data)
    }
}

impl<S: Storage, R: Runtime> Solo<S, R> {
    /// Checks how much of the reserve is left, if one of these operations is to use it.
    pub(super) async fn probe_headroom(&self, ops: &[Op<'_>]) {
        let uses_reserve = |op: &Op<'_>| op.kind == Kind::Write && !op.adds_data();
        if ops.iter().any(uses_reserve) {
            self.env.store.ranges().probe_headroom().await;
        }
    }

    /// Rejects the operations for which a full storage has no space.
    pub(super) fn reject_growth(&self, ops: &mut [Op<'_>]) {
        let overdraft = self.env.store.ranges().overdraft();
        for op in ops {
            if op.adds_data() || overdraft.is_some_and(|bytes| !op.may_overdraw(bytes)) {
                op.outcome = Some(NOT_WRITTEN);
            }
        }
    }

    /// Whether an operation that was rejected for lack of space is tried again.
    pub fn waits_for_space(&self, op: &Op<'_>, began_ms: u64) -> bool {
        self.env.lacked_space()
            && !op.adds_data()
            && !self.env.is_overdue(began_ms + RETRY_TIMEOUT_MS)
    }

    /// Waits until a single node owns the ranges of writes, as after a start. The entries of a replica cannot be
    /// voided, so one that does not fit would block the log.
    pub async fn await_ownership(&self, ops: &[Op<'_>], began_ms: u64) {
        self.await_clocks(ops).await;
        let (env, cluster) = (&self.env, &self.replicas.cluster);
        let may_be_alone = || cluster.is_single_node() || cluster.map().is_none();
        for op in ops.iter().filter(|op| op.kind == Kind::Write) {
            let is_rejected = || env.is_delete_only() && op.adds_data();
            let waits = || !self.try_to_own(op) && !is_rejected() && may_be_alone();
            env.wait_while(began_ms + RETRY_TIMEOUT_MS, waits).await;
        }
    }

    fn try_to_own(&self, op: &Op<'_>) -> bool {
        if !self.owns(op.range) {
            let index = self.shards.shard_of(op.range);
            (self.shards).step(index, |shard, now| self.acquire(shard, now));
        }
        self.owns(op.range)
    }
}
