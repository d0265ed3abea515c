//! Writes on a storage that [keeps a reserve](Storage::keeps_reserve): while it is full, those that add data are rejected,
//! and the others are retried for up to 5 s, until the log has space for them. The last 256 KiB (2 MiB in OPFS) are kept for
//! elections, DEL, FLUSHDB and FLUSHALL.

use std::sync::Arc;

use super::super::clients::{Kind, Op};
use super::super::execute::RETRY_TIMEOUT_MS;
use super::super::inner::Inner;
use super::Standing;
use crate::ring::effect::{Outcome, Refusal};
use crate::ring::meta::Proposal;
use trilith_redis::command::Command;
use trilith_store::{Error, ErrorKind, Result, Runtime, Storage};

/// The outcome of a write that the store has not accepted, or has voided.
pub(super) const NOT_WRITTEN: Outcome = Outcome::Refused(Refusal::ReadOnly);

/// How much of the last free space deletes of whole keys may take. The rest is for flushing a database, and for elections.
const MAX_OVERDRAFT_BYTES: u64 = 16 << 10;

impl Op<'_> {
    /// Whether it is accepted when deletes have nearly used up the reserve.
    fn may_overdraw(&self, overdraft: u64) -> bool {
        match self.command.map(|command| command.unwrapped().1) {
            Some(Command::Clear | Command::ClearDatabase) => true,
            Some(Command::Del(_)) | None => overdraft < MAX_OVERDRAFT_BYTES,
            Some(_) => self.kind != Kind::Write,
        }
    }

    fn adds_data(&self) -> bool {
        self.kind == Kind::Write && !self.is_upkeep && self.command.is_none_or(Command::adds_data)
    }
}

impl<S: Storage, R: Runtime> Inner<S, R> {
    #[inline]
    pub(in crate::ring::driver) fn keeps_reserve(&self) -> bool {
        self.store.ranges().keeps_reserve()
    }

    #[inline]
    pub(in crate::ring::driver) fn is_delete_only(&self) -> bool {
        self.store.ranges().is_delete_only()
    }

    /// Whether a write that was [not written](NOT_WRITTEN) lacked space that deletes can free. That may be over already.
    pub(in crate::ring::driver) fn lacked_space(&self) -> bool {
        self.keeps_reserve()
            && self
                .store
                .trouble()
                .is_none_or(|error| error.kind() == ErrorKind::Full)
    }

    /// Checks how much of the reserve is left, if one of these operations is to use it.
    pub(in crate::ring::driver) async fn probe_headroom(&self, ops: &[Op<'_>]) {
        if ops
            .iter()
            .any(|op| op.kind == Kind::Write && !op.adds_data())
        {
            self.store.ranges().probe_headroom().await;
        }
    }

    /// Whether a delete-only store accepts the effects of what has run on an overlay since `standing`.
    pub(in crate::ring::driver) async fn accepts_effects(&self, standing: &Standing) -> bool {
        let ranges = self.store.ranges();
        ranges.probe_headroom().await;
        standing.is_delete_only && ranges.overdraft().is_none() && self.store.trouble().is_none()
    }

    /// Sets the outcomes of the operations for which a full storage has no space.
    #[inline]
    pub(in crate::ring::driver) fn reject_growth(
        &self,
        ops: &[Op<'_>],
        outcomes: &mut [Option<Outcome>],
    ) {
        if self.is_delete_only() {
            let overdraft = self.store.ranges().overdraft();
            let is_rejected = |op: &Op<'_>| {
                op.adds_data() || overdraft.is_some_and(|bytes| !op.may_overdraw(bytes))
            };
            for (_, outcome) in ops.iter().zip(outcomes).filter(|(op, _)| is_rejected(op)) {
                *outcome = Some(NOT_WRITTEN);
            }
        }
    }

    /// Rejects new users and libraries while the storage is full. Their entries cannot be voided, and would block the log.
    pub(in crate::ring::driver) fn check_space_for(&self, proposal: &Proposal) -> Result<()> {
        let adds_data = match proposal {
            Proposal::Users(changes) => changes.iter().any(|change| change.after.is_some()),
            Proposal::Libraries(changes) => changes.iter().any(|change| change.after.is_some()),
            _ => false,
        };
        if adds_data && self.is_delete_only() {
            let detail = "the storage is full; delete keys first";
            return Err(Error::new(ErrorKind::Full, "storing the change", detail));
        }
        Ok(())
    }

    /// Whether an operation that was [not written](NOT_WRITTEN) is tried again.
    pub(in crate::ring::driver) fn waits_for_space(&self, op: &Op<'_>, began_ms: u64) -> bool {
        self.lacked_space() && !op.adds_data() && self.may_wait(began_ms)
    }

    /// Waits until a single node's writes can take the local path, as after a start. The entries of a replica cannot be
    /// voided, so one that does not fit would block the log.
    pub(in crate::ring::driver) async fn await_ownership(
        self: &Arc<Self>,
        ops: &[Op<'_>],
        began_ms: u64,
    ) {
        let is_alone = || self.map().is_none_or(|map| map.members.len() == 1);
        self.await_clocks(ops).await;
        for op in ops.iter().filter(|op| op.kind == Kind::Write) {
            let is_rejected = || self.is_delete_only() && op.adds_data();
            while !self.try_to_own(op) && !is_rejected() && is_alone() && self.may_wait(began_ms) {
                self.sleep_ms(1).await;
            }
        }
    }

    fn try_to_own(self: &Arc<Self>, op: &Op<'_>) -> bool {
        if !self.local.has(op.range) {
            self.step(self.shard_of(op.range), |shard, now| {
                shard.grant(now, &self.local)
            });
        }
        self.local.has(op.range)
    }

    fn may_wait(&self, began_ms: u64) -> bool {
        self.due_ms() < began_ms + RETRY_TIMEOUT_MS && self.stop_reason().is_none()
    }
}
