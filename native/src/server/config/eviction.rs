//! The options of `serve` for use as a cache.

use clap::Args;
use trilith_cluster::ring::driver::EvictionPolicy;
use trilith_frontend::eviction::parse_policy;
use trilith_frontend::units::parse_size;

/// Settings for use as a cache.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Eviction")]
pub struct EvictionSettings {
    /// Maximum size of the keys and values on this node, in memory and on disk together. Beyond it, --maxmemory-policy
    /// applies. 0 means no limit.
    #[arg(long, value_name = "SIZE", default_value = "0", value_parser = parse_size, env = "TRILITH_MAX_DATA")]
    pub max_data: u64,
    /// What to evict when --max-data is exceeded: allkeys-lru, allkeys-lfu, allkeys-random, volatile-lru, volatile-lfu,
    /// volatile-random or volatile-ttl. With noeviction, writes that add data are rejected.
    #[arg(long, value_name = "POLICY", default_value = "noeviction", value_parser = parse_policy, env = "TRILITH_MAXMEMORY_POLICY")]
    pub maxmemory_policy: EvictionPolicy,
}
