//! Decides when a replica is disconnected, and keeps idle ones from disconnecting.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures_lite::future::or;
use trilith_redis::archiver::{Backlog, EndReason};
use trilith_session::clients::{ClientEntry, MessageLoss};

use super::check_sync_source;
use crate::replicas::Replica;
use crate::wait::{interruptible, sleep, timeout};
use crate::{Host, Shared};

const SECOND: Duration = Duration::from_secs(1);
/// Redis's default for `repl-timeout`.
const TIMEOUT_S: u64 = 60;
/// How long a node that is shutting down waits for a replica to acknowledge the last writes.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(10);

const TOO_SLOW: &str = "its unsent commands exceed client-output-buffer-limit";
const GAP: &str = "this node no longer applies every write, or its data was replaced";

/// The size of unsent commands at which a replica is disconnected immediately.
pub fn max_backlog_bytes<H: Host>(shared: &Shared<H>) -> usize {
    match shared.settings.output_limits().replica.hard_bytes {
        0 => usize::MAX,
        bytes => bytes.try_into().unwrap_or(usize::MAX),
    }
}

/// Waits until a replica must be disconnected, and returns the reason. A snapshot-only replica has no backlog.
pub async fn supervise<H: Host>(
    replica: &Replica,
    backlog: Option<&Backlog<H::Storage, H::Runtime>>,
    entry: &ClientEntry,
    shared: &Shared<H>,
    host: &H,
) -> &'static str {
    let ended = async {
        match backlog {
            Some(backlog) if backlog.await_end().await == EndReason::Overflow => TOO_SLOW,
            Some(_) => GAP,
            None => std::future::pending().await,
        }
    };
    // Seconds are counted instead of measured, so that a process that was suspended can first read the replica's input.
    let checks = async {
        let (mut now_s, mut over_since_s) = (0, None);
        loop {
            sleep(host, SECOND).await;
            now_s += 1;
            if replica.idle_s.fetch_add(1, Relaxed) >= TIMEOUT_S {
                return "timed out";
            }
            let Some(backlog) = backlog else { continue };
            let limit = shared.settings.output_limits().replica;
            backlog.set_max_bytes(max_backlog_bytes(shared));
            if limit.is_exceeded(backlog.bytes() as u64, now_s, &mut over_since_s) {
                return TOO_SLOW;
            }
            if check_sync_source(host).is_err() {
                return GAP;
            }
        }
    };
    let reason = interruptible(await_drain(replica, shared, host), or(ended, checks))
        .await
        .unwrap_or("this node is shutting down");
    if reason == TOO_SLOW {
        entry.outbox.close_for_loss(MessageLoss::Overflow);
    }
    reason
}

/// Completes once the server is stopping, its other clients have disconnected, and the replica has acknowledged their
/// writes.
async fn await_drain<H: Host>(replica: &Replica, shared: &Shared<H>, host: &H) {
    shared.stopped().await;
    let caught_up = async {
        while shared.hub.clients.count() > shared.replicas.all().len() {
            sleep(host, DRAIN_POLL_INTERVAL).await;
        }
        let end = host.store().archiver().stream_position();
        while replica.is_online.load(Relaxed) && replica.offset.load(Relaxed) < end.offset {
            sleep(host, DRAIN_POLL_INTERVAL).await;
        }
    };
    let _timed_out = timeout(host, DRAIN_TIMEOUT, caught_up).await;
}

/// Pings replicas at Redis's default interval, until the server stops.
pub async fn keep_alive<H: Host>(host: &H, shared: &Shared<H>) {
    while shared.sleep(host, 10 * SECOND).await {
        host.store().archiver().ping_replicas();
    }
}
