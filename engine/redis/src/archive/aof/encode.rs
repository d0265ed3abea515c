//! Encodes commands and annotations into a caller's buffer, without temporary allocations.

use std::ops::Range;

use super::number;
use crate::frame::{bulk, header};

/// Maximum length of a written line, including CRLF. Redis reads lines of up to 1023 bytes.
pub const MAX_LINE_BYTES: usize = 1000;

/// Appends `SET key value`, with `PXAT deadline_ms` unless that is 0.
///
/// ```
/// let mut out = Vec::new();
/// trilith_redis::archive::aof::encode::set(&mut out, b"k", b"v", 1500);
/// assert_eq!(out, b"*5\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n$4\r\nPXAT\r\n$4\r\n1500\r\n");
/// ```
pub fn set(out: &mut Vec<u8>, key: &[u8], value: &[u8], deadline_ms: u64) {
    out.reserve(key.len() + value.len() + 96);
    let prefix: &[u8] = match deadline_ms {
        0 => b"*3\r\n$3\r\nSET\r\n",
        _ => b"*5\r\n$3\r\nSET\r\n",
    };
    out.extend_from_slice(prefix);
    bulk(out, key);
    bulk(out, value);
    if deadline_ms != 0 {
        out.extend_from_slice(b"$4\r\nPXAT\r\n");
        let mut digits = [0; number::MAX_DIGITS];
        // Redis parses the deadline as a signed 64-bit integer.
        let deadline_ms = deadline_ms.min(i64::MAX as u64);
        bulk(out, number::format(deadline_ms, &mut digits));
    }
}

/// Appends `DEL key`.
pub fn del(out: &mut Vec<u8>, key: &[u8]) {
    out.reserve(key.len() + 48);
    out.extend_from_slice(b"*2\r\n$3\r\nDEL\r\n");
    bulk(out, key);
}

/// Appends `FLUSHALL`.
pub fn flush_all(out: &mut Vec<u8>) {
    out.extend_from_slice(b"*1\r\n$8\r\nFLUSHALL\r\n");
}

/// Calls `write` to append commands, wrapped in `SELECT database` and `SELECT 0` unless `database` is 0.
#[inline]
pub fn in_database(out: &mut Vec<u8>, database: u8, write: impl FnOnce(&mut Vec<u8>)) {
    if database == 0 {
        return write(out);
    }
    command(out, &["SELECT", itoa::Buffer::new().format(database)]);
    write(out);
    command(out, &["SELECT", "0"]);
}

/// Appends a command as a RESP array of `args`.
pub fn command(out: &mut Vec<u8>, args: &[impl AsRef<[u8]>]) {
    header(out, b'*', args.len());
    for arg in args {
        bulk(out, arg.as_ref());
    }
}

/// The annotation that starts a block of commands, without its line ending.
pub(super) const BEGIN: &[u8] = b"#BEGIN";

/// The annotation that marks a file as written in standalone mode. It precedes the file's first command.
pub const STANDALONE: &[u8] = b"#MODE:standalone";

/// Appends `#BEGIN`: the commands that follow are complete only if another annotation follows them.
pub fn begin(out: &mut Vec<u8>) {
    out.extend_from_slice(BEGIN);
    out.extend_from_slice(b"\r\n");
}

/// Appends `#TS:seconds`: the following commands were applied in that Unix second or later.
pub fn timestamp(out: &mut Vec<u8>, seconds: u64) {
    numeric_annotation(out, b"#TS:", seconds);
}

/// Appends `#GAP:seconds`: a change made in that second is missing, so the following commands are incomplete.
pub fn gap(out: &mut Vec<u8>, seconds: u64) {
    numeric_annotation(out, b"#GAP:", seconds);
}

fn numeric_annotation(out: &mut Vec<u8>, prefix: &[u8], number: u64) {
    let mut digits = [0; number::MAX_DIGITS];
    out.extend_from_slice(prefix);
    out.extend_from_slice(number::format(number, &mut digits));
    out.extend_from_slice(b"\r\n");
}

/// Iterates over the commands in `bytes`, which this module encoded, yielding each one's byte range and arguments.
pub(crate) fn commands_in(bytes: &[u8]) -> impl Iterator<Item = (Range<usize>, Vec<&[u8]>)> {
    let read_line = |at: &mut usize| {
        let line = bytes.get(*at..)?.split(|&byte| byte == b'\r').next()?;
        *at += line.len() + 2;
        std::str::from_utf8(line.get(1..)?).ok()
    };
    let mut at = 0;
    std::iter::from_fn(move || {
        while *bytes.get(at)? == b'#' {
            read_line(&mut at)?;
        }
        let (start, mut args) = (at, Vec::new());
        for _ in 0..read_line(&mut at)?.parse::<usize>().ok()? {
            let len = read_line(&mut at)?.parse().ok()?;
            args.push(bytes.get(at..)?.get(..len)?);
            at += len + 2;
        }
        Some((start..at.min(bytes.len()), args))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encoded(write: impl Fn(&mut Vec<u8>)) -> String {
        let mut out = Vec::new();
        write(&mut out);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn commands_are_arrays_of_bulk_strings() {
        let text = encoded(|out| set(out, b"key", b"", 0));
        assert_eq!(text, "*3\r\n$3\r\nSET\r\n$3\r\nkey\r\n$0\r\n\r\n");
        let text = encoded(|out| del(out, b"k"));
        assert_eq!(text, "*2\r\n$3\r\nDEL\r\n$1\r\nk\r\n");
        assert_eq!(encoded(flush_all), "*1\r\n$8\r\nFLUSHALL\r\n");
        let text = encoded(|out| command(out, &["SELECT", "0"]));
        assert_eq!(text, "*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n");
    }

    #[test]
    fn deadline_is_clamped_to_i64_max() {
        let text = encoded(|out| set(out, b"k", b"v", u64::MAX));
        assert!(text.ends_with("$19\r\n9223372036854775807\r\n"), "{text}");
    }

    #[test]
    fn annotations_are_lines() {
        let text = encoded(|out| timestamp(out, 1_700_000_000));
        assert_eq!(text, "#TS:1700000000\r\n");
        assert_eq!(encoded(|out| gap(out, 0)), "#GAP:0\r\n");
    }
}
