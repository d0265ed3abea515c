//! WATCH: which keys have been written to since a connection watched them.
//!
//! A transaction carries what the keys were when they were watched, and is void where one is different as it takes
//! effect. A value that was another in between, and was read then, would go unnoticed: that is seen here, on the leader
//! of the key's range.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use bytes::Bytes;
use parking_lot::Mutex;
use trilith_redis::command::{DATABASES, WatchObserver};

use crate::hash::{KeyMap, Secret};

/// The keys that clients watch at present.
#[derive(Debug)]
pub struct WatchedKeys {
    keys: Mutex<KeyMap<Changes>>,
    /// As many as there are in `keys`, to be known without the lock.
    count: AtomicUsize,
}

#[derive(Debug, Default)]
struct Changes {
    watchers: usize,
    /// In each database.
    changes: [u64; DATABASES as usize],
}

/// One connection's watch on a key, until it is dropped.
#[derive(Debug)]
pub struct Watch {
    keys: Arc<WatchedKeys>,
    database: u8,
    key: Bytes,
    since: u64,
}

/// The watches of a transaction that is on its way to the log.
#[derive(Debug)]
pub(super) struct Watches(pub(super) Vec<Watch>);

impl WatchObserver for Watches {
    fn is_touched(&self) -> bool {
        self.0.iter().any(Watch::is_touched)
    }
}

impl WatchedKeys {
    pub(crate) fn new(secret: Secret) -> Self {
        Self {
            keys: Mutex::new(KeyMap::with_hasher(secret)),
            count: AtomicUsize::new(0),
        }
    }

    /// Whether there are any.
    pub fn is_any(&self) -> bool {
        self.count.load(SeqCst) > 0
    }

    /// Watches a key from now on.
    pub fn watch(self: &Arc<Self>, database: u8, key: Bytes) -> Watch {
        let mut keys = self.keys.lock();
        let changes = keys.entry(key.clone()).or_default();
        changes.watchers += 1;
        let since = changes.changes[usize::from(database)];
        self.count.store(keys.len(), SeqCst);
        Watch {
            keys: Arc::clone(self),
            database,
            key,
            since,
        }
    }

    /// A key was written to.
    pub fn touch(&self, database: u8, key: &[u8]) {
        if self.is_any()
            && let Some(changes) = self.keys.lock().get_mut(key)
        {
            changes.changes[usize::from(database)] += 1;
        }
    }
}

impl Watch {
    /// The key's database.
    pub fn database(&self) -> u8 {
        self.database
    }

    /// The key.
    pub fn key(&self) -> &Bytes {
        &self.key
    }

    /// Whether it was written to since it is watched.
    pub fn is_touched(&self) -> bool {
        let keys = self.keys.keys.lock();
        keys.get(&self.key)
            .is_none_or(|changes| changes.changes[usize::from(self.database)] != self.since)
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        let mut keys = self.keys.keys.lock();
        if let Some(changes) = keys.get_mut(&self.key) {
            changes.watchers -= 1;
            if changes.watchers == 0 {
                keys.remove(&self.key);
            }
        }
        self.keys.count.store(keys.len(), SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_is_seen_by_all_clients_that_watched_before_it() {
        let keys = Arc::new(WatchedKeys::new(Secret(0)));
        let watch = || keys.watch(1, Bytes::from_static(b"k"));
        let before = watch();
        keys.touch(1, b"other");
        keys.touch(0, b"k");
        assert!(!before.is_touched());
        keys.touch(1, b"k");
        let after = watch();
        assert!(before.is_touched() && !after.is_touched());
        drop(before);
        assert!(!after.is_touched() && keys.is_any());
        drop(after);
        assert!(!keys.is_any());
        assert!(!watch().is_touched());
    }
}
