//! Natural numbers of any length, as needed to parse and format decimal fractions exactly.

use std::cmp::Ordering;

/// The largest power of ten that fits a digit.
const DECIMALS: usize = 9;
const TEN_TO_DECIMALS: u32 = 1_000_000_000;

/// A natural number.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Natural {
    /// Digits to the base 2^32, the lowest first; the highest is not 0.
    digits: Vec<u32>,
}

impl Natural {
    /// The number with these decimal digits.
    pub(super) fn from_decimal(digits: impl Iterator<Item = u8>) -> Self {
        let mut number = Self::default();
        let (mut gathered, mut scale) = (0, 1);
        for digit in digits {
            (gathered, scale) = (gathered * 10 + u32::from(digit - b'0'), scale * 10);
            if scale == TEN_TO_DECIMALS {
                number.multiply_and_add(scale, gathered);
                (gathered, scale) = (0, 1);
            }
        }
        number.multiply_and_add(scale, gathered);
        number
    }

    pub(super) fn is_zero(&self) -> bool {
        self.digits.is_empty()
    }

    /// Its length in bits; 0 for 0.
    pub(super) fn bits(&self) -> usize {
        self.digits.last().map_or(0, |&last| {
            32 * self.digits.len() - last.leading_zeros() as usize
        })
    }

    pub(super) fn multiply_and_add(&mut self, factor: u32, summand: u32) {
        let mut carry = u64::from(summand);
        for digit in &mut self.digits {
            carry += u64::from(*digit) * u64::from(factor);
            *digit = carry as u32;
            carry >>= 32;
        }
        if carry > 0 {
            self.digits.push(carry as u32);
        }
    }

    /// Multiplies by a power of five.
    pub(super) fn multiply_by_five_to(&mut self, mut power: usize) {
        const MOST: usize = 13;
        while power > 0 {
            let step = power.min(MOST);
            self.multiply_and_add(5u32.pow(step as u32), 0);
            power -= step;
        }
    }

    pub(super) fn shift_left(&mut self, bits: usize) {
        if self.is_zero() {
            return;
        }
        let (whole, rest) = (bits / 32, bits % 32);
        if rest > 0 {
            self.multiply_and_add(1 << rest, 0);
        }
        self.digits.splice(0..0, std::iter::repeat_n(0, whole));
    }

    /// Subtracts a number that is not greater.
    pub(super) fn subtract(&mut self, other: &Self) {
        let mut borrow = false;
        for (place, digit) in self.digits.iter_mut().enumerate() {
            let taken = other.digits.get(place).copied().unwrap_or(0);
            let (less, first) = digit.overflowing_sub(taken);
            let (less, second) = less.overflowing_sub(u32::from(borrow));
            (*digit, borrow) = (less, first || second);
        }
        while self.digits.last() == Some(&0) {
            self.digits.pop();
        }
    }

    /// Its 128 highest bits, the number of bits below them, and whether any of those is set.
    pub(super) fn highest(&self) -> (u128, usize, bool) {
        let below = self.bits().saturating_sub(128);
        let (whole, rest) = (below / 32, below % 32);
        let digit = |place: usize| u64::from(self.digits.get(place).copied().unwrap_or(0));
        let bits = (whole..whole + 4).rev().fold(0, |bits: u128, place| {
            let pair = digit(place + 1) << 32 | digit(place);
            bits << 32 | u128::from((pair >> rest) as u32)
        });
        let is_cut = self.digits[..whole].iter().any(|&digit| digit != 0)
            || digit(whole) & ((1 << rest) - 1) != 0;
        (bits, below, is_cut)
    }

    /// Its decimal digits.
    pub(super) fn to_decimal(&self) -> String {
        let mut rest = self.digits.clone();
        let mut parts = Vec::new();
        while !rest.is_empty() {
            let mut remainder = 0;
            for digit in rest.iter_mut().rev() {
                let value = remainder << 32 | u64::from(*digit);
                *digit = (value / u64::from(TEN_TO_DECIMALS)) as u32;
                remainder = value % u64::from(TEN_TO_DECIMALS);
            }
            while rest.last() == Some(&0) {
                rest.pop();
            }
            parts.push(remainder);
        }
        let mut text = parts.pop().unwrap_or(0).to_string();
        for part in parts.iter().rev() {
            text += &format!("{part:0DECIMALS$}");
        }
        text
    }
}

impl From<u64> for Natural {
    fn from(number: u64) -> Self {
        let mut digits = vec![number as u32, (number >> 32) as u32];
        while digits.last() == Some(&0) {
            digits.pop();
        }
        Self { digits }
    }
}

impl PartialOrd for Natural {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Natural {
    fn cmp(&self, other: &Self) -> Ordering {
        let by_length = self.digits.len().cmp(&other.digits.len());
        by_length.then_with(|| self.digits.iter().rev().cmp(other.digits.iter().rev()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(text: &str) -> Natural {
        Natural::from_decimal(text.bytes())
    }

    #[test]
    fn decimal_digits_read_back_as_written() {
        for text in [
            "0",
            "7",
            "999999999",
            "1000000000",
            "18446744073709551616",
            "123456789012345678901234567890123456789012345678901234567890",
        ] {
            assert_eq!(of(text).to_decimal(), text);
        }
        assert_eq!(Natural::from(u64::MAX), of("18446744073709551615"));
        assert_eq!(of("000042"), Natural::from(42));
    }

    #[test]
    fn it_counts() {
        let mut number = of("340282366920938463463374607431768211456");
        assert_eq!(number.bits(), 129);
        number.subtract(&Natural::from(1));
        assert_eq!(number.bits(), 128);
        assert_eq!(number.highest(), (u128::MAX, 0, false));
        let mut shifted = Natural::from(3);
        shifted.shift_left(200);
        assert_eq!(shifted.highest(), (3 << 126, 74, false));
        shifted.multiply_and_add(1, 1);
        assert_eq!(shifted.highest(), (3 << 126, 74, true));
        let mut fives = Natural::from(2);
        fives.multiply_by_five_to(30);
        assert_eq!(fives, of("1862645149230957031250"));
        assert!(of("18446744073709551616") > Natural::from(u64::MAX));
    }
}
