//! Periodic work.

use std::sync::Weak;
use std::time::Duration;

use super::Parts;
use trilith_store::{Runtime, Storage};

/// Time between ticks.
const TICK: Duration = Duration::from_millis(25);
/// Ticks of the driver between ticks of the ranges: there are many ranges, and this is twice as often as leaders send
/// heartbeats.
const RANGES: u64 = 2;
/// Ticks between refreshes of the view.
const REFRESH: u64 = 4;
/// Ticks between probes of keys that clients wait on, where no replica here reports their changes.
const POLL: u64 = 4;
/// Ticks between checks for late requests, expired keys and flushes.
const UPKEEP: u64 = 10;
/// Ticks between requests to join: a second. During the first second they are as frequent as refreshes.
const JOIN: u64 = 40;
/// Ticks between surveys for dead records: two seconds.
const RECLAIM: u64 = 80;

/// Ticks between renewals of watches and long replies at other nodes: five seconds.
const RENEW: u64 = 200;

/// Ticks until the driver is closed or dropped. One that has failed only keeps redirecting clients to other nodes.
pub async fn tick_forever<S: Storage, R: Runtime>(parts: Weak<Parts<S, R>>, runtime: R) {
    let mut last_flushes = None;
    for tick in 1_u64.. {
        runtime.sleep(TICK).await;
        let Some(parts) = parts.upgrade() else {
            return;
        };
        parts.env.note_tick();
        if parts.env.stop_reason().is_none() {
            parts.tick(tick, &mut last_flushes);
            continue;
        }
        parts.env.store.holds_on_keys().expire(u64::MAX);
        if parts.env.is_closed() {
            return;
        } else if tick.is_multiple_of(REFRESH) {
            parts.shards.refresh_view();
        }
    }
}

impl<S: Storage, R: Runtime> Parts<S, R> {
    fn tick(&self, tick: u64, last_flushes: &mut Option<u64>) {
        self.shards.check_store();
        if tick.is_multiple_of(REFRESH) {
            self.health.witness.check_map();
            self.health.check();
        }
        self.eviction.enforce();
        self.watches.maintain(tick.is_multiple_of(RENEW));
        if tick.is_multiple_of(RECLAIM) {
            self.env.store.ranges().reclaim();
        }
        if tick.is_multiple_of(RENEW) {
            self.pages.renew();
        }
        if tick.is_multiple_of(RANGES) {
            self.logs.solo.tick_ranges();
            self.expiry.step_clocks_back();
        }
        if tick.is_multiple_of(REFRESH) || self.cluster.is_view_stale() {
            self.shards.refresh_view();
        }
        if tick.is_multiple_of(POLL) {
            self.blocking.poll();
        }
        if tick.is_multiple_of(UPKEEP) {
            self.cluster.renew_slack();
            self.executor.holds.renew();
            self.env.store.holds_on_keys().expire(self.env.now_ms());
            let due_ms = self.env.due_ms().saturating_sub(self.cluster.slack_ms());
            self.shards.expire_requests(due_ms);
            self.shards.notify_flushed(last_flushes);
            self.shards.retain_log();
            self.expiry.sweep();
        }
        if tick.is_multiple_of(if tick < JOIN { REFRESH } else { JOIN }) {
            self.admin.update_map();
        }
        let scrub = (self.env.options.scrub_every.as_millis() / TICK.as_millis()).max(1) as u64;
        if tick.is_multiple_of(scrub) {
            self.shards.scrub(tick / scrub);
        }
    }
}
