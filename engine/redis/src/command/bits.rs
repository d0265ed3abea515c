//! Commands on the bits of a value, the highest bit of the first byte first.

use bytes::Bytes;
use trilith_store::abort::Abort;

use super::args::Args;
use super::number::parse_integer;
use super::state::Stop;
use super::substring::{is_reversed, stretch};
use super::{Reply, State};
use crate::collection::{ByteString, Collection, Nodes};
use trilith_store::Result;
use trilith_store::record::MAX_VALUE_BYTES;

/// A part of a value. Negative positions count from the end.
#[derive(Clone, Copy)]
pub(super) struct Stretch {
    /// The first position.
    start: i64,
    /// The last position; `None` for the value's end.
    end: Option<i64>,
    /// Whether positions count bits, not bytes.
    in_bits: bool,
}

impl Stretch {
    const ALL: Self = Self {
        start: 0,
        end: None,
        in_bits: false,
    };

    /// Its first and last bit in a value of this length.
    fn of(self, bytes: usize) -> Option<(u64, u64)> {
        let unit = if self.in_bits { 1 } else { 8 };
        let len = 8 * bytes as u64 / unit;
        let (first, last) = stretch(self.start, self.end.unwrap_or(-1), len)?;
        Some((first * unit, last * unit + unit - 1))
    }
}

const BAD_OFFSET: Reply = Reply::error("ERR bit offset is not an integer or out of range");

/// The position of a bit. If `width` is given, `#3` is the fourth number of that width.
pub(super) fn parse_offset(word: &[u8], width: Option<u8>) -> Result<u64, Reply> {
    let (text, unit) = match (word, width) {
        ([b'#', rest @ ..], Some(width)) => (rest, width),
        _ => (word, 1),
    };
    let offset = parse_integer(text).and_then(|offset| offset.checked_mul(i64::from(unit)));
    let last = |offset: u64| offset + u64::from(width.unwrap_or(1)) - 1;
    let offset = offset.and_then(|offset| u64::try_from(offset).ok());
    offset
        .filter(|&offset| last(offset) / 8 < MAX_VALUE_BYTES as u64)
        .ok_or(BAD_OFFSET)
}

/// Reads the key and the bit's position.
pub(super) fn read_getbit(args: &mut Args<'_>) -> Result<(Bytes, u64), Reply> {
    Ok((args.take(), parse_offset(&args.take(), None)?))
}

/// Reads the key, the bit's position, and its new value.
pub(super) fn read_setbit(args: &mut Args<'_>) -> Result<(Bytes, u64, bool), Reply> {
    let key = args.take();
    let offset = parse_offset(&args.take(), None)?;
    let is_on = match parse_integer(&args.take()) {
        Some(0) => false,
        Some(1) => true,
        _ => return Err(Reply::error("ERR bit is not an integer or out of range")),
    };
    Ok((key, offset, is_on))
}

/// Reads the unit of a part, if there is one more word.
fn parse_unit(args: &mut Args<'_>) -> Result<bool, Reply> {
    let in_bits = match args.next() {
        None => false,
        Some(word) if word.eq_ignore_ascii_case(b"byte") => false,
        Some(word) if word.eq_ignore_ascii_case(b"bit") => true,
        Some(_) => return Err(Reply::SYNTAX),
    };
    args.end()?;
    Ok(in_bits)
}

/// Reads the key, and the part to count in.
pub(super) fn read_bitcount(args: &mut Args<'_>) -> Result<(Bytes, Option<Stretch>), Reply> {
    let key = args.take();
    let within = match args.len() {
        0 => None,
        1 | 4.. => return Err(Reply::SYNTAX),
        _ => Some(Stretch {
            start: args.integer()?,
            end: Some(args.integer()?),
            in_bits: parse_unit(args)?,
        }),
    };
    Ok((key, within))
}

