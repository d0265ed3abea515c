//! Decodes MessagePack into Lua values. A declared length allocates nothing until its bytes have been read.

use super::tag;
use crate::libs::{MAX_DEPTH, SLOTS_PER_LEVEL, VALUE_WORK, reserve_result};
use crate::stack::{Exit, Kind, Stack};

/// Returns all values if `limit` and `offset` are both 0. Otherwise the first result is the next offset, or -1 at the end
/// of the input.
pub fn unpack(stack: &Stack<'_>, limit: i32, offset: i32) -> Result<i32, Exit> {
    let input = stack.string_argument(1)?;
    let len = input.len();
    if limit < 0 || offset < 0 {
        // Redis's message prints the input length as the "limit".
        return Err(Exit::Message(format!(
            "Invalid request to unpack with offset of {offset} and limit of {len}."
        )));
    }
    let Some(rest) = input.get(offset as usize..) else {
        return Err(Exit::Message(format!(
            "Start offset {offset} greater than input length {len}."
        )));
    };
    let unpacks_all = limit == 0 && offset == 0;
    let mut reader = Reader { stack, rest };
    stack.set_top(1);
    while !reader.rest.is_empty() && (unpacks_all || stack.top() - 1 < limit) {
        reserve_result(stack)?;
        reader.read_value(0)?;
    }
    if !unpacks_all {
        reserve_result(stack)?;
        stack.push_number(match reader.rest.len() {
            0 => -1.0,
            remaining => (len - remaining) as f64,
        });
        stack.insert(2);
    }
    Ok(stack.top() - 1)
}

struct Reader<'a> {
    stack: &'a Stack<'a>,
    rest: &'a [u8],
}

/// A decoded header: a scalar, which is already pushed, or the length of an array or map.
enum Item {
    Scalar,
    Array(u64),
    Map(u64),
}

impl<'a> Reader<'a> {
    /// Decodes and pushes the next value.
    fn read_value(&mut self, depth: u32) -> Result<(), Exit> {
        let stack = self.stack;
        let (len, has_keys) = match self.read_item()? {
            Item::Scalar => return Ok(()),
            _ if depth == MAX_DEPTH => return Err("stack overflow (too many nested tables)".into()),
            Item::Array(len) => (len, false),
            Item::Map(len) => (len, true),
        };
        stack.reserve(SLOTS_PER_LEVEL)?;
        stack.push_table(0, 0);
        for index in 1..=len {
            match has_keys {
                true => self.read_value(depth + 1)?,
                false => stack.push_number(index as f64),
            }
            self.read_value(depth + 1)?;
            self.check_key()?;
            stack.set(-3);
        }
        Ok(())
    }

    /// Raises Lua's own error if the key at stack index -2 is nil or NaN.
    fn check_key(&self) -> Result<(), Exit> {
        let stack = self.stack;
        if stack.kind(-2) == Kind::Nil {
            stack.push_bytes("table index is nil");
        } else if stack.strict_number(-2).is_some_and(f64::is_nan) {
            stack.push_bytes("table index is NaN");
        } else {
            return Ok(());
        }
        Err(Exit::Raise)
    }

    /// Reads a scalar or a container header. Not inlined, to keep the recursive stack frames small.
    #[inline(never)]
    fn read_item(&mut self) -> Result<Item, Exit> {
        let stack = self.stack;
        stack.shared.charge_work(VALUE_WORK)?;
        let number = |number| {
            stack.push_number(number);
            Item::Scalar
        };
        let first = self.read_unsigned(1)? as u8;
        Ok(match first {
            ..tag::FIXMAP | tag::NEGATIVE_FIXINT.. => number((first as i8).into()),
            tag::FIXMAP..tag::FIXARRAY => Item::Map((first - tag::FIXMAP).into()),
            tag::FIXARRAY..tag::FIXSTR => Item::Array((first - tag::FIXARRAY).into()),
            tag::FIXSTR..tag::NIL => self.read_string((first - tag::FIXSTR).into())?,
            tag::NIL => {
                stack.push_nil();
                Item::Scalar
            }
            tag::FALSE | tag::TRUE => {
                stack.push_bool(first == tag::TRUE);
                Item::Scalar
            }
            tag::FLOAT_32 => number(f32::from_bits(self.read_unsigned(4)? as u32).into()),
            tag::FLOAT_64 => number(f64::from_bits(self.read_unsigned(8)?)),
            // As in Redis, values of 2^63 and above wrap to negative.
            tag::UINT_8..tag::INT_8 => {
                number(self.read_unsigned(1 << (first - tag::UINT_8))? as i64 as f64)
            }
            tag::INT_8..=tag::INT_64 => {
                let bytes = 1 << (first - tag::INT_8);
                let unused_bits = 64 - 8 * bytes;
                number(((self.read_unsigned(bytes)? << unused_bits) as i64 >> unused_bits) as f64)
            }
            tag::STR_8..tag::ARRAY_16 => {
                let len = self.read_unsigned(1 << (first - tag::STR_8))?;
                self.read_string(len as usize)?
            }
            tag::ARRAY_16..tag::MAP_16 => {
                Item::Array(self.read_unsigned(2 << (first - tag::ARRAY_16))?)
            }
            tag::MAP_16..tag::NEGATIVE_FIXINT => {
                Item::Map(self.read_unsigned(2 << (first - tag::MAP_16))?)
            }
            _ => return Err("Bad data format in input.".into()),
        })
    }

    fn take(&mut self, len: usize) -> Result<&'a [u8], Exit> {
        let taken = self.rest.split_off(..len);
        taken.ok_or_else(|| "Missing bytes in input.".into())
    }

    fn read_unsigned(&mut self, bytes: usize) -> Result<u64, Exit> {
        let append = |number, &byte| number << 8 | u64::from(byte);
        Ok(self.take(bytes)?.iter().fold(0, append))
    }

    fn read_string(&mut self, len: usize) -> Result<Item, Exit> {
        self.stack.push_string(self.take(len)?)?;
        Ok(Item::Scalar)
    }
}
