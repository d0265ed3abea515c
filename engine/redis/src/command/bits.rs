//! Commands on the bits of a value, the highest bit of the first byte first.

use bytes::Bytes;

use super::args::Args;
use super::number::parse_integer;
use super::state::{Stop, string};
use super::substring::{is_reversed, stretch};
use super::{Reply, State, Value};
use trilith_store::Result;
use trilith_store::record::VALUE_BYTES_MAX;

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
        .filter(|&offset| last(offset) / 8 < VALUE_BYTES_MAX as u64)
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
        1 => return Err(Reply::SYNTAX),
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
        given => Some(Stretch {
            start: args.integer()?,
            end: (given > 1).then(|| args.integer()).transpose()?,
            in_bits: parse_unit(args)?,
        }),
    };
    Ok((key, is_on, within))
}

pub(super) fn getbit((key, offset): (Bytes, u64), state: &mut State<'_>) -> Result<Reply, Stop> {
    let value = string(&key, state)?;
    let is_on = value.is_some_and(|value| is_set(&value.bytes, offset));
    Ok(Reply::Int(is_on.into()))
}

pub(super) fn bitcount(
    (key, within): (Bytes, Option<Stretch>),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let value = string(&key, state)?;
    Ok(place(value.map_or(0, |value| count(&value.bytes, within))))
}

pub(super) fn bitpos(
    (key, is_on, within): (Bytes, bool, Option<Stretch>),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    const NOWHERE: Reply = Reply::Int(-1);
    Ok(match string(&key, state)? {
        Some(value) => find(&value.bytes, is_on, within).map_or(NOWHERE, place),
        // A missing key counts as an endless row of zeros.
        None if is_on => NOWHERE,
        None => place(0),
    })
}

fn place(number: u64) -> Reply {
    Reply::Int(i64::try_from(number).unwrap_or(i64::MAX))
}

fn is_set(bytes: &[u8], offset: u64) -> bool {
    let byte = usize::try_from(offset / 8)
        .ok()
        .and_then(|at| bytes.get(at));
    byte.is_some_and(|byte| byte & mask(offset) != 0)
}

fn mask(offset: u64) -> u8 {
    0x80 >> (offset % 8)
}

pub(super) fn setbit(
    (key, offset, is_on): (Bytes, u64, bool),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let old = string(&key, state)?;
    let bytes = Value::bytes_of(old.as_ref());
    let was_on = is_set(bytes, offset);
    let at = usize::try_from(offset / 8).unwrap_or(VALUE_BYTES_MAX);
    if was_on != is_on || at >= bytes.len() {
        let mut value = state.copy_string(old.as_ref(), at + 1)?;
        if was_on != is_on {
            value[at] ^= mask(offset);
        }
        let (mut digits, bit) = (itoa::Buffer::new(), if is_on { b"1" } else { b"0" });
        let words = [b"SETBIT", &key[..], digits.format(offset).as_bytes(), bit];
        state.put_edited(&key, old.as_ref(), value, &words)?;
    }
    Ok(Reply::Int(was_on.into()))
}

fn count(bytes: &[u8], within: Option<Stretch>) -> u64 {
    let ones = |bytes: &[u8]| bytes.iter().map(|byte| u64::from(byte.count_ones())).sum();
    let Some(within) = within else {
        return ones(bytes);
    };
    let is_nothing = is_reversed(within.start, within.end.unwrap_or(-1));
    let Some((first, last)) = within.of(bytes.len()).filter(|_| !is_nothing) else {
        return 0;
    };
    let bytes = &bytes[(first / 8) as usize..=(last / 8) as usize];
    let whole: u64 = ones(bytes);
    // Without the bits before the first and after the last.
    let before = bytes[0] & !(0xff_u8 >> (first % 8));
    let behind = bytes[bytes.len() - 1] & !(0xff_u8 << (7 - last % 8));
    whole - ones(&[before, behind])
}

fn find(bytes: &[u8], is_on: bool, within: Option<Stretch>) -> Option<u64> {
    let within = within.unwrap_or(Stretch {
        start: 0,
        end: None,
        in_bits: false,
    });
    let (first, last) = within.of(bytes.len())?;
    let skipped = if is_on { 0 } else { 0xff };
    let mut at = first;
    while at <= last {
        if at.is_multiple_of(8) {
            let rest = &bytes[(at / 8) as usize..=(last / 8) as usize];
            let skip = rest.iter().position(|&byte| byte != skipped);
            at += 8 * skip.unwrap_or(rest.len()) as u64;
        }
        if at > last {
            break;
        }
        if is_set(bytes, at) == is_on {
            return Some(at);
        }
        at += 1;
    }
    // Without an end, zeros follow the value.
    (!is_on && within.end.is_none()).then_some(8 * bytes.len() as u64)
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
