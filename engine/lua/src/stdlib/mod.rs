//! What the sandbox changes in Lua's own library.
//!
//! A function is replaced if it could outlast the limits, change a read-only table, or reach a known fault of Lua
//! 5.1.5. Many replacements only check their arguments and go on in the original.

mod base;
mod clock;
mod coercion;
mod pattern;
mod random;
mod strings;
mod tables;

pub(super) use base::unwrap_error;
pub(super) use random::Rand48;

use super::stack::{Exit, GLOBALS, REGISTRY, Stack};
use super::vm::{self, Kept};
use super::{library, redis};

/// The name of `sandbox.lua` in errors.
pub(super) const CHUNK: &str = "sandbox";

/// Turns a new state into the sandbox.
pub(super) fn install(stack: &Stack<'_>) -> Result<(), Exit> {
    for (library, functions) in [
        ("_G", base::GLOBAL),
        ("_G", tables::GLOBAL),
        ("coroutine", base::COROUTINE),
        ("math", coercion::MATH),
        ("math", random::MATH),
        ("string", coercion::STRING),
        ("string", strings::STRING),
        ("table", tables::TABLE),
    ] {
        stack.get_field(GLOBALS, library);
        stack.define(functions);
        stack.pop(1);
    }
    redis::push_table(stack);
    stack.set_field(GLOBALS, "redis");
    stack.compile(
        include_bytes!("sandbox.lua"),
        format!("={CHUNK}").as_bytes(),
    )?;
    stack.push_table(0, 0);
    stack.define(&[
        ("clock", clock::clock),
        ("next_match", strings::next_match),
        ("note_failure", vm::note_failure),
        ("register_function", library::register_function),
    ]);
    stack.call(1, Kept::COUNT, 0)?;
    for number in (0..Kept::COUNT).rev() {
        stack.set_element(REGISTRY, number);
    }
    Ok(())
}
