//! Counters of a node and of its store.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use crate::ring::store::RangeStore;
use trilith_store::{Runtime, Stats, Storage};

/// An atomic counter with relaxed ordering.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    pub fn add(&self, count: u64) {
        self.0.fetch_add(count, Relaxed);
    }

    pub fn get(&self) -> u64 {
        self.0.load(Relaxed)
    }
}

/// The counters behind [`DriverStats`].
#[derive(Debug, Default)]
pub struct Counters {
    pub elections: Counter,
    pub appends: Counter,
    pub quorum_waits: Counter,
    pub forwards: Counter,
    pub rejected: Counter,
    pub unknown: Counter,
    pub snapshots: Counter,
    pub replaced_replicas: Counter,
    pub inconclusive_scrubs: Counter,
    pub lost_writes: Counter,
    pub hits: Counter,
    pub misses: Counter,
}

/// Statistics of a node's store. Counters start at zero when the store is opened.
#[derive(Clone, Debug, Default)]
pub struct StoreStats {
    /// The number of keys, including expired keys that have not been removed yet.
    pub keys: u64,
    /// The number of keys that have an expiry time.
    pub keys_with_deadline: u64,
    /// Reads that found their key.
    pub hits: u64,
    /// Reads that found no key.
    pub misses: u64,
    /// Keys removed because they had expired.
    pub expired: u64,
    /// Statistics of the underlying storage engine.
    pub db: Stats,
}

/// Statistics of a node. Counters start at zero when the node starts.
#[derive(Clone, Debug, Default)]
pub struct DriverStats {
    /// Statistics of the store, covering all replicas on this node.
    pub store: StoreStats,
    /// Elections that this node has won.
    pub elections: u64,
    /// Log appends. Each append writes any number of records for one range.
    pub appends: u64,
    /// Requests that were retried because the range had no leader or too few reachable replicas.
    pub quorum_waits: u64,
    /// Requests forwarded to other nodes.
    pub forwards: u64,
    /// Writes rejected with NOREPLICAS, TRYAGAIN or a similar error.
    pub rejected: u64,
    /// Writes that got an UNKNOWN reply.
    pub unknown: u64,
    /// Range snapshots started for other nodes.
    pub snapshots: u64,
    /// Bytes of the WAL that are retained only for replicas that lag.
    pub retained_wal_bytes: u64,
    /// Replicas of locally led ranges that were replaced because their state differed from the majority's.
    pub replaced_replicas: u64,
    /// Times that the replicas of a locally led range differed and no majority agreed, so that no replica was replaced.
    pub inconclusive_scrubs: u64,
    /// Writes that this node had accepted and that were later discarded from their range's log.
    pub lost_writes: u64,
}

impl Counters {
    pub fn stats<S: Storage, R: Runtime>(&self, store: &RangeStore<S, R>) -> DriverStats {
        let (db, commands) = (store.db(), store.commands());
        DriverStats {
            store: StoreStats {
                keys: commands.keys(),
                keys_with_deadline: commands.keys_with_deadline(),
                hits: self.hits.get(),
                misses: self.misses.get(),
                expired: commands.expired_keys(),
                db: db.stats(),
            },
            elections: self.elections.get(),
            appends: self.appends.get(),
            quorum_waits: self.quorum_waits.get(),
            forwards: self.forwards.get(),
            rejected: self.rejected.get(),
            unknown: self.unknown.get(),
            snapshots: self.snapshots.get(),
            retained_wal_bytes: store.ranges().retained_log_bytes(),
            replaced_replicas: self.replaced_replicas.get(),
            inconclusive_scrubs: self.inconclusive_scrubs.get(),
            lost_writes: self.lost_writes.get(),
        }
    }

    #[inline]
    pub fn record_reads(&self, hits: u64, misses: u64) {
        if hits > 0 {
            self.hits.add(hits);
        }
        if misses > 0 {
            self.misses.add(misses);
        }
    }
}
