//! Per-connection subscription state.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;

use super::{Channels, SubscriptionKind};
use crate::Hub;
use crate::clients::ClientEntry;

/// The subscriptions of one connection. Dropping this value unsubscribes from all of them.
pub struct Subscriptions {
    hub: Arc<Hub>,
    entry: Arc<ClientEntry>,
    by_kind: [BTreeSet<Bytes>; SubscriptionKind::ALL.len()],
    /// Whether the connection is a Sentinel client, which uses separate channels.
    pub is_sentinel: bool,
}

impl Subscriptions {
    pub fn new(hub: Arc<Hub>, entry: Arc<ClientEntry>) -> Self {
        Self {
            hub,
            entry,
            by_kind: Default::default(),
            is_sentinel: false,
        }
    }

    #[inline]
    pub fn count(&self) -> usize {
        self.by_kind.iter().map(BTreeSet::len).sum()
    }

    /// The count to report in a confirmation. Redis counts shard channels separately.
    pub fn confirmation_count(&self, kind: SubscriptionKind) -> usize {
        let shard_channels = self.by_kind[SubscriptionKind::ShardChannel as usize].len();
        match kind {
            SubscriptionKind::ShardChannel => shard_channels,
            SubscriptionKind::Channel | SubscriptionKind::Pattern => self.count() - shard_channels,
        }
    }

    pub fn names(&self, kind: SubscriptionKind) -> Vec<Bytes> {
        self.by_kind[kind as usize].iter().cloned().collect()
    }

    pub fn add(&mut self, name: Bytes, kind: SubscriptionKind) {
        self.channels().subscribe(&name, kind, &self.entry);
        self.names_mut(kind).insert(name);
        self.update_counts();
    }

    pub fn remove(&mut self, name: &Bytes, kind: SubscriptionKind) {
        if self.names_mut(kind).remove(name) {
            self.channels().unsubscribe(name, kind, &self.entry);
        }
        self.update_counts();
    }

    pub fn clear(&mut self) {
        for kind in SubscriptionKind::ALL {
            for name in self.names(kind) {
                self.remove(&name, kind);
            }
        }
    }

    fn channels(&self) -> &Channels {
        match self.is_sentinel {
            true => &self.hub.sentinel_channels,
            false => &self.hub.channels,
        }
    }

    fn names_mut(&mut self, kind: SubscriptionKind) -> &mut BTreeSet<Bytes> {
        &mut self.by_kind[kind as usize]
    }

    /// Updates the counts that CLIENT LIST reports.
    fn update_counts(&self) {
        self.entry.update(|attributes| {
            [
                attributes.channels,
                attributes.patterns,
                attributes.shard_channels,
            ] = self.by_kind.each_ref().map(BTreeSet::len);
        });
    }
}

impl Drop for Subscriptions {
    fn drop(&mut self) {
        if self.count() > 0 {
            self.clear();
        }
    }
}
