//! Redis-compatible parsing and formatting of doubles, without the platform's C library.
//!
//! No parser here returns NaN.

mod grisu;

use bytes::Bytes;

const MAX_TEXT_BYTES: usize = 25;
/// Integers up to this magnitude are formatted without an exponent.
const MAX_PLAIN_INTEGER: f64 = (1u64 << 62) as f64;
/// The exponent of the lowest bit of a subnormal double.
const MIN_EXPONENT: i64 = -1074;

/// Parses a score or a coordinate. Also returns `None` on overflow, or on underflow to zero.
pub fn parse(text: &[u8]) -> Option<f64> {
    let (number, is_rounded) = read(text)?;
    let is_out_of_range = is_rounded && (number == 0.0 || number.is_infinite());
    (!is_out_of_range).then_some(number)
}

/// Parses a range bound, which may be empty, have leading whitespace, end at a NUL byte, and round to zero or infinity.
pub fn parse_lenient(text: &[u8]) -> Option<f64> {
    read_c_string(text).map(|(number, _)| number)
}

/// Parses a SORT key for log entries from before semantics 4. Like [`parse_lenient`], but the value must be in the range of
/// normal doubles.
pub fn parse_sort_key(text: &[u8]) -> Option<f64> {
    let (number, is_rounded) = read_c_string(text)?;
    (!is_rounded || number.is_normal()).then_some(number)
}

fn read_c_string(text: &[u8]) -> Option<(f64, bool)> {
    let text = text.split(|&byte| byte == 0).next()?;
    if text.is_empty() {
        return Some((0.0, false));
    }
    let is_space = |byte: &u8| matches!(byte, b' ' | b'\t'..=b'\r');
    read(&text[text.iter().position(|byte| !is_space(byte))?..])
}

/// Returns the nearest double, and whether it may have been rounded (the text is neither zero nor infinity).
fn read(text: &[u8]) -> Option<(f64, bool)> {
    let (is_negative, text) = split_sign(text);
    let (magnitude, is_rounded) = match text {
        [b'0', b'x' | b'X', digits @ ..] => read_hexadecimal(digits)?,
        [b'0'..=b'9' | b'.' | b'i' | b'I', ..] => {
            let mut digits = text.iter().take_while(|byte| !byte.is_ascii_alphabetic());
            let is_rounded = digits.any(|digit| matches!(digit, b'1'..=b'9'));
            (str::from_utf8(text).ok()?.parse().ok()?, is_rounded)
        }
        _ => return None,
    };
    Some((if is_negative { -magnitude } else { magnitude }, is_rounded))
}

fn split_sign(text: &[u8]) -> (bool, &[u8]) {
    match text {
        [b'-', rest @ ..] => (true, rest),
        [b'+', rest @ ..] | rest => (false, rest),
    }
}

/// Parses a decimal exponent, saturating at ±2^32.
pub(crate) fn read_exponent(text: &[u8]) -> Option<i64> {
    let (is_negative, digits) = split_sign(text);
    if digits.is_empty() || !digits.iter().all(u8::is_ascii_digit) {
        return None;
    }
    let magnitude = digits.iter().fold(0i64, |magnitude, digit| {
        (magnitude * 10 + i64::from(digit - b'0')).min(1 << 32)
    });
    Some(if is_negative { -magnitude } else { magnitude })
}

fn read_hexadecimal(text: &[u8]) -> Option<(f64, bool)> {
    let mut parts = text.splitn(2, |byte| byte.eq_ignore_ascii_case(&b'p'));
    let mut halves = parts.next()?.splitn(2, |&byte| byte == b'.');
    let (whole, fraction) = (halves.next()?, halves.next().unwrap_or_default());
    if whole.is_empty() && fraction.is_empty() {
        return None;
    }
    let mut exponent = parts.next().map_or(Some(0), read_exponent)? - 4 * fraction.len() as i64;
    let mut bits = 0u64;
    for &digit in whole.iter().chain(fraction) {
        let digit = u64::from(char::from(digit).to_digit(16)?);
        if bits >> 60 == 0 {
            bits = bits << 4 | digit;
        } else {
            // Digits beyond the precision only break a tie.
            bits |= u64::from(digit != 0);
            exponent += 4;
        }
    }
    Some((nearest(bits, exponent), bits != 0))
}

