//! `cmsgpack`: MessagePack as in Redis, which has neither the binary nor the extension types.

mod pack;
mod unpack;

use mlua::{Lua, Result, Table};

use super::call::define;

/// The first byte of a value. Of a family with several widths it is that of the narrowest; the wider ones follow.
mod tag {
    pub const FIXMAP: u8 = 0x80;
    pub const FIXARRAY: u8 = 0x90;
    pub const FIXSTR: u8 = 0xa0;
    pub const NIL: u8 = 0xc0;
    pub const FALSE: u8 = 0xc2;
    pub const TRUE: u8 = 0xc3;
    pub const FLOAT_32: u8 = 0xca;
    pub const FLOAT_64: u8 = 0xcb;
    pub const UINT_8: u8 = 0xcc;
    pub const INT_8: u8 = 0xd0;
    pub const INT_64: u8 = 0xd3;
    pub const STR_8: u8 = 0xd9;
    pub const ARRAY_16: u8 = 0xdc;
    pub const MAP_16: u8 = 0xde;
    pub const NEGATIVE_FIXINT: u8 = 0xe0;
}

pub fn library(lua: &Lua) -> Result<Table> {
    let library =
        lua.create_table_from([("_NAME", "cmsgpack"), ("_VERSION", "lua-cmsgpack 0.4.0")])?;
    define(lua, &library, "pack", pack::pack)?;
    define(lua, &library, "unpack", |call| unpack::unpack(call, 0, 0))?;
    define(lua, &library, "unpack_one", |call| {
        unpack::unpack(call, 1, call.integer_or(2, 0)?)
    })?;
    define(lua, &library, "unpack_limit", |call| {
        unpack::unpack(call, call.number(2)? as i64, call.integer_or(3, 0)?)
    })?;
    Ok(library)
}
