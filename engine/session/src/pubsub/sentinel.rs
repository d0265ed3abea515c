//! Sentinel events. They are local to this node, and separate from the messages that clients publish.

use bytes::Bytes;
use trilith_redis::command::pattern;

use super::Subscribers;
use super::SubscriptionKind::{Channel, Pattern};
use crate::Hub;
use crate::clients::{Origin, Push};

impl Hub {
    /// Whether any Sentinel client has subscribed to a channel or pattern.
    pub fn has_sentinel_subscribers(&self) -> bool {
        let is_used = |kind| !self.sentinel_channels.table(kind).read().is_empty();
        is_used(Channel) || is_used(Pattern)
    }

    /// Sends an event to the subscribed Sentinel clients. The text is built per client, because the addresses in it depend
    /// on how the client connected to this node.
    pub fn publish_sentinel_event(&self, channel: &'static str, text: impl Fn(&Origin) -> String) {
        let channel = Bytes::from_static(channel.as_bytes());
        let post = |subscribers: &Subscribers, pattern: Option<&Bytes>| {
            for entry in subscribers.values() {
                let push = Push::Message {
                    channel: channel.clone(),
                    message: text(&entry.origin).into(),
                    pattern: pattern.cloned(),
                };
                entry.outbox.post(push, self.max_push_bytes());
            }
        };
        let channels = &self.sentinel_channels;
        if let Some(subscribers) = channels.table(Channel).read().get(&channel) {
            post(subscribers, None);
        }
        for (glob, subscribers) in channels.table(Pattern).read().iter() {
            if pattern::matches(glob, &channel) {
                post(subscribers, Some(glob));
            }
        }
    }
}