/// Reads the key, whether to look for a set bit, and the part to search.
pub(super) fn read_bitpos(args: &mut Args<'_>) -> Result<(Bytes, bool, Option<Stretch>), Reply> {
    let key = args.take();
    let is_on = match args.integer()? {
        0 => false,
        1 => true,
        _ => return Err(Reply::error("ERR The bit argument must be 1 or 0.")),
    };
    let within = match args.len() {
        0 => None,
        4.. => return Err(Reply::SYNTAX),
        _ => {
            // Redis checks the unit before the end.
            let (start, end, in_bits) = (args.integer()?, args.next_word(), parse_unit(args)?);
            let end = end
                .map(|end| parse_integer(end).ok_or(Reply::NOT_AN_INTEGER))
                .transpose()?;
            Some(Stretch {
                start,
                end,
                in_bits,
            })
        }
    };
    Ok((key, is_on, within))
}

pub(super) fn getbit((key, offset): (Bytes, u64), state: &mut State<'_>) -> Result<Reply, Stop> {
    let string = state.open_string(&key)?;
    let is_on = byte_of(&string, state, offset)?.unwrap_or(0) & mask(offset) != 0;
    Ok(Reply::Int(is_on.into()))
}

pub(super) fn bitcount(
    (key, within): (Bytes, Option<Stretch>),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let string = state.open_string(&key)?;
    Ok(place(count(
        &string,
        state,
        within.unwrap_or(Stretch::ALL),
    )?))
}

pub(super) fn bitpos(
    (key, is_on, within): (Bytes, bool, Option<Stretch>),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    const NOWHERE: Reply = Reply::Int(-1);
    let string = state.open_string(&key)?;
    Ok(match string.exists() {
        true => find(&string, state, is_on, within.unwrap_or(Stretch::ALL))?.map_or(NOWHERE, place),
        // A missing key counts as an endless row of zeros.
        false if is_on => NOWHERE,
        false => place(0),
    })
}

fn place(number: u64) -> Reply {
    Reply::Int(i64::try_from(number).unwrap_or(i64::MAX))
}

/// The byte that has a bit, if the string is that long.
fn byte_of(string: &ByteString, nodes: &dyn Nodes, offset: u64) -> Result<Option<u8>, Abort> {
    Ok(string
        .read(nodes, bytes_of(offset, offset))?
        .first()
        .copied())
}

/// The positions of the bytes that have the bits from `first` to `last`.
fn bytes_of(first: u64, last: u64) -> std::ops::Range<usize> {
    (first / 8) as usize..(last / 8) as usize + 1
}

fn mask(offset: u64) -> u8 {
    0x80 >> (offset % 8)
}

pub(super) fn setbit(
    (key, offset, is_on): (Bytes, u64, bool),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let mut string = state.open_string(&key)?;
    let old = byte_of(&string, state, offset)?;
    let was_on = old.unwrap_or(0) & mask(offset) != 0;
    let new = old.unwrap_or(0) ^ if was_on == is_on { 0 } else { mask(offset) };
    if old != Some(new) {
        string.write(state, (offset / 8) as usize, &[new])?;
        let (mut digits, bit) = (itoa::Buffer::new(), if is_on { b"1" } else { b"0" });
        let words = [b"SETBIT", &key[..], digits.format(offset).as_bytes(), bit];
        state.save_string(&key, string, &words)?;
    }
    Ok(Reply::Int(was_on.into()))
}

fn count(string: &ByteString, nodes: &dyn Nodes, within: Stretch) -> Result<u64, Abort> {
    let ones = |bytes: &[u8]| {
        bytes
            .iter()
            .map(|byte| u64::from(byte.count_ones()))
            .sum::<u64>()
    };
    let is_nothing = is_reversed(within.start, within.end.unwrap_or(-1));
    let Some((first, last)) = within.of(string.size()).filter(|_| !is_nothing) else {
        return Ok(0);
    };
    let mut total = 0;
    string.search(nodes, bytes_of(first, last), |_, bytes| {
        total += ones(bytes);
        None::<()>
    })?;
    // Without the bits before the first and after the last.
    let before = byte_of(string, nodes, first)?.unwrap_or(0) & !(0xff_u8 >> (first % 8));
    let after = byte_of(string, nodes, last)?.unwrap_or(0) & !(0xff_u8 << (7 - last % 8));
    Ok(total - ones(&[before, after]))
}

