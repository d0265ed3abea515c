//! Records when and how often keys are used, for a node that evicts by LRU or LFU.
//!
//! Records have no access time, because storing one would turn every read into a write. This set-associative table keeps
//! it for the most valuable keys instead, whether or not they are in memory. It is only a hint: concurrent updates may be
//! lost, and two keys may share a fingerprint. It must never affect the result of a command.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering::Relaxed};

use super::region::Region;

/// The access table uses the memory budget divided by this number.
const BUDGET_DIVISOR: usize = 64;
/// The entries of a set fill one cache line.
const WAYS: usize = 8;
/// The number of clock ticks per complete turnover of the keys. This lets the clock order keys even in a cache that turns
/// over in less than a second.
const TICKS_PER_TURNOVER: u64 = 256;
/// The clock also advances with time, so that it orders reads while no keys are added.
const TICK_MS: u64 = 250;
/// The number of ticks without an access after which a use count drops by one: about a minute, or one turnover.
const DECAY_TICKS: u64 = 256;

const TICK_BITS: u32 = 44;
const MAX_COUNT: u64 = 15;
const FINGERPRINT_SHIFT: u32 = 48;

/// The order in which keys are evicted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccessOrder {
    /// Least recently used first.
    Recency = 1,
    /// Least frequently used first, and by recency among equals.
    Frequency = 2,
}

/// One key's fingerprint, use count and tick of last use. 0 is an empty entry.
#[derive(Clone, Copy)]
struct Entry(u64);

impl Entry {
    fn new(fingerprint: u64, count: u64, tick: u64) -> Self {
        Self(fingerprint << FINGERPRINT_SHIFT | count << TICK_BITS | tick & ((1 << TICK_BITS) - 1))
    }

    fn fingerprint(self) -> u64 {
        self.0 >> FINGERPRINT_SHIFT
    }

    fn tick(self) -> u64 {
        self.0 & ((1 << TICK_BITS) - 1)
    }

    fn count_at(self, now: u64) -> u64 {
        let decay = now.saturating_sub(self.tick()) / DECAY_TICKS;
        (self.0 >> TICK_BITS & MAX_COUNT).saturating_sub(decay)
    }

    fn rank(self, order: AccessOrder, now: u64) -> u64 {
        match order {
            AccessOrder::Recency => self.tick() * (MAX_COUNT + 1) + self.count_at(now),
            AccessOrder::Frequency => self.count_at(now) << TICK_BITS | self.tick(),
        }
    }
}

/// A logical clock that advances with both time and key insertions.
#[derive(Default)]
struct Clock {
    ticks: AtomicU64,
    /// The time at the last call of [`Self::advance_to`], in units of [`TICK_MS`].
    period: AtomicU64,
    insertions: AtomicU64,
    insertions_per_tick: AtomicU64,
}

impl Clock {
    fn advance_to(&self, now_ms: u64) {
        let period = now_ms / TICK_MS;
        if self.period.swap(period, Relaxed) != period {
            self.ticks.fetch_add(1, Relaxed);
        }
    }

    fn count_insertion(&self) {
        if self.insertions.fetch_add(1, Relaxed) + 1 >= self.insertions_per_tick.load(Relaxed) {
            self.insertions.store(0, Relaxed);
            self.ticks.fetch_add(1, Relaxed);
        }
    }
}

/// The access times and counts of keys, by their [hashes](crate::record::hash_key). It takes no memory until it is enabled.
#[derive(Default)]
pub(crate) struct AccessTable {
    /// An [`AccessOrder`], or 0 while the table is disabled.
    order: AtomicU8,
    /// `None` if the allocation has failed.
    entries: OnceLock<Option<Region<AtomicU64>>>,
    clock: Clock,
}

impl AccessTable {
    /// Enables the table for a store of `keys` keys, and advances its clock. Call it several times a second.
    pub(crate) fn maintain(&self, order: AccessOrder, budget_bytes: usize, keys: u64, now_ms: u64) {
        let entries = self.entries.get_or_init(|| {
            let sets = budget_bytes / BUDGET_DIVISOR / size_of::<[u64; WAYS]>();
            Region::new(sets.max(1) * WAYS).ok()
        });
        let capacity = entries.as_ref().map_or(0, |entries| entries.len() as u64);
        let per_tick = keys.min(capacity) / TICKS_PER_TURNOVER;
        self.clock.insertions_per_tick.store(per_tick, Relaxed);
        self.clock.advance_to(now_ms);
        self.order.store(order as u8, Relaxed);
    }

