//! The part of WAIT that concerns Redis replicas: which of them have acknowledged a connection's writes.

use crate::Host;
use crate::shared::Shared;

/// The stream offset that includes every write acknowledged so far. `None` if this node cannot tell, because it is not
/// receiving writes.
pub async fn offset_of_writes<H: Host>(host: &H) -> Option<u64> {
    // A follower passes on the reply to a write before it has applied that write itself.
    if host.is_standalone_cluster() && !(host.has_replica(0) && host.await_applied(0).await) {
        return None;
    }
    let position = host.store().archiver().exact_stream_position().await;
    Some(position.ok()?.offset)
}

/// Waits until `wanted` replicas have acknowledged `offset`, or all that are connected.
pub async fn await_acknowledgements<H: Host>(
    offset: u64,
    wanted: usize,
    shared: &Shared<H>,
    host: &H,
) {
    let replicas = &shared.replicas;
    if replicas.are_enough_at(offset, wanted) {
        return;
    }
    // Without a request, Redis acknowledges only once a second.
    if replicas.acknowledgements.claim_request(offset) {
        host.store().archiver().request_acknowledgements();
    }
    let enough = || replicas.are_enough_at(offset, wanted);
    replicas.acknowledgements.wait_until(enough).await;
}
