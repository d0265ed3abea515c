//! Decides when a replica is disconnected, and keeps idle ones from disconnecting.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::time::sleep;
use trilith::archiver::{Backlog, Ended};
use trilith_session::clients::{Entry, Loss};

use super::{Replica, check_source};
use crate::server::Member;
use crate::server::shared::{Shared, stopped};
use crate::{FileStorage, NativeRuntime};

const SECOND: Duration = Duration::from_secs(1);
/// Redis's default for `repl-timeout`.
const TIMEOUT_S: u64 = 60;
/// How long a node that stops waits for a replica to acknowledge the last writes.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(10);

const TOO_SLOW: &str = "its unsent commands exceed client-output-buffer-limit";
const GAP: &str = "this node no longer applies every write, or its data was replaced";

/// The size of the unsent commands at which a replica is disconnected at once.
pub fn max_backlog_bytes(shared: &Shared) -> usize {
    match shared.live.output_limits().replica.hard_bytes {
        0 => usize::MAX,
        bytes => bytes.try_into().unwrap_or(usize::MAX),
    }
}

/// Waits until a replica has to be disconnected, and returns the reason. One that only wants a snapshot has no backlog.
pub async fn supervise(
    replica: &Replica,
    backlog: Option<&Backlog<FileStorage, NativeRuntime>>,
    entry: &Entry,
    shared: &Shared,
    member: &Member,
) -> &'static str {
    let ended = async {
        match backlog {
            Some(backlog) => backlog.ended().await,
            None => std::future::pending().await,
        }
    };
    // Seconds are counted instead of measured, so that a process that was suspended first gets to hear from the replica.
    let checks = async {
        let (mut now_s, mut over_since_s) = (0, None);
        loop {
            sleep(SECOND).await;
            now_s += 1;
            if replica.silent_s.fetch_add(1, Relaxed) >= TIMEOUT_S {
                return "timed out";
            }
            let Some(backlog) = backlog else { continue };
            let limit = shared.live.output_limits().replica;
            backlog.set_max_bytes(max_backlog_bytes(shared));
            if limit.is_exceeded(backlog.bytes() as u64, now_s, &mut over_since_s) {
                return TOO_SLOW;
            }
            if check_source(member).is_err() {
                return GAP;
            }
        }
    };
    let reason = tokio::select! {
        ended = ended => if ended == Ended::Overflow { TOO_SLOW } else { GAP },
        reason = checks => reason,
        () = drained(replica, shared, member) => "this node is shutting down",
    };
    if reason == TOO_SLOW {
        entry.outbox.cut_for(Loss::Overflow);
    }
    reason
}

/// Ready once the server stops, its other clients have left, and the replica has their writes.
async fn drained(replica: &Replica, shared: &Shared, member: &Member) {
    stopped(&mut shared.stopping()).await;
    let caught_up = async {
        while shared.hub.clients.count() > shared.replicas.all().len() {
            sleep(DRAIN_POLL_INTERVAL).await;
        }
        let end = member.store().archiver().stream_position();
        while replica.is_online.load(Relaxed) && replica.offset.load(Relaxed) < end.offset {
            sleep(DRAIN_POLL_INTERVAL).await;
        }
    };
    let _timed_out = tokio::time::timeout(DRAIN_TIMEOUT, caught_up).await;
}

/// Pings replicas at Redis's default interval, until the server stops.
pub async fn keep_alive(member: Member, shared: Arc<Shared>) {
    let mut stopping = shared.stopping();
    loop {
        tokio::select! {
            () = stopped(&mut stopping) => return,
            () = sleep(10 * SECOND) => member.store().archiver().ping_replicas(),
        }
    }
}
