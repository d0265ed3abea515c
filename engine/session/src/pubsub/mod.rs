//! Messages: which clients are subscribed to what, and what is published.
//!
//! Subscribers are a node's own. A message reaches all nodes at most once, by the bus in cluster mode and by the log in
//! standalone mode; a subscriber that misses one is disconnected. Shard channels go the same way, so a subscription
//! holds on any node, whichever leads the channel's slot. Keyspace events are published on the node that leads their
//! range, or in standalone mode on every node.

mod announce;
mod classes;
mod command;
mod events;
mod remote;
mod sentinel;
mod subscriptions;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::RwLock;
use trilith_redis::command::{Command, pattern};

use crate::Hub;
use crate::clients::{Entry, Loss, Push};

pub use announce::Announcement;
pub use classes::Events;
pub(crate) use command::{change_subscriptions, is_allowed_while_subscribed};
pub use command::{confirms, introspect, subscribes};
pub use events::{KeyEvents, Notifier};
pub(crate) use subscriptions::Subscriptions;
pub use trilith_redis::command::PubSubMessage;

/// Subscribers of something, by their numbers.
type Subscribers = BTreeMap<u64, Arc<Entry>>;

/// What a subscription names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Topic {
    /// A channel: SUBSCRIBE.
    Channel,
    /// A pattern of channels: PSUBSCRIBE.
    Pattern,
    /// A shard channel, which no pattern matches: SSUBSCRIBE.
    ShardChannel,
}

impl Topic {
    const ALL: [Self; 3] = [Self::Channel, Self::Pattern, Self::ShardChannel];
}

/// Channels and patterns that have subscribers.
#[derive(Debug, Default)]
pub struct Channels {
    by_topic: [RwLock<BTreeMap<Bytes, Subscribers>>; Topic::ALL.len()],
    announcer: announce::Announcer,
    remote: remote::Remote,
}

impl Hub {
    /// Delivers a message to the subscribers of this hub, and returns their number.
    pub fn publish(&self, published: &PubSubMessage) -> usize {
        self.channels.deliver(published, self.max_push_bytes())
    }
}

impl Channels {
    /// Sends a message to the subscribers on this node, and says how many there are. A client for which more than
    /// `max_bytes` bytes wait is cut off.
    fn publish(&self, channel: &Bytes, message: &Bytes, max_bytes: usize) -> usize {
        let push = |pattern: Option<&Bytes>| Push::Message {
            channel: channel.clone(),
            message: message.clone(),
            pattern: pattern.cloned(),
        };
        let mut heard = 0;
        if let Some(subscribers) = self.of(Topic::Channel).read().get(channel) {
            heard += subscribers.len();
            for entry in subscribers.values() {
                entry.outbox.post(push(None), max_bytes);
            }
        }
        let patterns = self.of(Topic::Pattern).read();
        for (glob, subscribers) in patterns.iter() {
            if pattern::matches(glob, channel) {
                heard += subscribers.len();
                for entry in subscribers.values() {
                    entry.outbox.post(push(Some(glob)), max_bytes);
                }
            }
        }
        heard
    }

    /// As [`publish`](Self::publish), for a client's message on either kind of channel.
    fn deliver(&self, published: &PubSubMessage, max_bytes: usize) -> usize {
        let PubSubMessage {
            channel,
            message,
            is_shard,
        } = published;
        if !is_shard {
            return self.publish(channel, message, max_bytes);
        }
        let channels = self.of(Topic::ShardChannel).read();
        let Some(subscribers) = channels.get(channel) else {
            return 0;
        };
        for entry in subscribers.values() {
            let (channel, message) = (channel.clone(), message.clone());
            entry
                .outbox
                .post(Push::ShardMessage { channel, message }, max_bytes);
        }
        subscribers.len()
    }

    /// The command that publishes a message through the log.
    pub fn logged(&self, published: PubSubMessage) -> Command {
        Command::Publish {
            receivers: self.receivers(&published).try_into().unwrap_or(u32::MAX),
            published,
        }
    }

