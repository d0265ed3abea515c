//! Allocation-free formatting and strict parsing of decimal numbers.

/// The number of digits in `u64::MAX`.
pub(super) const MAX_DIGITS: usize = 20;

/// Formats `number` at the end of `buffer`, and returns the digits.
pub(super) fn format(mut number: u64, buffer: &mut [u8; MAX_DIGITS]) -> &[u8] {
    let mut at = MAX_DIGITS;
    loop {
        at -= 1;
        buffer[at] = b'0' + (number % 10) as u8;
        number /= 10;
        if number == 0 {
            return &buffer[at..];
        }
    }
}

/// Parses ASCII digits. Returns `None` for empty input, any other character, or overflow.
pub(super) fn parse(digits: &[u8]) -> Option<u64> {
    if digits.is_empty() {
        return None;
    }
    digits.iter().try_fold(0u64, |number, byte| {
        let digit = byte.wrapping_sub(b'0');
        let number = number.checked_mul(10)?.checked_add(digit.into())?;
        (digit < 10).then_some(number)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_round_trip() {
        for number in [0, 7, 10, 99, 100, 1_700_000_000, u64::MAX - 1, u64::MAX] {
            let mut buffer = [0; MAX_DIGITS];
            let digits = format(number, &mut buffer);
            assert_eq!(digits, number.to_string().as_bytes());
            assert_eq!(parse(digits), Some(number));
        }
        for text in ["", "-1", "+1", " 1", "1 ", "18446744073709551616", "a"] {
            assert_eq!(parse(text.as_bytes()), None, "{text:?}");
        }
    }
}
