//! A small deterministic random number generator.

/// A linear congruential generator.
pub struct Lcg(u64);

impl Lcg {
    const MULTIPLIER: u64 = 6_364_136_223_846_793_005;
    const INCREMENT: u64 = 1_442_695_040_888_963_407;

    pub fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Like [`Self::new`], but discards the first outputs, which are similar for nearby seeds.
    pub fn warmed_up(seed: u64) -> Self {
        let mut rng = Self(seed);
        for _ in 0..4 {
            rng.below(1);
        }
        rng
    }

    pub fn below(&mut self, n: u64) -> u64 {
        let product = self.0.wrapping_mul(Self::MULTIPLIER);
        self.0 = product.wrapping_add(Self::INCREMENT);
        (self.0 >> 33) % n
    }
}
