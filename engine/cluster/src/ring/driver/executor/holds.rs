//! Takes and awaits holds on keys. A client's writes wait on the node that it is connected to, so every member gets a
//! lease of each hold.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use trilith_redis::command::Command;
use trilith_store::record::hash_key;
use trilith_store::{Runtime, Storage};

use crate::ring::driver::{Cluster, Env, Handles};
use crate::ring::node::Said;

/// A hold is renewed four times a second.
const LEASE_MS: u64 = 1_500;

/// A hold of this node, until it is dropped.
pub struct Hold<'a, S: Storage, R: Runtime> {
    holds: &'a KeyHolds<S, R>,
    owner: u64,
}

impl<S: Storage, R: Runtime> Hold<'_, S, R> {
    /// Adds keys whether or not they are held, because waiting with a hold could deadlock.
    pub fn extend(&self, keys: &[Bytes]) {
        let hashes = keys.iter().map(|key| hash_key(key));
        (self.holds.env.store.holds_on_keys()).add(self.owner, hashes, None);
        self.holds.renew();
    }
}

impl<S: Storage, R: Runtime> Drop for Hold<'_, S, R> {
    fn drop(&mut self) {
        let (holds, owner, keys) = (self.holds, self.owner, Vec::new());
        holds.env.store.holds_on_keys().release(owner);
        holds.cluster.notify_members(&Said::Hold { owner, keys });
    }
}

/// The holds of this node and of others.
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

    /// Fails with the owner of a hold on any of the keys. Two builds that replace their source would void each other.
    pub(super) fn take(&self, owner: u64, keys: &[Bytes]) -> Result<Hold<'_, S, R>, u64> {
        let hashes = keys.iter().map(|key| hash_key(key));
        self.env.store.holds_on_keys().try_add(owner, hashes)?;
        self.renew();
        Ok(Hold { holds: self, owner })
    }

    /// Waits for the present holds on the keys of writes. It ignores later ones, which could otherwise starve them.
    pub async fn await_release(&self, commands: &[Command]) {
        let holds = self.env.store.holds_on_keys();
        let writes = (commands.iter()).filter(|it| it.is_write() && it.first_script().is_none());
        let keys = writes.flat_map(Command::keys);
        let mut owners = BTreeSet::new();
        owners.extend(keys.filter_map(|key| holds.owner_of(key)));
        for owner in owners {
            holds.await_release(owner).await;
        }
    }

    pub fn renew(&self) {
        for (owner, keys) in self.env.store.holds_on_keys().own() {
            self.cluster.notify_members(&Said::Hold { owner, keys });
        }
    }

    /// Records another node's hold, or its end.
    pub fn note_remote(&self, owner: u64, keys: Vec<u64>) {
        let holds = self.env.store.holds_on_keys();
        match keys.is_empty() {
            true => holds.release(owner),
            false => holds.add(owner, keys, Some(self.env.now_ms() + LEASE_MS)),
        }
    }
}
