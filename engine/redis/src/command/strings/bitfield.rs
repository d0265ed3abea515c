//! BITFIELD: integers of any width up to 64 bits, at any bit offset in a string.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::bits::parse_offset;
use crate::command::parse::args::Args;
use crate::command::{Reply, State, Stop, parse_integer};

/// One BITFIELD operation, with the integer field that it applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Field {
    action: FieldAction,
    is_signed: bool,
    width: u8,
    /// The bit offset of the most significant bit.
    offset: u64,
}

/// A BITFIELD subcommand.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FieldAction {
    /// GET: returns the field.
    Get,
    /// SET: replaces the field, and returns the old value.
    Set(i64, Overflow),
    /// INCRBY: increments the field, and returns the new value.
    IncrBy(i64, Overflow),
}

/// The policy for a result that does not fit in the field's width.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Overflow {
    /// WRAP: the lowest bits are kept.
    #[default]
    Wrap,
    /// SAT: the nearest number that fits is stored.
    Saturate,
    /// FAIL: the number is not changed.
    Fail,
}

fn parse_type(arg: &[u8]) -> Result<(bool, u8), Reply> {
    const BAD_TYPE: Reply = Reply::error(
        "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.",
    );
    let (is_signed, width) = match arg {
        [b'i', width @ ..] => (true, width),
        [b'u', width @ ..] => (false, width),
        _ => return Err(BAD_TYPE),
    };
    let max_width = if is_signed { 64 } else { 63 };
    let width = parse_integer(width).and_then(|width| u8::try_from(width).ok());
    let width = width.filter(|width| (1..=max_width).contains(width));
    Ok((is_signed, width.ok_or(BAD_TYPE)?))
}

fn parse_overflow(arg: &[u8]) -> Result<Overflow, Reply> {
    match arg.to_ascii_lowercase().as_slice() {
        b"wrap" => Ok(Overflow::Wrap),
        b"sat" => Ok(Overflow::Saturate),
        b"fail" => Ok(Overflow::Fail),
        _ => Err(Reply::error("ERR Invalid OVERFLOW type specified")),
    }
}

/// The arguments of BITFIELD.
pub(crate) struct BitfieldArgs<'a> {
    key: &'a Bytes,
    fields: Vec<Field>,
    /// The raw arguments that `fields` were parsed from, for the AOF.
    args: &'a [Bytes],
}

pub(crate) fn parse_bitfield<'a>(args: &mut Args<'a>) -> Result<BitfieldArgs<'a>, Reply> {
    let (key, raw_args) = (args.take_ref(), args.rest_ref());
    let args = &mut Args::shared(args.command(), raw_args);
    let mut fields = Vec::new();
    let mut overflow = Overflow::default();
    while let Some(arg) = args.next() {
        let name = arg.to_ascii_lowercase();
        match (name.as_slice(), args.len()) {
            (b"overflow", 1..) => {
                overflow = parse_overflow(&args.take())?;
                continue;
            }
            (b"get", 2..) | (b"set" | b"incrby", 3..) => {}
            _ => return Err(Reply::SYNTAX),
        }
        let (is_signed, width) = parse_type(&args.take())?;
        let offset = parse_offset(&args.take(), Some(width))?;
        let action = match name.as_slice() {
            b"get" => FieldAction::Get,
            b"set" => FieldAction::Set(args.integer()?, overflow),
            _ => FieldAction::IncrBy(args.integer()?, overflow),
        };
        fields.push(Field {
            action,
            is_signed,
            width,
            offset,
        });
    }
    Ok(BitfieldArgs {
        key,
        fields,
        args: raw_args,
    })
}

/// Like [`parse_bitfield`], but rejects operations that write.
pub(crate) fn parse_bitfield_ro<'a>(args: &mut Args<'a>) -> Result<BitfieldArgs<'a>, Reply> {
    let operations = parse_bitfield(args)?;
    if operations.fields.iter().any(Field::writes) {
        return Err(Reply::error(
            "ERR BITFIELD_RO only supports the GET subcommand",
        ));
    }
    Ok(operations)
}

pub(crate) fn bitfield(operations: BitfieldArgs<'_>, state: &mut State<'_>) -> Result<Reply, Stop> {
    let BitfieldArgs { key, fields, args } = operations;
    let mut string = state.open_string(key)?;
    // The value grows up to the last bit that may be written, even if that write fails.
    let written = fields.iter().filter(|field| field.writes());
    string.grow(state, written.map(Field::end).max().unwrap_or(0))?;
    string.prefetch_at(state, fields.iter().map(|field| field.window().0.start))?;
    // Operations may cancel out, and then the command writes nothing.
    let mut touched = BTreeMap::new();
    let mut replies = Vec::with_capacity(fields.len());
    for field in &fields {
        let (window, _) = field.window();
        state.reserve(32 * window.len())?;
        let stored = string.read(state, window.clone())?;
        let padded = stored.iter().copied().chain(std::iter::repeat(0));
        let mut bytes: Vec<u8> = window
            .clone()
            .zip(padded)
            .map(|(at, old)| touched.entry(at).or_insert((old, old)).1)
            .collect();
        replies.push(field.run(&mut bytes));
        for ((_, byte), new) in touched.range_mut(window).zip(bytes) {
            byte.1 = new;
        }
    }
    for (at, (_, new)) in touched.into_iter().filter(|(_, (old, new))| old != new) {
        string.write(state, at, &[new])?;
    }
    let mut command = vec![b"BITFIELD", &key[..]];
    command.extend(args.iter().map(|arg| &arg[..]));
    state.save_string(key, string, &command)?;
    Ok(Reply::Array(replies))
}

