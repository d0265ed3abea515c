//! The store's health state. Background work updates it, and writers check it before they append.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU8, Ordering};

use parking_lot::Mutex;

use crate::{Error, ErrorKind, Result};

const HEALTHY: u8 = 0;
const DELETE_ONLY: u8 = 1;
const READ_ONLY: u8 = 2;
const FAILED: u8 = 3;
const CLOSED: u8 = 4;

/// Which writes a store currently accepts. Reads are allowed unless the storage is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// All writes are accepted.
    ReadWrite,
    /// Only deletes are accepted, because the storage is full.
    DeleteOnly,
    /// All writes are rejected.
    ReadOnly,
}

/// The effect of a write on the store's space usage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SpaceEffect {
    /// The write may use more space.
    Grows,
    /// The write only deletes.
    Frees,
}

/// Tracks which operations the store accepts, and why. A check costs one atomic load while the store is healthy.
#[derive(Debug, Default)]
pub(crate) struct Health {
    state: AtomicU8,
    reasons: Mutex<Reasons>,
    /// The error with which the store lost ownership of its storage. It remains set after the store is closed.
    storage_lost: OnceLock<Error>,
}

#[derive(Debug, Default)]
struct Reasons {
    /// The reason for rejecting all writes.
    read_only: Option<Error>,
    /// The reason for accepting only deletes.
    delete_only: Option<Error>,
}

impl Health {
    /// Fails once the storage is lost, as the values in memory may have been deleted with it.
    #[inline]
    pub(crate) fn check_readable(&self) -> Result<()> {
        self.storage_lost.get().cloned().map_or(Ok(()), Err)
    }

    /// Fails unless the store accepts all writes.
    pub(crate) fn check_writable(&self) -> Result<()> {
        match self.state.load(Ordering::Acquire) {
            HEALTHY => Ok(()),
            _ => Err(self.rejection()),
        }
    }

    /// Fails unless the store accepts writes with this effect on space.
    pub(crate) fn check_accepts(&self, effect: SpaceEffect) -> Result<()> {
        match (self.state.load(Ordering::Acquire), effect) {
            (HEALTHY, _) | (DELETE_ONLY, SpaceEffect::Frees) => Ok(()),
            _ => Err(self.rejection()),
        }
    }

    pub(crate) fn access(&self) -> Access {
        match self.state.load(Ordering::Acquire) {
            HEALTHY => Access::ReadWrite,
            DELETE_ONLY => Access::DeleteOnly,
            _ => Access::ReadOnly,
        }
    }

    /// Fails if the store has had a fatal error, after which even durable entries are not applied.
    pub(crate) fn check_not_failed(&self) -> Result<()> {
        match self.state.load(Ordering::Acquire) {
            FAILED => Err(self.rejection()),
            _ => Ok(()),
        }
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.state.load(Ordering::Acquire) == CLOSED
    }

    /// Returns the error that stopped the store, if it has failed or is closed.
    pub(crate) fn failure(&self) -> Option<Error> {
        match self.state.load(Ordering::Acquire) {
            FAILED | CLOSED => Some(self.rejection()),
            _ => None,
        }
    }

    /// Returns the reason for rejecting some or all writes, if any.
    pub(crate) fn write_error(&self) -> Option<Error> {
        let reasons = self.reasons.lock();
        let reason = reasons.read_only.as_ref().or(reasons.delete_only.as_ref());
        reason.cloned()
    }

    /// Returns the reason for rejecting all writes, if any.
    pub(crate) fn read_only_error(&self) -> Option<Error> {
        self.reasons.lock().read_only.clone()
    }

    /// Accepts only deletes until [`Health::clear_delete_only`].
    pub(crate) fn set_delete_only(&self, reason: Error) {
        let mut reasons = self.reasons.lock();
        reasons.delete_only.get_or_insert(reason);
        if self.state.load(Ordering::Acquire) == HEALTHY {
            self.state.store(DELETE_ONLY, Ordering::Release);
        }
    }

    /// Leaves delete-only mode, once there is free space again.
    pub(crate) fn clear_delete_only(&self) {
        let mut reasons = self.reasons.lock();
        reasons.delete_only = None;
        if self.state.load(Ordering::Acquire) == DELETE_ONLY {
            self.state.store(HEALTHY, Ordering::Release);
        }
    }

    /// Rejects all writes until [`Health::clear_read_only`].
    pub(crate) fn set_read_only(&self, reason: Error) {
        self.escalate(READ_ONLY, reason);
    }

    /// Leaves read-only mode. The store becomes delete-only if it is still out of space.
    pub(crate) fn clear_read_only(&self) {
        let mut reasons = self.reasons.lock();
        if self.state.load(Ordering::Acquire) == READ_ONLY {
            reasons.read_only = None;
            let is_full = reasons.delete_only.is_some();
            let state = if is_full { DELETE_ONLY } else { HEALTHY };
            self.state.store(state, Ordering::Release);
        }
    }

    /// Records a fatal error: no entry is applied until the store is reopened.
    pub(crate) fn fail(&self, reason: Error) {
        self.escalate(FAILED, reason);
    }

    /// Like [`Health::fail`], but also rejects reads.
    pub(crate) fn set_storage_lost(&self, reason: Error) {
        self.storage_lost.get_or_init(|| reason.clone());
        self.fail(reason);
    }

    pub(crate) fn close(&self) {
        let reason = Error::new(ErrorKind::Closed, "using the store", "the store is closed");
        self.escalate(CLOSED, reason);
    }

    fn escalate(&self, state: u8, reason: Error) {
        let mut reasons = self.reasons.lock();
        if self.state.load(Ordering::Acquire) < state {
            reasons.read_only = Some(reason);
            self.state.store(state, Ordering::Release);
        }
    }

    fn rejection(&self) -> Error {
        match self.write_error() {
            Some(error) if matches!(error.kind(), ErrorKind::Full | ErrorKind::Closed) => error,
            // Any other `Lost` error is a lost connection to the storage, which a repair may restore.
            Some(error) => match self.storage_lost.get() {
                Some(lost) => lost.clone(),
                None => error.into_kind(ErrorKind::ReadOnly),
            },
            // The store recovered between the two checks.
            None => Error::new(
                ErrorKind::ReadOnly,
                "writing",
                "the WAL was being repaired; try again",
            ),
        }
    }
}
