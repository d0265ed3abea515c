//! What a store can still do. Background work reports here; writers ask before they append.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU8, Ordering};

use parking_lot::Mutex;

use crate::{Error, ErrorKind, Result};

const WELL: u8 = 0;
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

/// How a write changes the room that a store takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// It may need more.
    Grows,
    /// It only deletes.
    Frees,
}

/// See the module. A check costs one load while all is well.
#[derive(Debug, Default)]
pub(crate) struct Health {
    state: AtomicU8,
    reasons: Mutex<Reasons>,
    /// Why the storage is no longer the store's. Closing the store does not change that.
    lost: OnceLock<Error>,
}

#[derive(Debug, Default)]
struct Reasons {
    /// Why no write is taken.
    stopped: Option<Error>,
    /// Why only deletes are taken.
    short: Option<Error>,
}

impl Health {
    /// Fails once the storage is lost, as the values in memory may have been deleted with it.
    #[inline]
    pub(crate) fn check_readable(&self) -> Result<()> {
        self.lost.get().map_or(Ok(()), |error| Err(error.clone()))
    }

    /// Whether a write may be appended.
    pub(crate) fn check_writable(&self) -> Result<()> {
        match self.state.load(Ordering::Acquire) {
            WELL => Ok(()),
            _ => Err(self.refusal()),
        }
    }

    /// The same for a write with this effect.
    pub(crate) fn check_takes(&self, effect: Effect) -> Result<()> {
        match (self.state.load(Ordering::Acquire), effect) {
            (WELL, _) | (DELETE_ONLY, Effect::Frees) => Ok(()),
            _ => Err(self.refusal()),
        }
    }

    /// What the store takes at present.
    pub(crate) fn access(&self) -> Access {
        match self.state.load(Ordering::Acquire) {
            WELL => Access::ReadWrite,
            DELETE_ONLY => Access::DeleteOnly,
            _ => Access::ReadOnly,
        }
    }

    /// Whether reads and durable writes still go on.
    pub(crate) fn check_alive(&self) -> Result<()> {
        match self.state.load(Ordering::Acquire) {
            FAILED => Err(self.refusal()),
            _ => Ok(()),
        }
    }

    /// Whether the store has been closed.
    pub(crate) fn is_closed(&self) -> bool {
        self.state.load(Ordering::Acquire) == CLOSED
    }

    /// The error that stopped the store, if one did.
    pub(crate) fn failure(&self) -> Option<Error> {
        match self.state.load(Ordering::Acquire) {
            FAILED | CLOSED => Some(self.refusal()),
            _ => None,
        }
    }

    /// What keeps the store from taking some writes or all, if anything.
    pub(crate) fn trouble(&self) -> Option<Error> {
        let reasons = self.reasons.lock();
        reasons.stopped.as_ref().or(reasons.short.as_ref()).cloned()
    }

    /// What keeps the store from taking any write, if anything.
    pub(crate) fn stopped(&self) -> Option<Error> {
        self.reasons.lock().stopped.clone()
    }

    /// Nothing but deletes until [`Health::take_all`].
    pub(crate) fn take_deletes_only(&self, because: Error) {
        let mut reasons = self.reasons.lock();
        reasons.short.get_or_insert(because);
        if self.state.load(Ordering::Acquire) == WELL {
            self.state.store(DELETE_ONLY, Ordering::Release);
        }
    }

    /// There is room again.
    pub(crate) fn take_all(&self) {
        let mut reasons = self.reasons.lock();
        reasons.short = None;
        if self.state.load(Ordering::Acquire) == DELETE_ONLY {
            self.state.store(WELL, Ordering::Release);
        }
    }

    /// No writes until [`Health::recover`].
    pub(crate) fn refuse_writes(&self, because: Error) {
        self.raise(READ_ONLY, because);
    }

    /// Writes are taken again, as far as there is room.
    pub(crate) fn recover(&self) {
        let mut reasons = self.reasons.lock();
        if self.state.load(Ordering::Acquire) == READ_ONLY {
            reasons.stopped = None;
            let state = reasons.short.as_ref().map_or(WELL, |_| DELETE_ONLY);
            self.state.store(state, Ordering::Release);
        }
    }

    /// Nothing is applied any more until the store is opened again.
    pub(crate) fn fail(&self, because: Error) {
        self.raise(FAILED, because);
    }

    /// As [`Health::fail`], and nothing is read any more either.
    pub(crate) fn lose(&self, because: Error) {
        self.lost.get_or_init(|| because.clone());
        self.fail(because);
    }

    /// The store has been closed.
    pub(crate) fn close(&self) {
        let because = Error::new(ErrorKind::Closed, "using the store", "the store is closed");
        self.raise(CLOSED, because);
    }

    fn raise(&self, state: u8, because: Error) {
        let mut reasons = self.reasons.lock();
        if self.state.load(Ordering::Acquire) < state {
            reasons.stopped = Some(because);
            self.state.store(state, Ordering::Release);
        }
    }

    fn refusal(&self) -> Error {
        match self.trouble() {
            Some(error) if matches!(error.kind(), ErrorKind::Full | ErrorKind::Closed) => error,
            // Any other `Lost` is a connection to the storage, which a repair may bring back.
            Some(error) => match self.lost.get() {
                Some(lost) => lost.clone(),
                None => error.into_kind(ErrorKind::ReadOnly),
            },
            // It recovered between the two checks.
            None => Error::new(
                ErrorKind::ReadOnly,
                "writing",
                "the WAL was being repaired; try again",
            ),
        }
    }
}
