//! The driver's periodic tasks.

use std::sync::Weak;
use std::time::Duration;

use super::Components;
use crate::ring::HAS_PEERS;
use trilith_store::{Runtime, Storage};

const TICK_INTERVAL: Duration = Duration::from_millis(25);
/// Driver ticks between replica ticks. Replicas tick less often because there are many of them, but still at twice the
/// heartbeat rate.
const TICKS_PER_REPLICA_TICK: u64 = 2;
/// Ticks between refreshes of the cluster view, and between health checks.
const VIEW_REFRESH_TICKS: u64 = 4;
/// Ticks between polls of blocked clients' keys, for ranges where no local replica reports changes.
const BLOCKED_KEY_POLL_TICKS: u64 = 4;
/// Ticks between checks for timed-out requests, expired keys and completed flushes.
const MAINTENANCE_TICKS: u64 = 10;
/// Ticks between join requests (one second). During the first second, `VIEW_REFRESH_TICKS` applies instead.
const JOIN_RETRY_TICKS: u64 = 40;
/// Ticks between checks for dead records to reclaim (two seconds).
const RECLAIM_TICKS: u64 = 80;

/// Ticks between lease renewals for watches and paged replies on other nodes (five seconds).
const LEASE_RENEWAL_TICKS: u64 = 200;

/// Runs the tick loop until the driver is closed or dropped. A failed driver only refreshes its view, to redirect clients.
pub async fn run_ticks<S: Storage, R: Runtime>(parts: Weak<Components<S, R>>, runtime: R) {
    let mut last_flush_count = None;
    for tick in 1_u64.. {
        runtime.sleep(TICK_INTERVAL).await;
        let Some(parts) = parts.upgrade() else {
            return;
        };
        parts.env.record_tick();
        if parts.env.stop_reason().is_none() {
            parts.tick(tick, &mut last_flush_count);
            continue;
        }
        parts.env.store.key_locks().expire(u64::MAX);
        if parts.env.is_closed() {
            return;
        } else if tick.is_multiple_of(VIEW_REFRESH_TICKS) {
            parts.shards.refresh_view();
        }
    }
}

impl<S: Storage, R: Runtime> Components<S, R> {
    fn tick(&self, tick: u64, last_flush_count: &mut Option<u64>) {
        self.shards.check_store();
        if tick.is_multiple_of(VIEW_REFRESH_TICKS) {
            self.health.witness.stop_if_replaced();
            self.health.check();
        }
        self.eviction.enforce();
        self.watches
            .update_leases(tick.is_multiple_of(LEASE_RENEWAL_TICKS));
        if tick.is_multiple_of(RECLAIM_TICKS) {
            self.env.store.ranges().reclaim();
        }
        if tick.is_multiple_of(LEASE_RENEWAL_TICKS) {
            self.pages.renew();
        }
        if tick.is_multiple_of(TICKS_PER_REPLICA_TICK) {
            self.logs.solo.tick_ranges();
            self.expiry.step_clocks_back();
        }
        if tick.is_multiple_of(VIEW_REFRESH_TICKS) || self.cluster.is_view_stale() {
            self.shards.refresh_view();
        }
        if tick.is_multiple_of(BLOCKED_KEY_POLL_TICKS) {
            self.blocking.poll();
        }
        if tick.is_multiple_of(MAINTENANCE_TICKS) {
            self.cluster.renew_timeout_extension();
            self.executor.key_locks.renew();
            self.env.store.key_locks().expire(self.env.now_ms());
            let clock_ms = self.env.deadline_clock_ms();
            let due_ms = clock_ms.saturating_sub(self.cluster.timeout_extension_ms());
            self.shards.expire_requests(due_ms);
            self.shards.notify_flushed(last_flush_count);
            self.shards.update_wal_retention();
            self.expiry.sweep();
        }
        let is_early_attempt = tick < JOIN_RETRY_TICKS && tick.is_multiple_of(VIEW_REFRESH_TICKS);
        if is_early_attempt || tick.is_multiple_of(JOIN_RETRY_TICKS) {
            self.admin.update_map();
        }
        let scrub_ticks =
            (self.env.options.scrub_interval.as_millis() / TICK_INTERVAL.as_millis()).max(1) as u64;
        if HAS_PEERS && tick.is_multiple_of(scrub_ticks) {
            self.shards.scrub(tick / scrub_ticks);
        }
    }
}
