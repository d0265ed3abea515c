//! Removes expired keys and unreferenced chunks from the ranges that this node leads.

mod step_back;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use async_lock::Semaphore;
use bytes::Bytes;
use parking_lot::Mutex;

use super::{Env, Handles, Logs, Shards};
use crate::ring::ids::RangeId;
use crate::ring::store::SweepCursor;
use trilith_redis::command::{Command, expire_fields_payload};
use trilith_store::sorted::SortedSet;
use trilith_store::{Result, Runtime, Storage};

/// Limits how long a full compaction waits for garbage collection, which may never finish while clients keep deleting.
const MAX_SWEEP_WAIT_MS: u64 = 30_000;

/// Limits the in-flight removals of expired hash fields that reads trigger. Reads do not wait for the removals, which
/// without a limit would pile up while the log is stalled.
pub const MAX_LAZY_REMOVALS: usize = 256;

/// The background removal of expired data.
pub struct Expiry<S: Storage, R: Runtime> {
    env: Arc<Env<S, R>>,
    shards: Arc<Shards<S, R>>,
    logs: Arc<Logs<S, R>>,
    is_enabled: AtomicBool,
    is_sweeping: AtomicBool,
    lazy_removals: Semaphore,
    /// Ranges whose clocks are being stepped back.
    stepping_back: Mutex<SortedSet<RangeId>>,
}

impl<S: Storage, R: Runtime> Expiry<S, R> {
    pub fn new(handles: &Handles<S, R>) -> Self {
        Self {
            env: Arc::clone(&handles.env),
            shards: Arc::clone(&handles.shards),
            logs: Arc::clone(&handles.logs),
            is_enabled: AtomicBool::new(true),
            is_sweeping: AtomicBool::new(false),
            lazy_removals: Semaphore::new(MAX_LAZY_REMOVALS),
            stepping_back: Mutex::default(),
        }
    }

    pub fn set_enabled(&self, is_enabled: bool) {
        self.is_enabled.store(is_enabled, SeqCst);
    }

    /// Waits up to `MAX_SWEEP_WAIT_MS` for garbage collection to free the chunks of deleted values.
    pub async fn await_garbage_collection(&self) -> Result<()> {
        let (env, deadline_ms) = (&self.env, self.env.now_ms() + MAX_SWEEP_WAIT_MS);
        for range in 0..env.mode.range_count() {
            while env.now_ms() < deadline_ms && env.store.range_meta(range).await?.garbage_count > 0
            {
                env.sleep_ms(50).await;
            }
        }
        Ok(())
    }

    /// Starts a garbage collection pass if any key may have expired and no pass is running.
    pub fn sweep(self: &Arc<Self>) {
        if !self.is_enabled.load(SeqCst) || self.env.store.transient_error().is_some() {
            return;
        }
        let commands = self.env.store.commands();
        if !commands.may_have_expired(self.logs.clocks.latest_time())
            || self.is_sweeping.swap(true, SeqCst)
        {
            return;
        }
        let from_ms = commands.begin_sweep();
        let this = Arc::clone(self);
        self.env.spawn(async move {
            // Wait until the current batch is applied: the batch records its expiry deadlines before its keys are
            // visible, so this pass could miss those keys, and no later pass would look for them. An error here stops
            // the node.
            drop(this.env.store.ranges().begin_apply().await);
            for range in this.shards.led_ranges() {
                if let Some(next_ms) = this.sweep_range(range, from_ms).await {
                    this.env.store.commands().record_deadline(next_ms);
                }
            }
            this.is_sweeping.store(false, SeqCst);
        });
    }

    /// Garbage-collects a range in which nothing expires before `from_ms`. Returns the expiry time at which its next pass
    /// resumes.
    async fn sweep_range(&self, range: RangeId, from_ms: u64) -> Option<u64> {
        if self.shards.is_clock_uncertain(range) {
            return Some(from_ms);
        }
        let (store, now_ms) = (&self.env.store, self.logs.time_of(range));
        let mut cursor = SweepCursor::from_deadline(from_ms);
        loop {
            let (payloads, next_ms) = match store.next_removals(range, &mut cursor, now_ms).await {
                Ok(due) => due,
                Err(error) => {
                    tracing::warn!(%error, "cannot scan for expired keys");
                    return Some(from_ms);
                }
            };
            if payloads.is_empty() {
                return next_ms;
            }
            if store.should_read_ahead(payloads.len()) {
                Box::pin(store.read_ahead_for_sweep(range as u16, &payloads, now_ms)).await;
            }
            // If the clock has stepped back, the same fields would be returned as expired indefinitely.
            if !self.logs.log_cleanup(range, payloads).await || self.logs.time_of(range) < now_ms {
                return Some(from_ms);
            }
            if next_ms.is_none_or(|next_ms| next_ms > now_ms) {
                return next_ms;
            }
        }
    }

    /// Submits the removal of a hash's expired fields after a command has read one of them. Clients often set such a
    /// field again immediately, and without this removal its expiry would never be reported. The read does not wait for
    /// the result.
    pub fn expire_fields_lazily(
        self: &Arc<Self>,
        command: &Command,
        range: RangeId,
        first_ms: u64,
    ) {
        let (database, Command::Call(_)) = command.split_database() else {
            return;
        };
        let is_unlocked = |key: &&Bytes| self.env.store.key_locks().owner_of(key).is_none();
        if let Some(key) = command.keys().next().filter(is_unlocked)
            && self.shards.leader_of(range).is_some()
            && self.env.store.transient_error().is_none()
        {
            let due = [(first_ms, key.clone())];
            let payload = expire_fields_payload(self.env.store.limits(), database, &due);
            let this = Arc::clone(self);
            self.env.spawn(async move {
                // Without a permit, or if the write fails, garbage collection removes the fields later.
                if let Some(_permit) = this.lazy_removals.try_acquire() {
                    this.logs.log_cleanup(range, vec![payload]).await;
                }
            });
        }
    }
}
