//! Removes expired keys, and nodes that no value uses any more, from the ranges that are led here.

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

/// A full compaction waits so long for the sweep, which may never end while clients keep deleting.
const MAX_SWEEP_WAIT_MS: u64 = 30_000;

/// Reads do not wait for the removals that they submit, so without a limit these would pile up while the log is stalled.
pub const MAX_REMOVALS_BY_READS: usize = 256;

/// The background removal of expired data.
pub struct Expiry<S: Storage, R: Runtime> {
    env: Arc<Env<S, R>>,
    shards: Arc<Shards<S, R>>,
    logs: Arc<Logs<S, R>>,
    is_enabled: AtomicBool,
    is_sweeping: AtomicBool,
    removals_by_reads: Semaphore,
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
            removals_by_reads: Semaphore::new(MAX_REMOVALS_BY_READS),
            stepping_back: Mutex::default(),
        }
    }

    pub fn set_enabled(&self, is_enabled: bool) {
        self.is_enabled.store(is_enabled, SeqCst);
    }

    /// Waits a while for the sweep to free the nodes of deleted values.
    pub async fn await_garbage(&self) -> Result<()> {
        let (env, deadline_ms) = (&self.env, self.env.now_ms() + MAX_SWEEP_WAIT_MS);
        for range in 0..env.mode.range_count() {
            while env.now_ms() < deadline_ms && env.store.census(range).await?.garbage > 0 {
                env.sleep_ms(50).await;
            }
        }
        Ok(())
    }

    /// Begins a sweep, if something may be due and none is in progress.
    pub fn sweep(self: &Arc<Self>) {
        if !self.is_enabled.load(SeqCst) || self.env.store.trouble().is_some() {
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
            // An atomic batch notes its deadlines before it is visible, and no later sweep would look for them. An
            // error here stops the node.
            drop(this.env.store.ranges().begin_apply().await);
            for range in this.shards.led() {
                if let Some(next_ms) = this.sweep_range(range, from_ms).await {
                    this.env.store.commands().record_deadline(next_ms);
                }
            }
            this.is_sweeping.store(false, SeqCst);
        });
    }

    /// Sweeps a range that has no deadline before `from_ms`. Returns the deadline at which its next sweep begins.
    async fn sweep_range(&self, range: RangeId, from_ms: u64) -> Option<u64> {
        if self.shards.doubts_clock(range) {
            return Some(from_ms);
        }
        let (store, now_ms) = (&self.env.store, self.logs.time_of(range));
        let mut cursor = SweepCursor::from_deadline(from_ms);
        loop {
            let (payloads, next_ms) = match store.due(range, &mut cursor, now_ms).await {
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
                Box::pin(store.read_ahead_of_sweep(range as u16, &payloads, now_ms)).await;
            }
            // After a step back of the clock, the same fields would be due again and again.
            if !self.logs.log_upkeep(range, payloads).await || self.logs.time_of(range) < now_ms {
                return Some(from_ms);
            }
            if next_ms.is_none_or(|next_ms| next_ms > now_ms) {
                return next_ms;
            }
        }
    }

    /// Submits the removal of a hash's expired fields, of which a command has read one. Clients often set such a field at
    /// once, and its expiry would then never be reported. The read does not wait for the result.
    pub fn remove_fields_read_by(
        self: &Arc<Self>,
        command: &Command,
        range: RangeId,
        first_ms: u64,
    ) {
        let (database, Command::Call(_)) = command.split_database() else {
            return;
        };
        let is_free = |key: &&Bytes| self.env.store.holds_on_keys().owner_of(key).is_none();
        if let Some(key) = command.keys().next().filter(is_free)
            && self.shards.leader_of(range).is_some()
            && self.env.store.trouble().is_none()
        {
            let due = [(first_ms, key.clone())];
            let payload = expire_fields_payload(self.env.store.limits(), database, &due);
            let this = Arc::clone(self);
            self.env.spawn(async move {
                // Otherwise, or if it fails, the sweep removes them.
                if let Some(_permit) = this.removals_by_reads.try_acquire() {
                    this.logs.log_upkeep(range, vec![payload]).await;
                }
            });
        }
    }
}
