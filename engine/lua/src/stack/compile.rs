//! Compiles source text within the limits.

use std::ffi::{c_char, c_void};

use mlua_sys as ffi;

use super::{Exit, Stack, before_nul};

/// The lexer counts the `=` of a long bracket in an `int` (CVE-2025-46819). No source this short can overflow it.
const SOURCE_BYTES_MAX: usize = 64 << 20;
/// The parser gets its source in pieces of this size, and the limits are checked between them.
const SOURCE_PIECE_BYTES: usize = 512;

impl Stack<'_> {
    /// Compiles source text and pushes it as a function, or pushes an error.
    pub(crate) fn compile(&self, source: &[u8], name: &[u8]) -> Result<(), Exit> {
        // Lua 5.1 does not verify bytecode well enough to run that of a client.
        let refusal = match source {
            [0x1b, ..] => Some("attempt to load a binary chunk"),
            _ => (source.len() > SOURCE_BYTES_MAX).then_some("source is larger than 64 MiB"),
        };
        if let Some(refusal) = refusal {
            self.push_bytes(refusal);
            return Err(Exit::Raise);
        }
        // The parser does not protect the chunk's name from the collector (CVE-2025-49844). Strings are interned, so
        // this equal one on the stack does.
        self.push_string(before_nul(name))?;
        let name = api!(self.lua_tostring(-1));
        let mut rest = source;
        let outcome =
            self.protected(|| api!(self.lua_load(read_source, (&raw mut rest).cast(), name)));
        if !matches!(outcome, Err(Exit::Stopped(_))) {
            self.replace(-2);
        }
        outcome
    }
}

unsafe extern "C-unwind" fn read_source(
    state: *mut ffi::lua_State,
    data: *mut c_void,
    size: *mut usize,
) -> *const c_char {
    // SAFETY: `compile` passes a pointer to the rest of its source, and Lua one to a size.
    let (stack, rest, size) = unsafe { (Stack::of(state), &mut *data.cast::<&[u8]>(), &mut *size) };
    *size = stack
        .shared
        .check()
        .map_or(0, |()| rest.len().min(SOURCE_PIECE_BYTES));
    let piece = rest.as_ptr();
    *rest = &rest[*size..];
    piece.cast()
}
