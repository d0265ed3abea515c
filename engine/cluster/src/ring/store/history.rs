//! Tells entries that are history from those that are news, so that keyspace events are not published on replay.
//!
//! In standalone mode every replica publishes the events of the entries that it applies. A node that has started applies
//! its own log again, and then what it has missed, while clients may have subscribed already.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use super::RangeStore;
use crate::ring::entry::{Entry, EntryExt as _};
use crate::ring::ids::{Index, LogId, RangeId};
use crate::ring::replica::Recovered;
use trilith_redis::Mode;
use trilith_store::{Runtime, Storage};

/// What had happened in range 0 before this process served it.
#[derive(Debug)]
pub(super) struct History {
    /// The last entry in the log when the store was opened.
    logged: LogId,
    /// The commit index in the first message from a leader.
    committed: OnceLock<Index>,
    /// Whether the entries that are being applied are history. Written under the right to apply.
    is_replaying: AtomicBool,
}

impl History {
    pub(super) fn of(recovered: &[Recovered]) -> Self {
        let range = recovered.iter().find(|recovered| recovered.range == 0);
        let last = range.and_then(|range| range.entries.last());
        Self {
            logged: last.map(|entry| entry.id()).unwrap_or_default(),
            committed: OnceLock::new(),
            is_replaying: AtomicBool::new(false),
        }
    }

    /// An entry that has replaced one of the log's has a later term, and is news.
    fn has(&self, entry: &Entry) -> bool {
        let is_logged = entry.term <= self.logged.term && entry.index <= self.logged.index;
        is_logged
            || self
                .committed
                .get()
                .is_some_and(|&committed| entry.index <= committed)
    }
}

/// Marks the entries that are applied until it is dropped as history.
pub(super) struct Replaying<'a>(&'a History);

impl Drop for Replaying<'_> {
    fn drop(&mut self) {
        self.0.is_replaying.store(false, Relaxed);
    }
}

impl<S: Storage, R: Runtime> RangeStore<S, R> {
    /// Whether the entries that are being applied were committed before this process served their range. For
    /// [watchers](trilith_redis::command::KeyspaceListener), and known in standalone mode only.
    pub fn is_replaying(&self) -> bool {
        self.inner.history.is_replaying.load(Relaxed)
    }

    /// Records the commit index of range 0 that a leader has sent, or 0 once this node has led it. Only the first counts.
    pub(crate) fn note_commit(&self, index: Index) {
        self.inner.history.committed.get_or_init(|| index);
    }

    pub(super) fn is_history(&self, range: RangeId, entry: &Entry) -> bool {
        range == 0 && self.mode() == Mode::Standalone && self.inner.history.has(entry)
    }

    pub(super) fn begin_replaying(&self) -> Replaying<'_> {
        self.inner.history.is_replaying.store(true, Relaxed);
        Replaying(&self.inner.history)
    }
}
