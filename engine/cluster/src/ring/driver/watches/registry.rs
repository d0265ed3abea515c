//! The watches that are registered on this node, and which of them have seen a write.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use bytes::Bytes;
use parking_lot::Mutex;

use crate::ring::ids::{RangeId, Term};
use trilith_redis::command::{DATABASES, Event, KeyspaceListener};

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Registry {
    tables: Mutex<Tables>,
    /// Whether there is any watch, to be read without the lock.
    is_on: AtomicBool,
}

#[derive(Debug, Default)]
struct Tables {
    watches: BTreeMap<u128, Registered>,
    keys: BTreeMap<Bytes, Writes>,
}

#[derive(Debug)]
struct Registered {
    scope: Scope,
    /// Each key with its count of writes at the time.
    keys: Vec<(Bytes, u64)>,
}

/// What a watch is valid for.
#[derive(Clone, Copy, Debug)]
pub(super) struct Scope {
    pub(super) database: u8,
    pub(super) range: RangeId,
    /// The term in which this node led the range. After a gap in its leadership it may have missed writes.
    pub(super) term: Term,
    /// When its lease ends, by the monotonic clock.
    pub(super) until_ms: u64,
}

#[derive(Debug, Default)]
struct Writes {
    watches: usize,
    by_database: [u64; DATABASES as usize],
}

impl Registry {
    pub(super) fn add(&self, id: u128, keys: &[Bytes], scope: Scope) {
        let mut tables = self.tables.lock();
        tables.remove(id);
        let with_count = |key: &Bytes| {
            // The key may outlive its client, and must not keep that client's input buffer.
            let key = Bytes::copy_from_slice(key);
            let writes = tables.keys.entry(key.clone()).or_default();
            writes.watches += 1;
            (key, writes.by_database[usize::from(scope.database)])
        };
        let keys = keys.iter().map(with_count).collect();
        tables.watches.insert(id, Registered { scope, keys });
        self.is_on.store(true, SeqCst);
    }

    pub(super) fn remove(&self, ids: impl IntoIterator<Item = u128>) {
        let mut tables = self.tables.lock();
        ids.into_iter().for_each(|id| tables.remove(id));
        self.is_on.store(!tables.watches.is_empty(), SeqCst);
    }

    pub(super) fn renew(&self, ids: impl IntoIterator<Item = u128>, until_ms: u64) {
        let mut tables = self.tables.lock();
        for id in ids {
            if let Some(watch) = tables.watches.get_mut(&id) {
                watch.scope.until_ms = until_ms;
            }
        }
    }

    /// Removes the watches whose leases have ended.
    pub(super) fn expire(&self, now_ms: u64) {
        let expired: Vec<u128> = {
            let tables = self.tables.lock();
            let watches = tables.watches.iter();
            let expired = watches.filter(|(_, watch)| watch.scope.until_ms <= now_ms);
            expired.map(|(&id, _)| id).collect()
        };
        self.remove(expired);
    }

    /// The scope of a watch, if it is registered here and none of its keys was written to since.
    pub(super) fn untouched(&self, id: u128) -> Option<Scope> {
        let tables = self.tables.lock();
        let Registered { scope, keys } = tables.watches.get(&id)?;
        let count = |key| Some(tables.keys.get(key)?.by_database[usize::from(scope.database)]);
        let is_untouched = keys.iter().all(|(key, then)| count(key) == Some(*then));
        is_untouched.then_some(*scope)
    }

    /// The database and name of each key of the watches whose ids are in `ids`.
    pub(super) fn keys_of(&self, ids: RangeInclusive<u128>) -> Vec<(u8, Bytes)> {
        let mut all = Vec::new();
        for (_, Registered { scope, keys }) in self.tables.lock().watches.range(ids) {
            all.extend(keys.iter().map(|(key, _)| (scope.database, key.clone())));
        }
        all
    }

    pub(super) fn key_count(&self) -> usize {
        self.tables.lock().keys.len()
    }
}

impl Tables {
    fn remove(&mut self, id: u128) {
        for (key, _) in self.watches.remove(&id).into_iter().flat_map(|it| it.keys) {
            if let Some(writes) = self.keys.get_mut(&key) {
                writes.watches -= 1;
                if writes.watches == 0 {
                    self.keys.remove(&key);
                }
            }
        }
    }
}

impl KeyspaceListener for Registry {
    fn is_enabled(&self) -> bool {
        self.is_on.load(SeqCst)
    }

    fn on_change(&self, _range: u32, event: Event<'_>) {
        // Removing an expired key changes nothing. If it was still alive at WATCH, its fingerprint shows that.
        if event.name == "expired" {
            return;
        }
        if let Some(writes) = self.tables.lock().keys.get_mut(event.key) {
            writes.by_database[usize::from(event.database)] += 1;
        }
    }

    /// As in Redis, a flush touches only keys that existed, and their fingerprints show that.
    fn on_range_reset(&self, _range: u32) {}
}
