//! Lua values to MessagePack, each in its shortest form.

use mlua::{LuaString, Result, Table, Value};

use super::tag;
use crate::script::libs::call::{Call, Output};

/// Tables that are nested deeper become nil, which ends cycles.
const NESTING_MAX: u32 = 16;

pub fn pack(call: &Call<'_>) -> Result<LuaString> {
    if call.arguments.is_empty() {
        return Err(call.bad_argument(0, "MessagePack pack needs input."));
    }
    let mut out = Output::new(call.lua);
    for value in &call.arguments {
        put_value(&mut out, value, 0)?;
    }
    out.finish()
}

fn put_value(out: &mut Output<'_>, value: &Value, depth: u32) -> Result<()> {
    match *value {
        Value::Boolean(is) => out.put([if is { tag::TRUE } else { tag::FALSE }]),
        Value::Integer(number @ -32..128) => out.put([number as u8]),
        Value::Integer(number @ 0..) => {
            put_sized(out, (tag::UINT_8, 1), number as u64, number.ilog2() + 1)
        }
        Value::Integer(number) => {
            put_sized(out, (tag::INT_8, 1), number as u64, (!number).ilog2() + 2)
        }
        // Negative zero.
        Value::Number(0.0) => out.put([0]),
        Value::Number(number) if f64::from(number as f32) == number => put_sized(
            out,
            (tag::FLOAT_32, 4),
            (number as f32).to_bits().into(),
            32,
        ),
        Value::Number(number) => put_sized(out, (tag::FLOAT_64, 8), number.to_bits(), 64),
        Value::String(ref string) => {
            let bytes = string.as_bytes();
            match bytes.len() as u64 {
                len @ ..32 => out.put([tag::FIXSTR | len as u8])?,
                len => put_sized(out, (tag::STR_8, 1), len, len.ilog2() + 1)?,
            }
            out.put(bytes)
        }
        Value::Table(ref table) if depth < NESTING_MAX => put_table(out, table, depth + 1),
        _ => out.put([tag::NIL]),
    }
}

/// Writes a number of so many bits, with the first tag of its family that is wide enough.
fn put_sized(
    out: &mut Output<'_>,
    (first_tag, first_bytes): (u8, u32),
    number: u64,
    bits: u32,
) -> Result<()> {
    let bytes = bits.div_ceil(8).next_power_of_two().max(first_bytes);
    out.put([first_tag + (bytes / first_bytes).ilog2() as u8])?;
    out.put(&number.to_be_bytes()[8 - bytes as usize..])
}

fn put_table(out: &mut Output<'_>, table: &Table, depth: u32) -> Result<()> {
    let (count, highest) = out.survey(table)?;
    let is_array = highest == Some(count);
    let (short, long) = if is_array {
        (tag::FIXARRAY, tag::ARRAY_16)
    } else {
        (tag::FIXMAP, tag::MAP_16)
    };
    match count {
        ..16 => out.put([short | count as u8])?,
        _ => put_sized(out, (long, 2), count, count.ilog2() + 1)?,
    }
    if is_array {
        return (1..=count).try_for_each(|index| put_value(out, &table.raw_get(index)?, depth));
    }
    table.for_each(|key: Value, value: Value| {
        put_value(out, &key, depth)?;
        put_value(out, &value, depth)
    })
}