/// The double nearest to `bits` × 2^`exponent`, with ties rounded to even.
fn nearest(bits: u64, exponent: i64) -> f64 {
    if bits == 0 {
        return 0.0;
    }
    let len = i64::from(u64::BITS - bits.leading_zeros());
    let lowest = (exponent + len - i64::from(f64::MANTISSA_DIGITS)).max(MIN_EXPONENT);
    let (bits, shift) = (u128::from(bits), (lowest - exponent).min(127));
    let mantissa = match shift {
        ..=0 => bits << -shift,
        _ => (bits + (1 << (shift - 1)) - 1 + (bits >> shift & 1)) >> shift,
    };
    // The leading bit of a normal number carries into the exponent's field.
    let encoded = (((lowest - MIN_EXPONENT) as u128) << (f64::MANTISSA_DIGITS - 1)) + mantissa;
    f64::from_bits(encoded.min(f64::INFINITY.to_bits().into()) as u64)
}

/// Formats a number like [`format()`], into a new buffer.
pub fn text(number: f64) -> Bytes {
    if let Some(integer) = as_integer(number) {
        return Bytes::copy_from_slice(itoa::Buffer::new().format(integer).as_bytes());
    }
    let mut text = Vec::with_capacity(MAX_TEXT_BYTES);
    format(&mut text, number);
    text.into()
}

/// Appends a number with as few digits as an exact round trip needs.
pub fn format(out: &mut Vec<u8>, number: f64) {
    match as_integer(number) {
        Some(integer) => out.extend_from_slice(itoa::Buffer::new().format(integer).as_bytes()),
        None if number.is_nan() => out.extend_from_slice(b"nan"),
        None => {
            out.extend(number.is_sign_negative().then_some(b'-'));
            match number.abs() {
                0.0 => out.push(b'0'),
                f64::INFINITY => out.extend_from_slice(b"inf"),
                magnitude => format_decimal(out, grisu::decimal(magnitude)),
            }
        }
    }
}

/// Appends `digits` × 10^`power`, in exponent notation where Redis uses it.
fn format_decimal(out: &mut Vec<u8>, (digits, power): (u64, i32)) {
    let start = out.len();
    out.extend_from_slice(itoa::Buffer::new().format(digits).as_bytes());
    let len = out.len() - start;
    let (exponent, places) = (power + len as i32 - 1, power.unsigned_abs() as usize);
    if (0..8).contains(&power) {
        out.resize(out.len() + places, b'0');
    } else if (-6..0).contains(&power) || exponent.abs() < 4 {
        let zeros = std::iter::repeat_n(b'0', (places + 1).saturating_sub(len));
        out.splice(start..start, zeros);
        out.insert(out.len() - places, b'.');
    } else {
        if len > 1 {
            out.insert(start + 1, b'.');
        }
        out.extend_from_slice(if exponent < 0 { b"e" } else { b"e+" });
        out.extend_from_slice(itoa::Buffer::new().format(exponent).as_bytes());
    }
}

/// Returns the integer that formats identically, if any. Negative zero has none.
fn as_integer(number: f64) -> Option<i64> {
    let integer = number as i64;
    let is_exact = (integer as f64).to_bits() == number.to_bits();
    (is_exact && number.abs() <= MAX_PLAIN_INTEGER).then_some(integer)
}

