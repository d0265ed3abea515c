//! Chooses keys to evict.
//!
//! An LSM tree cannot draw a random key cheaply, and records have no access time. So a *hand* goes round the keys in their
//! stored order, or round the index of deadlines, and samples some of those that it passes. For LRU and LFU it spares the
//! keys that are in memory. If nearly all are, it works as in the CLOCK algorithm, on the marks that reads leave there.

use bytes::Bytes;
use trilith_redis::collection::Home;
use trilith_redis::command::{
    KEYS_PREFIX_BYTES, deadlines_of, internal_key, keys_of, split_deadline,
};
use trilith_store::db::{Range, Usage};
use trilith_store::random::Random;
use trilith_store::sorted::sort_cold;
use trilith_store::{Result, Runtime, Storage};

use super::RangeStore;

/// The hand samples one key in so many. That also makes it overtake a client that appends keys in order.
const SAMPLE_ONE_IN: u64 = 4;
/// The most records that one call passes.
const MAX_PASSED: usize = 8192;
/// A lap with fewer samples is judged together with the next one.
const MIN_LAP_SAMPLES: u64 = 16;
/// Keys in memory are spared while at least one sample in so many is not.
const COLD_ONE_IN: u64 = 8;
/// After so many laps without a victim, all keys are in constant use, and any of them will do.
const MAX_FUTILE_LAPS: u32 = 4;

/// A key to evict.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::ring) struct Victim {
    /// Where the index of deadlines lists it; 0 if it was chosen among all keys.
    pub listed_ms: u64,
    pub home: Home,
    pub key: Bytes,
}

/// See the module.
pub(in crate::ring) struct Hand {
    only_volatile: bool,
    spares_used: bool,
    random: Random,
    /// The internal key at which it continues.
    position: Vec<u8>,
    lap: Lap,
    /// Keys in memory may be evicted if they were written up to this sequence number; 0 spares them all.
    old_seq: u64,
    futile_laps: u32,
}

#[derive(Default)]
struct Lap {
    first_seq: u64,
    samples: u64,
    cold: u64,
    victims: u64,
}

impl Hand {
    pub fn new(only_volatile: bool, spares_used: bool, seed: u64) -> Self {
        Self {
            only_volatile,
            spares_used,
            random: Random::new(seed),
            position: Vec::new(),
            lap: Lap::default(),
            old_seq: 0,
            futile_laps: 0,
        }
    }

    /// Whether it is about to begin a lap.
    pub fn is_at_start(&self) -> bool {
        self.position.is_empty()
    }

    /// Decides about the next key. `usage` is told whether to clear the key's mark.
    fn takes(&mut self, usage: impl FnOnce(bool) -> Option<Usage>) -> bool {
        if self.random.below(SAMPLE_ONE_IN) != 0 {
            return false;
        }
        let usage = self.spares_used.then(|| usage(self.old_seq != 0)).flatten();
        let is_victim = self.futile_laps >= MAX_FUTILE_LAPS
            || usage.is_none_or(|usage| !usage.is_marked && usage.seq <= self.old_seq);
        self.lap.samples += 1;
        self.lap.cold += u64::from(usage.is_none());
        self.lap.victims += u64::from(is_victim);
        is_victim
    }

    fn end_lap(&mut self, seq: u64) {
        self.position.clear();
        if self.lap.samples >= MIN_LAP_SAMPLES {
            let lap = std::mem::take(&mut self.lap);
            self.lap.first_seq = seq;
            self.old_seq = if lap.cold * COLD_ONE_IN < lap.samples {
                lap.first_seq.max(seq / 2)
            } else {
                0
            };
            self.futile_laps = if lap.victims == 0 {
                self.futile_laps + 1
            } else {
                0
            };
        }
    }
}

impl<S: Storage, R: Runtime> RangeStore<S, R> {
    /// Moves the hand through `homes`, which ascend, until it has `count` victims, has done enough work, or ends a lap.
    pub(in crate::ring) async fn sample_victims(
        &self,
        homes: &[Home],
        hand: &mut Hand,
        count: usize,
    ) -> Result<Vec<Victim>> {
        let (mut victims, mut passed) = (Vec::new(), 0);
        for &home in homes {
            let (start, end) = if hand.only_volatile {
                deadlines_of(home)
            } else {
                keys_of(home)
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
                if is_alive
                    && hand.takes(|clears_mark| {
                        self.ranges().usage(&internal_key(home, key), clears_mark)
                    })
                {
                    victims.push(Victim {
                        listed_ms,
                        home,
                        key: Bytes::copy_from_slice(key),
                    });
                }
            }
        }
        hand.end_lap(self.ranges().pin().seq());
        Ok(victims)
    }

    /// Up to `count` of the keys that expire first from `from_ms` on, in that order.
    pub(in crate::ring) async fn soonest_victims(
        &self,
        homes: &[Home],
        from_ms: u64,
        count: usize,
    ) -> Result<Vec<Victim>> {
        // Nothing is known about the deadlines after `known_ms` in some home.
        let (mut victims, mut known_ms) = (Vec::new(), u64::MAX);
        let per_home = (2 * count / homes.len().max(1) + 8).min(count);
        for &home in homes {
            let (prefix, end) = deadlines_of(home);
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
