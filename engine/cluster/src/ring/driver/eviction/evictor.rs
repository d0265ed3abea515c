//! Evicts keys from locally led ranges, in batches that each log one entry per range and database.

use bytes::Bytes;
use trilith_redis::collection::Namespace;
use trilith_redis::command::{evict_payload, internal_key, stored_size};
use trilith_store::sorted::SortedMap;
use trilith_store::{Result, Runtime, Storage};

use super::{Eviction, THROTTLE_DATA_PERCENT, percent};
use crate::ring::driver::{EvictionPolicy, Op};
use crate::ring::ids::META;
use crate::ring::store::{ClockHand, Victim};

/// Limits on the keys that one batch evicts: their number, and the approximate total size of their names.
const MAX_VICTIMS: u64 = 512;
const MAX_VICTIM_KEY_BYTES: usize = 128 << 10;
/// Eviction frees up to this much more than the excess, so that not every write triggers it.
const MAX_HEADROOM_BYTES: u64 = 256 << 10;
/// The task stops after this many consecutive sampling passes without a victim. With few keys, a pass often samples none.
const MAX_EMPTY_PASSES: u32 = 64;
/// Scans from the start of the expiry index must skip the tombstones of earlier evictions, so the interval between such
/// scans is this multiple of their duration.
const RESCAN_INTERVAL_FACTOR: u64 = 10;

/// The cursor of the search for eviction victims.
pub struct Evictor {
    pub policy: EvictionPolicy,
    clock_hand: ClockHand,
    /// For `volatile-ttl`: the expiry time to resume at, and when to scan again for keys that expire earlier.
    resume_expiry_ms: u64,
    rescan_at_ms: u64,
}

impl Evictor {
    pub fn new(policy: EvictionPolicy, seed: u64) -> Self {
        Self {
            policy,
            clock_hand: ClockHand::new(policy.is_volatile(), policy.access_order().is_some(), seed),
            resume_expiry_ms: 0,
            rescan_at_ms: 0,
        }
    }
}

impl<S: Storage, R: Runtime> Eviction<S, R> {
    /// Returns the bytes that this node must evict, if any, and the ranges that it leads.
    ///
    /// Those ranges are shrunk only to their proportional share of the limit. Without that bound, the first leader to
    /// detect the excess would evict on behalf of all other leaders, until its own ranges were empty.
    pub(super) fn eviction_target(&self) -> Option<(u64, Vec<u16>)> {
        let (limit, total) = (self.limit().bytes, self.data_bytes());
        if limit == 0 || total <= limit || !self.can_evict() {
            return None;
        }
        let sizes = self.env.store.commands().data_size();
        let replica_count = self.shards.select(&|replica| replica.id() != META).len();
        let led = self.shards.led_ranges();
        let led = Vec::from_iter(led.into_iter().map(|range| range as u16));
        let led_sizes = led.iter().filter_map(|&range| sizes.range_size(range));
        let led_bytes: u64 = led_sizes.sum();
        let share = limit.saturating_mul(led.len() as u64) / replica_count.max(1) as u64;
        let is_volatile = self.limit().policy.is_volatile();
        let bytes = match is_volatile && total > percent(limit, THROTTLE_DATA_PERCENT) {
            // Evict the whole excess, because the other leaders may have no keys with a TTL.
            true => total - limit,
            false => (total - limit).min(led_bytes.saturating_sub(share)),
        };
        (bytes > 0 && led_bytes > 0).then(|| (bytes + (share / 128).min(MAX_HEADROOM_BYTES), led))
    }

