//! Floating-point numbers as Redis uses them: x86's long double, with 64 bits and an exponent of 15.
//!
//! Every replica has to get the same sum, whatever its processor and its C library. So parsing, adding and formatting
//! are done here, in integers, and rounded as that type is: to the nearest, and to even in a tie.

use super::natural::Natural;
use crate::double::read_exponent;

/// The exponent of the lowest bit of the smallest numbers.
const EXPONENT_MIN: i32 = -16_445;
/// The exponent of the lowest bit of the largest numbers.
const EXPONENT_MAX: i32 = 16_320;
/// Decimal exponents beyond this give infinity or zero, whatever the digits.
const DECIMAL_EXPONENT_MAX: i64 = 20_000;
/// The longest text that Redis accepts as a number.
const TEXT_BYTES_MAX: usize = 5 * 1024 - 1;
/// Digits after the point that are written.
const DECIMALS: usize = 17;

/// A number; there is only one zero.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Extended {
    Infinite {
        is_negative: bool,
    },
    /// `bits` times two to the `exponent`. The highest bit is set, unless the exponent is the least.
    Finite {
        is_negative: bool,
        bits: u64,
        exponent: i32,
    },
}

impl Extended {
    pub(super) const ZERO: Self = Self::Finite {
        is_negative: false,
        bits: 0,
        exponent: EXPONENT_MIN,
    };

    /// The number nearest to a text, as C's `strtold` reads it, if it uses all of the text. `None` also if the number
    /// is too large, or so small that it rounds to zero.
    pub(super) fn parse(text: &[u8]) -> Option<Self> {
        if text.len() > TEXT_BYTES_MAX {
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
            [b'0', b'x' | b'X', digits @ ..] => read_hexadecimal(digits, is_negative),
            digits => read_decimal(digits, is_negative),
        }
    }

