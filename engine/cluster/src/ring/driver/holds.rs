//! Takes and awaits holds on keys. A client's writes wait on the node that it is connected to, so every member gets a
//! lease of each hold.

use std::collections::BTreeSet;

use bytes::Bytes;
use trilith_redis::command::Command;
use trilith_store::record::hash_key;
use trilith_store::{Runtime, Storage};

use super::inner::Inner;
use crate::ring::node::Said;

/// A hold is renewed four times a second.
const LEASE_MS: u64 = 1_500;

/// A hold of this node, until it is dropped.
pub(super) struct Hold<'a, S: Storage, R: Runtime> {
    driver: &'a Inner<S, R>,
    owner: u64,
}

impl<'a, S: Storage, R: Runtime> Hold<'a, S, R> {
    /// Fails with the owner of a hold on any of the keys. Two builds that replace their source would void each other.
    pub fn take(driver: &'a Inner<S, R>, owner: u64, keys: &[Bytes]) -> Result<Self, u64> {
        driver
            .store
            .holds_on_keys()
            .try_add(owner, keys.iter().map(|key| hash_key(key)))?;
        driver.renew_holds();
        Ok(Self { driver, owner })
    }

    /// Adds keys whether or not they are held, because waiting with a hold could deadlock.
    pub fn extend(&self, keys: &[Bytes]) {
        self.driver.store.holds_on_keys().add(
            self.owner,
            keys.iter().map(|key| hash_key(key)),
            None,
        );
        self.driver.renew_holds();
    }
}

impl<S: Storage, R: Runtime> Drop for Hold<'_, S, R> {
    fn drop(&mut self) {
        self.driver.store.holds_on_keys().release(self.owner);
        self.driver.tell_members(&Said::Hold {
            owner: self.owner,
            keys: Vec::new(),
        });
    }
}

impl<S: Storage, R: Runtime> Inner<S, R> {
    /// Waits for the present holds on the keys of writes. It ignores later ones, which could otherwise starve them.
    pub(super) async fn await_holds(&self, commands: &[Command]) {
        let (holds, mut owners) = (self.store.holds_on_keys(), BTreeSet::new());
        for command in commands
            .iter()
            .filter(|command| command.is_write() && command.first_script().is_none())
        {
            owners.extend(command.keys().filter_map(|key| holds.owner_of(key)));
        }
        for owner in owners {
            holds.await_release(owner).await;
        }
    }

    pub(super) fn renew_holds(&self) {
        for (owner, keys) in self.store.holds_on_keys().own() {
            self.tell_members(&Said::Hold { owner, keys });
        }
    }

    /// Records another node's hold, or its end.
    pub(super) fn take_hold(&self, owner: u64, keys: Vec<u64>) {
        match keys.is_empty() {
            true => self.store.holds_on_keys().release(owner),
            false => self
                .store
                .holds_on_keys()
                .add(owner, keys, Some(self.now_ms() + LEASE_MS)),
        }
    }
}
