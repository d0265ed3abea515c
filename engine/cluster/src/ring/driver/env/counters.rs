//! Counters of a node and of its store.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use crate::ring::store::RangeStore;
use trilith_store::{Runtime, Stats, Storage};

/// A counter.
#[derive(Debug, Default)]
pub struct Count(AtomicU64);

impl Count {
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
    pub elections: Count,
    pub appends: Count,
    pub waits: Count,
    pub forwards: Count,
    pub refused: Count,
    pub unknown: Count,
    pub snapshots: Count,
    pub replaced_copies: Count,
    pub undecided: Count,
    pub lost_writes: Count,
    pub hits: Count,
    pub misses: Count,
}

/// Numbers about a node's store. Counts are since it was opened.
#[derive(Clone, Debug, Default)]
pub struct StoreStats {
    /// How many keys there are, those that have expired and are yet to be removed included.
    pub keys: u64,
    /// How many of them have a deadline.
    pub keys_with_deadline: u64,
    /// Reads that found their key.
    pub hits: u64,
    /// Reads that found no key.
    pub misses: u64,
    /// Keys removed because they had expired.
    pub expired: u64,
    /// The underlying store.
    pub db: Stats,
}

/// Numbers about a node. Counts are since it was started.
#[derive(Clone, Debug, Default)]
pub struct DriverStats {
    /// The store, with the keys of all replicas on this node.
    pub store: StoreStats,
    /// Ranges of which it became the leader.
    pub elections: u64,
    /// Appends to the log, each of one range and any number of records.
    pub appends: u64,
    /// Requests that were tried again, as the range had no leader or too few reachable replicas.
    pub quorum_waits: u64,
    /// Requests forwarded to other nodes.
    pub forwards: u64,
    /// Writes that were answered NOREPLICAS, TRYAGAIN or with another refusal.
    pub refused: u64,
    /// Writes that were answered UNKNOWN.
    pub unknown: u64,
    /// Snapshots of ranges that were begun for other nodes.
    pub snapshots: u64,
    /// Bytes of the WAL that are retained only for replicas that lag.
    pub retained_wal_bytes: u64,
    /// Replicas of ranges led here whose state was not that of the majority: each is replaced.
    pub replaced_copies: u64,
    /// How often the replicas of a range led here differed, and no state was that of the majority: none was replaced.
    pub undecided_ranges: u64,
    /// Writes that this node had taken, and that are no longer in their range's log.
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
                expired: commands.expired(),
                db: db.stats(),
            },
            elections: self.elections.get(),
            appends: self.appends.get(),
            quorum_waits: self.waits.get(),
            forwards: self.forwards.get(),
            refused: self.refused.get(),
            unknown: self.unknown.get(),
            snapshots: self.snapshots.get(),
            retained_wal_bytes: store.ranges().retained_log_bytes(),
            replaced_copies: self.replaced_copies.get(),
            undecided_ranges: self.undecided.get(),
            lost_writes: self.lost_writes.get(),
        }
    }

    /// Counts keys that were found, and keys that were not.
    #[inline]
    pub fn note_reads(&self, hits: u64, misses: u64) {
        if hits > 0 {
            self.hits.add(hits);
        }
        if misses > 0 {
            self.misses.add(misses);
        }
    }
}
