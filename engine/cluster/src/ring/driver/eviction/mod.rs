//! Keeps the data of a node within its [`DataLimit`].
//!
//! Three background tasks measure the ranges, evict from those that are led here, and compact when dead records take too much
//! of the disk. No write waits for an eviction of its own; writers are only delayed while a task has fallen behind. The limit
//! never decides anything at apply, where replicas with different settings would diverge.

mod evictor;
mod policy;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering::SeqCst};

use parking_lot::Mutex;
use trilith_redis::command::Command;
use trilith_store::{Runtime, Storage};

use self::evictor::Evictor;
pub use self::policy::{DataLimit, EvictionPolicy};
use super::Driver;
use super::inner::Inner;

/// Writers are delayed while the data exceeds this share of the limit, and evictions are catching up.
const DELAY_DATA_PERCENT: u64 = 106;
/// A full compaction begins when the tables exceed this share of the limit.
const COMPACT_TABLES_PERCENT: u64 = 125;
/// Writers are delayed while it runs and the tables exceed this share. A merge can need the excess once more for its outputs.
const DELAY_TABLES_PERCENT: u64 = 133;
/// Flushes and compactions are sized as if the limit were at least this.
const MIN_SPACE_BYTES: u64 = 32 << 20;
/// Less dead data is not worth a full compaction.
const MIN_DEAD_BYTES: u64 = 1 << 20;
/// The longest delay of one batch of writes.
const MAX_DELAY_MS: u64 = 250;
/// The pause after a task has failed.
const RETRY_MS: u64 = 5_000;

/// The limit, and the state of its tasks.
#[derive(Default)]
pub(super) struct Eviction {
    max_bytes: AtomicU64,
    policy: AtomicU8,
    is_measuring: AtomicBool,
    is_evicting: AtomicBool,
    is_compacting: AtomicBool,
    /// Whether there was nothing to evict at some time since the data was last within the limit. A trickle of keys with a TTL
    /// must not let any amount of others in.
    is_exhausted: AtomicBool,
    /// The least size of the tables since the last full compaction.
    compacted_bytes: AtomicU64,
    /// Taken by the task that evicts.
    evictor: Mutex<Option<Evictor>>,
}

impl Eviction {
    pub fn new(limit: DataLimit) -> Self {
        Self {
            max_bytes: limit.bytes.into(),
            policy: (limit.policy as u8).into(),
            ..Self::default()
        }
    }

    #[inline]
    pub fn is_on(&self) -> bool {
        self.max_bytes.load(SeqCst) != 0
    }

    fn limit(&self) -> DataLimit {
        DataLimit {
            bytes: self.max_bytes.load(SeqCst),
            policy: EvictionPolicy::ALL[usize::from(self.policy.load(SeqCst))],
        }
    }
}

fn percent(bytes: u64, share: u64) -> u64 {
    bytes.saturating_mul(share) / 100
}

impl<S: Storage, R: Runtime> Driver<S, R> {
    /// Limits the data on this node.
    pub fn set_data_limit(&self, limit: DataLimit) {
        let eviction = &self.inner.eviction;
        eviction.policy.store(limit.policy as u8, SeqCst);
        eviction.max_bytes.store(limit.bytes, SeqCst);
        eviction.is_exhausted.store(false, SeqCst);
        self.inner.enforce_data_limit();
    }

    /// The logical size of the keys on this node, as far as it has been measured; 0 without a limit.
    pub fn data_bytes(&self) -> u64 {
        self.inner.data_bytes()
    }

    /// Whether some of the data has not been measured yet.
    pub fn is_measuring(&self) -> bool {
        self.inner.eviction.is_measuring.load(SeqCst)
    }

    /// Whether the data exceeds the limit and the policy has nothing to evict. The host then rejects writes that add data.
    #[inline]
    pub fn is_full(&self) -> bool {
        let inner = &self.inner;
        inner.eviction.is_on()
            && inner.data_bytes() > inner.eviction.limit().bytes
            && (inner.eviction.is_exhausted.load(SeqCst) || !inner.can_evict())
    }
}

impl<S: Storage, R: Runtime> Inner<S, R> {
    fn data_bytes(&self) -> u64 {
        self.store.commands().data_size().total()
    }

    fn can_evict(&self) -> bool {
        let policy = self.eviction.limit().policy;
        policy != EvictionPolicy::NoEviction
            && (!policy.is_volatile() || self.store.commands().keys_with_deadline() > 0)
            && self.is_upgraded()
    }

    fn update_exhaustion(&self) {
        let is_over = self.data_bytes() > self.eviction.limit().bytes;
        if !is_over || !self.can_evict() {
            self.eviction.is_exhausted.store(is_over, SeqCst);
        }
    }

