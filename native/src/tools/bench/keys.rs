//! Seeded key generators: uniform random numbers, permutations and a zipfian distribution.

/// SplitMix64: small, fast and good enough to choose keys with.
#[derive(Clone, Debug)]
pub struct Random(u64);

impl Random {
    /// Creates a deterministic generator from `seed`.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Returns 64 random bits.
    #[expect(clippy::should_implement_trait, reason = "the sequence is infinite")]
    pub fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        mix(self.0)
    }

    /// Returns a random number in `0..bound`. `bound` must not be 0.
    pub fn below(&mut self, bound: u64) -> u64 {
        ((u128::from(self.next()) * u128::from(bound)) >> 64) as u64
    }

    /// Returns a random number in `0.0..1.0`.
    pub fn next_f64(&mut self) -> f64 {
        (self.next() >> 11) as f64 / (1u64 << 53) as f64
    }
}

/// The SplitMix64 finaliser, which also derives seeds for independent streams.
#[must_use]
pub fn mix(mut word: u64) -> u64 {
    word = (word ^ (word >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    word = (word ^ (word >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    word ^ (word >> 31)
}

/// A pseudo-random permutation of `0..count`, computed without a table.
#[derive(Clone, Debug)]
pub struct Permutation {
    count: u64,
    half_bits: u32,
    seed: u64,
}

impl Permutation {
    /// A permutation of `0..count`.
    #[must_use]
    pub fn new(count: u64, seed: u64) -> Self {
        let bits = u64::BITS - count.saturating_sub(1).leading_zeros();
        Self {
            count,
            half_bits: bits.div_ceil(2).max(1),
            seed,
        }
    }

    /// Returns the element at `index`, which must be less than `count`.
    #[must_use]
    pub fn at(&self, index: u64) -> u64 {
        debug_assert!(index < self.count);
        // A Feistel network over the next even number of bits, with cycle walking for results that are out of range.
        let mask = (1u64 << self.half_bits) - 1;
        let mut word = index;
        loop {
            let (mut left, mut right) = (word >> self.half_bits, word & mask);
            for round in 0..4u64 {
                let mixed = mix(right ^ self.seed.wrapping_add(round << 56)) & mask;
                (left, right) = (right, left ^ mixed);
            }
            word = (left << self.half_bits) | right;
            if word < self.count {
                return word;
            }
        }
    }
}

/// Generates ranks with a zipfian distribution, by the method of Gray et al. that YCSB uses.
#[derive(Clone, Debug)]
pub struct Zipfian {
    count: u64,
    theta: f64,
    alpha: f64,
    eta: f64,
    zeta: f64,
}

impl Zipfian {
    /// The skew that YCSB uses.
    pub const THETA: f64 = 0.99;

    /// Creates a generator of ranks in `0..count`, of which 0 is the most frequent. Takes O(`count`) time.
    #[must_use]
    pub fn new(count: u64, theta: f64) -> Self {
        let count = count.max(2);
        let zeta: f64 = (1..=count).map(|rank| (rank as f64).powf(-theta)).sum();
        let zeta_of_two = 1.0 + 2f64.powf(-theta);
        Self {
            count,
            theta,
            alpha: 1.0 / (1.0 - theta),
            eta: (1.0 - (2.0 / count as f64).powf(1.0 - theta)) / (1.0 - zeta_of_two / zeta),
            zeta,
        }
    }

    /// Samples a rank.
    pub fn next(&self, rng: &mut Random) -> u64 {
        let unit = rng.next_f64();
        let scaled = unit * self.zeta;
        if scaled < 1.0 {
            return 0;
        }
        if scaled < 1.0 + 0.5f64.powf(self.theta) {
            return 1;
        }
        let rank = self.count as f64 * (self.eta * unit - self.eta + 1.0).powf(self.alpha);
        (rank as u64).min(self.count - 1)
    }
}

/// Encodes `number` as a key: big-endian, so that keys sort as their numbers do, and padded with `0` characters.
pub fn write_key(number: u64, key_bytes: usize, key: &mut Vec<u8>) {
    key.clear();
    let digits = number.to_be_bytes();
    key.extend_from_slice(&digits[8 - key_bytes.min(8)..]);
    key.resize(key_bytes, b'0');
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_permutation_has_every_number_once() {
        for count in [1, 2, 3, 100, 1000, 4097] {
            let permutation = Permutation::new(count, 42);
            let mut seen: Vec<_> = (0..count).map(|index| permutation.at(index)).collect();
            assert!(count < 100 || seen.windows(2).any(|pair| pair[0] > pair[1]));
            seen.sort_unstable();
            assert_eq!(seen, (0..count).collect::<Vec<_>>());
        }
    }

    #[test]
    fn the_hottest_thousandth_of_zipfian_keys_gets_half_the_accesses() {
        let zipfian = Zipfian::new(1_000_000, Zipfian::THETA);
        let mut rng = Random::new(1);
        let ranks = (0..100_000).map(|_| zipfian.next(&mut rng));
        let hot = ranks.filter(|&rank| rank < 1000).count();
        assert!((45_000..60_000).contains(&hot), "{hot}");
    }

    #[test]
    fn keys_sort_as_their_numbers_do() {
        let (mut low, mut high) = (Vec::new(), Vec::new());
        for key_bytes in [4, 8, 16, 20] {
            write_key(255, key_bytes, &mut low);
            write_key(256, key_bytes, &mut high);
            assert!(low < high);
            assert_eq!(low.len(), key_bytes);
        }
    }

    #[test]
    fn the_same_seed_gives_the_same_numbers() {
        let numbers = |seed| {
            let mut rng = Random::new(seed);
            (0..10).map(|_| rng.below(1000)).collect::<Vec<_>>()
        };
        assert_eq!(numbers(3), numbers(3));
        assert_ne!(numbers(3), numbers(4));
    }
}
