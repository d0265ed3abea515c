//! Inline requests: one line of whitespace-separated arguments, optionally quoted.

use bytes::BytesMut;

use super::request::Span;

/// Splits an inline request into arguments, processing quotes and escapes as Redis does. Returns false if a quote is
/// unterminated, or if a closing quote is followed by anything but whitespace.
pub(super) fn split_args(line: &[u8], unescaped: &mut BytesMut, spans: &mut Vec<Span>) -> bool {
    let mut rest = line;
    loop {
        rest = rest.trim_ascii_start();
        if rest.is_empty() {
            return true;
        }
        let start = unescaped.len();
        loop {
            rest = match rest {
                [] => break,
                [space, ..] if space.is_ascii_whitespace() => break,
                [b'"', quoted @ ..] => match double_quoted(quoted, unescaped) {
                    Some(rest) => rest,
                    None => return false,
                },
                [b'\'', quoted @ ..] => match single_quoted(quoted, unescaped) {
                    Some(rest) => rest,
                    None => return false,
                },
                [byte, rest @ ..] => {
                    unescaped.extend_from_slice(&[*byte]);
                    rest
                }
            };
        }
        spans.push(Span {
            start,
            end: unescaped.len(),
            is_inline: true,
        });
    }
}

fn double_quoted<'a>(mut rest: &'a [u8], unescaped: &mut BytesMut) -> Option<&'a [u8]> {
    loop {
        let (byte, after) = match rest {
            [] => return None,
            [b'"', after @ ..] => return after_closing_quote(after),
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
        unescaped.extend_from_slice(&[byte]);
        rest = after;
    }
}

fn single_quoted<'a>(mut rest: &'a [u8], unescaped: &mut BytesMut) -> Option<&'a [u8]> {
    loop {
        let (byte, after) = match rest {
            [] => return None,
            [b'\'', after @ ..] => return after_closing_quote(after),
            [b'\\', b'\'', after @ ..] => (b'\'', after),
            [byte, after @ ..] => (*byte, after),
        };
        unescaped.extend_from_slice(&[byte]);
        rest = after;
    }
}

/// Checks that a closing quote is followed by whitespace or the end of the line.
fn after_closing_quote(rest: &[u8]) -> Option<&[u8]> {
    let is_valid = rest.first().is_none_or(u8::is_ascii_whitespace);
    is_valid.then_some(rest)
}

fn hex(digit: u8) -> u8 {
    match digit {
        b'0'..=b'9' => digit - b'0',
        b'a'..=b'f' => digit - b'a' + 10,
        _ => digit.wrapping_sub(b'A').wrapping_add(10),
    }
}
