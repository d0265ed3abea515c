//! A client-side reply parser for tests and benchmarks. It is simple rather than fast.

use bytes::Bytes;

use crate::command::{Reply, parse_integer};

use super::line::line_end;

const MAX_NESTING_DEPTH: usize = 32;

/// Parses the first reply in `input`, and returns it with its length in bytes; `None` if it is incomplete. An `Err`
/// describes malformed input.
pub fn read_reply(input: &[u8]) -> Result<Option<(Reply, usize)>, String> {
    let mut at = 0;
    Ok(read_at(input, &mut at, MAX_NESTING_DEPTH)?.map(|reply| (reply, at)))
}

fn read_at(input: &[u8], at: &mut usize, depth: usize) -> Result<Option<Reply>, String> {
    let Some(end) = line_end(input, *at, &mut 0) else {
        return Ok(None);
    };
    let Some((&marker, line)) = input[*at..end].split_first() else {
        return Err("reply starts with an empty line".to_owned());
    };
    *at = end + 2;
    let lossy = || String::from_utf8_lossy(line);
    let invalid = || format!("invalid integer in reply: {}", lossy());
    let number = || parse_integer(line).ok_or_else(invalid);
    let text = || lossy().into_owned().into();
    Ok(Some(match marker {
        b'+' => Reply::Simple(text()),
        b'-' => Reply::Error(text()),
        b':' => Reply::Int(number()?),
        b'_' => Reply::Null,
        b'$' => match usize::try_from(number()?) {
            Err(_) => Reply::Null,
            Ok(len) => {
                let Some(bytes) = input.get(*at..at.saturating_add(len)) else {
                    return Ok(None);
                };
                if input.len() < *at + len + 2 {
                    return Ok(None);
                }
                *at += len + 2;
                Reply::Bulk(Bytes::copy_from_slice(bytes))
            }
        },
        b'*' | b'%' => {
            let Ok(len) = usize::try_from(number()?) else {
                return Ok(Some(Reply::NullArray));
            };
            if depth == 0 {
                return Err("reply is nested too deeply".to_owned());
            }
            let mut items = Vec::new();
            let len = len.saturating_mul(if marker == b'%' { 2 } else { 1 });
            while items.len() < len {
                let Some(item) = read_at(input, at, depth - 1)? else {
                    return Ok(None);
                };
                items.push(item);
            }
            Reply::Array(items)
        }
        other => return Err(format!("unknown reply type {:?}", char::from(other))),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_round_trip_once_complete() {
        let reply = Reply::Array(vec![
            Reply::OK,
            Reply::SYNTAX,
            Reply::Int(-5),
            Reply::fixed("a\r\nb"),
            Reply::Null,
            Reply::NullArray,
            Reply::Array(vec![Reply::fixed("")]),
        ]);
        let mut bytes = Vec::new();
        reply.encode(&mut bytes);
        let len = bytes.len();
        for cut in 0..len {
            assert_eq!(read_reply(&bytes[..cut]), Ok(None), "cut at {cut}");
        }
        bytes.extend_from_slice(b"+more");
        assert_eq!(read_reply(&bytes), Ok(Some((reply, len))));
    }

    #[test]
    fn malformed_replies_are_rejected() {
        for bytes in [
            &b"?\r\n"[..],
            b"\r\n",
            b":x\r\n",
            b"$1x\r\n",
            &b"*1\r\n".repeat(100),
        ] {
            assert!(read_reply(bytes).is_err(), "{bytes:?}");
        }
    }
}
