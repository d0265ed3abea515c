//! Holds on the keys that large results are being built from. Writes to those keys wait, and all others continue.
//!
//! A hold only ensures progress. If a write gets past it, the result no longer matches its plan and is built again.

use std::collections::BTreeSet;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use parking_lot::Mutex;
use trilith_store::record::hash_key;
use trilith_store::signal::Signal;
use trilith_store::sorted::SortedMap;

/// The holds of all nodes, by their owners.
#[derive(Default)]
pub(crate) struct Holds {
    all: Mutex<SortedMap<u64, Hold>>,
    is_any: AtomicBool,
    released: Signal,
}

struct Hold {
    /// The hashes of the keys, in any database.
    keys: BTreeSet<u64>,
    /// When it lapses, if it is another node's.
    lease_ms: Option<u64>,
}

impl Holds {
    #[inline]
    pub fn is_any(&self) -> bool {
        self.is_any.load(Relaxed)
    }

    /// Whether an owner is at work, so that its nodes must not be swept.
    pub fn has_owner(&self, owner: u64) -> bool {
        self.all.lock().contains_key(&owner)
    }

    /// The owner of a hold on this key.
    #[inline]
    pub fn owner_of(&self, key: &[u8]) -> Option<u64> {
        let hash = self.is_any().then(|| hash_key(key))?;
        self.all
            .lock()
            .iter()
            .find(|(_, hold)| hold.keys.contains(&hash))
            .map(|(&owner, _)| owner)
    }

    /// Creates a hold of this node, unless another one has any of the keys. The error is that one's owner.
    pub fn try_add(&self, owner: u64, hashes: impl IntoIterator<Item = u64>) -> Result<(), u64> {
        let mut keys = BTreeSet::new();
        keys.extend(hashes);
        let mut all = self.all.lock();
        if let Some((&other, _)) = all.iter().find(|(_, hold)| !hold.keys.is_disjoint(&keys)) {
            return Err(other);
        }
        all.insert(
            owner,
            Hold {
                keys,
                lease_ms: None,
            },
        );
        self.is_any.store(true, Relaxed);
        Ok(())
    }

    /// Creates, extends or renews a hold.
    pub fn add(&self, owner: u64, keys: impl IntoIterator<Item = u64>, lease_ms: Option<u64>) {
        let mut all = self.all.lock();
        let hold = all.entry(owner).or_insert_with(|| Hold {
            keys: BTreeSet::new(),
            lease_ms,
        });
        hold.keys.extend(keys);
        hold.lease_ms = lease_ms;
        self.is_any.store(true, Relaxed);
    }

    /// This node's holds that have keys.
    pub fn own(&self) -> Vec<(u64, Vec<u64>)> {
        let all = self.all.lock();
        let own = all
            .iter()
            .filter(|(_, hold)| hold.lease_ms.is_none() && !hold.keys.is_empty());
        own.map(|(&owner, hold)| (owner, hold.keys.iter().copied().collect()))
            .collect()
    }

    pub fn release(&self, owner: u64) {
        self.retain(|other, _| other != owner);
    }

    /// Releases the holds whose leases have lapsed.
    pub fn expire(&self, now_ms: u64) {
        self.retain(|_, hold| hold.lease_ms.is_none_or(|lease_ms| lease_ms > now_ms));
    }

    fn retain(&self, keeps: impl Fn(u64, &Hold) -> bool) {
        let mut all = self.all.lock();
        all.retain(|&owner, hold| keeps(owner, hold));
        self.is_any.store(!all.is_empty(), Relaxed);
        drop(all);
        self.released.notify();
    }

    pub async fn await_release(&self, owner: u64) {
        self.released
            .wait(|| (!self.has_owner(owner)).then_some(()))
            .await;
    }
}
