//! Chooses keys to evict.
//!
//! An LSM tree cannot draw a random key cheaply, so a *hand* goes round the keys in their
//! stored order, or round the index of deadlines. Under a random policy it takes a sample of those that it passes. Under LRU
//! and LFU it takes those whose rank would have been in the lowest eighth of the last lap. Neighbouring keys are often
//! used alike, so comparing a key with its neighbours would not do.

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

/// Of the keys without a rank, the hand takes one in so many. That also makes it overtake a client that appends keys in order.
const SAMPLE_ONE_IN: u64 = 4;
/// The most records that one call passes.
const MAX_PASSED: usize = 8192;
/// A lap takes about one in so many ranked keys. Fewer would be closer to true LRU, and cost more scanning.
const LOWEST_ONE_IN: usize = 8;
/// The number of scores from which the next lap's cutoff is estimated.
const SAMPLE_LEN: usize = 256;
/// A score is a rank followed by so many random bits, which break ties.
const TIE_BITS: u32 = 8;
const MIN_CUTOFF: u64 = (1 << TIE_BITS) / SAMPLE_ONE_IN - 1;

/// A key to evict.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::ring) struct Victim {
    /// Where the index of deadlines lists it; 0 if it was chosen among all keys.
    pub listed_ms: u64,
    pub home: Namespace,
    pub key: Bytes,
}

/// The position of the search for victims, and its criterion.
pub(in crate::ring) struct Hand {
    only_volatile: bool,
    uses_ranks: bool,
    random: Random,
    /// The internal key at which it continues.
    position: Vec<u8>,
    /// The highest score of a victim in this lap.
    cutoff: u64,
    survivors: Reservoir,
}

/// A uniform sample of the scores of the keys that a lap has spared.
#[derive(Default)]
struct Reservoir {
    scores: Vec<u64>,
    offered: u64,
}

impl Reservoir {
    fn offer(&mut self, score: u64, random: &mut Random) {
        self.offered += 1;
        if self.scores.len() < SAMPLE_LEN {
            return self.scores.push(score);
        }
        if let slot @ ..SAMPLE_LEN =
            usize::try_from(random.below(self.offered)).unwrap_or(usize::MAX)
        {
            self.scores[slot] = score;
        }
    }

    fn into_low_quantile(mut self) -> Option<u64> {
        sort_cold(&mut self.scores, Ord::cmp);
        self.scores.get(self.scores.len() / LOWEST_ONE_IN).copied()
    }
}

impl Hand {
    pub fn new(only_volatile: bool, uses_ranks: bool, seed: u64) -> Self {
        Self {
            only_volatile,
            uses_ranks,
            random: Random::new(seed),
            position: Vec::new(),
            cutoff: MIN_CUTOFF,
            survivors: Reservoir::default(),
        }
    }

    /// Whether it is about to begin a lap.
    pub fn is_at_start(&self) -> bool {
        self.position.is_empty()
    }

    /// Decides whether the next key is a victim.
    fn takes(&mut self, rank: impl FnOnce() -> u64) -> bool {
        let rank = if self.uses_ranks { rank() } else { 0 };
        let is_victim = self.draw_score(rank) <= self.cutoff;
        if !is_victim && self.uses_ranks {
            // A new draw, as the next lap will make: the survivors of a tie all had high ones.
            let score = self.draw_score(rank);
            self.survivors.offer(score, &mut self.random);
        }
        is_victim
    }

    fn draw_score(&mut self, rank: u64) -> u64 {
        rank << TIE_BITS | self.random.below(1 << TIE_BITS)
    }

    fn end_lap(&mut self) {
        self.position.clear();
        let quantile = std::mem::take(&mut self.survivors).into_low_quantile();
        self.cutoff = quantile.map_or(MIN_CUTOFF, |score| score.max(MIN_CUTOFF));
    }
}

impl<S: Storage, R: Runtime> RangeStore<S, R> {
    /// Moves the hand through `homes`, which ascend, until it has `count` victims, has done enough work, or ends a lap.
    pub(in crate::ring) async fn sample_victims(
        &self,
        homes: &[Namespace],
        hand: &mut Hand,
        count: usize,
    ) -> Result<Vec<Victim>> {
        let (mut victims, mut passed) = (Vec::new(), 0);
        for &home in homes {
            let (start, end) = if hand.only_volatile {
                deadline_index_bounds(home)
            } else {
                key_record_bounds(home)
            };
            if hand.position[..] >= end[..] {
                continue;
            }
            let mut scan = self.scan(Range::between(hand.position.as_slice().max(&start), &end))?;
            while let Some((place, is_alive)) = scan.next_key().await? {
                if victims.len() == count || passed == MAX_PASSED {
                    place.clone_into(&mut hand.position);
                    return Ok(victims);
                }
                passed += 1;
                let listed = split_deadline(place).filter(|_| hand.only_volatile);
                let (listed_ms, key) = listed.unwrap_or((0, &place[KEYS_PREFIX_BYTES..]));
                let rank = || self.ranges().eviction_rank(&internal_key(home, key));
                if is_alive && hand.takes(rank) {
                    victims.push(Victim {
                        listed_ms,
                        home,
                        key: Bytes::copy_from_slice(key),
                    });
                }
            }
        }
        hand.end_lap();
        Ok(victims)
    }

    /// Up to `count` of the keys that expire first from `from_ms` on, in that order.
    pub(in crate::ring) async fn soonest_victims(
        &self,
        homes: &[Namespace],
        from_ms: u64,
        count: usize,
    ) -> Result<Vec<Victim>> {
        // Nothing is known about the deadlines after `known_ms` in some home.
        let (mut victims, mut known_ms) = (Vec::new(), u64::MAX);
        let per_home = (2 * count / homes.len().max(1) + 8).min(count);
        for &home in homes {
            let (prefix, end) = deadline_index_bounds(home);
            let mut index = self.scan(Range::between(
                &[&prefix[..], &from_ms.to_be_bytes()].concat(),
                &end,
            ))?;
            let full_len = victims.len() + per_home;
            while let Some((place, _)) = index.next().await?
                && let Some((listed_ms, key)) = split_deadline(place)
                && listed_ms <= known_ms
            {
                victims.push(Victim {
                    listed_ms,
                    home,
                    key: Bytes::copy_from_slice(key),
                });
                if victims.len() == full_len {
                    known_ms = listed_ms;
                    break;
                }
            }
        }
        victims.retain(|victim| victim.listed_ms <= known_ms);
        sort_cold(&mut victims, Ord::cmp);
        victims.truncate(count);
        Ok(victims)
    }
}
