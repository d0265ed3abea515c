//! A software implementation of x86's `long double` (64-bit significand, 15-bit exponent), which Redis uses.
//!
//! Every replica must compute the same sum, regardless of its CPU and C library. Parsing, addition and formatting therefore
//! use integer arithmetic, and round as that type does: to nearest, ties to even.

use super::bignum::BigUint;
use crate::double::read_exponent;

/// The exponent of the lowest bit of the smallest numbers.
const MIN_EXPONENT: i32 = -16_445;
/// The exponent of the lowest bit of the largest numbers.
const MAX_EXPONENT: i32 = 16_320;
/// Decimal exponents beyond this overflow to infinity or underflow to zero, regardless of the digits.
const MAX_DECIMAL_EXPONENT: i64 = 20_000;
/// The longest text that Redis accepts as a number.
const MAX_TEXT_BYTES: usize = 5 * 1024 - 1;
/// The number of decimal places in formatted output.
const DECIMALS: usize = 17;

/// An 80-bit extended-precision number, without NaN or negative zero.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LongDouble {
    Infinite {
        is_negative: bool,
    },
    /// The value `bits * 2^exponent`. The highest bit is set, unless the exponent is the minimum.
    Finite {
        is_negative: bool,
        bits: u64,
        exponent: i32,
    },
}

impl LongDouble {
    pub(crate) const ZERO: Self = Self::Finite {
        is_negative: false,
        bits: 0,
        exponent: MIN_EXPONENT,
    };

    /// Parses `text` as C's `strtold` does. Returns `None` if there are trailing characters, or if the number overflows or
    /// underflows to zero.
    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        if text.len() > MAX_TEXT_BYTES {
            return None;
        }
        let (is_negative, text) = match text {
            [b'-', rest @ ..] => (true, rest),
            [b'+', rest @ ..] => (false, rest),
            rest => (false, rest),
        };
        if text.eq_ignore_ascii_case(b"inf") || text.eq_ignore_ascii_case(b"infinity") {
            return Some(Self::Infinite { is_negative });
        }
        match text {
            [b'0', b'x' | b'X', digits @ ..] => parse_hexadecimal(digits, is_negative),
            digits => parse_decimal(digits, is_negative),
        }
    }

    /// Returns the sum, or `None` if it is infinite or NaN.
    pub(crate) fn checked_add(self, other: Self) -> Option<Self> {
        let (
            Self::Finite {
                is_negative: first_is_negative,
                bits: first,
                exponent: first_exponent,
            },
            Self::Finite {
                is_negative: second_is_negative,
                bits: second,
                exponent: second_exponent,
            },
        ) = (self, other)
        else {
            return None;
        };
        if first_exponent < second_exponent {
            return other.checked_add(self);
        }
        // Extra precision below the lowest bit. Bits that are shifted out beyond it matter only as a sticky bit.
        const GUARD_BITS: i32 = 62;
        let shift = (first_exponent - second_exponent) as u32;
        let large = i128::from(first) << GUARD_BITS;
        let unshifted = i128::from(second) << GUARD_BITS;
        let small = unshifted.checked_shr(shift).unwrap_or(0);
        let is_inexact = small.checked_shl(shift).unwrap_or(0) != unshifted;
        let sum = if first_is_negative == second_is_negative {
            large + small
        } else {
            large - small - i128::from(is_inexact)
        };
        let is_negative = first_is_negative != (sum < 0);
        let exponent = first_exponent - GUARD_BITS;
        let sum = round(is_negative, sum.unsigned_abs(), exponent, is_inexact);
        (!matches!(sum, Self::Infinite { .. })).then_some(sum)
    }

    /// Formats the number in decimal, rounded to 17 decimal places, without trailing zeros.
    pub(crate) fn format(self) -> String {
        let Self::Finite {
            is_negative,
            bits,
            exponent,
        } = self
        else {
            return "inf".to_owned();
        };
        let text = if exponent >= 0 {
            let mut integer = BigUint::from(bits);
            integer.shift_left(exponent as usize);
            integer.to_decimal()
        } else {
            format_fraction(bits, exponent.unsigned_abs())
        };
        if is_negative && text != "0" {
            format!("-{text}")
        } else {
            text
        }
    }
}

