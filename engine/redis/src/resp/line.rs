//! Scanning of CRLF-terminated lines.

/// The maximum number of digits that [`parse_short_header`] accepts. An argument count of this size is always within the
/// limit.
const MAX_SHORT_DIGITS: usize = 6;

/// Parses a complete line at `at` that consists of `marker` and a few digits. Returns the number and the offset after the
/// line.
#[inline]
pub(super) fn parse_short_header(input: &[u8], at: usize, marker: u8) -> Option<(usize, usize)> {
    let mut rest = input.get(at..)?.strip_prefix(&[marker])?;
    let mut number = 0;
    for digits in 0..=MAX_SHORT_DIGITS {
        match rest {
            [b'\r', b'\n', ..] if digits > 0 => return Some((number, at + digits + 3)),
            // A leading zero is an error.
            [digit @ b'0'..=b'9', more @ ..] if digits == 0 || number > 0 => {
                number = number * 10 + usize::from(digit - b'0');
                rest = more;
            }
            _ => break,
        }
    }
    None
}

/// Returns the offset of the CR that ends the line starting at `at`, once the following LF has arrived too. `scanned`
/// records the search progress, so that a line that arrives byte by byte is not rescanned.
pub(super) fn line_end(input: &[u8], at: usize, scanned: &mut usize) -> Option<usize> {
    let from = (*scanned).max(at);
    match input[from..].iter().position(|&byte| byte == b'\r') {
        Some(offset) => {
            let end = from + offset;
            *scanned = end;
            (end + 1 < input.len()).then_some(end)
        }
        None => {
            *scanned = input.len();
            None
        }
    }
}
