//! MessagePack to Lua values. Nothing is allocated for a length before its bytes have been seen.

use mlua::{Error, MultiValue, Result, Value};

use super::tag;
use crate::script::libs::DEPTH_MAX;
use crate::script::libs::call::{Call, Meter};

/// With a `limit` and an `offset` of 0, returns all values. Otherwise the next offset comes first, or -1 at the end.
pub fn unpack(call: &Call<'_>, limit: i64, offset: i64) -> Result<MultiValue> {
    let input = call.string(1)?;
    let input = input.as_bytes();
    let len = input.len();
    let (Ok(limit), Ok(offset)) = (usize::try_from(limit), usize::try_from(offset)) else {
        // Redis gives the length where it says "limit".
        return Err(call.error(format_args!(
            "Invalid request to unpack with offset of {offset} and limit of {len}."
        )));
    };
    let Some(left) = input.get(offset..) else {
        return Err(call.error(format_args!(
            "Start offset {offset} greater than input length {len}."
        )));
    };
    let wants_all = limit == 0 && offset == 0;
    let mut reader = Reader {
        call,
        left,
        meter: Meter::default(),
    };
    let mut results = MultiValue::new();
    while !reader.left.is_empty() && (wants_all || results.len() < limit) {
        call.push_result(&mut results, reader.value(0)?)?;
    }
    if !wants_all {
        results.push_front(Value::Number(match reader.left.len() {
            0 => -1.0,
            left => (len - left) as f64,
        }));
    }
    Ok(results)
}

struct Reader<'a> {
    call: &'a Call<'a>,
    left: &'a [u8],
    meter: Meter,
}

/// A value without parts, or the beginning of one with so many.
enum Item {
    Scalar(Value),
    Array(u64),
    Map(u64),
}

impl<'a> Reader<'a> {
    fn value(&mut self, depth: u32) -> Result<Value> {
        let (len, has_keys) = match self.item()? {
            Item::Scalar(value) => return Ok(value),
            _ if depth == DEPTH_MAX => {
                return Err(self.call.error("stack overflow (too many nested tables)"));
            }
            Item::Array(len) => (len, false),
            Item::Map(len) => (len, true),
        };
        let table = self.call.lua.create_table()?;
        for index in 1..=len {
            let key = if has_keys {
                self.value(depth + 1)?
            } else {
                Value::Number(index as f64)
            };
            match (key, self.value(depth + 1)?) {
                (Value::Nil, _) => return Err(Error::runtime("table index is nil")),
                (Value::Number(key), _) if key.is_nan() => {
                    return Err(Error::runtime("table index is NaN"));
                }
                (key, value) => table.raw_set(key, value)?,
            }
        }
        Ok(Value::Table(table))
    }

    /// Not inlined, which keeps the frames of the recursion small.
    #[inline(never)]
    fn item(&mut self) -> Result<Item> {
        self.meter.step(self.call.lua, 0)?;
        let number = |number| Item::Scalar(Value::Number(number));
        let first = self.unsigned(1)? as u8;
        Ok(match first {
            ..tag::FIXMAP | tag::NEGATIVE_FIXINT.. => number((first as i8).into()),
            tag::FIXMAP..tag::FIXARRAY => Item::Map((first - tag::FIXMAP).into()),
            tag::FIXARRAY..tag::FIXSTR => Item::Array((first - tag::FIXARRAY).into()),
            tag::FIXSTR..tag::NIL => self.string((first - tag::FIXSTR).into())?,
            tag::NIL => Item::Scalar(Value::Nil),
            tag::FALSE | tag::TRUE => Item::Scalar(Value::Boolean(first == tag::TRUE)),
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
            _ => return Err(self.call.error("Bad data format in input.")),
        })
    }

    fn take(&mut self, len: usize) -> Result<&'a [u8]> {
        self.left
            .split_off(..len)
            .ok_or_else(|| self.call.error("Missing bytes in input."))
    }

    fn unsigned(&mut self, bytes: usize) -> Result<u64> {
        Ok(self
            .take(bytes)?
            .iter()
            .fold(0, |number, &byte| number << 8 | u64::from(byte)))
    }

    fn string(&mut self, len: usize) -> Result<Item> {
        let string = self.call.lua.create_string(self.take(len)?)?;
        Ok(Item::Scalar(Value::String(string)))
    }
}
