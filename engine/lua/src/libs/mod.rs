//! The libraries that Redis adds to Lua (`cjson`, `cmsgpack`, `struct` and `bit`), with the same results and error
//! messages.
//!
//! The interpreter's hook does not run during these native functions, and its allocator does not track their buffers. Every
//! loop over script data therefore charges its work to the limits, output is written to a
//! [`Buffer`](super::buffer::Buffer), and all recursion is bounded.

mod bit;
mod cjson;
mod cmsgpack;
mod structs;
#[cfg(test)]
mod tests;

pub(super) use cjson::Settings as JsonSettings;

use super::stack::{Exit, GLOBALS, Stack};

/// Maximum table nesting depth for encoding and decoding, regardless of a script's settings.
const MAX_DEPTH: u32 = 1_000;
/// Lua stack slots needed for each level of nesting.
const SLOTS_PER_LEVEL: i32 = 6;
/// Work units charged for each value, in addition to its bytes.
const VALUE_WORK: usize = 64;

/// Installs the four libraries as globals.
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

/// Pushes a library table with the fields `_NAME` and `_VERSION`.
fn push_library_table(stack: &Stack<'_>, name: &str, version: &str) {
    stack.push_table(0, 2);
    for (field, text) in [("_NAME", name), ("_VERSION", version)] {
        stack.push_bytes(text);
        stack.set_field(-2, field);
    }
}

/// Reserves a stack slot for one more result of a function that returns a variable number of them.
fn reserve_result(stack: &Stack<'_>) -> Result<(), Exit> {
    stack
        .reserve(1)
        .map_err(|_| "stack overflow (too many results)".into())
}

/// Converts `number` to `i64` if it is exactly representable. Negative zero is not.
fn exact_integer(number: f64) -> Option<i64> {
    let integer = number as i64;
    (integer != i64::MAX && (integer as f64).to_bits() == number.to_bits()).then_some(integer)
}

/// Returns the number of keys in a table, and the highest key if all are array indexes.
fn count_keys(stack: &Stack<'_>, table: i32) -> Result<(u64, Option<i32>), Exit> {
    let (mut count, mut highest) = (0, Some(0));
    stack.for_each(table, || {
        let index = stack.strict_number(-2).and_then(exact_integer);
        let index = index.and_then(|index| i32::try_from(index).ok());
        highest = highest
            .zip(index.filter(|&index| index > 0))
            .map(|(highest, index)| i32::max(highest, index));
        count += 1;
        Ok(stack.shared.charge_work(VALUE_WORK)?)
    })?;
    Ok((count, highest))
}
