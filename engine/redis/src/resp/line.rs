//! Finding where lines end.

/// The most digits of a head that [`short_head`] reads. So many words are always allowed in a request.
const SHORT_DIGITS: usize = 6;

/// The number in a whole line at `at` that is `mark` and a few digits, and the position behind the line.
#[inline]
pub(super) fn short_head(input: &[u8], at: usize, mark: u8) -> Option<(usize, usize)> {
    let mut rest = input.get(at..)?.strip_prefix(&[mark])?;
    let mut number = 0;
    for digits in 0..=SHORT_DIGITS {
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

/// Where the line that begins at `at` ends: the position of its carriage return, once the line feed
/// behind it has arrived too. `seen` remembers how far was looked, so that a line that arrives byte by
/// byte is not searched from its beginning each time.
pub(super) fn line_end(input: &[u8], at: usize, seen: &mut usize) -> Option<usize> {
    let from = (*seen).max(at);
    match input[from..].iter().position(|&byte| byte == b'\r') {
        Some(offset) => {
            let end = from + offset;
            *seen = end;
            (end + 1 < input.len()).then_some(end)
        }
        None => {
            *seen = input.len();
            None
        }
    }
}
