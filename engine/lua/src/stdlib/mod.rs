//! The sandbox's overrides of Lua's standard library.
//!
//! A function is overridden if it could evade the limits, modify a read-only table, or trigger a known bug in Lua 5.1.5.
//! Many overrides only check their arguments and then delegate to the original.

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
use super::vm::{self, RegistrySlot};
use super::{library, redis};

/// The chunk name of `sandbox.lua` in error messages.
pub(super) const SANDBOX_CHUNK_NAME: &str = "sandbox";

/// Sets up the sandbox in a new Lua state.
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
    let chunk_name = format!("={SANDBOX_CHUNK_NAME}");
    stack.compile(include_bytes!("sandbox.lua"), chunk_name.as_bytes())?;
    stack.push_table(0, 0);
    stack.define(&[
        ("clock", clock::clock),
        ("next_match", strings::next_match),
        ("record_error_location", vm::record_error_location),
        ("register_function", library::register_function),
    ]);
    stack.call(1, RegistrySlot::COUNT, 0)?;
    for slot in (0..RegistrySlot::COUNT).rev() {
        stack.set_element(REGISTRY, slot);
    }
    Ok(())
}