    /// The sum; `None` if it is infinite, or not a number.
    pub(super) fn plus(self, other: Self) -> Option<Self> {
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
            return other.plus(self);
        }
        // Room below the lowest bit: of the bits that are shifted out of it, only their presence matters.
        const ROOM: i32 = 62;
        let apart = (first_exponent - second_exponent) as u32;
        let large = i128::from(first) << ROOM;
        let whole = i128::from(second) << ROOM;
        let small = whole.checked_shr(apart).unwrap_or(0);
        let is_cut = small.checked_shl(apart).unwrap_or(0) != whole;
        let sum = if first_is_negative == second_is_negative {
            large + small
        } else {
            large - small - i128::from(is_cut)
        };
        let is_negative = first_is_negative != (sum < 0);
        let sum = rounded(
            is_negative,
            sum.unsigned_abs(),
            first_exponent - ROOM,
            is_cut,
        );
        (!matches!(sum, Self::Infinite { .. })).then_some(sum)
    }

    /// The number in decimal, rounded to 17 digits after the point, without trailing zeros.
    pub(super) fn format(self) -> String {
        let Self::Finite {
            is_negative,
            bits,
            exponent,
        } = self
        else {
            return "inf".to_owned();
        };
        let text = if exponent >= 0 {
            let mut whole = Natural::from(bits);
            whole.shift_left(exponent as usize);
            whole.to_decimal()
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

/// `bits` divided by two to the `halvings`.
fn format_fraction(bits: u64, halvings: u32) -> String {
    const SCALE: u128 = 10u128.pow(DECIMALS as u32);
    let scaled = u128::from(bits) * SCALE;
    let mut quotient = scaled.checked_shr(halvings).unwrap_or(0);
    // Below 2^121, so that half of anything greater is more than all of it.
    if halvings < 128 {
        let rest = scaled - (quotient << halvings);
        let half = 1 << (halvings - 1);
        quotient += u128::from(rest > half || rest == half && quotient % 2 == 1);
    }
    let (whole, fraction) = (quotient / SCALE, quotient % SCALE);
    let text = format!("{whole}.{fraction:0DECIMALS$}");
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// The number nearest to `bits`, or slightly more if `is_cut`, times two to the `exponent`.
fn rounded(is_negative: bool, bits: u128, exponent: i32, is_cut: bool) -> Extended {
    if bits == 0 {
        return Extended::ZERO;
    }
    let len = 128 - bits.leading_zeros() as i32;
    let wanted = (exponent + len - 64).max(EXPONENT_MIN);
    let shift = wanted - exponent;
    let (mut bits, mut exponent) = if shift <= 0 {
        (bits << -shift, wanted)
    } else if shift > 128 {
        (0, wanted)
    } else {
        let kept = bits.checked_shr(shift as u32).unwrap_or(0);
        let rest = bits - kept.checked_shl(shift as u32).unwrap_or(0);
        let half = 1 << (shift - 1);
        let is_up = rest > half || rest == half && (is_cut || kept % 2 == 1);
        (kept + u128::from(is_up), wanted)
    };
    if bits >> 64 != 0 {
        (bits, exponent) = (bits >> 1, exponent + 1);
    }
    if exponent > EXPONENT_MAX {
        return Extended::Infinite { is_negative };
    }
    Extended::Finite {
        is_negative,
        bits: bits as u64,
        exponent,
    }
}

/// A parsed number, unless it is infinite or zero.
fn within_limits(number: Extended) -> Option<Extended> {
    matches!(number, Extended::Finite { bits: 1.., .. }).then_some(number)
}

/// Digits with or without a point: the digits alone, and how many were after the point.
fn split_point(text: &[u8]) -> Option<(Vec<u8>, i64)> {
    let mut parts = text.splitn(2, |&byte| byte == b'.');
    let (whole, fraction) = (parts.next()?, parts.next().unwrap_or_default());
    let digits = [whole, fraction].concat();
    (!digits.is_empty()).then_some((digits, fraction.len() as i64))
}

fn split_exponent(text: &[u8], mark: u8) -> Option<(&[u8], i64)> {
    match text
        .iter()
        .position(|byte| byte.eq_ignore_ascii_case(&mark))
    {
        Some(at) => Some((&text[..at], read_exponent(&text[at + 1..])?)),
        None => Some((text, 0)),
    }
}

fn read_decimal(text: &[u8], is_negative: bool) -> Option<Extended> {
    let (text, exponent) = split_exponent(text, b'e')?;
    let (digits, behind_point) = split_point(text)?;
    if !digits.iter().all(u8::is_ascii_digit) {
        return None;
    }
    let mut number = Natural::from_decimal(digits.into_iter());
    if number.is_zero() {
        return Some(Extended::ZERO);
    }
    let exponent = exponent - behind_point;
    if exponent.abs() > DECIMAL_EXPONENT_MAX {
        return None;
    }
    // Ten is five times two: the twos go into the exponent.
    let (power, exponent) = (exponent.unsigned_abs() as usize, exponent as i32);
    if exponent >= 0 {
        number.multiply_by_five_to(power);
        let (bits, below, is_cut) = number.highest();
        return within_limits(rounded(is_negative, bits, exponent + below as i32, is_cut));
    }
    let mut divisor = Natural::from(1);
    divisor.multiply_by_five_to(power);
    let (bits, below, is_cut) = quotient(number, divisor);
    within_limits(rounded(is_negative, bits, exponent + below, is_cut))
}

/// The 100 highest bits of a quotient, the exponent of the lowest one, and whether there is a remainder.
fn quotient(mut number: Natural, mut divisor: Natural) -> (u128, i32, bool) {
    const BITS: i32 = 100;
    let longer = number.bits() as i32 - divisor.bits() as i32;
    if longer > 0 {
        divisor.shift_left(longer.unsigned_abs() as usize);
    } else {
        number.shift_left(longer.unsigned_abs() as usize);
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
    (bits, longer - BITS + 1, !number.is_zero())
}

fn read_hexadecimal(text: &[u8], is_negative: bool) -> Option<Extended> {
    let (text, exponent) = split_exponent(text, b'p')?;
    let (digits, behind_point) = split_point(text)?;
    let mut number = Natural::default();
    for digit in digits {
        number.multiply_and_add(16, char::from(digit).to_digit(16)?);
    }
    if number.is_zero() {
        return Some(Extended::ZERO);
    }
    let (bits, below, is_cut) = number.highest();
    let exponent = exponent - 4 * behind_point + below as i64;
    let exponent = exponent.clamp(-1 << 24, 1 << 24) as i32;
    within_limits(rounded(is_negative, bits, exponent, is_cut))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(text: &str) -> Option<String> {
        Extended::parse(text.as_bytes()).map(Extended::format)
    }

    fn sum(one: &str, other: &str) -> Option<String> {
        let [one, other] = [one, other].map(|text| Extended::parse(text.as_bytes()).unwrap());
        one.plus(other).map(Extended::format)
    }

    // The expected values were printed by redis-server 7.0 on x86.
    #[test]
    fn texts_are_read_and_written_as_redis_does() {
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
            assert_eq!(shown(text).as_deref(), Some(expected), "{text}");
        }
    }

    #[test]
    fn what_is_no_number_is_refused() {
        for text in [
            "", ".", "-", "1e", "e5", " 1", "1 ", "0x", "nan", "1.2.3", "1e5000", "1e-5000", "abc",
            "--1",
        ] {
            assert_eq!(Extended::parse(text.as_bytes()), None, "{text:?}");
        }
        assert_eq!(Extended::parse(&[b'1'; TEXT_BYTES_MAX + 1]), None);
    }

    #[test]
    fn sums_are_rounded_once() {
        for (one, other, expected) in [
            ("10.5", "0.1", "10.6"),
            ("5000", "200", "5200"),
            ("0.1", "0.2", "0.3"),
            ("3", "-3", "0"),
            ("-1.5", "0.25", "-1.25"),
            ("18446744073709551615", "1", "18446744073709551616"),
            ("18446744073709551616", "-1", "18446744073709551615"),
            ("17179869184", "17179869184", "34359738368"),
        ] {
            assert_eq!(
                sum(one, other).as_deref(),
                Some(expected),
                "{one} + {other}"
            );
        }
        assert_eq!(sum("inf", "1"), None);
        assert_eq!(sum("1.18e4932", "1.18e4932"), None);
    }
}
