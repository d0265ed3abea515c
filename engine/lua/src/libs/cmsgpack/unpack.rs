//! MessagePack to Lua values. Nothing is allocated for a length before its bytes have been seen.

use super::tag;
use crate::libs::{DEPTH_MAX, SLOTS, VALUE_WORK, reserve_result};
use crate::stack::{Exit, Kind, Stack};

/// With a `limit` and an `offset` of 0, returns all values. Otherwise the next offset comes first, or -1 at the end.
pub fn unpack(stack: &Stack<'_>, limit: i32, offset: i32) -> Result<i32, Exit> {
    let input = stack.string_argument(1)?;
    let len = input.len();
    if limit < 0 || offset < 0 {
        // Redis gives the length where it says "limit".
        return Err(Exit::Message(format!(
            "Invalid request to unpack with offset of {offset} and limit of {len}."
        )));
    }
    let Some(left) = input.get(offset as usize..) else {
        return Err(Exit::Message(format!(
            "Start offset {offset} greater than input length {len}."
        )));
    };
    let wants_all = limit == 0 && offset == 0;
    let mut reader = Reader { stack, left };
    stack.set_top(1);
    while !reader.left.is_empty() && (wants_all || stack.top() - 1 < limit) {
        reserve_result(stack)?;
        reader.value(0)?;
    }
    if !wants_all {
        reserve_result(stack)?;
        stack.push_number(match reader.left.len() {
            0 => -1.0,
            left => (len - left) as f64,
        });
        stack.insert(2);
    }
    Ok(stack.top() - 1)
}

struct Reader<'a> {
    stack: &'a Stack<'a>,
    left: &'a [u8],
}

/// A value without parts, which has been pushed, or the beginning of one with so many.
enum Item {
    Scalar,
    Array(u64),
    Map(u64),
}

impl<'a> Reader<'a> {
    /// Pushes the next value.
    fn value(&mut self, depth: u32) -> Result<(), Exit> {
        let stack = self.stack;
        let (len, has_keys) = match self.item()? {
            Item::Scalar => return Ok(()),
            _ if depth == DEPTH_MAX => return Err("stack overflow (too many nested tables)".into()),
            Item::Array(len) => (len, false),
            Item::Map(len) => (len, true),
        };
        stack.reserve(SLOTS)?;
        stack.push_table(0, 0);
        for index in 1..=len {
            match has_keys {
                true => self.value(depth + 1)?,
                false => stack.push_number(index as f64),
            }
            self.value(depth + 1)?;
            self.check_key()?;
            stack.set(-3);
        }
        Ok(())
    }

    /// Raises Lua's own error if the key below the top value cannot be one.
    fn check_key(&self) -> Result<(), Exit> {
        let stack = self.stack;
        if stack.kind(-2) == Kind::Nil {
            stack.push_bytes("table index is nil");
        } else if stack.plain_number(-2).is_some_and(f64::is_nan) {
            stack.push_bytes("table index is NaN");
        } else {
            return Ok(());
        }
        Err(Exit::Raise)
    }

    /// Not inlined, which keeps the frames of the recursion small.
    #[inline(never)]
    fn item(&mut self) -> Result<Item, Exit> {
        let stack = self.stack;
        stack.shared.work(VALUE_WORK)?;
        let number = |number| {
            stack.push_number(number);
            Item::Scalar
        };
        let first = self.unsigned(1)? as u8;
        Ok(match first {
            ..tag::FIXMAP | tag::NEGATIVE_FIXINT.. => number((first as i8).into()),
            tag::FIXMAP..tag::FIXARRAY => Item::Map((first - tag::FIXMAP).into()),
            tag::FIXARRAY..tag::FIXSTR => Item::Array((first - tag::FIXARRAY).into()),
            tag::FIXSTR..tag::NIL => self.string((first - tag::FIXSTR).into())?,
            tag::NIL => {
                stack.push_nil();
                Item::Scalar
            }
            tag::FALSE | tag::TRUE => {
                stack.push_bool(first == tag::TRUE);
                Item::Scalar
            }
            tag::FLOAT_32 => number(f32::from_bits(self.unsigned(4)? as u32).into()),
            tag::FLOAT_64 => number(f64::from_bits(self.unsigned(8)?)),
            // As in Redis, those from 2^63 on become negative.
            tag::UINT_8..tag::INT_8 => {
                number(self.unsigned(1 << (first - tag::UINT_8))? as i64 as f64)
            }
            tag::INT_8..=tag::INT_64 => {
                let bytes = 1 << (first - tag::INT_8);
                let unused = 64 - 8 * bytes;
                number(((self.unsigned(bytes)? << unused) as i64 >> unused) as f64)
            }
            tag::STR_8..tag::ARRAY_16 => {
                let len = self.unsigned(1 << (first - tag::STR_8))?;
                self.string(len as usize)?
            }
            tag::ARRAY_16..tag::MAP_16 => Item::Array(self.unsigned(2 << (first - tag::ARRAY_16))?),
            tag::MAP_16..tag::NEGATIVE_FIXINT => {
                Item::Map(self.unsigned(2 << (first - tag::MAP_16))?)
            }
            _ => return Err("Bad data format in input.".into()),
        })
    }

    fn take(&mut self, len: usize) -> Result<&'a [u8], Exit> {
        self.left
            .split_off(..len)
            .ok_or_else(|| "Missing bytes in input.".into())
    }

    fn unsigned(&mut self, bytes: usize) -> Result<u64, Exit> {
        Ok(self
            .take(bytes)?
            .iter()
            .fold(0, |number, &byte| number << 8 | u64::from(byte)))
    }

    fn string(&mut self, len: usize) -> Result<Item, Exit> {
        self.stack.push_string(self.take(len)?)?;
        Ok(Item::Scalar)
    }
}
