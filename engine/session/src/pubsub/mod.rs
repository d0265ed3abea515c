//! Pub/Sub: subscriptions and message delivery.
//!
//! Subscribers are local to a node. A message reaches each node at most once, over the cluster bus in cluster mode and
//! through the log in standalone mode; a subscriber that misses one is disconnected. Shard channels work the same way, so a
//! subscription is valid on any node, regardless of which node leads the channel's slot. Keyspace events are published on
//! the leader of their range, or in standalone mode on every node.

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
use crate::clients::{ClientEntry, MessageLoss, Push};

pub use announce::Announcement;
pub use classes::EventClasses;
pub(crate) use command::{change_subscriptions, is_allowed_while_subscribed};
pub use command::{introspect, is_confirmed_by_push, subscribes};
pub use events::{KeyEvents, Notifier};
pub(crate) use subscriptions::Subscriptions;
pub use trilith_redis::command::PubSubMessage;

/// The subscribers of one channel or pattern, by client ID.
type Subscribers = BTreeMap<u64, Arc<ClientEntry>>;

/// The kind of a subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SubscriptionKind {
    /// A channel: SUBSCRIBE.
    Channel,
    /// A pattern of channels: PSUBSCRIBE.
    Pattern,
    /// A shard channel, which no pattern matches: SSUBSCRIBE.
    ShardChannel,
}

impl SubscriptionKind {
    const ALL: [Self; 3] = [Self::Channel, Self::Pattern, Self::ShardChannel];
}

/// Channels and patterns that have subscribers.
#[derive(Debug, Default)]
pub struct Channels {
    by_kind: [RwLock<BTreeMap<Bytes, Subscribers>>; SubscriptionKind::ALL.len()],
    announcer: announce::Announcer,
    remote: remote::RemoteSubscribers,
}

impl Hub {
    /// Delivers a message to the subscribers of this hub, and returns their number.
    pub fn publish(&self, published: &PubSubMessage) -> usize {
        self.channels.deliver(published, self.max_push_bytes())
    }
}

impl Channels {
    /// Sends a message to the subscribers on this node, and returns their number. A client whose backlog exceeds
    /// `max_bytes` is disconnected.
    fn publish(&self, channel: &Bytes, message: &Bytes, max_bytes: usize) -> usize {
        let push = |pattern: Option<&Bytes>| Push::Message {
            channel: channel.clone(),
            message: message.clone(),
            pattern: pattern.cloned(),
        };
        let mut receivers = 0;
        if let Some(subscribers) = self.table(SubscriptionKind::Channel).read().get(channel) {
            receivers += subscribers.len();
            for entry in subscribers.values() {
                entry.outbox.post(push(None), max_bytes);
            }
        }
        let patterns = self.table(SubscriptionKind::Pattern).read();
        for (glob, subscribers) in patterns.iter() {
            if pattern::matches(glob, channel) {
                receivers += subscribers.len();
                for entry in subscribers.values() {
                    entry.outbox.post(push(Some(glob)), max_bytes);
                }
            }
        }
        receivers
    }

    /// Like [`publish`](Self::publish), but also handles shard channels.
    fn deliver(&self, published: &PubSubMessage, max_bytes: usize) -> usize {
        let (channel, message) = (&published.channel, &published.message);
        if !published.is_shard {
            return self.publish(channel, message, max_bytes);
        }
        let channels = self.table(SubscriptionKind::ShardChannel).read();
        let Some(subscribers) = channels.get(channel) else {
            return 0;
        };
        for entry in subscribers.values() {
            let (channel, message) = (channel.clone(), message.clone());
            let push = Push::ShardMessage { channel, message };
            entry.outbox.post(push, max_bytes);
        }
        subscribers.len()
    }

    /// Builds the command that publishes a message through the log.
    pub fn publish_command(&self, published: PubSubMessage) -> Command {
        Command::Publish {
            receivers: self.receivers(&published).try_into().unwrap_or(u32::MAX),
            published,
        }
    }

