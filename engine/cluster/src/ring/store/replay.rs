//! Distinguishes replayed entries from new ones, so that keyspace events are not published on replay.
//!
//! In standalone mode, every replica publishes the events of the entries that it applies. After a restart, a node replays
//! its own log and then the entries that it missed, while clients may already have subscribed.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use super::RangeStore;
use crate::ring::entry::{Entry, EntryExt as _};
use crate::ring::ids::{Index, LogId, RangeId};
use crate::ring::replica::RecoveredReplica;
use trilith_redis::Mode;
use trilith_store::{Runtime, Storage};

/// Identifies the entries of range 0 that predate this process.
#[derive(Debug)]
pub(super) struct ReplayState {
    /// The last entry in the log when the store was opened.
    last_at_open: LogId,
    /// The commit index in the first message from a leader.
    initial_commit_index: OnceLock<Index>,
    /// Whether the entries being applied are replayed. Written only under the apply lock.
    is_replaying: AtomicBool,
}

impl ReplayState {
    pub(super) fn new(recovered: &[RecoveredReplica]) -> Self {
        let range = recovered.iter().find(|recovered| recovered.range == 0);
        let last = range.and_then(|range| range.entries.last());
        Self {
            last_at_open: last.map(|entry| entry.id()).unwrap_or_default(),
            initial_commit_index: OnceLock::new(),
            is_replaying: AtomicBool::new(false),
        }
    }

    /// Whether `entry` predates this process. An entry that overwrote one in the log has a later term, and is new.
    fn is_replayed(&self, entry: &Entry) -> bool {
        let last = self.last_at_open;
        let is_logged = entry.term <= last.term && entry.index <= last.index;
        is_logged
            || (self.initial_commit_index.get())
                .is_some_and(|&initial_commit_index| entry.index <= initial_commit_index)
    }
}

/// Marks the entries that are applied during its lifetime as replayed.
pub(super) struct ReplayGuard<'a>(&'a ReplayState);

impl Drop for ReplayGuard<'_> {
    fn drop(&mut self) {
        self.0.is_replaying.store(false, Relaxed);
    }
}

impl<S: Storage, R: Runtime> RangeStore<S, R> {
    /// Whether the entries being applied were committed before this process served their range. Used by [keyspace
    /// listeners](trilith_redis::command::KeyspaceListener), and tracked only in standalone mode.
    pub fn is_replaying(&self) -> bool {
        self.inner.replay.is_replaying.load(Relaxed)
    }

    /// Records range 0's commit index as received from a leader, or 0 if this node becomes the leader. Only the first call
    /// has an effect.
    pub(crate) fn record_initial_commit(&self, index: Index) {
        self.inner.replay.initial_commit_index.get_or_init(|| index);
    }

    pub(super) fn is_replayed(&self, range: RangeId, entry: &Entry) -> bool {
        range == 0 && self.mode() == Mode::Standalone && self.inner.replay.is_replayed(entry)
    }

    pub(super) fn begin_replay(&self) -> ReplayGuard<'_> {
        self.inner.replay.is_replaying.store(true, Relaxed);
        ReplayGuard(&self.inner.replay)
    }
}
