//! Parses the first command or annotation in some bytes of an append-only file, which may end anywhere.

use std::ops::Range;

use super::number;

/// The longest line, its end included: Redis reads no longer one.
const LINE_BYTES_MAX: usize = 1023;
/// The most bytes of a number's line, its end included.
const COUNT_BYTES_MAX: usize = 32;

/// What the front of a window holds.
pub(super) enum Front {
    Command {
        bytes: usize,
    },
    Line {
        bytes: usize,
        text: usize,
    },
    /// So many bytes are needed to decide.
    Needs(u64),
    /// They are invalid, from this one on.
    Wrong(usize, &'static str),
}

/// Parses the front of `bytes`; of a command it stores where the words lie.
pub(super) fn front(bytes: &[u8], words: &mut Vec<Range<usize>>) -> Front {
    match bytes.first() {
        None => Front::Needs(1),
        Some(b'*') => command(bytes, words),
        Some(b'#') => line(bytes),
        Some(_) => Front::Wrong(0, "expected a command ('*') or an annotation ('#')"),
    }
}

fn line(bytes: &[u8]) -> Front {
    let looked_at = &bytes[..bytes.len().min(LINE_BYTES_MAX)];
    let end = looked_at
        .iter()
        .position(|&byte| byte == b'\n' || byte == 0);
    match end {
        Some(end) if bytes[end] == 0 => Front::Wrong(end, "NUL byte in an annotation"),
        Some(end) => Front::Line {
            bytes: end + 1,
            text: end - usize::from(bytes[end - 1] == b'\r'),
        },
        None if bytes.len() >= LINE_BYTES_MAX => Front::Wrong(0, "annotation is too long"),
        None => Front::Needs(bytes.len() as u64 + 1),
    }
}

fn command(bytes: &[u8], words: &mut Vec<Range<usize>>) -> Front {
    words.clear();
    let (count, mut at) = match count(bytes, 0, b'*') {
        Ok(found) => found,
        Err(front) => return front,
    };
    if count == 0 {
        return Front::Wrong(0, "empty command");
    }
    for done in 0..count {
        let (length, start) = match self::count(bytes, at, b'$') {
            Ok(found) => found,
            // Each word that is to come takes six bytes at least.
            Err(Front::Needs(needed)) => {
                return Front::Needs(needed.saturating_add((count - done - 1).saturating_mul(6)));
            }
            Err(front) => return front,
        };
        let Some(end) = usize::try_from(length)
            .ok()
            .and_then(|length| start.checked_add(length))
            .filter(|&end| end < bytes.len() - 1)
        else {
            let rest = (count - done - 1).saturating_mul(6);
            let needed = (start as u64 + 2).saturating_add(length);
            return Front::Needs(needed.saturating_add(rest));
        };
        if bytes[end..end + 2] != *b"\r\n" {
            let wrong = end + usize::from(bytes[end] == b'\r');
            return Front::Wrong(wrong, "expected CRLF after an argument");
        }
        words.push(start..end);
        at = end + 2;
    }
    Front::Command { bytes: at }
}

/// The number behind `mark`, which stands at `at`, and where its line ends.
fn count(bytes: &[u8], at: usize, mark: u8) -> Result<(u64, usize), Front> {
    let Some(line) = bytes.get(at..).filter(|line| !line.is_empty()) else {
        return Err(Front::Needs(at as u64 + 1));
    };
    if line[0] != mark {
        return Err(Front::Wrong(at, "expected an argument length ('$')"));
    }
    let looked_at = &line[..line.len().min(COUNT_BYTES_MAX)];
    let is_digit = |byte: &&u8| byte.is_ascii_digit();
    let end = 1 + looked_at[1..].iter().take_while(is_digit).count();
    match &looked_at[end..] {
        [] | [b'\r'] if looked_at.len() < COUNT_BYTES_MAX => {
            Err(Front::Needs((at + end) as u64 + 2))
        }
        [] | [b'\r'] => Err(Front::Wrong(at, "invalid length")),
        [b'\r', b'\n', ..] => match number::parse(&line[1..end]) {
            Some(number) => Ok((number, at + end + 2)),
            None => Err(Front::Wrong(at, "invalid length")),
        },
        [b'\r', ..] => Err(Front::Wrong(at + end + 1, "expected CRLF after a length")),
        _ => Err(Front::Wrong(at + end, "invalid length")),
    }
}

/// Where the line with the value's length begins, and where the value lies, if `bytes` begin with a SET and end before
/// its value does. `words` are those that [`front`] has found.
pub(super) fn value_of_set(bytes: &[u8], words: &[Range<usize>]) -> Option<(usize, Range<u64>)> {
    let [name, key] = words else { return None };
    let (len, start) = count(bytes, key.end + 2, b'$').ok()?;
    let value = start as u64..len.checked_add(start as u64)?;
    bytes[name.clone()]
        .eq_ignore_ascii_case(b"set")
        .then_some((key.end + 2, value))
}
