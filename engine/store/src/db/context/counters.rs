//! The store's counters, and the errors of its background work.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;

use parking_lot::Mutex;

use crate::Error;
use crate::sorted::SortedMap;
use crate::striped::Striped;

/// The name of flushes in [`Counters::set_background_error`].
pub(crate) const FLUSH: &str = "flush";
/// The name of compactions there.
pub(crate) const COMPACTION: &str = "compaction";
/// The name of applying entries there.
pub(crate) const APPLY: &str = "apply";

/// Counted since the store was opened.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub user_bytes: AtomicU64,
    pub log_bytes: AtomicU64,
    pub flushes: AtomicU64,
    pub flush_bytes: AtomicU64,
    pub compactions: AtomicU64,
    pub moves: AtomicU64,
    pub compaction_read_bytes: AtomicU64,
    pub compaction_write_bytes: AtomicU64,
    pub cold_reads: Striped,
    /// How often an entry had to wait for the disk while it was applied.
    pub apply_reads: AtomicU64,
    pub delayed_writes: AtomicU64,
    pub stopped_writes: AtomicU64,
    /// The last error of each kind of background work that has not succeeded since, by its name.
    errors: Mutex<SortedMap<&'static str, Error>>,
}

impl Counters {
    /// Records how the last attempt of some background work went.
    pub(crate) fn set_background_error(&self, work: &'static str, error: Option<Error>) {
        let mut errors = self.errors.lock();
        match error {
            Some(error) => errors.insert(work, error),
            None => errors.remove(work),
        };
    }

    /// What keeps some background work from going on, if anything does.
    pub(crate) fn background_error(&self) -> Option<Error> {
        self.errors.lock().values().next().cloned()
    }

    /// What keeps the flush from going on, if anything does. A failed compaction does not.
    pub(crate) fn flush_error(&self) -> Option<Error> {
        self.errors.lock().get(FLUSH).cloned()
    }

    /// What keeps this background work from going on, if anything does.
    pub(crate) fn error_of(&self, work: &'static str) -> Option<Error> {
        self.errors.lock().get(work).cloned()
    }

    pub(crate) fn background_errors(&self) -> BTreeMap<&'static str, Error> {
        let mut errors = BTreeMap::new();
        errors.extend(self.errors.lock().clone());
        errors
    }
}
