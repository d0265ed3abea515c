//! Bitmap commands. Bit 0 is the most significant bit of the first byte.

use bytes::Bytes;
use trilith_store::abort::Abort;

use super::substring::{is_reversed, resolve_range};
use crate::collection::{ByteString, Chunks, Collection};
use crate::command::parse::args::{Args, is_keyword};
use crate::command::parse::elements;
use crate::command::{Reply, State, Stop, parse_integer};
use trilith_store::record::MAX_VALUE_BYTES;

/// An inclusive range of bytes or bits in a string. Negative positions count from the end.
#[derive(Clone, Copy)]
pub(crate) struct BitRange {
    start: i64,
    /// The last position; `None` for the value's end.
    end: Option<i64>,
    /// Whether positions count bits, not bytes.
    in_bits: bool,
}

impl BitRange {
    const ALL: Self = Self {
        start: 0,
        end: None,
        in_bits: false,
    };

    /// Resolves the range to its first and last bit offsets in a string of `bytes` bytes.
    fn resolve(self, bytes: usize) -> Option<(u64, u64)> {
        let unit = if self.in_bits { 1 } else { 8 };
        let len = 8 * bytes as u64 / unit;
        let (first, last) = resolve_range(self.start, self.end.unwrap_or(-1), len)?;
        Some((first * unit, last * unit + unit - 1))
    }
}

const BAD_OFFSET: Reply = Reply::error("ERR bit offset is not an integer or out of range");

/// Parses a bit offset. If `width` is given, `#3` means the fourth field of that width.
pub(crate) fn parse_offset(arg: &[u8], width: Option<u8>) -> Result<u64, Reply> {
    let (text, unit) = match (arg, width) {
        ([b'#', rest @ ..], Some(width)) => (rest, width),
        _ => (arg, 1),
    };
    let offset = parse_integer(text).and_then(|offset| offset.checked_mul(i64::from(unit)));
    let last = |offset: u64| offset + u64::from(width.unwrap_or(1)) - 1;
    let offset = offset.and_then(|offset| u64::try_from(offset).ok());
    offset
        .filter(|&offset| last(offset) / 8 < MAX_VALUE_BYTES as u64)
        .ok_or(BAD_OFFSET)
}

pub(crate) fn parse_getbit(args: &mut Args<'_>) -> Result<(Bytes, u64), Reply> {
    Ok((args.take(), parse_offset(&args.take(), None)?))
}

pub(crate) fn parse_setbit(args: &mut Args<'_>) -> Result<(Bytes, u64, bool), Reply> {
    let key = args.take();
    let offset = parse_offset(&args.take(), None)?;
    let is_set = match parse_integer(&args.take()) {
        Some(0) => false,
        Some(1) => true,
        _ => return Err(Reply::error("ERR bit is not an integer or out of range")),
    };
    Ok((key, offset, is_set))
}

/// Parses the optional BYTE or BIT argument. Returns true for BIT.
fn parse_unit(args: &mut Args<'_>) -> Result<bool, Reply> {
    let in_bits = match args.next() {
        None => false,
        Some(arg) if is_keyword(&arg, "byte") => false,
        Some(arg) if is_keyword(&arg, "bit") => true,
        Some(_) => return Err(Reply::SYNTAX),
    };
    args.end()?;
    Ok(in_bits)
}

pub(crate) fn parse_bitcount(args: &mut Args<'_>) -> Result<(Bytes, Option<BitRange>), Reply> {
    let key = args.take();
    let range = match args.len() {
        0 => None,
        1 | 4.. => return Err(Reply::SYNTAX),
        _ => Some(BitRange {
            start: args.integer()?,
            end: Some(args.integer()?),
            in_bits: parse_unit(args)?,
        }),
    };
    Ok((key, range))
}

