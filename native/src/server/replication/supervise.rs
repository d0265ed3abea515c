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

/// How many bytes of commands may wait for a replica. A size of 0 is no limit.
#[derive(Clone, Copy, Debug)]
pub struct BufferLimit {
    hard_bytes: usize,
    /// May be exceeded for `soft_seconds` in a row.
    soft_bytes: usize,
    soft_seconds: u64,
}

/// The limit that is in force.
pub fn buffer_limit(_shared: &Shared) -> BufferLimit {
    BufferLimit {
        hard_bytes: 256 << 20,
        soft_bytes: 64 << 20,
        soft_seconds: 60,
    }
}

impl BufferLimit {
    /// The size at which a replica is disconnected at once.
    pub fn max_bytes(self) -> usize {
        if self.hard_bytes == 0 {
            usize::MAX
        } else {
            self.hard_bytes
        }
    }

    /// Counts a second with a backlog of `bytes` in `over_s`. Returns whether the soft limit is violated.
    fn count_second(self, bytes: usize, over_s: &mut u64) -> bool {
        let is_over = self.soft_bytes > 0 && bytes > self.soft_bytes;
        *over_s = if is_over { *over_s + 1 } else { 0 };
        *over_s > self.soft_seconds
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
        let mut over_s = 0;
        loop {
            sleep(SECOND).await;
            if replica.silent_s.fetch_add(1, Relaxed) >= TIMEOUT_S {
                return "timed out";
            }
            let Some(backlog) = backlog else { continue };
            let limit = buffer_limit(shared);
            backlog.set_max_bytes(limit.max_bytes());
            if limit.count_second(backlog.bytes(), &mut over_s) {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_soft_limit_counts_consecutive_seconds() {
        let mut limit = BufferLimit {
            hard_bytes: 0,
            soft_bytes: 10,
            soft_seconds: 2,
        };
        let mut over_s = 0;
        let violated = [11, 11, 10, 11, 11, 11].map(|bytes| limit.count_second(bytes, &mut over_s));
        assert_eq!(violated, [false, false, false, false, false, true]);
        limit.soft_bytes = 0;
        assert!(!limit.count_second(11, &mut over_s));
        assert_eq!(limit.max_bytes(), usize::MAX);
    }
}
