//! Periodic work.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed, Ordering::SeqCst};
use std::sync::{Arc, Weak};
use std::time::Duration;

use super::clients::Op;
use super::inner::Inner;
use super::options::Transport;
use super::view::Consistency;
use crate::command::Reply;
use crate::ring::effect::{Input, Outcome};
use crate::ring::ids::RangeId;
use crate::ring::node::NodeInput;
use crate::{Runtime, Storage};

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
/// Ticks between requests to join, and between adjustments of clocks: a second.
const JOIN: u64 = 40;

/// Milliseconds until the next sweep, after one that was too early by the log's clock.
const TOO_EARLY_MS: u64 = 1_000;

/// Ticks until the driver is closed or dropped. One that has failed only keeps redirecting clients to other nodes.
pub(super) async fn tick_forever<S: Storage, R: Runtime, T: Transport>(
    inner: Weak<Inner<S, R, T>>,
    runtime: R,
) {
    let flushes_seen = AtomicU64::new(u64::MAX);
    for tick in 1_u64.. {
        runtime.sleep(TICK).await;
        let Some(inner) = inner.upgrade() else {
            return;
        };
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

impl<S: Storage, R: Runtime, T: Transport> Inner<S, R, T> {
    fn tick(self: &Arc<Self>, tick: u64, flushes_seen: &AtomicU64) {
        self.look_at_store();
        if tick.is_multiple_of(RANGES) {
            self.tick_ranges();
        }
        if tick.is_multiple_of(LOOK) || self.must_look.load(SeqCst) {
            self.look();
        }
        if tick.is_multiple_of(POLL) {
            self.poll_waiters();
        }
        if tick.is_multiple_of(UPKEEP) {
            self.expire_requests();
            self.tell_flushed(flushes_seen);
            self.sweep();
        }
        if tick.is_multiple_of(JOIN) {
            self.local.slew(self.now());
            self.update_map();
        }
        let scrub = (self.options.scrub_every.as_millis() / TICK.as_millis()).max(1) as u64;
        if tick.is_multiple_of(scrub) {
            self.scrub(tick / scrub);
        }
    }

    fn tick_ranges(self: &Arc<Self>) {
        for shard in 0..self.shards.len() {
            self.step(shard, |shard, now| {
                shard.grant(&self.local);
                shard.step(now, NodeInput::Tick);
            });
        }
    }

    fn expire_requests(&self) {
        let mut wakers = Vec::new();
        for shard in &self.shards {
            let now_ms = self.now_ms();
            shard.lock().waiting.expire(now_ms, &mut wakers);
        }
        wakers.into_iter().for_each(|waker| waker.wake());
        self.expire_remote();
    }

    /// Tells the ranges which entries are in tables, and so need not be kept.
    fn tell_flushed(self: &Arc<Self>, seen: &AtomicU64) {
        let (flushes, upto) = self.store.flushed();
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

    /// Removes expired keys from the ranges led here.
    fn sweep(self: &Arc<Self>) {
        if self.keeps_expired.load(SeqCst) {
            return;
        }
        let commands = self.store.db().machine();
        let now_ms = self.runtime.wall_ms();
        if !commands.may_have_expired(now_ms) || self.is_sweeping.swap(true, SeqCst) {
            return;
        }
        commands.begin_sweep();
        let this = Arc::clone(self);
        self.run(async move {
            for range in this.led() {
                this.sweep_range(range, now_ms).await;
            }
            this.is_sweeping.store(false, SeqCst);
        });
    }

    async fn sweep_range(self: &Arc<Self>, range: RangeId, now_ms: u64) {
        let commands = self.store.db().machine();
        loop {
            let (payloads, next_ms) = match self.store.due(range, now_ms).await {
                Ok(due) => due,
                Err(error) => {
                    tracing::warn!(%error, "could not look for expired keys");
                    return commands.note_deadline(now_ms + TOO_EARLY_MS);
                }
            };
            if let Some(next_ms) = next_ms {
                commands.note_deadline(next_ms);
            }
            if payloads.is_empty() {
                return;
            }
            let mut ops: Vec<Op<'_>> = payloads
                .into_iter()
                .map(|payload| Op::own(range, payload))
                .collect();
            let outcomes = self.ask(&mut ops, Consistency::default()).await;
            let has_removed = |outcome: &Outcome| {
                matches!(
                    outcome,
                    Outcome::Done {
                        reply: Reply::Int(1..),
                        ..
                    }
                )
            };
            if !outcomes.iter().all(has_removed) {
                // By the log's clock they have not expired, or there is no leader any more.
                return commands.note_deadline(now_ms + TOO_EARLY_MS);
            }
            if next_ms.is_none_or(|next_ms| next_ms > now_ms) {
                return;
            }
        }
    }
}