    fn track_access(&self) {
        let order = self.eviction.limit().policy.access_order();
        let (order, keys) = (
            order.filter(|_| self.eviction.is_on()),
            self.store.commands().keys(),
        );
        self.store.ranges().track_access(order, keys, self.now_ms());
    }

    /// Starts the tasks that have something to do.
    pub(super) fn enforce_data_limit(self: &Arc<Self>) {
        self.track_access();
        if !self.eviction.is_on() {
            self.store.ranges().conserve_space(None);
            return self.store.commands().data_size().stop();
        }
        // The data may be far larger than a new limit, and not measured yet.
        let live_bytes = self
            .eviction
            .limit()
            .bytes
            .max(self.store.ranges().stored_bytes() / 2);
        self.store
            .ranges()
            .conserve_space(Some(live_bytes.max(MIN_SPACE_BYTES)));
        self.update_exhaustion();
        if self.store.trouble().is_none() {
            self.start_measuring();
            self.start_evicting();
            self.start_compacting();
        }
    }

    /// Delays a batch with writes while eviction or compaction is behind.
    pub(super) async fn await_eviction(self: &Arc<Self>, commands: &[Command]) {
        if self.is_behind() && commands.iter().any(Command::is_write) {
            let until_ms = self.now_ms() + MAX_DELAY_MS;
            while self.is_behind() && self.now_ms() < until_ms {
                self.sleep_ms(1).await;
            }
        }
    }

    fn is_behind(&self) -> bool {
        let (eviction, data) = (&self.eviction, self.data_bytes());
        let limit = eviction.limit().bytes;
        (eviction.is_evicting.load(SeqCst) && data > percent(limit, DELAY_DATA_PERCENT))
            || (eviction.is_compacting.load(SeqCst)
                && self.store.ranges().stored_bytes()
                    > percent(limit.max(data), DELAY_TABLES_PERCENT))
    }

    fn start_measuring(self: &Arc<Self>) {
        let sizes = self.store.commands().data_size();
        let ranges: Vec<u16> = (0..self.mode.range_count())
            .filter(|&range| sizes.of_range(range).is_none())
            .collect();
        if ranges.is_empty() || self.eviction.is_measuring.swap(true, SeqCst) {
            return;
        }
        let this = Arc::clone(self);
        self.run(async move {
            let mut failure = None;
            for range in ranges {
                failure = this.store.measure(range).await.err().or(failure);
            }
            if let Some(error) = failure.filter(|_| !this.is_closed()) {
                tracing::warn!(%error, "cannot measure the data for max-data");
                this.sleep_ms(RETRY_MS).await;
            }
            this.eviction.is_measuring.store(false, SeqCst);
        });
    }

    fn start_evicting(self: &Arc<Self>) {
        if self.excess().is_none() || self.eviction.is_evicting.swap(true, SeqCst) {
            return;
        }
        let this = Arc::clone(self);
        self.run(async move {
            let policy = this.eviction.limit().policy;
            let kept = this.eviction.evictor.lock().take();
            let kept = kept.filter(|evictor| evictor.policy == policy);
            let mut evictor = kept.unwrap_or_else(|| Evictor::new(policy, this.runtime.seed()));
            if let Err(error) = this.evict(&mut evictor).await
                && !this.is_closed()
            {
                tracing::warn!(%error, "cannot choose keys to evict");
                this.sleep_ms(RETRY_MS).await;
            }
            *this.eviction.evictor.lock() = Some(evictor);
            this.update_exhaustion();
            this.eviction.is_evicting.store(false, SeqCst);
        });
    }

    fn start_compacting(self: &Arc<Self>) {
        let (eviction, stored) = (&self.eviction, self.store.ranges().stored_bytes());
        let target = eviction.limit().bytes.max(self.data_bytes());
        // A backup keeps dead records from being dropped, and another compaction would then gain nothing.
        let growth = stored.saturating_sub(eviction.compacted_bytes.fetch_min(stored, SeqCst));
        if stored <= percent(target, COMPACT_TABLES_PERCENT)
            || growth < (target / 16).max(MIN_DEAD_BYTES)
            || eviction.is_measuring.load(SeqCst)
            || eviction.is_compacting.swap(true, SeqCst)
        {
            return;
        }
        let this = Arc::clone(self);
        self.run(async move {
            if let Err(error) = this.store.ranges().compact().await {
                tracing::debug!(%error, "cannot compact the tables for max-data");
            }
            this.eviction
                .compacted_bytes
                .store(this.store.ranges().stored_bytes(), SeqCst);
            this.eviction.is_compacting.store(false, SeqCst);
        });
    }
}
