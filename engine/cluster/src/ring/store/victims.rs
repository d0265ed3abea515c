//! Chooses keys to evict.
//!
//! An LSM tree cannot pick a random key cheaply, so a cursor (the hand of the CLOCK algorithm) cycles through the keys in
//! stored order, or through the deadline index. Under a random policy the cursor samples the keys that it visits. Under LRU
//! and LFU it selects keys whose rank (recency or frequency) would have been in the lowest eighth of the previous pass.
//! Neighbouring keys often have similar access patterns, so comparing a key with its neighbours would not work.

use bytes::Bytes;
use trilith_redis::collection::Namespace;
use trilith_redis::command::{
    KEYS_PREFIX_BYTES, deadline_index_bounds, internal_key, key_record_bounds, split_deadline,
};
use trilith_store::db::Range;
use trilith_store::random::Random;
use trilith_store::sorted::sort_cold;
use trilith_store::{Result, Runtime, Storage};

use super::RangeStore;

/// Under a random policy, one in this many keys is evicted. Skipping also lets the scan overtake a client that appends keys
/// in order.
const RANDOM_EVICT_ONE_IN: u64 = 4;
/// The maximum number of records that one call scans.
const MAX_SCANNED_RECORDS: usize = 8192;
/// Under LRU and LFU, a pass evicts about one in this many keys. Selecting fewer would be closer to true LRU, but scan
/// more.
const RANKED_EVICT_ONE_IN: usize = 8;
/// The number of scores from which the next pass's eviction cutoff is estimated.
const SAMPLE_LEN: usize = 256;
/// The number of random bits that follow the LRU or LFU rank in an eviction score, to break ties.
const TIE_BREAK_BITS: u32 = 8;
const MIN_CUTOFF: u64 = (1 << TIE_BREAK_BITS) / RANDOM_EVICT_ONE_IN - 1;

/// A key to evict.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::ring) struct Victim {
    /// The key's deadline as recorded in the deadline index; 0 if the key was chosen among all keys.
    pub indexed_deadline_ms: u64,
    pub namespace: Namespace,
    pub key: Bytes,
}

/// The cursor of CLOCK-style eviction: the scan's position, and the criterion for selecting victims.
pub(in crate::ring) struct ClockHand {
    only_volatile: bool,
    uses_ranks: bool,
    rng: Random,
    /// The internal key at which the scan resumes.
    position: Vec<u8>,
    /// The highest score of a victim in this pass over the keys.
    cutoff: u64,
    unselected: Reservoir,
}

/// A uniform sample of the scores of the keys that were not selected in a pass.
#[derive(Default)]
struct Reservoir {
    scores: Vec<u64>,
    offered: u64,
}

impl Reservoir {
    fn offer(&mut self, score: u64, rng: &mut Random) {
        self.offered += 1;
        if self.scores.len() < SAMPLE_LEN {
            return self.scores.push(score);
        }
        if let slot @ ..SAMPLE_LEN = usize::try_from(rng.below(self.offered)).unwrap_or(usize::MAX)
        {
            self.scores[slot] = score;
        }
    }

    fn into_low_quantile(mut self) -> Option<u64> {
        sort_cold(&mut self.scores, Ord::cmp);
        self.scores
            .get(self.scores.len() / RANKED_EVICT_ONE_IN)
            .copied()
    }
}

impl ClockHand {
    pub fn new(only_volatile: bool, uses_ranks: bool, seed: u64) -> Self {
        Self {
            only_volatile,
            uses_ranks,
            rng: Random::new(seed),
            position: Vec::new(),
            cutoff: MIN_CUTOFF,
            unselected: Reservoir::default(),
        }
    }

    /// Whether the cursor is at the start of a pass over the keys.
    pub fn is_at_start(&self) -> bool {
        self.position.is_empty()
    }

