//! Messages from other nodes: delivers them, and disconnects the subscribers that have missed some.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use trilith::command::pattern;

use super::{Channels, Topic};
use crate::bus::{Bus, Gap};
use crate::server::clients::Loss;
use crate::server::live::Setting;
use crate::server::shared::Shared;

/// Connects a server's subscribers to the bus.
pub fn receive_from(bus: &Bus, shared: &Arc<Shared>) {
    let (for_messages, for_gaps) = (Arc::downgrade(shared), Arc::downgrade(shared));
    let on_message = move |published| {
        if let Some(shared) = for_messages.upgrade() {
            let max_bytes = shared.live.size(Setting::PubSubBufferLimit);
            shared.channels.deliver(&published, max_bytes);
        }
    };
    let on_gap = move |gap: &Gap| {
        if let Some(shared) = for_gaps.upgrade() {
            tracing::warn!("another node has dropped messages: disconnecting their subscribers");
            disconnect(&shared.channels, gap);
        }
    };
    bus.on_published(on_message, on_gap);
}

fn disconnect(channels: &Channels, gap: &Gap) {
    for topic in Topic::ALL {
        for (name, subscribers) in channels.of(topic).read().iter() {
            if gap.channels().is_none_or(|lost| covers(topic, name, lost)) {
                for entry in subscribers.values() {
                    entry.outbox.cut_for(Loss::Gap);
                }
            }
        }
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