/// Formats `bits / 2^shift` in decimal.
fn format_fraction(bits: u64, shift: u32) -> String {
    const SCALE: u128 = 10u128.pow(DECIMALS as u32);
    let scaled = u128::from(bits) * SCALE;
    let mut quotient = scaled.checked_shr(shift).unwrap_or(0);
    // `scaled` is below 2^121, so with a shift of 128 or more it rounds to zero.
    if shift < 128 {
        let remainder = scaled - (quotient << shift);
        let half = 1 << (shift - 1);
        quotient += u128::from(remainder > half || remainder == half && quotient % 2 == 1);
    }
    let (integer, fraction) = (quotient / SCALE, quotient % SCALE);
    let text = format!("{integer}.{fraction:0DECIMALS$}");
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// Rounds `bits * 2^exponent` to the nearest number. `is_inexact` means that non-zero lower bits were discarded.
fn round(is_negative: bool, bits: u128, exponent: i32, is_inexact: bool) -> LongDouble {
    if bits == 0 {
        return LongDouble::ZERO;
    }
    let len = 128 - bits.leading_zeros() as i32;
    let target_exponent = (exponent + len - 64).max(MIN_EXPONENT);
    let shift = target_exponent - exponent;
    let (mut bits, mut exponent) = if shift <= 0 {
        (bits << -shift, target_exponent)
    } else if shift > 128 {
        (0, target_exponent)
    } else {
        let truncated = bits.checked_shr(shift as u32).unwrap_or(0);
        let remainder = bits - truncated.checked_shl(shift as u32).unwrap_or(0);
        let half = 1 << (shift - 1);
        let rounds_up = remainder > half || remainder == half && (is_inexact || truncated % 2 == 1);
        (truncated + u128::from(rounds_up), target_exponent)
    };
    if bits >> 64 != 0 {
        (bits, exponent) = (bits >> 1, exponent + 1);
    }
    if exponent > MAX_EXPONENT {
        return LongDouble::Infinite { is_negative };
    }
    LongDouble::Finite {
        is_negative,
        bits: bits as u64,
        exponent,
    }
}

/// Returns `number` unless it has overflowed to infinity or underflowed to zero.
fn within_limits(number: LongDouble) -> Option<LongDouble> {
    matches!(number, LongDouble::Finite { bits: 1.., .. }).then_some(number)
}

/// Removes the radix point, if any. Returns the digits and the number of fractional digits.
fn split_point(text: &[u8]) -> Option<(Vec<u8>, i64)> {
    let mut parts = text.splitn(2, |&byte| byte == b'.');
    let (integer, fraction) = (parts.next()?, parts.next().unwrap_or_default());
    let digits = [integer, fraction].concat();
    (!digits.is_empty()).then_some((digits, fraction.len() as i64))
}

fn split_exponent(text: &[u8], marker: u8) -> Option<(&[u8], i64)> {
    let is_marker = |byte: &u8| byte.eq_ignore_ascii_case(&marker);
    match text.iter().position(is_marker) {
        Some(at) => Some((&text[..at], read_exponent(&text[at + 1..])?)),
        None => Some((text, 0)),
    }
}

fn parse_decimal(text: &[u8], is_negative: bool) -> Option<LongDouble> {
    let (text, exponent) = split_exponent(text, b'e')?;
    let (digits, fraction_digits) = split_point(text)?;
    if !digits.iter().all(u8::is_ascii_digit) {
        return None;
    }
    let mut number = BigUint::from_decimal(digits.into_iter());
    if number.is_zero() {
        return Some(LongDouble::ZERO);
    }
    let exponent = exponent - fraction_digits;
    if exponent.abs() > MAX_DECIMAL_EXPONENT {
        return None;
    }
    // 10^n = 5^n * 2^n, and the powers of two go into the binary exponent.
    let (power, exponent) = (exponent.unsigned_abs() as usize, exponent as i32);
    if exponent >= 0 {
        number.multiply_by_pow5(power);
        let (bits, shift, is_inexact) = number.top_bits();
        let exponent = exponent + shift as i32;
        return within_limits(round(is_negative, bits, exponent, is_inexact));
    }
    let mut divisor = BigUint::from(1);
    divisor.multiply_by_pow5(power);
    let (bits, shift, is_inexact) = quotient(number, divisor);
    within_limits(round(is_negative, bits, exponent + shift, is_inexact))
}

/// Returns the 100 highest bits of a quotient, the exponent of its lowest bit, and whether there is a remainder.
fn quotient(mut number: BigUint, mut divisor: BigUint) -> (u128, i32, bool) {
    const BITS: i32 = 100;
    let len_difference = number.bits() as i32 - divisor.bits() as i32;
    if len_difference > 0 {
        divisor.shift_left(len_difference.unsigned_abs() as usize);
    } else {
        number.shift_left(len_difference.unsigned_abs() as usize);
    }
    let mut bits = 0;
    for _ in 0..BITS {
        bits <<= 1;
        if number >= divisor {
            number.subtract(&divisor);
            bits |= 1;
        }
        number.shift_left(1);
    }
    (bits, len_difference - BITS + 1, !number.is_zero())
}

fn parse_hexadecimal(text: &[u8], is_negative: bool) -> Option<LongDouble> {
    let (text, exponent) = split_exponent(text, b'p')?;
    let (digits, fraction_digits) = split_point(text)?;
    let mut number = BigUint::default();
    for digit in digits {
        number.multiply_and_add(16, char::from(digit).to_digit(16)?);
    }
    if number.is_zero() {
        return Some(LongDouble::ZERO);
    }
    let (bits, shift, is_inexact) = number.top_bits();
    let exponent = exponent - 4 * fraction_digits + shift as i64;
    let exponent = exponent.clamp(-1 << 24, 1 << 24) as i32;
    within_limits(round(is_negative, bits, exponent, is_inexact))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reformat(text: &str) -> Option<String> {
        LongDouble::parse(text.as_bytes()).map(LongDouble::format)
    }

    fn sum(a: &str, b: &str) -> Option<String> {
        let [a, b] = [a, b].map(|text| LongDouble::parse(text.as_bytes()).unwrap());
        a.checked_add(b).map(LongDouble::format)
    }

    // The expected values were printed by redis-server 7.0 on x86.
    #[test]
    fn parsing_and_formatting_match_redis() {
        for (text, expected) in [
            ("0", "0"),
            ("-0.0", "0"),
            ("3.0e3", "3000"),
            ("+.5", "0.5"),
            ("5.", "5"),
            ("0x1.8p1", "3"),
            ("1e-17", "0.00000000000000001"),
            ("1e-30", "0"),
            ("0.1", "0.1"),
            ("123456789.123456789", "123456789.12345678899873747"),
            ("18446744073709551615", "18446744073709551615"),
            ("18446744073709551617", "18446744073709551616"),
            ("1e25", "10000000000000000000000000"),
        ] {
            assert_eq!(reformat(text).as_deref(), Some(expected), "{text}");
        }
    }

    #[test]
    fn invalid_numbers_are_rejected() {
        for text in [
            "", ".", "-", "1e", "e5", " 1", "1 ", "0x", "nan", "1.2.3", "1e5000", "1e-5000", "abc",
            "--1",
        ] {
            assert_eq!(LongDouble::parse(text.as_bytes()), None, "{text:?}");
        }
        assert_eq!(LongDouble::parse(&[b'1'; MAX_TEXT_BYTES + 1]), None);
    }

    #[test]
    fn sums_are_rounded_once() {
        for (a, b, expected) in [
            ("10.5", "0.1", "10.6"),
            ("5000", "200", "5200"),
            ("0.1", "0.2", "0.3"),
            ("3", "-3", "0"),
            ("-1.5", "0.25", "-1.25"),
            ("18446744073709551615", "1", "18446744073709551616"),
            ("18446744073709551616", "-1", "18446744073709551615"),
            ("17179869184", "17179869184", "34359738368"),
        ] {
            assert_eq!(sum(a, b).as_deref(), Some(expected), "{a} + {b}");
        }
        assert_eq!(sum("inf", "1"), None);
        assert_eq!(sum("1.18e4932", "1.18e4932"), None);
    }
}