    /// Decides whether the next key is a victim.
    fn selects(&mut self, rank: impl FnOnce() -> u64) -> bool {
        let rank = if self.uses_ranks { rank() } else { 0 };
        let is_victim = self.random_score(rank) <= self.cutoff;
        if !is_victim && self.uses_ranks {
            // Draw new tie-break bits, as the next pass will: keys that survived a tie are biased towards high bits.
            let score = self.random_score(rank);
            self.unselected.offer(score, &mut self.rng);
        }
        is_victim
    }

    fn random_score(&mut self, rank: u64) -> u64 {
        rank << TIE_BREAK_BITS | self.rng.below(1 << TIE_BREAK_BITS)
    }

    fn end_pass(&mut self) {
        self.position.clear();
        let quantile = std::mem::take(&mut self.unselected).into_low_quantile();
        self.cutoff = quantile.map_or(MIN_CUTOFF, |score| score.max(MIN_CUTOFF));
    }
}

impl<S: Storage, R: Runtime> RangeStore<S, R> {
    /// Advances the cursor through the namespaces (in ascending order) until it has `count` victims, has scanned
    /// `MAX_SCANNED_RECORDS`, or completes a pass.
    pub(in crate::ring) async fn sample_victims(
        &self,
        namespaces: &[Namespace],
        hand: &mut ClockHand,
        count: usize,
    ) -> Result<Vec<Victim>> {
        let (mut victims, mut scanned) = (Vec::new(), 0);
        for &namespace in namespaces {
            let (start, end) = if hand.only_volatile {
                deadline_index_bounds(namespace)
            } else {
                key_record_bounds(namespace)
            };
            if hand.position[..] >= end[..] {
                continue;
            }
            let mut scan = self.scan(Range::between(hand.position.as_slice().max(&start), &end))?;
            while let Some((record_key, is_alive)) = scan.next_key().await? {
                if victims.len() == count || scanned == MAX_SCANNED_RECORDS {
                    record_key.clone_into(&mut hand.position);
                    return Ok(victims);
                }
                scanned += 1;
                let index_entry = split_deadline(record_key).filter(|_| hand.only_volatile);
                let (indexed_deadline_ms, key) =
                    index_entry.unwrap_or((0, &record_key[KEYS_PREFIX_BYTES..]));
                let rank = || self.ranges().eviction_rank(&internal_key(namespace, key));
                if is_alive && hand.selects(rank) {
                    victims.push(Victim {
                        indexed_deadline_ms,
                        namespace,
                        key: Bytes::copy_from_slice(key),
                    });
                }
            }
        }
        hand.end_pass();
        Ok(victims)
    }

    /// Returns up to `count` keys with the earliest deadlines from `from_ms` on, in deadline order.
    pub(in crate::ring) async fn victims_by_deadline(
        &self,
        namespaces: &[Namespace],
        from_ms: u64,
        count: usize,
    ) -> Result<Vec<Victim>> {
        // `horizon_ms` is the earliest deadline at which a namespace's scan was cut short. Later victims are dropped,
        // because that namespace may have keys with earlier deadlines than theirs.
        let (mut victims, mut horizon_ms) = (Vec::new(), u64::MAX);
        let per_home = (2 * count / namespaces.len().max(1) + 8).min(count);
        for &namespace in namespaces {
            let (prefix, end) = deadline_index_bounds(namespace);
            let start = [&prefix[..], &from_ms.to_be_bytes()].concat();
            let mut index = self.scan(Range::between(&start, &end))?;
            let full_len = victims.len() + per_home;
            while let Some((record_key, _)) = index.next().await?
                && let Some((indexed_deadline_ms, key)) = split_deadline(record_key)
                && indexed_deadline_ms <= horizon_ms
            {
                victims.push(Victim {
                    indexed_deadline_ms,
                    namespace,
                    key: Bytes::copy_from_slice(key),
                });
                if victims.len() == full_len {
                    horizon_ms = indexed_deadline_ms;
                    break;
                }
            }
        }
        victims.retain(|victim| victim.indexed_deadline_ms <= horizon_ms);
        sort_cold(&mut victims, Ord::cmp);
        victims.truncate(count);
        Ok(victims)
    }
}