/// Parses the key, the bit value to search for, and the optional range.
pub(crate) fn parse_bitpos(args: &mut Args<'_>) -> Result<(Bytes, bool, Option<BitRange>), Reply> {
    let key = args.take();
    let is_set = match args.integer()? {
        0 => false,
        1 => true,
        _ => return Err(Reply::error("ERR The bit argument must be 1 or 0.")),
    };
    let range = match args.len() {
        0 => None,
        4.. => return Err(Reply::SYNTAX),
        _ => {
            // Redis checks the unit before the end.
            let (start, end, in_bits) = (args.integer()?, args.next_ref(), parse_unit(args)?);
            let end = end.map(|end| parse_integer(end).ok_or(Reply::NOT_AN_INTEGER));
            Some(BitRange {
                start,
                end: end.transpose()?,
                in_bits,
            })
        }
    };
    Ok((key, is_set, range))
}

pub(crate) fn getbit((key, offset): (Bytes, u64), state: &mut State<'_>) -> Result<Reply, Stop> {
    let string = state.open_string(&key)?;
    let is_set = byte_of_bit(&string, state, offset)?.unwrap_or(0) & mask(offset) != 0;
    Ok(Reply::Int(is_set.into()))
}

pub(crate) fn bitcount(
    (key, range): (Bytes, Option<BitRange>),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let string = state.open_string(&key)?;
    let ones = count(&string, state, range.unwrap_or(BitRange::ALL))?;
    Ok(elements::count(ones))
}

pub(crate) fn bitpos(
    (key, is_set, range): (Bytes, bool, Option<BitRange>),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    const NOT_FOUND: Reply = Reply::Int(-1);
    let string = state.open_string(&key)?;
    if !string.exists() {
        // A missing key counts as an infinite string of zeros.
        return Ok(if is_set { NOT_FOUND } else { Reply::Int(0) });
    }
    let found = find(&string, state, is_set, range.unwrap_or(BitRange::ALL))?;
    Ok(found.map_or(NOT_FOUND, elements::count))
}

/// The byte that contains the given bit, or `None` beyond the end of the string.
fn byte_of_bit(string: &ByteString, chunks: &dyn Chunks, bit: u64) -> Result<Option<u8>, Abort> {
    Ok(string.read(chunks, byte_range(bit, bit))?.first().copied())
}

/// The byte range that contains the bits from `first` to `last`.
fn byte_range(first: u64, last: u64) -> std::ops::Range<usize> {
    (first / 8) as usize..(last / 8) as usize + 1
}

fn mask(offset: u64) -> u8 {
    0x80 >> (offset % 8)
}

pub(crate) fn setbit(
    (key, offset, is_set): (Bytes, u64, bool),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let mut string = state.open_string(&key)?;
    let old = byte_of_bit(&string, state, offset)?;
    let was_set = old.unwrap_or(0) & mask(offset) != 0;
    let new = old.unwrap_or(0) ^ if was_set == is_set { 0 } else { mask(offset) };
    if old != Some(new) {
        string.write(state, (offset / 8) as usize, &[new])?;
        let (mut digits, bit) = (itoa::Buffer::new(), if is_set { b"1" } else { b"0" });
        let args = [b"SETBIT", &key[..], digits.format(offset).as_bytes(), bit];
        state.save_string(&key, string, &args)?;
    }
    Ok(Reply::Int(was_set.into()))
}

fn ones(bytes: &[u8]) -> u64 {
    let (words, rest) = bytes.as_chunks();
    let words = words.iter().map(|&word| u64::from_ne_bytes(word));
    let all = words.chain(rest.iter().map(|&byte| byte.into()));
    all.map(|word| u64::from(word.count_ones())).sum()
}

fn count(string: &ByteString, chunks: &dyn Chunks, range: BitRange) -> Result<u64, Abort> {
    let is_empty = is_reversed(range.start, range.end.unwrap_or(-1));
    let Some((first, last)) = range.resolve(string.size()).filter(|_| !is_empty) else {
        return Ok(0);
    };
    let mut total = 0;
    string.search(chunks, byte_range(first, last), |_, bytes| {
        total += ones(bytes);
        None::<()>
    })?;
    // Subtract the bits before `first` and after `last`.
    let before = byte_of_bit(string, chunks, first)?.unwrap_or(0) & !(0xff_u8 >> (first % 8));
    let after = byte_of_bit(string, chunks, last)?.unwrap_or(0) & !(0xff_u8 << (7 - last % 8));
    Ok(total - ones(&[before, after]))
}

