//! The watches that are registered on this node, and the writes to their keys.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use bytes::Bytes;
use parking_lot::Mutex;

use crate::ring::ids::{RangeId, Term};
use trilith_redis::command::{DATABASES, Event, KeyspaceListener};

/// Counts the writes to watched keys, so that `EXEC` can detect changes since `WATCH`.
#[derive(Debug, Default)]
pub(super) struct Registry {
    state: Mutex<RegistryState>,
    /// Whether any watch is registered. Readable without the lock.
    has_watches: AtomicBool,
}

#[derive(Debug, Default)]
struct RegistryState {
    watches: BTreeMap<u128, RegisteredWatch>,
    keys: BTreeMap<Bytes, KeyCounters>,
}

#[derive(Debug)]
struct RegisteredWatch {
    scope: WatchScope,
    /// Each key, with its write count at registration.
    keys: Vec<(Bytes, u64)>,
}

/// The database, range, term and lease within which a watch is valid.
#[derive(Clone, Copy, Debug)]
pub(super) struct WatchScope {
    pub(super) database: u8,
    pub(super) range: RangeId,
    /// The term in which this node led the range. In any later term, the node may have missed writes while it was not the
    /// leader.
    pub(super) term: Term,
    /// The end of the lease, on the monotonic clock.
    pub(super) lease_end_ms: u64,
}

#[derive(Debug, Default)]
struct KeyCounters {
    watch_count: usize,
    /// The number of writes in each database.
    writes: [u64; DATABASES as usize],
}

impl Registry {
    pub(super) fn add(&self, id: u128, keys: &[Bytes], scope: WatchScope) {
        let mut state = self.state.lock();
        state.remove(id);
        let with_count = |key: &Bytes| {
            // Copy the key: it may outlive its client, and must not keep that client's input buffer alive.
            let key = Bytes::copy_from_slice(key);
            let counters = state.keys.entry(key.clone()).or_default();
            counters.watch_count += 1;
            (key, counters.writes[usize::from(scope.database)])
        };
        let keys = keys.iter().map(with_count).collect();
        state.watches.insert(id, RegisteredWatch { scope, keys });
        self.has_watches.store(true, SeqCst);
    }

    pub(super) fn remove(&self, ids: impl IntoIterator<Item = u128>) {
        let mut state = self.state.lock();
        ids.into_iter().for_each(|id| state.remove(id));
        self.has_watches.store(!state.watches.is_empty(), SeqCst);
    }

    pub(super) fn renew(&self, ids: impl IntoIterator<Item = u128>, lease_end_ms: u64) {
        let mut state = self.state.lock();
        for id in ids {
            if let Some(watch) = state.watches.get_mut(&id) {
                watch.scope.lease_end_ms = lease_end_ms;
            }
        }
    }

    /// Removes the watches whose leases have expired.
    pub(super) fn expire(&self, now_ms: u64) {
        let expired: Vec<u128> = {
            let state = self.state.lock();
            let watches = state.watches.iter();
            let expired = watches.filter(|(_, watch)| watch.scope.lease_end_ms <= now_ms);
            expired.map(|(&id, _)| id).collect()
        };
        self.remove(expired);
    }

    /// Returns the scope of a watch, if it is registered here and none of its keys has been written since.
    pub(super) fn scope_if_unmodified(&self, id: u128) -> Option<WatchScope> {
        let state = self.state.lock();
        let RegisteredWatch { scope, keys } = state.watches.get(&id)?;
        let writes = |key| Some(state.keys.get(key)?.writes[usize::from(scope.database)]);
        let is_unmodified = keys.iter().all(|(key, count)| writes(key) == Some(*count));
        is_unmodified.then_some(*scope)
    }

    /// The database and name of each key of the watches in `ids`.
    pub(super) fn keys_of(&self, ids: RangeInclusive<u128>) -> Vec<(u8, Bytes)> {
        let mut watched = Vec::new();
        for (_, RegisteredWatch { scope, keys }) in self.state.lock().watches.range(ids) {
            watched.extend(keys.iter().map(|(key, _)| (scope.database, key.clone())));
        }
        watched
    }

    pub(super) fn key_count(&self) -> usize {
        self.state.lock().keys.len()
    }
}

impl RegistryState {
    fn remove(&mut self, id: u128) {
        let watch = self.watches.remove(&id);
        for (key, _) in watch.into_iter().flat_map(|watch| watch.keys) {
            if let Some(counters) = self.keys.get_mut(&key) {
                counters.watch_count -= 1;
                if counters.watch_count == 0 {
                    self.keys.remove(&key);
                }
            }
        }
    }
}

impl KeyspaceListener for Registry {
    fn is_enabled(&self) -> bool {
        self.has_watches.load(SeqCst)
    }

    fn on_change(&self, _range: u32, event: Event<'_>) {
        // Removing an expired key is not a modification. If the key was live at `WATCH`, its fingerprint reveals the
        // expiry.
        if event.name == "expired" {
            return;
        }
        if let Some(counters) = self.state.lock().keys.get_mut(event.key) {
            counters.writes[usize::from(event.database)] += 1;
        }
    }

    /// Does nothing. As in Redis, a flush modifies only keys that existed, and their fingerprints reveal that change.
    fn on_range_reset(&self, _range: u32) {}
}
