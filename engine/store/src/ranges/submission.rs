//! The state that a task which appends entries shares with the applier.

use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use super::Machine;
use crate::db::Pin;
use crate::{Runtime, Storage};

/// A shared handle to the requests and replies of entries that were appended together.
pub struct Submission<S: Storage, R: Runtime, M: Machine>(Arc<Mutex<SubmissionState<S, R, M>>>);

/// The content of a [`Submission`].
pub struct SubmissionState<S: Storage, R: Runtime, M: Machine> {
    /// The requests from which the entries were encoded, and the replies so far.
    pub requests: M::Requests,
    /// The pins that [`Machine::deliver_reply`] has requested, in order.
    pub pins: Vec<Pin<S, R>>,
    is_void: bool,
}

impl<S: Storage, R: Runtime, M: Machine> Submission<S, R, M> {
    pub fn new(requests: M::Requests) -> Self {
        Self(Arc::new(Mutex::new(SubmissionState {
            requests,
            pins: Vec::new(),
            is_void: false,
        })))
    }

    /// Takes the requests and pins back. Entries that are applied later are decoded from their payloads.
    pub fn take(&self) -> SubmissionState<S, R, M> {
        let mut state = self.lock();
        SubmissionState {
            requests: std::mem::take(&mut state.requests),
            pins: std::mem::take(&mut state.pins),
            is_void: state.is_void,
        }
    }

    /// Whether the WAL had no space for the entries, so that none of them takes effect, even after a restart. This happens
    /// only on a storage that [keeps a reserve](Storage::keeps_reserve).
    pub fn is_void(&self) -> bool {
        self.lock().is_void
    }

    pub(super) fn set_void(&self) {
        self.lock().is_void = true;
    }

    #[inline]
    pub(super) fn lock(&self) -> MutexGuard<'_, SubmissionState<S, R, M>> {
        self.0.lock()
    }
}

/// Keeps a submission locked across its consecutive entries.
pub(super) struct SubmissionGuard<'a, S: Storage, R: Runtime, M: Machine>(
    Option<MutexGuard<'a, SubmissionState<S, R, M>>>,
);

impl<'a, S: Storage, R: Runtime, M: Machine> SubmissionGuard<'a, S, R, M> {
    pub(super) fn none() -> Self {
        Self(None)
    }

    /// Locks `submission`, and returns its requests. Unlocks any other submission first.
    #[inline]
    pub(super) fn requests_of(&mut self, submission: &'a Submission<S, R, M>) -> &mut M::Requests {
        (self.0).take_if(|guard| !std::ptr::eq(MutexGuard::mutex(guard), &*submission.0));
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
