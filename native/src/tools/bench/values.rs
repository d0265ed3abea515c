//! Values that compress by about half, as db_bench's do.

use super::keys::Random;

const POOL_BYTES: usize = 1 << 20;
/// The second half of each piece repeats its random first half.
const PIECE_BYTES: usize = 100;

/// A shared pool of bytes, from which threads take their values as slices.
pub struct ValuePool {
    pool: Vec<u8>,
    value_bytes: usize,
}

impl ValuePool {
    /// A pool for values of one size.
    #[must_use]
    pub fn new(value_bytes: usize, seed: u64) -> Self {
        let mut rng = Random::new(seed);
        let mut pool = Vec::with_capacity(POOL_BYTES + value_bytes);
        while pool.len() < POOL_BYTES + value_bytes {
            let start = pool.len();
            pool.extend((0..PIECE_BYTES / 2).map(|_| (rng.next() >> 56) as u8));
            pool.extend_from_within(start..);
        }
        Self { pool, value_bytes }
    }

    /// Returns a random starting offset for a thread.
    #[must_use]
    pub fn start(&self, rng: &mut Random) -> usize {
        rng.below(POOL_BYTES as u64) as usize
    }

    /// Returns the value at `position`, and advances `position`.
    pub fn next<'a>(&'a self, position: &mut usize) -> &'a [u8] {
        if *position >= POOL_BYTES {
            *position = 0;
        }
        let value = &self.pool[*position..*position + self.value_bytes];
        *position += self.value_bytes.max(1);
        value
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_have_the_requested_size_and_differ() {
        let values = ValuePool::new(300, 7);
        let mut position = values.start(&mut Random::new(1));
        let first = values.next(&mut position).to_vec();
        for _ in 0..10_000 {
            let next = values.next(&mut position);
            assert_eq!(next.len(), 300);
        }
        assert_ne!(first, values.next(&mut position));
    }

    #[test]
    fn half_of_a_piece_repeats_the_other_half() {
        let values = ValuePool::new(100, 7);
        let value = values.next(&mut 0);
        assert_eq!(value[..50], value[50..]);
        assert_ne!(value[..25], value[25..50]);
    }
}
