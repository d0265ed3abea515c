//! RING FENCE: rejects clients' writes on every node, so that a replica can take over without losing any.
//!
//! A connection counts as a writer from the admission of a write until its outcome. The fence is confirmed only when no
//! writer is left, so no write is acknowledged afterwards that a later read would miss. It is not persistent.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use bytes::Bytes;
use futures_lite::future::zip;
use trilith_redis::command::Reply;
use trilith_session::Hub;

use crate::Platform;
use crate::broadcast::Broadcast;
use crate::wait::{sleep, timeout};

/// How long a node waits for the writes that it has admitted.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// Has the same error code as a Redis server that `trilith follow` has fenced.
pub const FENCED: Reply = Reply::error(
    "NOREPLICAS writes are blocked for a migration, and nothing was written: use the new server, or run RING FENCE OFF",
);

const UNCONFIRMED: Reply = Reply::error(
    "TRYAGAIN not every node has confirmed RING FENCE, although some may have applied it: check that all members are \
     running and upgraded, and try again",
);

/// This node's part of the fence.
#[derive(Debug, Default)]
pub struct Fence {
    is_up: AtomicBool,
    writers: AtomicUsize,
}

impl Fence {
    pub fn is_up(&self) -> bool {
        self.is_up.load(SeqCst)
    }

    /// Admits a writer, which must later call [`leave`](Self::leave). Returns `false` if the fence is up.
    pub fn enter(&self) -> bool {
        // Increment before checking, so that either the writer sees the fence or the fence sees the writer.
        self.writers.fetch_add(1, SeqCst);
        let is_up = self.is_up();
        if is_up {
            self.leave();
        }
        !is_up
    }

    /// Called when all writes of a writer have an outcome.
    pub fn leave(&self) {
        self.writers.fetch_sub(1, SeqCst);
    }
}

/// Executes RING FENCE. `args` excludes the command and subcommand names.
pub async fn execute<H: Platform>(args: &[Bytes], fence: &Fence, hub: &Hub, host: &H) -> Reply {
    let target = match args {
        [] => None,
        [arg] if arg.eq_ignore_ascii_case(b"on") => Some(true),
        [arg] if arg.eq_ignore_ascii_case(b"off") => Some(false),
        _ => return Reply::SYNTAX,
    };
    let request = Broadcast::Fence(target);
    let (local, mut replies) = zip(set_local(target, fence, hub, host), request.send(host)).await;
    replies.push(local);
    replies.retain(|reply| matches!(reply, Reply::Int(_)));
    if (host.view().map.as_ref()).is_none_or(|map| replies.len() < map.members.len()) {
        return UNCONFIRMED;
    }
    match target {
        Some(_) => Reply::OK,
        None => Reply::Int(replies.iter().all(|reply| *reply == Reply::Int(1)).into()),
    }
}

/// Raises or lifts this node's fence; `None` leaves it unchanged. Replies whether it is up, once admitted writes have
/// drained.
pub async fn set_local<H: Platform>(
    target: Option<bool>,
    fence: &Fence,
    hub: &Hub,
    host: &H,
) -> Reply {
    if let Some(is_up) = target
        && fence.is_up.swap(is_up, SeqCst) != is_up
    {
        tracing::warn!(writes_blocked = is_up, "RING FENCE changed");
        // Clients in a blocking pop count as writers. Wake them, so that they see the fence and fail.
        hub.clients.wake_all();
    }
    let drained = async {
        while fence.is_up() && fence.writers.load(SeqCst) > 0 {
            sleep(host, Duration::from_millis(1)).await;
        }
    };
    match timeout(host, DRAIN_TIMEOUT, drained).await {
        Some(()) => Reply::Int(fence.is_up().into()),
        None => UNCONFIRMED,
    }
}
