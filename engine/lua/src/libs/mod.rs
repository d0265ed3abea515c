//! The libraries that Redis adds to Lua: `cjson`, `cmsgpack`, `struct` and `bit`, with its results and error texts.
//!
//! The interpreter's hook does not run while one of these functions does, and its allocator does not see their buffers.
//! Every loop over a script's data therefore reports its work to the limits, output goes to a
//! [`Buffer`](super::buffer::Buffer), and every recursion is bounded.

mod bit;
mod cjson;
mod cmsgpack;
mod structs;
#[cfg(test)]
mod tests;

pub(super) use cjson::Settings as JsonSettings;

use super::stack::{Exit, GLOBALS, Stack};

/// The deepest nesting of tables that is encoded or decoded, whatever a script configures.
const DEPTH_MAX: u32 = 1_000;
/// The stack slots that one level of nesting needs.
const SLOTS: i32 = 6;
/// The work of handling one value, besides its bytes.
const VALUE_WORK: usize = 64;

/// Sets the four globals.
pub(super) fn install(stack: &Stack<'_>) {
    for (name, push_library) in [
        ("bit", bit::push_library as fn(&Stack<'_>)),
        ("cjson", cjson::push_library),
        ("cmsgpack", cmsgpack::push_library),
        ("struct", structs::push_library),
    ] {
        push_library(stack);
        stack.set_field(GLOBALS, name);
    }
}

/// Pushes the table of a library that states its name and version.
fn push_versioned(stack: &Stack<'_>, name: &str, version: &str) {
    stack.push_table(0, 2);
    for (field, text) in [("_NAME", name), ("_VERSION", version)] {
        stack.push_bytes(text);
        stack.set_field(-2, field);
    }
}

/// Makes room for one more of a variable number of results.
fn reserve_result(stack: &Stack<'_>) -> Result<(), Exit> {
    stack
        .reserve(1)
        .map_err(|_| "stack overflow (too many results)".into())
}

/// `number` if it is an integer of 64 bits. Negative zero is not.
fn integer(number: f64) -> Option<i64> {
    let integer = number as i64;
    (integer != i64::MAX && (integer as f64).to_bits() == number.to_bits()).then_some(integer)
}

/// Returns the number of a table's keys, and the highest if all are indexes of an array.
fn survey(stack: &Stack<'_>, table: i32) -> Result<(u64, Option<i32>), Exit> {
    let (mut count, mut highest) = (0, Some(0));
    stack.for_each(table, || {
        let index = stack.plain_number(-2).and_then(integer);
        let index = index.and_then(|index| i32::try_from(index).ok());
        highest = highest
            .zip(index.filter(|&index| index > 0))
            .map(|(highest, index)| i32::max(highest, index));
        count += 1;
        Ok(stack.shared.work(VALUE_WORK)?)
    })?;
    Ok((count, highest))
}
