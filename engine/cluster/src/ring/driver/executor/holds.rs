//! Acquires advisory key locks, and waits for their release. Writes wait on the node that their client is connected to, so
//! each lock is sent to every member as a lease.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use trilith_redis::command::Command;
use trilith_store::record::hash_key;
use trilith_store::{Runtime, Storage};

use crate::ring::driver::{Cluster, Env, Handles};
use crate::ring::mux::PeerMessage;

/// The lifetime of another node's key lock, which its owner renews four times a second.
const LEASE_MS: u64 = 1_500;

/// A guard for a key lock taken on this node. Dropping the guard releases the lock.
pub struct HoldGuard<'a, S: Storage, R: Runtime> {
    holds: &'a KeyHolds<S, R>,
    owner: u64,
}

impl<S: Storage, R: Runtime> HoldGuard<'_, S, R> {
    /// Locks more keys, even if another owner has locked them, because waiting while holding a lock could deadlock.
    pub fn extend(&self, keys: &[Bytes]) {
        let hashes = keys.iter().map(|key| hash_key(key));
        (self.holds.env.store.key_holds()).add(self.owner, hashes, None);
        self.holds.renew();
    }
}

impl<S: Storage, R: Runtime> Drop for HoldGuard<'_, S, R> {
    fn drop(&mut self) {
        let (KeyHolds { env, cluster }, owner) = (self.holds, self.owner);
        env.store.key_holds().release(owner);
        let keys = Vec::new();
        cluster.notify_members(&PeerMessage::Hold { owner, keys });
    }
}

/// Manages the advisory key locks of this node and of others.
pub struct KeyHolds<S: Storage, R: Runtime> {
    env: Arc<Env<S, R>>,
    cluster: Arc<Cluster<S, R>>,
}

impl<S: Storage, R: Runtime> KeyHolds<S, R> {
    pub fn new(handles: &Handles<S, R>) -> Self {
        Self {
            env: Arc::clone(&handles.env),
            cluster: Arc::clone(&handles.cluster),
        }
    }

    /// Acquires a key lock, or fails with the owner of a conflicting one. Two commands that build large values and
    /// overwrite their common source key would otherwise invalidate each other.
    pub fn try_acquire(&self, owner: u64, keys: &[Bytes]) -> Result<HoldGuard<'_, S, R>, u64> {
        let hashes = keys.iter().map(|key| hash_key(key));
        self.env.store.key_holds().try_add(owner, hashes)?;
        self.renew();
        Ok(HoldGuard { holds: self, owner })
    }

    /// Waits for the current locks on the keys that `commands` write. Later locks are ignored, to avoid starvation.
    pub async fn await_release(&self, commands: &[Command]) {
        let holds = self.env.store.key_holds();
        let writes = (commands.iter())
            .filter(|command| command.is_write() && command.first_script().is_none());
        let keys = writes.flat_map(Command::keys);
        let mut owners = BTreeSet::new();
        owners.extend(keys.filter_map(|key| holds.owner_of(key)));
        for owner in owners {
            holds.await_release(owner).await;
        }
    }

    pub fn renew(&self) {
        for (owner, keys) in self.env.store.key_holds().local() {
            self.cluster
                .notify_members(&PeerMessage::Hold { owner, keys });
        }
    }

    /// Records another node's key lock, or releases the lock if `keys` is empty.
    pub fn on_remote_hold(&self, owner: u64, keys: Vec<u64>) {
        let holds = self.env.store.key_holds();
        match keys.is_empty() {
            true => holds.release(owner),
            false => holds.add(owner, keys, Some(self.env.now_ms() + LEASE_MS)),
        }
    }
}
