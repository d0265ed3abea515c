//! Strict integer parsing and formatting as in Redis, so that each number has exactly one representation.

mod bignum;
pub(crate) mod long_double;

/// Parses an integer in canonical form: no whitespace, plus sign, leading zeros or `-0`.
pub fn parse_integer(text: &[u8]) -> Option<i64> {
    let (negative, digits) = match text {
        [b'-', digits @ ..] => (true, digits),
        digits => (false, digits),
    };
    match digits {
        [b'0'] if !negative => return Some(0),
        [b'1'..=b'9', ..] if digits.len() <= 19 => {}
        _ => return None,
    }
    // Nineteen digits fit into 64 bits.
    let mut magnitude = 0u64;
    for &digit in digits {
        if !digit.is_ascii_digit() {
            return None;
        }
        magnitude = magnitude * 10 + u64::from(digit - b'0');
    }
    if negative {
        0i64.checked_sub_unsigned(magnitude)
    } else {
        i64::try_from(magnitude).ok()
    }
}

/// Appends `number` in decimal.
pub fn format_integer(out: &mut Vec<u8>, number: i64) {
    out.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_round_trip() {
        let large = [1_234_567_890_123, i64::MAX, i64::MIN, i64::MAX - 1];
        for number in [0, 1, -1, 9, 10, -10].into_iter().chain(large) {
            let mut text = Vec::new();
            format_integer(&mut text, number);
            assert_eq!(parse_integer(&text), Some(number));
        }
    }

    #[test]
    fn non_canonical_integers_are_rejected() {
        let malformed = [
            "", "-", "+1", "01", "-0", "-01", " 1", "1 ", "1.0", "0x1", "a", "00", "1a",
        ];
        let out_of_range = [
            "9223372036854775808",
            "-9223372036854775809",
            "99999999999999999999",
        ];
        for text in malformed.into_iter().chain(out_of_range) {
            assert_eq!(parse_integer(text.as_bytes()), None, "{text:?}");
        }
    }
}
