//! Arbitrary-precision unsigned integers, for parsing and formatting decimal fractions exactly.

use std::cmp::Ordering;

/// The exponent of the largest power of ten that fits in a limb.
const DIGITS_PER_LIMB: usize = 9;
const DECIMAL_BASE: u32 = 1_000_000_000;

/// An arbitrary-precision unsigned integer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct BigUint {
    /// Limbs in base 2^32, least significant first. The last is never 0.
    limbs: Vec<u32>,
}

impl BigUint {
    /// Parses a sequence of ASCII decimal digits.
    pub(super) fn from_decimal(digits: impl Iterator<Item = u8>) -> Self {
        let mut number = Self::default();
        let (mut group, mut scale) = (0, 1);
        for digit in digits {
            (group, scale) = (group * 10 + u32::from(digit - b'0'), scale * 10);
            if scale == DECIMAL_BASE {
                number.multiply_and_add(scale, group);
                (group, scale) = (0, 1);
            }
        }
        number.multiply_and_add(scale, group);
        number
    }

    pub(super) fn is_zero(&self) -> bool {
        self.limbs.is_empty()
    }

    /// Returns the length in bits, which is 0 for zero.
    pub(super) fn bits(&self) -> usize {
        self.limbs.last().map_or(0, |&last| {
            32 * self.limbs.len() - last.leading_zeros() as usize
        })
    }

    pub(super) fn multiply_and_add(&mut self, factor: u32, addend: u32) {
        let mut carry = u64::from(addend);
        for limb in &mut self.limbs {
            carry += u64::from(*limb) * u64::from(factor);
            *limb = carry as u32;
            carry >>= 32;
        }
        if carry > 0 {
            self.limbs.push(carry as u32);
        }
    }

    /// Multiplies by `5^power`.
    pub(super) fn multiply_by_pow5(&mut self, mut power: usize) {
        const MAX_POWER_PER_LIMB: usize = 13;
        while power > 0 {
            let step = power.min(MAX_POWER_PER_LIMB);
            self.multiply_and_add(5u32.pow(step as u32), 0);
            power -= step;
        }
    }

    pub(super) fn shift_left(&mut self, bits: usize) {
        if self.is_zero() {
            return;
        }
        let (limb_shift, bit_shift) = (bits / 32, bits % 32);
        if bit_shift > 0 {
            self.multiply_and_add(1 << bit_shift, 0);
        }
        self.limbs.splice(0..0, std::iter::repeat_n(0, limb_shift));
    }

    /// Subtracts `other`, which must not be greater than `self`.
    pub(super) fn subtract(&mut self, other: &Self) {
        let mut borrow = false;
        for (index, limb) in self.limbs.iter_mut().enumerate() {
            let subtrahend = other.limbs.get(index).copied().unwrap_or(0);
            let (difference, first_borrow) = limb.overflowing_sub(subtrahend);
            let (difference, second_borrow) = difference.overflowing_sub(u32::from(borrow));
            (*limb, borrow) = (difference, first_borrow || second_borrow);
        }
        trim_high_zeros(&mut self.limbs);
    }

    /// Returns the 128 most significant bits, the number of bits below them, and whether any of those is set.
    pub(super) fn top_bits(&self) -> (u128, usize, bool) {
        let shift = self.bits().saturating_sub(128);
        let (limb_shift, bit_shift) = (shift / 32, shift % 32);
        let limb = |index: usize| u64::from(self.limbs.get(index).copied().unwrap_or(0));
        let indexes = (limb_shift..limb_shift + 4).rev();
        let bits = indexes.fold(0, |bits: u128, index| {
            let pair = limb(index + 1) << 32 | limb(index);
            bits << 32 | u128::from((pair >> bit_shift) as u32)
        });
        let is_inexact = self.limbs[..limb_shift].iter().any(|&limb| limb != 0)
            || limb(limb_shift) & ((1 << bit_shift) - 1) != 0;
        (bits, shift, is_inexact)
    }

    pub(super) fn to_decimal(&self) -> String {
        let mut rest = self.limbs.clone();
        let mut parts = Vec::new();
        while !rest.is_empty() {
            let mut remainder = 0;
            for limb in rest.iter_mut().rev() {
                let value = remainder << 32 | u64::from(*limb);
                *limb = (value / u64::from(DECIMAL_BASE)) as u32;
                remainder = value % u64::from(DECIMAL_BASE);
            }
            trim_high_zeros(&mut rest);
            parts.push(remainder);
        }
        let mut text = parts.pop().unwrap_or(0).to_string();
        for part in parts.iter().rev() {
            text += &format!("{part:0DIGITS_PER_LIMB$}");
        }
        text
    }
}

fn trim_high_zeros(limbs: &mut Vec<u32>) {
    while limbs.last() == Some(&0) {
        limbs.pop();
    }
}

impl From<u64> for BigUint {
    fn from(number: u64) -> Self {
        let mut limbs = vec![number as u32, (number >> 32) as u32];
        trim_high_zeros(&mut limbs);
        Self { limbs }
    }
}

impl PartialOrd for BigUint {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for BigUint {
    fn cmp(&self, other: &Self) -> Ordering {
        let by_length = self.limbs.len().cmp(&other.limbs.len());
        by_length.then_with(|| self.limbs.iter().rev().cmp(other.limbs.iter().rev()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decimal(text: &str) -> BigUint {
        BigUint::from_decimal(text.bytes())
    }

    #[test]
    fn decimal_digits_round_trip() {
        for text in [
            "0",
            "7",
            "999999999",
            "1000000000",
            "18446744073709551616",
            "123456789012345678901234567890123456789012345678901234567890",
        ] {
            assert_eq!(decimal(text).to_decimal(), text);
        }
        assert_eq!(BigUint::from(u64::MAX), decimal("18446744073709551615"));
        assert_eq!(decimal("000042"), BigUint::from(42));
    }

    #[test]
    fn arithmetic_carries_across_limbs() {
        let mut number = decimal("340282366920938463463374607431768211456");
        assert_eq!(number.bits(), 129);
        number.subtract(&BigUint::from(1));
        assert_eq!(number.bits(), 128);
        assert_eq!(number.top_bits(), (u128::MAX, 0, false));
        let mut shifted = BigUint::from(3);
        shifted.shift_left(200);
        assert_eq!(shifted.top_bits(), (3 << 126, 74, false));
        shifted.multiply_and_add(1, 1);
        assert_eq!(shifted.top_bits(), (3 << 126, 74, true));
        let mut fives = BigUint::from(2);
        fives.multiply_by_pow5(30);
        assert_eq!(fives, decimal("1862645149230957031250"));
        assert!(decimal("18446744073709551616") > BigUint::from(u64::MAX));
    }
}
