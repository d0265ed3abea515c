//! Periodic work.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed, Ordering::SeqCst};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;

use super::inner::Inner;
use super::shard::Shard;
use crate::ring::effect::Input;
use crate::ring::node::NodeInput;
use crate::ring::replica::Replica;
use trilith_store::{Runtime, Storage};

/// Time between ticks.
const TICK: Duration = Duration::from_millis(25);
/// Ticks of the driver between ticks of the ranges: there are many ranges, and this is twice as often as leaders send
/// heartbeats.
const RANGES: u64 = 2;
/// Ticks between looks at leadership.
const LOOK: u64 = 4;
/// Ticks between probes of keys that clients wait on, where no replica here reports their changes.
const POLL: u64 = 4;
/// Ticks between checks for late requests, expired keys and flushes.
const UPKEEP: u64 = 10;
/// Ticks between requests to join: a second. During the first second they are as frequent as looks.
const JOIN: u64 = 40;
/// Ticks between surveys for dead records: two seconds.
const RECLAIM: u64 = 80;

/// Ticks between renewals of watches and long replies at other nodes: five seconds.
const RENEW: u64 = 200;

/// Ticks until the driver is closed or dropped. One that has failed only keeps redirecting clients to other nodes.
pub(super) async fn tick_forever<S: Storage, R: Runtime>(inner: Weak<Inner<S, R>>, runtime: R) {
    let flushes_seen = AtomicU64::new(u64::MAX);
    for tick in 1_u64.. {
        runtime.sleep(TICK).await;
        let Some(inner) = inner.upgrade() else {
            return;
        };
        inner.pauses.lock().tick(inner.now_ms());
        if inner.is_closed() || inner.failure().is_some() {
            inner.store.holds_on_keys().expire(u64::MAX);
        }
        if inner.is_closed() {
            return;
        }
        if inner.failure().is_some() {
            if tick.is_multiple_of(LOOK) {
                inner.look();
            }
            continue;
        }
        inner.tick(tick, &flushes_seen);
    }
}

impl<S: Storage, R: Runtime> Inner<S, R> {
    fn tick(self: &Arc<Self>, tick: u64, flushes_seen: &AtomicU64) {
        self.look_at_store();
        self.enforce_data_limit();
        self.maintain_watches(tick.is_multiple_of(RENEW));
        if tick.is_multiple_of(RECLAIM) {
            self.store.ranges().reclaim();
        }
        if tick.is_multiple_of(RENEW) {
            self.renew_pages();
        }
        if tick.is_multiple_of(RANGES) {
            self.tick_ranges();
            self.step_clocks_back();
        }
        if tick.is_multiple_of(LOOK) || self.must_look.load(SeqCst) {
            self.look();
        }
        if tick.is_multiple_of(POLL) {
            self.poll_waiters();
        }
        if tick.is_multiple_of(UPKEEP) {
            self.renew_slack();
            self.renew_holds();
            self.store.holds_on_keys().expire(self.now_ms());
            self.expire_requests();
            self.tell_flushed(flushes_seen);
            self.retain_log();
            self.sweep();
        }
        if tick.is_multiple_of(if tick < JOIN { LOOK } else { JOIN }) {
            self.update_map();
        }
        let scrub = (self.options.scrub_every.as_millis() / TICK.as_millis()).max(1) as u64;
        if tick.is_multiple_of(scrub) {
            self.scrub(tick / scrub);
        }
    }

    pub(super) fn tick_ranges(self: &Arc<Self>) {
        for shard in 0..self.shards.len() {
            self.step(shard, |shard, now| {
                shard.grant(now, &self.local);
                shard.step(now, NodeInput::Tick);
            });
        }
    }

    fn expire_requests(&self) {
        let mut wakers = Vec::new();
        for shard in &self.shards {
            let due_ms = self.due_ms().saturating_sub(self.slack_ms());
            shard.lock().waiting.expire(due_ms, &mut wakers);
        }
        wakers.into_iter().for_each(|waker| waker.wake());
        self.expire_remote();
    }

    fn retain_log(&self) {
        let has_others = self.map().is_some_and(|map| map.members.len() > 1);
        let needs_log =
            |shard: &Mutex<Shard<S, R>>| shard.lock().node.ranges().any(Replica::needs_log);
        let max_bytes = u64::from(has_others) * self.options.wal_retention;
        self.store
            .retain_log(max_bytes, has_others && self.shards.iter().any(needs_log));
    }

    /// Tells the ranges which entries are in tables, and so need not be kept.
    fn tell_flushed(self: &Arc<Self>, seen: &AtomicU64) {
        let (flushes, upto) = self.store.ranges().flushed();
        if seen.swap(flushes, Relaxed) == flushes {
            return;
        }
        for shard in 0..self.shards.len() {
            let its = upto
                .iter()
                .filter(|&&(range, _)| self.shard_of(range) == shard);
            self.step(shard, |shard, now| {
                for &(range, upto) in its {
                    shard.step(now, NodeInput::Range(range, Input::Flushed { upto }));
                }
            });
        }
    }

    /// Has the replicas of one of the ranges led here compared.
    fn scrub(self: &Arc<Self>, turn: u64) {
        let led = self.led();
        if let Some(place) = turn.checked_rem(led.len() as u64) {
            let range = led[place as usize];
            self.step(self.shard_of(range), |shard, now| {
                shard.step(now, NodeInput::Range(range, Input::Scrub));
            });
        }
    }
}
