//! Counters of a node and of its store.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use super::inner::Inner;
use trilith_store::{Runtime, Stats, Storage};

/// A counter.
#[derive(Debug, Default)]
pub(super) struct Count(AtomicU64);

impl Count {
    pub(super) fn add(&self, count: u64) {
        self.0.fetch_add(count, Relaxed);
    }

    pub(super) fn get(&self) -> u64 {
        self.0.load(Relaxed)
    }
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Counters {
    pub(super) elections: Count,
    pub(super) appends: Count,
    pub(super) waits: Count,
    pub(super) forwards: Count,
    pub(super) refused: Count,
    pub(super) unknown: Count,
    pub(super) snapshots: Count,
    pub(super) replaced_copies: Count,
    pub(super) undecided: Count,
    pub(super) lost_writes: Count,
    pub(super) hits: Count,
    pub(super) misses: Count,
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

impl<S: Storage, R: Runtime> Inner<S, R> {
    pub(super) fn stats(&self) -> DriverStats {
        let counters = &self.counters;
        let (db, commands) = (self.store.db(), self.store.commands());
        DriverStats {
            store: StoreStats {
                keys: commands.keys(),
                keys_with_deadline: commands.keys_with_deadline(),
                hits: counters.hits.get(),
                misses: counters.misses.get(),
                expired: commands.expired(),
                db: db.stats(),
            },
            elections: counters.elections.get(),
            appends: counters.appends.get(),
            quorum_waits: counters.waits.get(),
            forwards: counters.forwards.get(),
            refused: counters.refused.get(),
            unknown: counters.unknown.get(),
            snapshots: counters.snapshots.get(),
            retained_wal_bytes: self.store.ranges().retained_log_bytes(),
            replaced_copies: counters.replaced_copies.get(),
            undecided_ranges: counters.undecided.get(),
            lost_writes: counters.lost_writes.get(),
        }
    }
}

impl Counters {
    /// Counts keys that were found, and keys that were not.
    #[inline]
    pub(super) fn note_reads(&self, hits: u64, misses: u64) {
        if hits > 0 {
            self.hits.add(hits);
        }
        if misses > 0 {
            self.misses.add(misses);
        }
    }
}
