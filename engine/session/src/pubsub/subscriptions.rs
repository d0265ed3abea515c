//! What one connection is subscribed to. It ends with the connection.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;

use super::{Channels, Topic};
use crate::Hub;
use crate::clients::Entry;

/// See the module.
pub struct Subscriptions {
    hub: Arc<Hub>,
    entry: Arc<Entry>,
    by_topic: [BTreeSet<Bytes>; Topic::ALL.len()],
    /// The connection is one of Sentinel's, which has channels of its own.
    pub is_sentinel: bool,
}

impl Subscriptions {
    /// None yet.
    pub fn new(hub: Arc<Hub>, entry: Arc<Entry>) -> Self {
        Self {
            hub,
            entry,
            by_topic: Default::default(),
            is_sentinel: false,
        }
    }

    /// How many there are.
    #[inline]
    pub fn count(&self) -> usize {
        self.by_topic.iter().map(BTreeSet::len).sum()
    }

    /// The number that confirms a change of one: Redis counts shard channels by themselves.
    pub fn count_with(&self, topic: Topic) -> usize {
        let shard_channels = self.by_topic[Topic::ShardChannel as usize].len();
        match topic {
            Topic::ShardChannel => shard_channels,
            Topic::Channel | Topic::Pattern => self.count() - shard_channels,
        }
    }

    /// The names of one kind.
    pub fn all(&self, topic: Topic) -> Vec<Bytes> {
        self.by_topic[topic as usize].iter().cloned().collect()
    }

    /// Adds one.
    pub fn add(&mut self, name: Bytes, topic: Topic) {
        self.channels().subscribe(&name, topic, &self.entry);
        self.of(topic).insert(name);
        self.tell();
    }

    /// Removes one, if it is there.
    pub fn remove(&mut self, name: &Bytes, topic: Topic) {
        if self.of(topic).remove(name) {
            self.channels().unsubscribe(name, topic, &self.entry);
        }
        self.tell();
    }

    /// Removes all.
    pub fn clear(&mut self) {
        for topic in Topic::ALL {
            for name in self.all(topic) {
                self.remove(&name, topic);
            }
        }
    }

    fn channels(&self) -> &Channels {
        match self.is_sentinel {
            true => &self.hub.sentinel_channels,
            false => &self.hub.channels,
        }
    }

    fn of(&mut self, topic: Topic) -> &mut BTreeSet<Bytes> {
        &mut self.by_topic[topic as usize]
    }

    /// Lets CLIENT LIST know.
    fn tell(&self) {
        self.entry.change(|attributes| {
            [
                attributes.channels,
                attributes.patterns,
                attributes.shard_channels,
            ] = self.by_topic.each_ref().map(BTreeSet::len);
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
