//! The part of WAIT that concerns Redis replicas: which of them have acknowledged a connection's writes.

use crate::{Host, Shared};

/// Returns a stream offset that includes every write acknowledged so far. `None` if it is unknown, because this node is not
/// receiving writes.
pub async fn offset_of_writes<H: Host>(host: &H) -> Option<u64> {
    // A follower relays the reply to a write before it has applied that write itself.
    if host.is_standalone_cluster() && !(host.has_replica(0) && host.await_applied(0).await) {
        return None;
    }
    let position = host.store().archiver().exact_stream_position().await;
    Some(position.ok()?.offset)
}

/// Waits until `needed` replicas, or all connected ones, have acknowledged `offset`.
pub async fn await_acknowledgements<H: Host>(
    offset: u64,
    needed: usize,
    shared: &Shared<H>,
    host: &H,
) {
    let replicas = &shared.replicas;
    if replicas.has_enough_acks(offset, needed) {
        return;
    }
    // Without a request, Redis acknowledges only once a second.
    if replicas.acknowledgements.claim_request(offset) {
        host.store().archiver().request_acknowledgements();
    }
    let enough = || replicas.has_enough_acks(offset, needed);
    replicas.acknowledgements.wait_until(enough).await;
}