/// Formats a number with `digits` significant digits, like C's `%g`.
pub fn with_digits(number: f64, digits: u8) -> String {
    let mut text = format!("{number:.*e}", usize::from(digits.max(1) - 1));
    let Some(e_index) = text.rfind('e') else {
        return text;
    };
    let exponent: i32 = text[e_index + 1..].parse().unwrap_or(0);
    text.truncate(e_index);
    if digits <= 1 {
        text.push('.');
    }
    let is_plain = (-4..digits.into()).contains(&exponent);
    if is_plain {
        let first = usize::from(number.is_sign_negative());
        let places = exponent.unsigned_abs() as usize;
        text.remove(first + 1);
        match exponent {
            0.. => text.insert(first + 1 + places, '.'),
            _ => text.insert_str(first, &"0.000"[..=places]),
        }
    }
    text.truncate(text.trim_end_matches('0').trim_end_matches('.').len());
    if is_plain {
        text
    } else {
        format!("{text}e{exponent:+03}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use trilith_store::random::Random;

    #[test]
    fn with_digits_matches_c_printf() {
        for (number, expected) in [
            (0.0, "0"),
            (-0.0, "-0"),
            (-17.0, "-17"),
            (100.5, "100.5"),
            (0.1, "0.10000000000000001"),
            (-0.0001, "-0.0001"),
            (0.00001, "1.0000000000000001e-05"),
            (1e16, "10000000000000000"),
            (1e17, "1e+17"),
            (1e15 + 0.25, "1000000000000000.2"),
            (1e15 + 0.75, "1000000000000000.8"),
            (1e-320, "9.9998886718268301e-321"),
            (f64::MAX, "1.7976931348623157e+308"),
            (f64::NEG_INFINITY, "-inf"),
        ] {
            assert_eq!(with_digits(number, 17), expected);
        }
    }

    #[test]
    fn formatting_matches_redis() {
        let texts = "0 -0 -inf 19.99 -0.1 100000000000000000 4611686018427387904 9223372036854776000 1e+19
            99999999999999990000000 0.000001 1e-7 0.00123456789 1.23456789e-4 1.23456123456789e+5 5e-324";
        for expected in texts.split_whitespace() {
            assert_eq!(text(expected.parse().unwrap()), expected);
        }
    }

    #[test]
    fn every_number_round_trips_through_text() {
        let mut random = Random::new(1);
        for _ in 0..5_000 {
            let ordinary = random.below(1 << 40) as f64 / (1 + random.below(1 << 30)) as f64;
            for number in [f64::from_bits(random.next()), ordinary] {
                let mut text = Vec::new();
                format(&mut text, number);
                assert_eq!(parse(&text), Some(number).filter(|number| !number.is_nan()));
            }
        }
    }

    #[test]
    fn hexadecimal_numbers_are_rounded_to_even() {
        for (text, expected) in [
            ("0x1.8p1", Some(3.0)),
            ("-0X.8", Some(-0.5)),
            ("0x0p99999999999999999999", Some(0.0)),
            ("0x1.00000000000008", Some(1.0)),
            ("0x1.000000000000080000001", Some(1.0 + f64::EPSILON)),
            ("0x1.8p-1074", Some(f64::from_bits(2))),
            ("0x1.fffffffffffffp1023", Some(f64::MAX)),
            ("0x1.fffffffffffff8p1023", None),
            ("0x1p-1075", None),
            ("0x1p-99999999999999999999", None),
        ] {
            assert_eq!(parse(text.as_bytes()), expected, "{text}");
        }
    }

    #[test]
    fn the_parsers_differ_in_whitespace_and_range() {
        let parse_all =
            |text: &str| [parse, parse_lenient, parse_sort_key].map(|parse| parse(text.as_bytes()));
        assert_eq!(parse_all("+Infinity"), [Some(f64::INFINITY); 3]);
        assert_eq!(parse_all("0e5"), [Some(0.0); 3]);
        assert_eq!(parse_all(""), [None, Some(0.0), Some(0.0)]);
        assert_eq!(parse_all(" 1\0x"), [None, Some(1.0), Some(1.0)]);
        assert_eq!(parse_all("1e999"), [None, Some(f64::INFINITY), None]);
        assert_eq!(parse_all("1e-999"), [None, Some(0.0), None]);
        assert_eq!(parse_all("1e-320"), [Some(1e-320), Some(1e-320), None]);
        for text in ["nan", " ", "1 ", "--1", ".", "1e", "0x", "0x1p", "in"] {
            assert_eq!(parse_all(text), [None; 3], "{text}");
        }
    }
}
