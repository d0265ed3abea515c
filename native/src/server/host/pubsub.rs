//! Pub/Sub across nodes in cluster mode: connects this node's subscribers to the cluster bus.

use std::sync::Arc;

use trilith_session::Hub;

use crate::server::bus::{Bus, Gap};

/// Delivers messages published on other nodes, and disconnects subscribers that have missed messages.
pub fn receive_from(bus: &Bus, hub: &Arc<Hub>) {
    let (message_hub, gap_hub) = (Arc::clone(hub), Arc::clone(hub));
    let on_message = move |published| {
        message_hub.publish(&published);
    };
    let on_gap = move |gap: &Gap| {
        tracing::warn!(
            "another node dropped Pub/Sub messages; disconnecting the affected subscribers"
        );
        gap_hub.channels.report_gap(gap.channels());
    };
    bus.set_pubsub_handlers(on_message, on_gap);
}
