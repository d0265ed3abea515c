//! Carries out the broadcasts of other nodes.

use trilith_redis::command::Reply;

use crate::broadcast::Broadcast;
use crate::script_state::SentBy;
use crate::{Host, Shared, announcements, config, consistency, fence, stats};

/// Carries out a broadcast on this node, and returns the reply for its sender.
pub async fn answer<H: Host>(broadcast: Broadcast, shared: &Shared<H>, host: &H) -> Reply {
    match broadcast {
        Broadcast::Kill(kind) => return shared.scripts.running.kill(kind),
        Broadcast::LoadScript(body) => {
            if let Err(reply) = shared.scripts.cache.load::<H>(&body, SentBy::Load).await {
                return reply;
            }
        }
        Broadcast::FlushScripts => shared.scripts.cache.flush(),
        Broadcast::KeyspaceEvents(bits) => config::set_keyspace_events(bits, shared, host).await,
        Broadcast::Subscribers {
            node,
            process,
            announcement,
        } => return announcements::receive(node, process, announcement, shared),
        Broadcast::CountKeys => return stats::answer_count_keys(host).await,
        Broadcast::Host(request) => return host.answer_peer(&request, shared),
        Broadcast::Fence(wanted) => {
            return fence::set_here(wanted, &shared.fence, &shared.hub, host).await;
        }
        Broadcast::Fsync => return consistency::fsync_here(host).await,
    }
    Reply::OK
}