fn find(
    string: &ByteString,
    nodes: &dyn Nodes,
    is_on: bool,
    within: Stretch,
) -> Result<Option<u64>, Abort> {
    let Some((first, last)) = within.of(string.size()) else {
        return Ok(None);
    };
    let skipped = if is_on { 0 } else { 0xff };
    let found = string.search(nodes, bytes_of(first, last), |offset, bytes| {
        let mut candidates = (offset as u64..)
            .zip(bytes)
            .filter(|(_, byte)| **byte != skipped);
        candidates.find_map(|(at, byte)| {
            (first.max(8 * at)..=last.min(8 * at + 7)).find(|&bit| (byte & mask(bit) != 0) == is_on)
        })
    })?;
    // Without an end, zeros follow the value.
    Ok(found.or((!is_on && within.end.is_none()).then_some(8 * string.len())))
}

#[cfg(test)]
mod tests {
    use super::super::testing::Store;

    #[test]
    fn a_bit_that_is_set_is_got() {
        let mut store = Store::at(1_000_000);
        assert_eq!(store.run("SETBIT k 1 1"), ":0");
        assert_eq!(store.run("SETBIT k 1 1"), ":1");
        assert_eq!(store.run("GET k"), "$@");
        assert_eq!(store.run("GETBIT k 1"), ":1");
        assert_eq!(store.run("GETBIT k 4294967295"), ":0");
        assert_eq!(store.run("SETBIT k 23 0"), ":0");
        assert_eq!(store.run("STRLEN k"), ":3");
        for command in ["SETBIT k 4294967296 1", "GETBIT k -1", "GETBIT k #1"] {
            assert_eq!(
                store.run(command),
                "-ERR bit offset is not an integer or out of range"
            );
        }
        assert_eq!(
            store.run("SETBIT k 1 2"),
            "-ERR bit is not an integer or out of range"
        );
    }

    #[test]
    fn bits_are_counted_in_bytes_and_bits() {
        let mut store = Store::at(1_000_000);
        store.run("SET k foobar");
        for (range, count) in [
            ("", 26),
            ("0 0", 4),
            ("1 1", 6),
            ("1 1 BYTE", 6),
            ("5 30 BIT", 17),
            ("-2 -1", 7),
            ("-1 -2", 0),
            ("9 12", 0),
        ] {
            assert_eq!(
                store.run(&format!("BITCOUNT k {range}")),
                format!(":{count}"),
                "{range}"
            );
        }
        assert_eq!(store.run("BITCOUNT none"), ":0");
        assert_eq!(store.run("BITCOUNT k 1"), "-ERR syntax error");
        assert_eq!(store.run("BITCOUNT k 1 2 WORD"), "-ERR syntax error");
    }

    #[test]
    fn the_first_bit_of_a_kind_is_found() {
        let mut store = Store::at(1_000_000);
        store.run("SETBIT k 12 1");
        store.run("SETBIT k 17 1");
        for (ask, at) in [
            ("1", 12),
            ("0", 0),
            ("1 2", 17),
            ("1 0 0", -1),
            ("1 13 -1 BIT", 17),
            ("0 12 12 BIT", -1),
            ("0 12 13 BIT", 13),
            ("1 7", -1),
        ] {
            assert_eq!(
                store.run(&format!("BITPOS k {ask}")),
                format!(":{at}"),
                "{ask}"
            );
        }
        assert_eq!(store.run("BITPOS none 0"), ":0");
        assert_eq!(store.run("BITPOS none 1"), ":-1");
        assert_eq!(store.run("SETRANGE f 0 a"), ":1");
        for offset in 0..8 {
            store.run(&format!("SETBIT f {offset} 1"));
        }
        assert_eq!(store.run("BITPOS f 0"), ":8");
        assert_eq!(store.run("BITPOS f 0 0 -1"), ":-1");
        assert_eq!(
            store.run("BITPOS f 2"),
            "-ERR The bit argument must be 1 or 0."
        );
    }
}
