//! Keeps the data of a node within its [`DataLimit`].
//!
//! Three background tasks measure the ranges, evict from locally led ranges, and compact when dead records use too much
//! disk space. A write never evicts keys synchronously, and is throttled only while a task is behind. The limit is
//! never checked at apply time, where replicas with different settings would diverge.

mod evictor;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering::SeqCst};

use parking_lot::Mutex;
use trilith_redis::command::Command;
use trilith_store::{Runtime, Storage};

use self::evictor::Evictor;
use super::{Cluster, DataLimit, Env, EvictionPolicy, Handles, Logs, Shards};

/// Writes are throttled while eviction is running and the data exceeds this percentage of the limit.
const THROTTLE_DATA_PERCENT: u64 = 106;
/// A full compaction starts when the SSTables exceed this percentage of the limit.
const COMPACTION_TRIGGER_PERCENT: u64 = 125;
/// Writes are throttled while a full compaction runs and the SSTables exceed this percentage of the limit. The compaction's
/// output may temporarily need as much space again as the excess.
const THROTTLE_SSTABLE_PERCENT: u64 = 133;
/// Flushes and compactions are sized as if the limit were at least this large.
const MIN_COMPACTION_SIZING_BYTES: u64 = 32 << 20;
/// The minimum amount of dead data that justifies a full compaction.
const MIN_DEAD_BYTES: u64 = 1 << 20;
/// The longest delay of one batch of writes.
const MAX_DELAY_MS: u64 = 250;
/// The delay after a background task has failed.
const RETRY_DELAY_MS: u64 = 5_000;

/// Enforces the data limit through background tasks.
pub struct Eviction<S: Storage, R: Runtime> {
    env: Arc<Env<S, R>>,
    cluster: Arc<Cluster<S, R>>,
    shards: Arc<Shards<S, R>>,
    logs: Arc<Logs<S, R>>,
    max_bytes: AtomicU64,
    policy: AtomicU8,
    is_measuring_data_size: AtomicBool,
    is_evicting: AtomicBool,
    is_compacting: AtomicBool,
    /// Whether eviction has run out of candidates since the data was last within the limit. The flag stays set, so that
    /// a trickle of new keys with a TTL cannot cause unlimited writes of other keys to be accepted.
    is_out_of_victims: AtomicBool,
    /// The minimum size of the SSTables since the last full compaction.
    post_compaction_bytes: AtomicU64,
    /// The eviction cursor, which the eviction task takes while it runs.
    evictor: Mutex<Option<Evictor>>,
}

fn percent(bytes: u64, share: u64) -> u64 {
    bytes.saturating_mul(share) / 100
}

impl<S: Storage, R: Runtime> Eviction<S, R> {
    pub fn new(handles: &Handles<S, R>) -> Self {
        Self {
            env: Arc::clone(&handles.env),
            cluster: Arc::clone(&handles.cluster),
            shards: Arc::clone(&handles.shards),
            logs: Arc::clone(&handles.logs),
            max_bytes: handles.env.options.data_limit.bytes.into(),
            policy: (handles.env.options.data_limit.policy as u8).into(),
            is_measuring_data_size: false.into(),
            is_evicting: false.into(),
            is_compacting: false.into(),
            is_out_of_victims: false.into(),
            post_compaction_bytes: 0.into(),
            evictor: Mutex::default(),
        }
    }

    #[inline]
    pub fn is_enabled(&self) -> bool {
        self.max_bytes.load(SeqCst) != 0
    }

    fn limit(&self) -> DataLimit {
        DataLimit {
            bytes: self.max_bytes.load(SeqCst),
            policy: EvictionPolicy::ALL[usize::from(self.policy.load(SeqCst))],
        }
    }

    pub fn set_limit(self: &Arc<Self>, limit: DataLimit) {
        self.policy.store(limit.policy as u8, SeqCst);
        self.max_bytes.store(limit.bytes, SeqCst);
        self.is_out_of_victims.store(false, SeqCst);
        self.enforce();
    }

    pub fn is_measuring_data_size(&self) -> bool {
        self.is_measuring_data_size.load(SeqCst)
    }

    #[inline]
    pub fn is_full(&self) -> bool {
        self.is_enabled()
            && self.data_bytes() > self.limit().bytes
            && (self.is_out_of_victims.load(SeqCst) || !self.can_evict())
    }

    pub fn data_bytes(&self) -> u64 {
        self.env.store.commands().data_size().total()
    }

    fn can_evict(&self) -> bool {
        let policy = self.limit().policy;
        policy != EvictionPolicy::NoEviction
            && (!policy.is_volatile() || self.env.store.commands().keys_with_deadline() > 0)
            && self.cluster.supports_semantics_v4()
    }

