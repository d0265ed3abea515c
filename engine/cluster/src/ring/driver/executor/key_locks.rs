//! Acquires advisory key locks, and waits for their release. Writes wait on the node that their client is connected to, so
//! each lock is sent to every member as a lease.

use std::sync::Arc;

use bytes::Bytes;
use trilith_redis::command::Command;
use trilith_store::record::hash_key;
use trilith_store::sorted::SortedSet;
use trilith_store::{Runtime, Storage};

use crate::ring::driver::{Cluster, Env, Handles};
use crate::ring::mux::PeerMessage;

/// The lifetime of another node's key lock, which its owner renews four times a second.
const LEASE_MS: u64 = 1_500;

/// A guard for a key lock taken on this node. Dropping the guard releases the lock.
pub struct KeyLockGuard<'a, S: Storage, R: Runtime> {
    key_locks: &'a KeyLocks<S, R>,
    owner: u64,
}

impl<S: Storage, R: Runtime> KeyLockGuard<'_, S, R> {
    /// Locks more keys, even if another owner has locked them, because waiting while holding a lock could deadlock.
    pub fn extend(&self, keys: &[Bytes]) {
        let hashes = keys.iter().map(|key| hash_key(key));
        (self.key_locks.env.store.key_locks()).add(self.owner, hashes, None);
        self.key_locks.renew();
    }
}

impl<S: Storage, R: Runtime> Drop for KeyLockGuard<'_, S, R> {
    fn drop(&mut self) {
        let (KeyLocks { env, cluster }, owner) = (self.key_locks, self.owner);
        env.store.key_locks().release(owner);
        let keys = Vec::new();
        cluster.notify_members(&PeerMessage::KeyLock { owner, keys });
    }
}

/// Manages the advisory key locks held by this node and by other nodes.
pub struct KeyLocks<S: Storage, R: Runtime> {
    env: Arc<Env<S, R>>,
    cluster: Arc<Cluster<S, R>>,
}

impl<S: Storage, R: Runtime> KeyLocks<S, R> {
    pub fn new(handles: &Handles<S, R>) -> Self {
        Self {
            env: Arc::clone(&handles.env),
            cluster: Arc::clone(&handles.cluster),
        }
    }

    /// Acquires a key lock, or fails with the owner of a conflicting one. Without this mutual exclusion, two commands that
    /// build large values and overwrite their common source key would invalidate each other's builds.
    pub fn try_acquire(&self, owner: u64, keys: &[Bytes]) -> Result<KeyLockGuard<'_, S, R>, u64> {
        let hashes = keys.iter().map(|key| hash_key(key));
        self.env.store.key_locks().try_lock(owner, hashes)?;
        self.renew();
        Ok(KeyLockGuard {
            key_locks: self,
            owner,
        })
    }

    /// Waits for the current locks on the keys that `commands` write. Later locks are ignored, to avoid starvation.
    pub async fn await_release(&self, commands: &[Command]) {
        let table = self.env.store.key_locks();
        let writes = (commands.iter())
            .filter(|command| command.is_write() && command.first_script().is_none());
        let keys = writes.flat_map(Command::keys);
        let mut owners = SortedSet::new();
        owners.extend(keys.filter_map(|key| table.owner_of(key)));
        for owner in owners {
            table.await_release(owner).await;
        }
    }

    pub fn renew(&self) {
        for (owner, keys) in self.env.store.key_locks().local_locks() {
            self.cluster
                .notify_members(&PeerMessage::KeyLock { owner, keys });
        }
    }

    /// Records another node's key lock, or releases the lock if `keys` is empty.
    pub fn on_remote_lock(&self, owner: u64, keys: Vec<u64>) {
        let table = self.env.store.key_locks();
        match keys.is_empty() {
            true => table.release(owner),
            false => table.add(owner, keys, Some(self.env.now_ms() + LEASE_MS)),
        }
    }
}
