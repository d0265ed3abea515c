//! Pub/Sub across nodes in cluster mode: connects the subscribers of this node to the bus.

use std::sync::Arc;

use trilith_session::Hub;

use crate::bus::{Bus, Gap};

/// Delivers the messages of other nodes, and disconnects the subscribers that have missed some.
pub fn receive_from(bus: &Bus, hub: &Arc<Hub>) {
    let (for_messages, for_gaps) = (Arc::clone(hub), Arc::clone(hub));
    let on_message = move |published| {
        for_messages.publish(&published);
    };
    let on_gap = move |gap: &Gap| {
        tracing::warn!(
            "another node dropped Pub/Sub messages; disconnecting the affected subscribers"
        );
        for_gaps.channels.report_gap(gap.channels());
    };
    bus.on_published(on_message, on_gap);
}
