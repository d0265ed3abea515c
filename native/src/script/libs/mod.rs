//! The libraries that Redis adds to Lua: `cjson`, `cmsgpack`, `struct` and `bit`, with its results and error texts.
//!
//! The interpreter's hook does not run while one of these functions does, and its allocator does not see their buffers.
//! Every loop over a script's data therefore reports to a [`call::Meter`], and every recursion is bounded.

mod bit;
mod call;
mod cjson;
mod cmsgpack;
mod structs;
#[cfg(test)]
mod tests;

use mlua::{Lua, Result};

pub(super) use cjson::reset;

/// The deepest nesting of tables that is encoded or decoded, whatever a script configures.
const DEPTH_MAX: u32 = 1_000;

/// Sets the four globals.
pub(super) fn install(lua: &Lua) -> Result<()> {
    let globals = lua.globals();
    globals.raw_set("bit", bit::library(lua)?)?;
    globals.raw_set("cjson", cjson::library(lua)?)?;
    globals.raw_set("cmsgpack", cmsgpack::library(lua)?)?;
    globals.raw_set("struct", structs::library(lua)?)
}