    /// Evicts until there is no excess or no further progress is possible.
    pub(super) async fn evict(&self, evictor: &mut Evictor) -> Result<()> {
        let mut empty_passes = 0;
        while let Some((bytes, led)) = self.eviction_target()
            && self.limit().policy == evictor.policy
            && empty_passes < MAX_EMPTY_PASSES
        {
            let namespaces = self.evictable_namespaces(&led, evictor.policy).await?;
            let mean_bytes = self.data_bytes() / self.env.store.commands().keys().max(1);
            let count = bytes.div_ceil(mean_bytes.max(1)).min(MAX_VICTIMS) as usize;
            let mut victims = self.select_victims(evictor, &namespaces, count).await?;
            victims.truncate(self.count_victims_needed(&victims, bytes).await?);
            if victims.is_empty() && !namespaces.is_empty() {
                empty_passes += u32::from(evictor.clock_hand.is_at_start());
            } else if !victims.is_empty() && self.logs.log_cleanup_ops(eviction_ops(victims)).await
            {
                empty_passes = 0;
            } else {
                break;
            }
            self.env.runtime.breathe().await;
        }
        Ok(())
    }

    /// Returns the namespaces of `led` that have keys which the policy may evict.
    async fn evictable_namespaces(
        &self,
        led: &[u16],
        policy: EvictionPolicy,
    ) -> Result<Vec<Namespace>> {
        let mut namespaces = Vec::new();
        for &range in led {
            let all = self.env.store.ranges().counts(range.into());
            let range_meta = self.env.store.range_meta(range).await?;
            for (database, counts) in (0..).zip(range_meta.database_counts(all)) {
                let candidates = match policy.is_volatile() {
                    true => counts.with_deadline,
                    false => counts.keys,
                };
                namespaces.extend((candidates > 0).then_some(Namespace { range, database }));
            }
        }
        Ok(namespaces)
    }

    /// Returns how many of the victims are needed to free `bytes`. The number of victims was estimated from the mean
    /// key size, but their actual sizes may be much larger.
    async fn count_victims_needed(&self, victims: &[Victim], mut bytes: u64) -> Result<usize> {
        let (ranges, mut name_bytes) = (self.env.store.ranges(), 0);
        let pin = ranges.pin();
        for (index, victim) in victims.iter().enumerate() {
            let key = internal_key(victim.namespace, &victim.key);
            let mut records = ranges.reader(pin.seq());
            bytes = bytes.saturating_sub(records.run(|state| stored_size(state, &key)).await?);
            name_bytes += key.len();
            if bytes == 0 || name_bytes > MAX_VICTIM_KEY_BYTES {
                return Ok(index + 1);
            }
        }
        Ok(victims.len())
    }

    async fn select_victims(
        &self,
        evictor: &mut Evictor,
        namespaces: &[Namespace],
        count: usize,
    ) -> Result<Vec<Victim>> {
        let (store, start_ms) = (&self.env.store, self.env.now_ms());
        if evictor.policy != EvictionPolicy::VolatileTtl {
            let hand = &mut evictor.clock_hand;
            return store.sample_victims(namespaces, hand, count).await;
        }
        if start_ms >= evictor.rescan_at_ms {
            evictor.resume_expiry_ms = 0;
        }
        let resume_expiry_ms = evictor.resume_expiry_ms;
        let victims = store
            .victims_by_deadline(namespaces, resume_expiry_ms, count)
            .await?;
        if resume_expiry_ms == 0 {
            let took_ms = self.env.now_ms() - start_ms;
            evictor.rescan_at_ms = start_ms + took_ms * RESCAN_INTERVAL_FACTOR;
        }
        // Resume at the first victim's deadline, because only that victim is certain to be evicted.
        evictor.resume_expiry_ms = victims
            .first()
            .map_or(0, |victim| victim.indexed_deadline_ms);
        Ok(victims)
    }
}

fn eviction_ops<'a>(victims: Vec<Victim>) -> Vec<Op<'a>> {
    let mut by_namespace: SortedMap<Namespace, Vec<(u64, Bytes)>> = SortedMap::new();
    for victim in victims {
        let keys = by_namespace.entry(victim.namespace).or_default();
        keys.push((victim.indexed_deadline_ms, victim.key));
    }
    let entry = |(Namespace { range, database }, keys): (Namespace, Vec<_>)| {
        Op::write(range.into(), evict_payload(database, &keys))
    };
    by_namespace.into_iter().map(entry).collect()
}
