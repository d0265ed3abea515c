//! A small log-linear latency histogram, accurate to about 20%.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Must be a power of two.
const BUCKETS_PER_DOUBLING: usize = 4;

/// Covers twenty minutes; longer latencies fall into the last bucket.
const BUCKETS: usize = 160;

/// Atomic counts of latencies, by bucket.
#[derive(Debug)]
pub struct Histogram([AtomicU64; BUCKETS]);

impl Default for Histogram {
    fn default() -> Self {
        Self(std::array::from_fn(|_| AtomicU64::new(0)))
    }
}

/// Returns the bucket of a latency. The smallest values each have a bucket of their own.
fn bucket_of(ns: u64) -> usize {
    let bits = BUCKETS_PER_DOUBLING.ilog2();
    let Some(doublings) = ns.checked_ilog2().and_then(|log| log.checked_sub(bits)) else {
        return ns as usize;
    };
    let offset = (ns >> doublings) as usize % BUCKETS_PER_DOUBLING;
    let bucket = (doublings as usize + 1) * BUCKETS_PER_DOUBLING + offset;
    bucket.min(BUCKETS - 1)
}

/// The inclusive upper bound of a bucket, in nanoseconds.
fn upper_bound(bucket: usize) -> u64 {
    let (doublings, offset) = (bucket / BUCKETS_PER_DOUBLING, bucket % BUCKETS_PER_DOUBLING);
    match doublings.checked_sub(1) {
        None => bucket as u64,
        Some(doublings) => (((BUCKETS_PER_DOUBLING + offset + 1) as u64) << doublings) - 1,
    }
}

impl Histogram {
    /// Records `count` latencies of `ns` nanoseconds each.
    pub fn add(&self, ns: u64, count: u64) {
        self.0[bucket_of(ns)].fetch_add(count, Relaxed);
    }

    fn merge<'a>(histograms: impl Iterator<Item = &'a Self>) -> [u64; BUCKETS] {
        let mut counts = [0_u64; BUCKETS];
        for histogram in histograms {
            for (sum, count) in counts.iter_mut().zip(&histogram.0) {
                *sum += count.load(Relaxed);
            }
        }
        counts
    }

    pub fn reset(&self) {
        for count in &self.0 {
            count.store(0, Relaxed);
        }
    }

    /// Merges `histograms` into cumulative counts for Redis's bounds of about 1, 2, 4, ... microseconds. Empty buckets are
    /// omitted.
    pub fn redis_buckets<'a>(histograms: impl Iterator<Item = &'a Self>) -> Vec<(u64, u64)> {
        let counts = Self::merge(histograms);
        let total: u64 = counts.iter().sum();
        let (mut buckets, mut counted, mut bound_ns) = (Vec::new(), 0, 1024_u64);
        while counted < total {
            let is_below = |bucket: usize| upper_bound(bucket) < bound_ns;
            let count: u64 = match bound_ns.checked_mul(2) {
                Some(_) => (0..BUCKETS)
                    .filter(|&bucket| is_below(bucket))
                    .map(|bucket| counts[bucket])
                    .sum(),
                None => total,
            };
            if count > counted {
                // Redis's histogram is accurate to one part in 128.
                buckets.push(((bound_ns + bound_ns / 128 - 1) / 1000, count));
                counted = count;
            }
            bound_ns = bound_ns.saturating_mul(2);
        }
        buckets
    }

    /// Merges `histograms`, and returns the count below 2 to the power of each of `bits`, and the total count.
    pub fn cumulative_counts<'a, const N: usize>(
        histograms: impl Iterator<Item = &'a Self>,
        bits: [u32; N],
    ) -> ([u64; N], u64) {
        let counts = Self::merge(histograms);
        let below = bits.map(|bits| counts[..bucket_of(1 << bits)].iter().sum());
        (below, counts.iter().sum())
    }

    /// Merges `histograms`, and returns the latency in nanoseconds at each quantile in `fractions`, which are in ascending
    /// order. `None` if the histograms are empty.
    pub fn quantiles<'a>(
        histograms: impl Iterator<Item = &'a Self>,
        fractions: &[f64],
    ) -> Option<Vec<u64>> {
        let counts = Self::merge(histograms);
        let total: u64 = counts.iter().sum();
        let quantiles = fractions.iter().map(|fraction| {
            let rank = ((total as f64 * fraction).ceil() as u64).clamp(1, total);
            let mut counted = 0_u64;
            let bucket = counts.iter().position(|count| {
                counted += count;
                counted >= rank
            });
            upper_bound(bucket.unwrap_or(BUCKETS - 1))
        });
        (total > 0).then(|| quantiles.collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_latency_falls_into_the_first_bucket_that_covers_it() {
        for ns in (0..5_000).chain([1 << 20, (1 << 20) - 1, 1 << 35]) {
            let bucket = bucket_of(ns);
            assert!(ns <= upper_bound(bucket), "{ns}");
            assert!(bucket == 0 || ns > upper_bound(bucket - 1), "{ns}");
            assert!(upper_bound(bucket) <= ns + ns / 4, "{ns}");
        }
        assert_eq!(bucket_of(u64::MAX), BUCKETS - 1);
    }

    #[test]
    fn quantiles_merge_all_histograms() {
        let (one, other) = (Histogram::default(), Histogram::default());
        one.add(1_000, 98);
        other.add(1_000_000, 2);
        let found = Histogram::quantiles([&one, &other].into_iter(), &[0.5, 0.98, 0.99]).unwrap();
        assert!((1_000..1_250).contains(&found[0]), "{found:?}");
        assert_eq!(found[0], found[1]);
        assert!((1_000_000..1_250_000).contains(&found[2]), "{found:?}");
    }

    #[test]
    fn buckets_have_the_bounds_of_redis() {
        let (one, other) = (Histogram::default(), Histogram::default());
        one.add(900, 2);
        one.add(20_000, 1);
        other.add(2_000_000, 4);
        let buckets = Histogram::redis_buckets([&one, &other].into_iter());
        assert_eq!(buckets, [(1, 2), (33, 3), (2113, 7)]);
        one.add(u64::MAX, 1);
        let buckets = Histogram::redis_buckets([&one].into_iter());
        assert_eq!(buckets.last().unwrap().1, 4);
        assert_eq!(Histogram::redis_buckets([].into_iter()), []);
    }
}
