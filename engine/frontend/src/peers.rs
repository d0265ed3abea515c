//! Handles broadcasts from other nodes.

use trilith_redis::command::Reply;

use crate::broadcast::Broadcast;
use crate::script_state::CacheOrigin;
use crate::{Host, Shared, announcements, config, consistency, fence, stats};

/// Executes a broadcast on this node, and returns the response for its sender.
pub async fn handle<H: Host>(broadcast: Broadcast, shared: &Shared<H>, host: &H) -> Reply {
    match broadcast {
        Broadcast::Kill(kind) => return shared.scripts.running.kill(kind),
        Broadcast::LoadScript(body) => {
            let cache = &shared.scripts.cache;
            if let Err(reply) = cache.load::<H>(&body, CacheOrigin::Load).await {
                return reply;
            }
        }
        Broadcast::FlushScripts => shared.scripts.cache.flush(),
        Broadcast::KeyspaceEvents(bits) => config::set_keyspace_events(bits, shared, host).await,
        Broadcast::Subscribers {
            node,
            run_id,
            announcement,
        } => return announcements::receive(node, run_id, announcement, shared),
        Broadcast::CountKeys => return stats::handle_count_keys(host).await,
        Broadcast::Host(request) => return host.handle_peer_request(&request, shared),
        Broadcast::Fence(target) => {
            return fence::set_local(target, &shared.fence, &shared.hub, host).await;
        }
        Broadcast::Fsync => return consistency::fsync_local(host).await,
    }
    Reply::OK
}
