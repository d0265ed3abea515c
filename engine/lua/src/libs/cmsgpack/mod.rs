//! `cmsgpack`: MessagePack as in Redis, without the binary and extension types.

mod pack;
mod unpack;

use super::push_library_table;
use crate::stack::Stack;

/// MessagePack type tags. For a type with several widths, only the narrowest is usually listed; the wider tags follow
/// consecutively.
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

pub fn push_library(stack: &Stack<'_>) {
    push_library_table(stack, "cmsgpack", "lua-cmsgpack 0.4.0");
    stack.define(&[
        ("pack", pack::pack),
        ("unpack", |stack| unpack::unpack(stack, 0, 0)),
        ("unpack_one", |stack| {
            unpack::unpack(stack, 1, stack.integer_or(2, 0)?)
        }),
        ("unpack_limit", |stack| {
            unpack::unpack(stack, stack.integer_argument(2)?, stack.integer_or(3, 0)?)
        }),
    ]);
}
