//! Requests as people type them: a line of words, with quotes where a word has blanks in it.

use bytes::BytesMut;

use super::request::Span;

/// Splits a typed line into words, undoing quotes and escapes as Redis does. False if a quote is not closed
/// or something other than a blank follows it.
pub(super) fn split_words(line: &[u8], copies: &mut BytesMut, spans: &mut Vec<Span>) -> bool {
    let mut rest = line;
    loop {
        rest = rest.trim_ascii_start();
        if rest.is_empty() {
            return true;
        }
        let start = copies.len();
        loop {
            rest = match rest {
                [] => break,
                [blank, ..] if blank.is_ascii_whitespace() => break,
                [b'"', quoted @ ..] => match double_quoted(quoted, copies) {
                    Some(rest) => rest,
                    None => return false,
                },
                [b'\'', quoted @ ..] => match single_quoted(quoted, copies) {
                    Some(rest) => rest,
                    None => return false,
                },
                [byte, rest @ ..] => {
                    copies.extend_from_slice(&[*byte]);
                    rest
                }
            };
        }
        spans.push(Span {
            start,
            end: copies.len(),
            copied: true,
        });
    }
}

fn double_quoted<'a>(mut rest: &'a [u8], copies: &mut BytesMut) -> Option<&'a [u8]> {
    loop {
        let (byte, after) = match rest {
            [] => return None,
            [b'"', after @ ..] => return closed(after),
            [b'\\', b'x', high, low, after @ ..]
                if high.is_ascii_hexdigit() && low.is_ascii_hexdigit() =>
            {
                (hex(*high) << 4 | hex(*low), after)
            }
            [b'\\', escaped, after @ ..] => {
                let byte = match escaped {
                    b'n' => b'\n',
                    b'r' => b'\r',
                    b't' => b'\t',
                    b'b' => 0x08,
                    b'a' => 0x07,
                    other => *other,
                };
                (byte, after)
            }
            [byte, after @ ..] => (*byte, after),
        };
        copies.extend_from_slice(&[byte]);
        rest = after;
    }
}

fn single_quoted<'a>(mut rest: &'a [u8], copies: &mut BytesMut) -> Option<&'a [u8]> {
    loop {
        let (byte, after) = match rest {
            [] => return None,
            [b'\'', after @ ..] => return closed(after),
            [b'\\', b'\'', after @ ..] => (b'\'', after),
            [byte, after @ ..] => (*byte, after),
        };
        copies.extend_from_slice(&[byte]);
        rest = after;
    }
}

/// Behind a closing quote a blank or the end must follow.
fn closed(rest: &[u8]) -> Option<&[u8]> {
    match rest {
        [] => Some(rest),
        [next, ..] => next.is_ascii_whitespace().then_some(rest),
    }
}

fn hex(digit: u8) -> u8 {
    match digit {
        b'0'..=b'9' => digit - b'0',
        b'a'..=b'f' => digit - b'a' + 10,
        _ => digit.wrapping_sub(b'A').wrapping_add(10),
    }
}