impl Field {
    fn writes(&self) -> bool {
        self.action != FieldAction::Get
    }

    /// The minimum length in bytes of a string that contains the field.
    fn end(&self) -> usize {
        let last = self.offset + u64::from(self.width) - 1;
        usize::try_from(last / 8 + 1).unwrap_or(usize::MAX)
    }

    /// Runs the operation on the bytes of the field's window.
    fn run(&self, value: &mut [u8]) -> Reply {
        let old = self.read(value);
        let (exact, overflow, returns_new) = match self.action {
            FieldAction::Get => return Reply::Int(old),
            // For an unsigned field, a negative argument stands for a very large number.
            FieldAction::Set(new, overflow) if !self.is_signed => {
                (i128::from(new.cast_unsigned()), overflow, false)
            }
            FieldAction::Set(new, overflow) => (i128::from(new), overflow, false),
            FieldAction::IncrBy(by, overflow) => (i128::from(old) + i128::from(by), overflow, true),
        };
        let (min, max) = self.limits();
        let new = match overflow {
            _ if (min..=max).contains(&exact) => exact,
            Overflow::Fail => return Reply::Null,
            Overflow::Saturate => exact.clamp(min, max),
            Overflow::Wrap => i128::from(self.extend(exact as u64)),
        };
        self.write(value, new as u64);
        Reply::Int(if returns_new { new as i64 } else { old })
    }

    fn limits(&self) -> (i128, i128) {
        let count = 1 << self.width;
        if self.is_signed {
            (-count / 2, count / 2 - 1)
        } else {
            (0, count - 1)
        }
    }

    /// Sign- or zero-extends the lowest `width` bits.
    fn extend(&self, bits: u64) -> i64 {
        let unused = 64 - u32::from(self.width);
        let high = bits << unused;
        if self.is_signed {
            high.cast_signed() >> unused
        } else {
            (high >> unused).cast_signed()
        }
    }

    /// The byte range that the field overlaps, and the number of bits in it that follow the field.
    fn window(&self) -> (std::ops::Range<usize>, u32) {
        let first = usize::try_from(self.offset / 8).unwrap_or(usize::MAX - 16);
        let end = self.end();
        let trailing_bits =
            8 * (end - first) as u32 - (self.offset % 8) as u32 - u32::from(self.width);
        (first..end, trailing_bits)
    }

    fn read(&self, value: &[u8]) -> i64 {
        let bits = value
            .iter()
            .fold(0u128, |bits, &byte| bits << 8 | u128::from(byte));
        self.extend((bits >> self.window().1) as u64)
    }

    fn write(&self, value: &mut [u8], number: u64) {
        let (_, shift) = self.window();
        let mask = ((1u128 << self.width) - 1) << shift;
        let number = u128::from(number) << shift;
        for (index, byte) in value.iter_mut().rev().enumerate() {
            let (mask, number) = ((mask >> (8 * index)) as u8, (number >> (8 * index)) as u8);
            *byte = *byte & !mask | number & mask;
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::command::testing::Store;

    #[test]
    fn set_get_and_incrby_work_at_any_offset() {
        let mut store = Store::at(1_000_000);
        store.assert_replies(&[
            "BITFIELD k SET u8 #0 255 GET u8 0 SET i8 #1 -100 GET i8 #1 => [:0 :255 :0 :-100]",
            "BITFIELD k INCRBY i5 100 1 GET u4 0 => [:1 :15]",
            "BITFIELD k SET i64 3 -2 GET i64 3 => [:-225179981368524800 :-2]",
            "BITFIELD none GET u8 0 => [:0]",
            "EXISTS none => :0",
            "BITFIELD_RO k GET u1 0 => [:1]",
        ]);
    }

    #[test]
    fn overflow_wraps_saturates_or_fails() {
        let mut store = Store::at(1_000_000);
        store.run("BITFIELD k SET u2 0 3 SET i8 8 127");
        store.assert_replies(&[
            "BITFIELD k INCRBY u2 0 1 => [:0]",
            "BITFIELD k OVERFLOW SAT INCRBY i8 8 1 INCRBY u2 0 9 INCRBY u2 0 -9 => [:127 :3 :0]",
            "BITFIELD k OVERFLOW FAIL INCRBY i8 8 1 => [$-1]",
            "BITFIELD k INCRBY i8 8 1 => [:-128]",
        ]);
    }

    #[test]
    fn invalid_arguments_are_rejected_with_redis_errors() {
        Store::at(1_000_000).assert_replies(&[
            "BITFIELD k GET u64 0 => -ERR Invalid bitfield type. Use something like i16 u8. \
             Note that u64 is not supported but i64 is.",
            "BITFIELD k GET u8 => -ERR syntax error",
            "BITFIELD k OVERFLOW MAYBE => -ERR Invalid OVERFLOW type specified",
            "BITFIELD k GET u8 -1 => -ERR bit offset is not an integer or out of range",
            "BITFIELD_RO k SET u8 0 1 => -ERR BITFIELD_RO only supports the GET subcommand",
        ]);
    }
}
