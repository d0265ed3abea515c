//! The store's counters, and the errors of its background work.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;

use parking_lot::Mutex;

use crate::Error;
use crate::sorted::SortedMap;
use crate::striped::Striped;

// The kinds of background work, as keys for `Counters::set_background_error`.
pub(crate) const FLUSH: &str = "flush";
pub(crate) const COMPACTION: &str = "compaction";
pub(crate) const APPLY: &str = "apply";

/// Cumulative counters since the store was opened.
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
    /// The number of times that applying an entry had to wait for the disk.
    pub apply_reads: AtomicU64,
    /// The time for which the applier has been busy with the entries of ranges, including those waits.
    pub apply_ns: AtomicU64,
    pub delayed_writes: AtomicU64,
    pub stopped_writes: AtomicU64,
    /// The last error of each kind of background work; cleared when that work succeeds.
    errors: Mutex<SortedMap<&'static str, Error>>,
}

impl Counters {
    /// Records the result of the latest attempt at `work`. `None` clears its error.
    pub(crate) fn set_background_error(&self, work: &'static str, error: Option<Error>) {
        let mut errors = self.errors.lock();
        match error {
            Some(error) => errors.insert(work, error),
            None => errors.remove(work),
        };
    }

    /// Returns an error that blocks background work of any kind.
    pub(crate) fn background_error(&self) -> Option<Error> {
        self.errors.lock().values().next().cloned()
    }

    /// Returns the error that blocks `work`, if any.
    pub(crate) fn error_of(&self, work: &'static str) -> Option<Error> {
        self.errors.lock().get(work).cloned()
    }

    pub(crate) fn background_errors(&self) -> BTreeMap<&'static str, Error> {
        let mut errors = BTreeMap::new();
        errors.extend(self.errors.lock().clone());
        errors
    }
}
