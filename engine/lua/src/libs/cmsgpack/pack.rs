//! Encodes Lua values as MessagePack, using the shortest form of each.

use super::tag;
use crate::buffer::Buffer;
use crate::libs::{SLOTS_PER_LEVEL, count_keys, exact_integer};
use crate::stack::{Exit, Kind, Stack};

/// Tables nested more deeply are encoded as nil, which breaks cycles.
const MAX_NESTING: u32 = 16;

pub fn pack(stack: &Stack<'_>) -> Result<i32, Exit> {
    if stack.top() == 0 {
        return Err(stack.bad_argument(0, "MessagePack pack needs input."));
    }
    let mut out = Buffer::new(stack);
    for at in 1..=stack.top() {
        put_value(stack, &mut out, at, 0)?;
    }
    out.finish().map(|()| 1)
}

/// Encodes the value at the absolute stack index `at`.
fn put_value(stack: &Stack<'_>, out: &mut Buffer<'_>, at: i32, depth: u32) -> Result<(), Exit> {
    match stack.kind(at) {
        Kind::Boolean if stack.is_true(at) => out.put([tag::TRUE]),
        Kind::Boolean => out.put([tag::FALSE]),
        Kind::Number => put_number(out, stack.number(at).unwrap_or_default()),
        Kind::String => {
            let bytes = stack.bytes(at).unwrap_or_default();
            match bytes.len() as u64 {
                len @ ..32 => out.put([tag::FIXSTR | len as u8])?,
                len => put_sized(out, (tag::STR_8, 1), len, len.ilog2() + 1)?,
            }
            out.put(bytes)
        }
        Kind::Table if depth < MAX_NESTING => put_table(stack, out, at, depth + 1),
        _ => out.put([tag::NIL]),
    }
}

fn put_number(out: &mut Buffer<'_>, number: f64) -> Result<(), Exit> {
    match exact_integer(number) {
        Some(whole @ -32..128) => out.put([whole as u8]),
        Some(whole @ 0..) => put_sized(out, (tag::UINT_8, 1), whole as u64, whole.ilog2() + 1),
        Some(whole) => put_sized(out, (tag::INT_8, 1), whole as u64, (!whole).ilog2() + 2),
        // Negative zero.
        None if number == 0.0 => out.put([0]),
        None if f64::from(number as f32) == number => {
            let bits = (number as f32).to_bits();
            put_sized(out, (tag::FLOAT_32, 4), bits.into(), 32)
        }
        None => put_sized(out, (tag::FLOAT_64, 8), number.to_bits(), 64),
    }
}

/// Writes a number that needs `bits` bits, using the narrowest tag of its type that fits.
fn put_sized(
    out: &mut Buffer<'_>,
    (first_tag, first_bytes): (u8, u32),
    number: u64,
    bits: u32,
) -> Result<(), Exit> {
    let bytes = bits.div_ceil(8).next_power_of_two().max(first_bytes);
    out.put([first_tag + (bytes / first_bytes).ilog2() as u8])?;
    out.put(&number.to_be_bytes()[8 - bytes as usize..])
}

fn put_table(stack: &Stack<'_>, out: &mut Buffer<'_>, table: i32, depth: u32) -> Result<(), Exit> {
    stack.reserve(SLOTS_PER_LEVEL)?;
    let (count, highest) = count_keys(stack, table)?;
    let array_len = highest.filter(|&highest| highest as u64 == count);
    let (fix_tag, sized_tag) = match array_len {
        Some(_) => (tag::FIXARRAY, tag::ARRAY_16),
        None => (tag::FIXMAP, tag::MAP_16),
    };
    match count {
        ..16 => out.put([fix_tag | count as u8])?,
        _ => put_sized(out, (sized_tag, 2), count, count.ilog2() + 1)?,
    }
    let Some(len) = array_len else {
        return stack.for_each(table, || {
            put_value(stack, out, stack.top() - 1, depth)?;
            put_value(stack, out, stack.top(), depth)
        });
    };
    for index in 1..=len {
        stack.get_element(table, index);
        put_value(stack, out, stack.top(), depth)?;
        stack.pop(1);
    }
    Ok(())
}