    fn update_out_of_victims(&self) {
        let is_over = self.data_bytes() > self.limit().bytes;
        if !is_over || !self.can_evict() {
            self.is_out_of_victims.store(is_over, SeqCst);
        }
    }

    fn track_access(&self) {
        let order = self.limit().policy.access_order();
        let (order, store) = (order.filter(|_| self.is_enabled()), &self.env.store);
        (store.ranges()).track_access(order, store.commands().keys(), self.env.now_ms());
    }

    /// Starts whichever background tasks have work.
    pub fn enforce(self: &Arc<Self>) {
        let store = &self.env.store;
        self.track_access();
        if !self.is_enabled() {
            store.ranges().conserve_space(None);
            return store.commands().data_size().stop();
        }
        // The data may be far larger than a new limit, and not measured yet.
        let live_bytes = self.limit().bytes.max(store.ranges().stored_bytes() / 2);
        (store.ranges()).conserve_space(Some(live_bytes.max(MIN_COMPACTION_SIZING_BYTES)));
        self.update_out_of_victims();
        if store.transient_error().is_none() {
            self.start_measuring();
            self.start_evicting();
            self.start_compacting();
        }
    }

    /// Delays a batch with writes while eviction or compaction is behind.
    pub async fn throttle(&self, commands: &[Command]) {
        if self.should_throttle() && commands.iter().any(Command::is_write) {
            let deadline_ms = self.env.now_ms() + MAX_DELAY_MS;
            self.env
                .wait_while(deadline_ms, || self.should_throttle())
                .await;
        }
    }

    fn should_throttle(&self) -> bool {
        let (limit, data) = (self.limit().bytes, self.data_bytes());
        let stored = || self.env.store.ranges().stored_bytes();
        (self.is_evicting.load(SeqCst) && data > percent(limit, THROTTLE_DATA_PERCENT))
            || (self.is_compacting.load(SeqCst)
                && stored() > percent(limit.max(data), THROTTLE_SSTABLE_PERCENT))
    }

    fn start_measuring(self: &Arc<Self>) {
        let sizes = self.env.store.commands().data_size();
        let ranges: Vec<u16> = (0..self.env.mode.range_count())
            .filter(|&range| sizes.range_size(range).is_none())
            .collect();
        if ranges.is_empty() || self.is_measuring_data_size.swap(true, SeqCst) {
            return;
        }
        let this = Arc::clone(self);
        self.env.spawn(async move {
            let mut failure = None;
            for range in ranges {
                failure = this
                    .env
                    .store
                    .measure_data_size(range)
                    .await
                    .err()
                    .or(failure);
            }
            if let Some(error) = failure.filter(|_| !this.env.is_closed()) {
                tracing::warn!(%error, "cannot measure the data for max-data");
                this.env.sleep_ms(RETRY_DELAY_MS).await;
            }
            this.is_measuring_data_size.store(false, SeqCst);
        });
    }

    fn start_evicting(self: &Arc<Self>) {
        if self.eviction_target().is_none() || self.is_evicting.swap(true, SeqCst) {
            return;
        }
        let this = Arc::clone(self);
        self.env.spawn(async move {
            let policy = this.limit().policy;
            let previous = this.evictor.lock().take();
            let previous = previous.filter(|evictor| evictor.policy == policy);
            let mut evictor =
                previous.unwrap_or_else(|| Evictor::new(policy, this.env.runtime.seed()));
            if let Err(error) = this.evict(&mut evictor).await
                && !this.env.is_closed()
            {
                tracing::warn!(%error, "cannot choose keys to evict");
                this.env.sleep_ms(RETRY_DELAY_MS).await;
            }
            *this.evictor.lock() = Some(evictor);
            this.update_out_of_victims();
            this.is_evicting.store(false, SeqCst);
        });
    }

    fn start_compacting(self: &Arc<Self>) {
        let stored = self.env.store.ranges().stored_bytes();
        let target = self.limit().bytes.max(self.data_bytes());
        // A snapshot pinned by a backup prevents dead records from being dropped, so another compaction would gain nothing.
        let growth = stored.saturating_sub(self.post_compaction_bytes.fetch_min(stored, SeqCst));
        if stored <= percent(target, COMPACTION_TRIGGER_PERCENT)
            || growth < (target / 16).max(MIN_DEAD_BYTES)
            || self.is_measuring_data_size.load(SeqCst)
            || self.is_compacting.swap(true, SeqCst)
        {
            return;
        }
        let this = Arc::clone(self);
        self.env.spawn(async move {
            if let Err(error) = this.env.store.ranges().compact().await {
                tracing::debug!(%error, "cannot compact the tables for max-data");
            }
            this.post_compaction_bytes
                .store(this.env.store.ranges().stored_bytes(), SeqCst);
            this.is_compacting.store(false, SeqCst);
        });
    }
}
