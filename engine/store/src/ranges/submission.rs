//! Entries that one task has appended together, as that task and the applier share them.

use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use super::Machine;
use crate::db::Pin;
use crate::{Runtime, Storage};

/// See the module. Clones share it.
pub struct Submission<S: Storage, R: Runtime, M: Machine>(Arc<Mutex<Submitted<S, R, M>>>);

/// The content of a [`Submission`].
pub struct Submitted<S: Storage, R: Runtime, M: Machine> {
    /// What the entries were made from, and the replies so far.
    pub requests: M::Requests,
    /// The states that [`Machine::answer`] has asked for, in order.
    pub pins: Vec<Pin<S, R>>,
    is_void: bool,
}

impl<S: Storage, R: Runtime, M: Machine> Submission<S, R, M> {
    pub fn new(requests: M::Requests) -> Self {
        let pins = Vec::new();
        Self(Arc::new(Mutex::new(Submitted {
            requests,
            pins,
            is_void: false,
        })))
    }

    /// Takes the content back. Entries that are applied later are decoded from the log.
    pub fn take(&self) -> Submitted<S, R, M> {
        let mut submitted = self.lock();
        Submitted {
            requests: std::mem::take(&mut submitted.requests),
            pins: std::mem::take(&mut submitted.pins),
            is_void: submitted.is_void,
        }
    }

    /// Whether the log had no space for the entries, so that none of them has an effect, now or after a restart. That
    /// happens only on a storage that [keeps a reserve](Storage::keeps_reserve).
    pub fn is_void(&self) -> bool {
        self.lock().is_void
    }

    pub(super) fn set_void(&self) {
        self.lock().is_void = true;
    }

    #[inline]
    pub(super) fn lock(&self) -> MutexGuard<'_, Submitted<S, R, M>> {
        self.0.lock()
    }
}

/// Keeps a submission locked across its consecutive entries.
pub(super) struct Locked<'a, S: Storage, R: Runtime, M: Machine>(
    Option<MutexGuard<'a, Submitted<S, R, M>>>,
);

impl<'a, S: Storage, R: Runtime, M: Machine> Locked<'a, S, R, M> {
    pub(super) fn none() -> Self {
        Self(None)
    }

    /// The requests of `submission`. Any other submission is unlocked first.
    #[inline]
    pub(super) fn requests_of(&mut self, submission: &'a Submission<S, R, M>) -> &mut M::Requests {
        (self.0).take_if(|held| !std::ptr::eq(MutexGuard::mutex(held), &*submission.0));
        &mut self.0.get_or_insert_with(|| submission.lock()).requests
    }
}

impl<S: Storage, R: Runtime, M: Machine> Default for Submission<S, R, M> {
    fn default() -> Self {
        Self::new(M::Requests::default())
    }
}

impl<S: Storage, R: Runtime, M: Machine> Clone for Submission<S, R, M> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}
