//! Sentinel's events. They stay on this node, and never mix with the messages that clients publish.

use bytes::Bytes;
use trilith_redis::command::pattern;

use super::{Subscribers, Topic};
use crate::Hub;
use crate::clients::{Origin, Push};

impl Hub {
    /// Whether any of Sentinel's clients has subscribed to a channel or pattern.
    pub fn has_sentinel_subscribers(&self) -> bool {
        let is_used = |topic| !self.sentinel_channels.of(topic).read().is_empty();
        is_used(Topic::Channel) || is_used(Topic::Pattern)
    }

    /// Sends an event to the subscribers among Sentinel's clients. Its text is made for each of them, because the
    /// addresses in it depend on how a client has reached this node.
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
        if let Some(subscribers) = channels.of(Topic::Channel).read().get(&channel) {
            post(subscribers, None);
        }
        for (glob, subscribers) in channels.of(Topic::Pattern).read().iter() {
            if pattern::matches(glob, &channel) {
                post(subscribers, Some(glob));
            }
        }
    }
}
