//! Parses the first command or annotation in a buffer of AOF bytes, which may end at any point.

use std::ops::Range;

use super::number;
use ParseResult::{Incomplete, Invalid};

/// Maximum line length that Redis accepts, including the line ending.
const MAX_LINE_BYTES: usize = 1023;
/// Maximum length of an array or bulk string header, including CRLF.
const MAX_HEADER_BYTES: usize = 32;

/// The result of parsing the first item in a buffer.
pub(super) enum ParseResult {
    Command {
        len: usize,
    },
    Annotation {
        len: usize,
        text_len: usize,
    },
    /// The buffer must hold at least this many bytes to parse the item.
    Incomplete(u64),
    /// A syntax error, with its offset and message.
    Invalid(usize, &'static str),
}

/// Parses the first item in `bytes`. For a command, stores the byte ranges of its arguments in `args`.
pub(super) fn parse_item(bytes: &[u8], args: &mut Vec<Range<usize>>) -> ParseResult {
    match bytes.first() {
        None => Incomplete(1),
        Some(b'*') => parse_command(bytes, args),
        Some(b'#') => parse_annotation(bytes),
        Some(_) => Invalid(0, "expected a command ('*') or an annotation ('#')"),
    }
}

fn parse_annotation(bytes: &[u8]) -> ParseResult {
    let head = &bytes[..bytes.len().min(MAX_LINE_BYTES)];
    match head.iter().position(|&byte| byte == b'\n' || byte == 0) {
        Some(end) if bytes[end] == 0 => Invalid(end, "NUL byte in an annotation"),
        Some(end) => ParseResult::Annotation {
            len: end + 1,
            text_len: end - usize::from(bytes[end - 1] == b'\r'),
        },
        None if bytes.len() >= MAX_LINE_BYTES => Invalid(0, "annotation is too long"),
        None => Incomplete(bytes.len() as u64 + 1),
    }
}

fn parse_command(bytes: &[u8], args: &mut Vec<Range<usize>>) -> ParseResult {
    args.clear();
    let (count, mut at) = match parse_header(bytes, 0, b'*') {
        Ok(found) => found,
        Err(result) => return result,
    };
    if count == 0 {
        return Invalid(0, "empty command");
    }
    for index in 0..count {
        // Each remaining argument takes at least six bytes.
        let rest_bytes = || (count - index - 1).saturating_mul(6);
        let (length, start) = match parse_header(bytes, at, b'$') {
            Ok(found) => found,
            Err(Incomplete(needed)) => return Incomplete(needed.saturating_add(rest_bytes())),
            Err(result) => return result,
        };
        let Some(end) = usize::try_from(length)
            .ok()
            .and_then(|length| start.checked_add(length))
            .filter(|&end| end < bytes.len() - 1)
        else {
            let needed = (start as u64 + 2).saturating_add(length);
            return Incomplete(needed.saturating_add(rest_bytes()));
        };
        if bytes[end..end + 2] != *b"\r\n" {
            let error_offset = end + usize::from(bytes[end] == b'\r');
            return Invalid(error_offset, "expected CRLF after an argument");
        }
        args.push(start..end);
        at = end + 2;
    }
    ParseResult::Command { len: at }
}

/// Parses the array or bulk string header at `at`, which must start with `prefix`. Returns its number and its end offset.
fn parse_header(bytes: &[u8], at: usize, prefix: u8) -> Result<(u64, usize), ParseResult> {
    let Some(line) = bytes.get(at..).filter(|line| !line.is_empty()) else {
        return Err(Incomplete(at as u64 + 1));
    };
    if line[0] != prefix {
        return Err(Invalid(at, "expected an argument length ('$')"));
    }
    let head = &line[..line.len().min(MAX_HEADER_BYTES)];
    let is_digit = |byte: &&u8| byte.is_ascii_digit();
    let end = 1 + head[1..].iter().take_while(is_digit).count();
    match &head[end..] {
        [] | [b'\r'] if head.len() < MAX_HEADER_BYTES => Err(Incomplete((at + end) as u64 + 2)),
        [] | [b'\r'] => Err(Invalid(at, "invalid length")),
        [b'\r', b'\n', ..] => match number::parse(&line[1..end]) {
            Some(number) => Ok((number, at + end + 2)),
            None => Err(Invalid(at, "invalid length")),
        },
        [b'\r', ..] => Err(Invalid(at + end + 1, "expected CRLF after a length")),
        _ => Err(Invalid(at + end, "invalid length")),
    }
}

/// Locates the value of a `SET` that is truncated within its value. Returns the offset of the value's header and the
/// value's byte range. `args` are the arguments that [`parse_item`] has parsed so far.
pub(super) fn locate_set_value(bytes: &[u8], args: &[Range<usize>]) -> Option<(usize, Range<u64>)> {
    let [name, key] = args else { return None };
    let (len, start) = parse_header(bytes, key.end + 2, b'$').ok()?;
    let value = start as u64..len.checked_add(start as u64)?;
    let is_set = bytes[name.clone()].eq_ignore_ascii_case(b"set");
    is_set.then_some((key.end + 2, value))
}