    /// The number of subscribers that a message would reach, including those announced by other nodes.
    pub fn receivers(&self, published: &PubSubMessage) -> usize {
        let channel = &published.channel;
        if published.is_shard {
            return self.subscribers(channel, SubscriptionKind::ShardChannel);
        }
        let by_name = self.subscribers(channel, SubscriptionKind::Channel);
        let by_remote_pattern = self.remote.matching(channel);
        let patterns = self.table(SubscriptionKind::Pattern).read();
        let by_local_pattern: usize = (patterns.iter())
            .filter(|(glob, _)| pattern::matches(glob, channel))
            .map(|(_, subscribers)| subscribers.len())
            .sum();
        by_name + by_remote_pattern + by_local_pattern
    }

    fn table(&self, kind: SubscriptionKind) -> &RwLock<BTreeMap<Bytes, Subscribers>> {
        &self.by_kind[kind as usize]
    }

    fn subscribe(&self, name: &Bytes, kind: SubscriptionKind, entry: &Arc<ClientEntry>) {
        let mut table = self.table(kind).write();
        let subscribers = table.entry(name.clone()).or_default();
        subscribers.insert(entry.id, Arc::clone(entry));
        drop(table);
        self.announcer.record(name, kind);
    }

    fn unsubscribe(&self, name: &Bytes, kind: SubscriptionKind, entry: &ClientEntry) {
        let mut table = self.table(kind).write();
        if let Some(subscribers) = table.get_mut(name) {
            subscribers.remove(&entry.id);
            if subscribers.is_empty() {
                table.remove(name);
            }
        }
        drop(table);
        self.announcer.record(name, kind);
    }

    /// Closes the connections whose subscriptions are no longer allowed. `is_revoked` receives the user, the subscribed
    /// name, and whether the name is a pattern.
    pub(crate) fn disconnect_revoked(&self, is_revoked: impl Fn(&str, &[u8], bool) -> bool) {
        for kind in SubscriptionKind::ALL {
            let is_pattern = kind == SubscriptionKind::Pattern;
            for (name, subscribers) in self.table(kind).read().iter() {
                for entry in subscribers.values() {
                    if is_revoked(&entry.attributes().user, name, is_pattern) {
                        entry.outbox.close();
                    }
                }
            }
        }
    }

    /// Disconnects the subscribers of channels whose messages were lost, or all subscribers for `None`. The flag marks
    /// shard channels.
    pub fn report_gap(&self, lost: Option<&BTreeSet<(Bytes, bool)>>) {
        for kind in SubscriptionKind::ALL {
            for (name, subscribers) in self.table(kind).read().iter() {
                if lost.is_none_or(|lost| covers(kind, name, lost)) {
                    for entry in subscribers.values() {
                        entry.outbox.close_for_loss(MessageLoss::Gap);
                    }
                }
            }
        }
    }

    /// The channels or patterns that have subscribers on any node.
    pub fn names(&self, kind: SubscriptionKind) -> Vec<Bytes> {
        let mut names = self.remote.names(kind);
        names.extend(self.table(kind).read().keys().cloned());
        names.into_iter().collect()
    }

    /// The number of channels or patterns that have subscribers on this node.
    pub fn count(&self, kind: SubscriptionKind) -> usize {
        self.table(kind).read().len()
    }

    /// The number of channels or patterns that have subscribers on any node.
    fn count_everywhere(&self, kind: SubscriptionKind) -> usize {
        let remote = self.remote.names(kind);
        let local = self.table(kind).read();
        let only_remote = remote.iter().filter(|&name| !local.contains_key(name));
        local.len() + only_remote.count()
    }

    /// The number of clients on all nodes that subscribe to exactly this name.
    pub fn subscribers(&self, name: &Bytes, kind: SubscriptionKind) -> usize {
        self.local_subscribers(name, kind) + self.remote.subscribers(name, kind)
    }

    fn local_subscribers(&self, name: &Bytes, kind: SubscriptionKind) -> usize {
        self.table(kind).read().get(name).map_or(0, BTreeMap::len)
    }
}

/// Whether a subscription matches any of `channels`, whose flag marks shard channels.
fn covers(kind: SubscriptionKind, name: &Bytes, channels: &BTreeSet<(Bytes, bool)>) -> bool {
    match kind {
        SubscriptionKind::Channel => channels.contains(&(name.clone(), false)),
        SubscriptionKind::ShardChannel => channels.contains(&(name.clone(), true)),
        SubscriptionKind::Pattern => channels
            .iter()
            .any(|(channel, is_shard)| !is_shard && pattern::matches(name, channel)),
    }
}