    pub(crate) fn disable(&self) {
        self.order.store(0, Relaxed);
    }

    #[inline]
    pub(crate) fn is_enabled(&self) -> bool {
        self.order.load(Relaxed) != 0
    }

    fn order(&self) -> AccessOrder {
        match self.order.load(Relaxed) == AccessOrder::Frequency as u8 {
            true => AccessOrder::Frequency,
            false => AccessOrder::Recency,
        }
    }

    /// Returns the key's set, which is empty if the table is not allocated, and its fingerprint.
    fn locate(&self, hash: u64) -> (&[AtomicU64], u64) {
        let entries = self.entries.get().and_then(|entries| entries.as_deref());
        let entries = entries.unwrap_or_default();
        let set = ((u128::from(hash) * (entries.len() / WAYS) as u128) >> 64) as usize;
        let ways = entries.get(set * WAYS..(set + 1) * WAYS);
        (ways.unwrap_or_default(), (hash & 0xffff).max(1))
    }

    fn find(set: &[AtomicU64], fingerprint: u64) -> Option<(&AtomicU64, Entry)> {
        set.iter()
            .map(|way| (way, Entry(way.load(Relaxed))))
            .find(|(_, entry)| entry.fingerprint() == fingerprint)
    }

    /// Records a use of a key. A key that is not in the table replaces the lowest-ranked one of its set.
    #[inline(never)]
    pub(crate) fn record(&self, hash: u64) {
        let ((set, fingerprint), now) = (self.locate(hash), self.clock.ticks.load(Relaxed));
        if let Some((way, old)) = Self::find(set, fingerprint) {
            let new = Entry::new(fingerprint, (old.count_at(now) + 1).min(MAX_COUNT), now);
            // Skip redundant stores, so that a hot key's cache line stays shared between processors.
            if new.0 != old.0 {
                way.store(new.0, Relaxed);
            }
            return;
        }
        let order = self.order();
        let rank = |way: &&AtomicU64| Entry(way.load(Relaxed)).rank(order, now);
        if let Some(way) = set.iter().min_by_key(rank) {
            way.store(Entry::new(fingerprint, 1, now).0, Relaxed);
            self.clock.count_insertion();
        }
    }

    /// Frees the entry of a deleted key.
    pub(crate) fn remove(&self, hash: u64) {
        let (set, fingerprint) = self.locate(hash);
        if let Some((way, _)) = Self::find(set, fingerprint) {
            way.store(0, Relaxed);
        }
    }

    /// Returns the key's rank, if the key is in the table. Lower ranks are evicted first; all are below 2^48.
    pub(crate) fn rank(&self, hash: u64) -> Option<u64> {
        let (set, fingerprint) = self.locate(hash);
        let (_, entry) = Self::find(set, fingerprint)?;
        Some(entry.rank(self.order(), self.clock.ticks.load(Relaxed)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::hash_key;

    fn hash(key: u32) -> u64 {
        hash_key(&key.to_le_bytes())
    }

    /// A table of 2,048 entries.
    fn table(order: AccessOrder) -> AccessTable {
        let table = AccessTable::default();
        table.maintain(order, 1 << 20, 2048, 0);
        table
    }

    #[test]
    fn time_orders_reads_while_no_keys_are_added() {
        let table = table(AccessOrder::Recency);
        (0..20).for_each(|_| table.record(hash(1)));
        table.maintain(AccessOrder::Recency, 1 << 20, 2048, 1_000);
        table.record(hash(2));
        assert!(table.rank(hash(1)) < table.rank(hash(2)));
        table.remove(hash(2));
        assert_eq!(table.rank(hash(2)), None);
    }

    #[test]
    fn only_lfu_is_scan_resistant_and_its_counts_decay() {
        for (order, survives_scan) in [
            (AccessOrder::Recency, false),
            (AccessOrder::Frequency, true),
        ] {
            let table = table(order);
            (0..10).for_each(|_| table.record(hash(0)));
            (1..10_000).for_each(|key| table.record(hash(key)));
            assert_eq!(table.rank(hash(0)).is_some(), survives_scan);
            (10_000..50_000).for_each(|key| table.record(hash(key)));
            assert_eq!(table.rank(hash(0)), None);
        }
    }
}
