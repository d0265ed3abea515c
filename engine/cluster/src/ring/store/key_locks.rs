//! Advisory locks on the source keys of a command, such as SUNIONSTORE, whose large result is computed in the background.
//! Writes to the locked keys wait, while writes to other keys continue.
//!
//! Key locks ensure progress, not correctness. If a write bypasses one, the command detects that its sources have changed,
//! and computes the result again.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use parking_lot::Mutex;
use trilith_store::record::hash_key;
use trilith_store::signal::Signal;
use trilith_store::sorted::SortedMap;

/// The advisory key locks of all nodes, by owner.
#[derive(Default)]
pub(crate) struct KeyLockTable {
    by_owner: Mutex<SortedMap<u64, KeyLock>>,
    has_locks: AtomicBool,
    released: Signal,
}

struct KeyLock {
    /// The hashes of the keys, in any database.
    keys: BTreeSet<u64>,
    /// The expiry time of the lease, if the key lock belongs to another node.
    lease_deadline_ms: Option<u64>,
}

impl KeyLockTable {
    #[inline]
    pub fn has_locks(&self) -> bool {
        self.has_locks.load(Relaxed)
    }

    /// Whether `owner` still has a key lock, in which case the value that it is writing must not be garbage-collected.
    pub fn has_owner(&self, owner: u64) -> bool {
        self.by_owner.lock().contains_key(&owner)
    }

    /// The owner of a lock on this key.
    #[inline]
    pub fn owner_of(&self, key: &[u8]) -> Option<u64> {
        let hash = self.has_locks().then(|| hash_key(key))?;
        let locks = self.by_owner.lock();
        let found = locks.iter().find(|(_, lock)| lock.keys.contains(&hash));
        found.map(|(&owner, _)| owner)
    }

    /// Locks the keys for a local owner, unless any is already locked. The error is the owner of the conflicting lock.
    pub fn try_lock(&self, owner: u64, hashes: impl IntoIterator<Item = u64>) -> Result<(), u64> {
        let mut keys = BTreeSet::new();
        keys.extend(hashes);
        let mut locks = self.by_owner.lock();
        if let Some((&other, _)) = locks.iter().find(|(_, lock)| !lock.keys.is_disjoint(&keys)) {
            return Err(other);
        }
        let lease_deadline_ms = None;
        locks.insert(
            owner,
            KeyLock {
                keys,
                lease_deadline_ms,
            },
        );
        self.has_locks.store(true, Relaxed);
        Ok(())
    }

    /// Creates a key lock, or adds keys to it and renews its lease. Does not check for conflicts.
    pub fn add(
        &self,
        owner: u64,
        keys: impl IntoIterator<Item = u64>,
        lease_deadline_ms: Option<u64>,
    ) {
        let mut locks = self.by_owner.lock();
        let lock = locks.entry(owner).or_insert_with(|| KeyLock {
            keys: BTreeSet::new(),
            lease_deadline_ms,
        });
        lock.keys.extend(keys);
        lock.lease_deadline_ms = lease_deadline_ms;
        self.has_locks.store(true, Relaxed);
    }

    /// The owners and key hashes of this node's non-empty key locks.
    pub fn local_locks(&self) -> Vec<(u64, Vec<u64>)> {
        let locks = self.by_owner.lock();
        locks
            .iter()
            .filter(|(_, lock)| lock.lease_deadline_ms.is_none() && !lock.keys.is_empty())
            .map(|(&owner, lock)| (owner, lock.keys.iter().copied().collect()))
            .collect()
    }

    pub fn release(&self, owner: u64) {
        self.retain(|other, _| other != owner);
    }

    /// Releases the key locks whose leases have expired.
    pub fn expire(&self, now_ms: u64) {
        self.retain(|_, lock| {
            lock.lease_deadline_ms
                .is_none_or(|lease_deadline_ms| lease_deadline_ms > now_ms)
        });
    }

    fn retain(&self, keep: impl Fn(u64, &KeyLock) -> bool) {
        let mut locks = self.by_owner.lock();
        locks.retain(|&owner, lock| keep(owner, lock));
        self.has_locks.store(!locks.is_empty(), Relaxed);
        drop(locks);
        self.released.notify();
    }

    pub async fn await_release(&self, owner: u64) {
        self.released
            .wait(|| (!self.has_owner(owner)).then_some(()))
            .await;
    }
}
