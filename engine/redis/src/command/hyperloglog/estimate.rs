//! Hashing of elements, and cardinality estimation. The hash and the estimator (Otmar Ertl's) are the same as in Redis, so
//! that the counts are equal. Only operations that IEEE 754 defines exactly are used.

use std::f64::consts::LOG2_E;

use super::{INDEX_BITS, REGISTER_BITS, REGISTERS};

/// The number of hash bits from which the rank is computed.
const RANK_BITS: usize = (u64::BITS - INDEX_BITS) as usize;

/// Returns an element's register index and its rank: the position of the first set bit in the rest of its hash.
pub(super) fn index_and_rank(element: &[u8]) -> (usize, u8) {
    let hash = murmur_hash_64a(element);
    let zeros = (hash >> INDEX_BITS | 1 << RANK_BITS).trailing_zeros();
    (hash as usize % REGISTERS, zeros as u8 + 1)
}

fn murmur_hash_64a(bytes: &[u8]) -> u64 {
    const SEED: u64 = 0xadc8_3b19;
    let multiply = |word: u64| word.wrapping_mul(0xc6a4_a793_5bd1_e995);
    let fold = |word: u64| word ^ word >> 47;
    let (words, tail) = bytes.as_chunks();
    let mut hash = SEED ^ multiply(bytes.len() as u64);
    for &word in words {
        hash = multiply(hash ^ multiply(fold(multiply(u64::from_le_bytes(word)))));
    }
    if !tail.is_empty() {
        let word = tail
            .iter()
            .rfold(0, |word, &byte| word << 8 | u64::from(byte));
        hash = multiply(hash ^ word);
    }
    fold(multiply(fold(hash)))
}

/// The number of registers that have each rank.
pub(super) type Histogram = [u32; 1 << REGISTER_BITS];

/// Counts the ranks of registers that come in groups of four.
pub(super) fn histogram(groups: impl Iterator<Item = [u8; 4]>) -> Histogram {
    // Neighbours often have the same rank, and increments of one counter would wait for each other.
    let mut lanes = [[0; 1 << REGISTER_BITS]; 4];
    for group in groups {
        for (lane, rank) in lanes.iter_mut().zip(group) {
            lane[usize::from(rank)] += 1;
        }
    }
    std::array::from_fn(|rank| lanes.iter().map(|lane| lane[rank]).sum())
}

/// The estimated number of distinct elements.
pub(super) fn count(histogram: &Histogram) -> i64 {
    let (histogram, total) = (histogram.map(f64::from), REGISTERS as f64);
    let saturated = total * tau((total - histogram[RANK_BITS + 1]) / total);
    let ranked = histogram[1..=RANK_BITS]
        .iter()
        .rfold(saturated, |sum, count| (sum + count) / 2.0);
    let sum = ranked + total * sigma(histogram[0] / total);
    (LOG2_E / 2.0 * total * total / sum).round() as i64
}

/// The correction for registers that are zero: x + the sum over k ≥ 1 of x^(2^k) · 2^(k-1).
fn sigma(x: f64) -> f64 {
    if x == 1.0 {
        return f64::INFINITY;
    }
    let (mut power, mut weight) = (x, 0.5);
    series(x, || {
        (power, weight) = (power * power, weight * 2.0);
        power * weight
    })
}

/// The correction for registers that are saturated: a third of 1 - x - the sum over k ≥ 1 of (1 - x^(2^-k))² · 2^-k.
fn tau(x: f64) -> f64 {
    let (mut root, mut weight) = (x, -1.0);
    let sum = series(1.0 - x, || {
        (root, weight) = (root.sqrt(), weight / 2.0);
        (1.0 - root) * (1.0 - root) * weight
    });
    sum / 3.0
}

/// Adds terms until they no longer change the sum.
fn series(mut sum: f64, mut term: impl FnMut() -> f64) -> f64 {
    loop {
        let next = sum + term();
        if next == sum {
            return sum;
        }
        sum = next;
    }
}
