//! GETRANGE and SETRANGE.

use bytes::Bytes;

use super::{TOO_LONG, length_reply};
use crate::collection::Collection;
use crate::command::parse::args::Args;
use crate::command::reply::long;
use crate::command::{Reply, State, Stop};
use trilith_store::record::MAX_VALUE_BYTES;

/// Parses the key, and the start and end offsets.
pub(crate) fn parse_getrange(args: &mut Args<'_>) -> Result<(Bytes, i64, i64), Reply> {
    Ok((args.take(), args.integer()?, args.integer()?))
}

/// Parses the key, the offset, and the bytes to write there.
pub(crate) fn parse_setrange(args: &mut Args<'_>) -> Result<(Bytes, u64, Bytes), Reply> {
    let key = args.take();
    let offset = u64::try_from(args.integer()?);
    let offset = offset.map_err(|_| Reply::error("ERR offset is out of range"))?;
    Ok((key, offset, args.take()))
}

/// Resolves the inclusive range `start..=end` in a value of length `len`. Negative offsets count from the end.
pub(crate) fn resolve_range(start: i64, end: i64, len: u64) -> Option<(u64, u64)> {
    let resolve = |at: i64| match u64::try_from(at) {
        Ok(at) => at,
        Err(_) => len.saturating_sub(at.unsigned_abs()),
    };
    let (start, end) = (resolve(start), resolve(end).min(len.checked_sub(1)?));
    (start <= end).then_some((start, end))
}

/// Whether both offsets are negative and in the wrong order. The range is then empty, even if both lie before the start of
/// the value.
pub(crate) fn is_reversed(start: i64, end: i64) -> bool {
    start < 0 && end < 0 && start > end
}

pub(crate) fn getrange(
    (key, start, end): (Bytes, i64, i64),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let string = state.open_string(&key)?.into_inner();
    let part = resolve_range(start, end, string.len()).filter(|_| !is_reversed(start, end));
    let part = part.map_or(0..0, |(first, last)| first as usize..last as usize + 1);
    long::bulk(state, part, string)
}

pub(crate) fn setrange(
    (key, offset, part): (Bytes, u64, Bytes),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let mut string = state.open_string(&key)?;
    if part.is_empty() {
        return Ok(length_reply(string.size()));
    }
    let offset = usize::try_from(offset).unwrap_or(usize::MAX);
    let end = offset.saturating_add(part.len());
    if end > MAX_VALUE_BYTES {
        return Ok(TOO_LONG);
    }
    string.write(state, offset, &part)?;
    let len = string.size();
    let mut buffer = itoa::Buffer::new();
    let digits = buffer.format(offset).as_bytes();
    let args = [b"SETRANGE", &key[..], digits, &part];
    state.save_string(&key, string, &args)?;
    Ok(length_reply(len))
}

#[cfg(test)]
mod tests {
    use crate::command::testing::Store;

    #[test]
    fn getrange_counts_offsets_from_either_end() {
        let mut store = Store::at(1_000_000);
        store.run("SET k 0123456789");
        for (range, part) in [
            ("0 -1", "0123456789"),
            ("2 4", "234"),
            ("-3 -2", "78"),
            ("5 100", "56789"),
            ("-100 1", "01"),
            ("-1 -3", ""),
            ("7 3", ""),
            ("20 30", ""),
            ("-100 -50", "0"),
            ("-50 -100", ""),
        ] {
            for name in ["GETRANGE", "SUBSTR"] {
                let line = format!("{name} k {range}");
                assert_eq!(store.run(&line), format!("${part}"), "{line}");
            }
        }
        store.assert_replies(&[
            "GETRANGE none 0 -1 => $",
            "GETRANGE k 0 x => -ERR value is not an integer or out of range",
        ]);
    }

    #[test]
    fn setrange_overwrites_or_extends_the_value() {
        let mut store = Store::at(1_000_000);
        assert_eq!(store.run("SETRANGE k 2 ab"), ":4");
        assert_eq!(store.run("GET k"), "$\0\0ab");
        store.run("PEXPIRE k 700");
        store.assert_replies(&[
            "SETRANGE k 0 xyz => :4",
            "GET k => $xyzb",
            "PTTL k => :700",
            "SETRANGE k -1 x => -ERR offset is out of range",
            "SETRANGE k 536870912 x => \
             -ERR string exceeds maximum allowed size (proto-max-bulk-len)",
        ]);
    }
}