    /// How many subscribers a message would reach, here and on the nodes that announce theirs.
    pub fn receivers(&self, published: &PubSubMessage) -> usize {
        let channel = &published.channel;
        if published.is_shard {
            return self.subscribers(channel, Topic::ShardChannel);
        }
        let by_name = self.subscribers(channel, Topic::Channel);
        let by_remote_pattern = self.remote.matching(channel);
        let patterns = self.of(Topic::Pattern).read();
        let matching = patterns
            .iter()
            .filter(|(glob, _)| pattern::matches(glob, channel));
        by_name
            + by_remote_pattern
            + matching
                .map(|(_, subscribers)| subscribers.len())
                .sum::<usize>()
    }

    fn of(&self, topic: Topic) -> &RwLock<BTreeMap<Bytes, Subscribers>> {
        &self.by_topic[topic as usize]
    }

    fn subscribe(&self, name: &Bytes, topic: Topic, entry: &Arc<Entry>) {
        let mut all = self.of(topic).write();
        let subscribers = all.entry(name.clone()).or_default();
        subscribers.insert(entry.id, Arc::clone(entry));
        drop(all);
        self.announcer.record(name, topic);
    }

    fn unsubscribe(&self, name: &Bytes, topic: Topic, entry: &Entry) {
        let mut all = self.of(topic).write();
        if let Some(subscribers) = all.get_mut(name) {
            subscribers.remove(&entry.id);
            if subscribers.is_empty() {
                all.remove(name);
            }
        }
        drop(all);
        self.announcer.record(name, topic);
    }

    /// Ends the connections whose subscriptions are no longer allowed: `is_revoked` is given a user, a name, and
    /// whether that is a pattern.
    pub(crate) fn end_where(&self, is_revoked: impl Fn(&str, &[u8], bool) -> bool) {
        for topic in Topic::ALL {
            for (name, subscribers) in self.of(topic).read().iter() {
                for entry in subscribers.values() {
                    if is_revoked(&entry.attributes().user, name, topic == Topic::Pattern) {
                        entry.outbox.cut();
                    }
                }
            }
        }
    }

    /// Disconnects the subscribers of channels whose messages were lost, or all subscribers for `None`. The flag marks
    /// shard channels.
    pub fn report_gap(&self, lost: Option<&BTreeSet<(Bytes, bool)>>) {
        for topic in Topic::ALL {
            for (name, subscribers) in self.of(topic).read().iter() {
                if lost.is_none_or(|lost| covers(topic, name, lost)) {
                    for entry in subscribers.values() {
                        entry.outbox.cut_for(Loss::Gap);
                    }
                }
            }
        }
    }

    /// The names that have subscribers, here or on other nodes.
    pub fn names(&self, topic: Topic) -> Vec<Bytes> {
        let mut names = self.remote.names(topic);
        names.extend(self.of(topic).read().keys().cloned());
        names.into_iter().collect()
    }

    /// How many names have subscribers on this node.
    pub fn count(&self, topic: Topic) -> usize {
        self.of(topic).read().len()
    }

    /// How many names have subscribers, here or on other nodes.
    fn count_everywhere(&self, topic: Topic) -> usize {
        let remote = self.remote.names(topic);
        let here = self.of(topic).read();
        let only_remote = remote.iter().filter(|&name| !here.contains_key(name));
        here.len() + only_remote.count()
    }

    /// How many clients are subscribed to this very name, here or on other nodes.
    pub fn subscribers(&self, name: &Bytes, topic: Topic) -> usize {
        self.subscribers_here(name, topic) + self.remote.subscribers(name, topic)
    }

    fn subscribers_here(&self, name: &Bytes, topic: Topic) -> usize {
        self.of(topic).read().get(name).map_or(0, BTreeMap::len)
    }
}

/// Whether a subscription covers any of these channels, each of which is a shard channel or not.
fn covers(topic: Topic, name: &Bytes, channels: &BTreeSet<(Bytes, bool)>) -> bool {
    match topic {
        Topic::Channel => channels.contains(&(name.clone(), false)),
        Topic::ShardChannel => channels.contains(&(name.clone(), true)),
        Topic::Pattern => channels
            .iter()
            .any(|(channel, is_shard)| !is_shard && pattern::matches(name, channel)),
    }
}
