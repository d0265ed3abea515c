//! What the sandbox changes in Lua's own library.
//!
//! A function is replaced if it could outlast the limits, change a read-only table, or reach a known fault of Lua
//! 5.1.5. Many replacements only check their arguments and go on in the original.

mod base;
mod pattern;
mod random;
mod strings;
mod tables;

pub(super) use base::unwrap_error;
pub(super) use random::Rand48;

use super::stack::{Exit, GLOBALS, Kind, REGISTRY, Stack};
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
        ("math", random::MATH),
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
        ("next_match", strings::next_match),
        ("note_failure", vm::note_failure),
        ("register_function", library::register_function),
    ]);
    stack.call(1, Kept::COUNT, 0)?;
    for number in (0..Kept::COUNT).rev() {
        stack.set_element(REGISTRY, Kept::index_of(number));
    }
    Ok(())
}

/// Arguments, with the errors of Lua's auxiliary library.
impl Stack<'_> {
    fn bad_argument(&self, at: i32, why: &str) -> Exit {
        let (name, is_method) = self
            .frame(0)
            .map(|frame| (frame.name, frame.is_method))
            .unwrap_or_default();
        Exit::Message(format!(
            "bad argument #{} to '{name}' ({why})",
            at - i32::from(is_method)
        ))
    }

    fn wrong_type(&self, at: i32, expected: &str) -> Exit {
        self.bad_argument(
            at,
            &format!("{expected} expected, got {}", self.type_name(at)),
        )
    }

    fn string_argument(&self, at: i32) -> Result<&[u8], Exit> {
        self.bytes(at).ok_or_else(|| self.wrong_type(at, "string"))
    }

    /// An integer; the nearest one of 32 bits if it has more.
    fn integer_argument(&self, at: i32) -> Result<i32, Exit> {
        Ok(self
            .number(at)
            .ok_or_else(|| self.wrong_type(at, "number"))? as i32)
    }

    fn integer_or(&self, at: i32, default: i32) -> Result<i32, Exit> {
        match self.kind(at) {
            Kind::Nil => Ok(default),
            _ => self.integer_argument(at),
        }
    }
}
