//! The settings of a node that limits its data.

use trilith_store::db::AccessOrder;

/// How much data a node holds, and what happens beyond that.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DataLimit {
    /// The logical size of the keys in all replicas on the node; 0 for no limit.
    pub bytes: u64,
    /// What to evict.
    pub policy: EvictionPolicy,
}

/// Redis's `maxmemory-policy`. LRU and LFU share one approximation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum EvictionPolicy {
    /// Nothing: writes that add data are rejected.
    #[default]
    NoEviction,
    /// Keys that are not in use.
    AllKeysLru,
    /// The same.
    AllKeysLfu,
    /// Any keys.
    AllKeysRandom,
    /// Keys with a TTL that are not in use.
    VolatileLru,
    /// The same.
    VolatileLfu,
    /// Any keys with a TTL.
    VolatileRandom,
    /// The keys that expire first.
    VolatileTtl,
}

impl EvictionPolicy {
    /// All policies, in the order of their numbers.
    pub const ALL: [Self; 8] = [
        Self::NoEviction,
        Self::AllKeysLru,
        Self::AllKeysLfu,
        Self::AllKeysRandom,
        Self::VolatileLru,
        Self::VolatileLfu,
        Self::VolatileRandom,
        Self::VolatileTtl,
    ];

    /// Their names in Redis, in the same order.
    pub const NAMES: [&str; 8] = [
        "noeviction",
        "allkeys-lru",
        "allkeys-lfu",
        "allkeys-random",
        "volatile-lru",
        "volatile-lfu",
        "volatile-random",
        "volatile-ttl",
    ];

    /// Its name in Redis.
    pub fn name(self) -> &'static str {
        Self::NAMES[self as usize]
    }

    pub(crate) fn is_volatile(self) -> bool {
        matches!(
            self,
            Self::VolatileLru | Self::VolatileLfu | Self::VolatileRandom | Self::VolatileTtl
        )
    }

    /// How keys are ranked by their use, if they are.
    pub(crate) fn access_order(self) -> Option<AccessOrder> {
        match self {
            Self::AllKeysLru | Self::VolatileLru => Some(AccessOrder::Recency),
            Self::AllKeysLfu | Self::VolatileLfu => Some(AccessOrder::Frequency),
            _ => None,
        }
    }
}