fn find(
    string: &ByteString,
    chunks: &dyn Chunks,
    is_set: bool,
    range: BitRange,
) -> Result<Option<u64>, Abort> {
    let Some((first, last)) = range.resolve(string.size()) else {
        return Ok(None);
    };
    let skipped = if is_set { 0 } else { 0xff };
    let found = string.search(chunks, byte_range(first, last), |offset, bytes| {
        let mut candidates = (offset as u64..)
            .zip(bytes)
            .filter(|(_, byte)| **byte != skipped);
        candidates.find_map(|(at, byte)| {
            (first.max(8 * at)..=last.min(8 * at + 7))
                .find(|&bit| (byte & mask(bit) != 0) == is_set)
        })
    })?;
    // If the range has no explicit end, the string counts as padded with zeros.
    Ok(found.or((!is_set && range.end.is_none()).then_some(8 * string.len())))
}

#[cfg(test)]
mod tests {
    use crate::command::testing::Store;

    #[test]
    fn getbit_returns_what_setbit_wrote() {
        let mut store = Store::at(1_000_000);
        assert_eq!(store.run("SETBIT k 1 1"), ":0");
        assert_eq!(store.run("SETBIT k 1 1"), ":1");
        assert_eq!(store.run("GET k"), "$@");
        assert_eq!(store.run("GETBIT k 1"), ":1");
        assert_eq!(store.run("GETBIT k 4294967295"), ":0");
        assert_eq!(store.run("SETBIT k 23 0"), ":0");
        assert_eq!(store.run("STRLEN k"), ":3");
        let bad_offset = "-ERR bit offset is not an integer or out of range";
        for command in ["SETBIT k 4294967296 1", "GETBIT k -1", "GETBIT k #1"] {
            assert_eq!(store.run(command), bad_offset);
        }
        store.assert_replies(&["SETBIT k 1 2 => -ERR bit is not an integer or out of range"]);
    }

    #[test]
    fn bitcount_supports_byte_and_bit_ranges() {
        let mut store = Store::at(1_000_000);
        store.run("SET k foobar");
        store.assert_replies(&[
            "BITCOUNT k => :26",
            "BITCOUNT k 0 0 => :4",
            "BITCOUNT k 1 1 => :6",
            "BITCOUNT k 1 1 BYTE => :6",
            "BITCOUNT k 5 30 BIT => :17",
            "BITCOUNT k -2 -1 => :7",
            "BITCOUNT k -1 -2 => :0",
            "BITCOUNT k 9 12 => :0",
            "BITCOUNT none => :0",
            "BITCOUNT k 1 => -ERR syntax error",
            "BITCOUNT k 1 2 WORD => -ERR syntax error",
        ]);
    }

    #[test]
    fn bitpos_finds_the_first_set_or_clear_bit() {
        let mut store = Store::at(1_000_000);
        store.run("SETBIT k 12 1");
        store.run("SETBIT k 17 1");
        store.assert_replies(&[
            "BITPOS k 1 => :12",
            "BITPOS k 0 => :0",
            "BITPOS k 1 2 => :17",
            "BITPOS k 1 0 0 => :-1",
            "BITPOS k 1 13 -1 BIT => :17",
            "BITPOS k 0 12 12 BIT => :-1",
            "BITPOS k 0 12 13 BIT => :13",
            "BITPOS k 1 7 => :-1",
            "BITPOS none 0 => :0",
            "BITPOS none 1 => :-1",
            "SETRANGE f 0 a => :1",
        ]);
        for offset in 0..8 {
            store.run(&format!("SETBIT f {offset} 1"));
        }
        store.assert_replies(&[
            "BITPOS f 0 => :8",
            "BITPOS f 0 0 -1 => :-1",
            "BITPOS f 2 => -ERR The bit argument must be 1 or 0.",
        ]);
    }
}
