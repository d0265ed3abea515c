//! A node's data size limit and eviction policy.

use trilith_store::db::AccessOrder;

/// The maximum size of a node's data, and the policy when it is exceeded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DataLimit {
    /// The maximum logical size of the keys in all of the node's replicas; 0 for no limit.
    pub bytes: u64,
    /// Selects the keys to evict.
    pub policy: EvictionPolicy,
}

/// Redis's `maxmemory-policy`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum EvictionPolicy {
    /// Evicts nothing, and rejects writes that add data.
    #[default]
    NoEviction,
    /// Evicts the least recently used keys.
    AllKeysLru,
    /// Evicts the least frequently used keys.
    AllKeysLfu,
    /// Evicts random keys.
    AllKeysRandom,
    /// Evicts the least recently used keys with a TTL.
    VolatileLru,
    /// Evicts the least frequently used keys with a TTL.
    VolatileLfu,
    /// Evicts random keys with a TTL.
    VolatileRandom,
    /// Evicts the keys that expire first.
    VolatileTtl,
}

impl EvictionPolicy {
    /// All policies, in discriminant order.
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

    /// The policies' names in Redis, in the order of [`Self::ALL`].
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

    /// Returns the policy's name in Redis.
    pub fn name(self) -> &'static str {
        Self::NAMES[self as usize]
    }

    pub(crate) fn is_volatile(self) -> bool {
        matches!(
            self,
            Self::VolatileLru | Self::VolatileLfu | Self::VolatileRandom | Self::VolatileTtl
        )
    }

    /// Returns the access ranking that the policy uses, if any.
    pub(crate) fn access_order(self) -> Option<AccessOrder> {
        match self {
            Self::AllKeysLru | Self::VolatileLru => Some(AccessOrder::Recency),
            Self::AllKeysLfu | Self::VolatileLfu => Some(AccessOrder::Frequency),
            _ => None,
        }
    }
}
