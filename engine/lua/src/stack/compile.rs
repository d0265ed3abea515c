//! Compiles Lua source under the time and memory limits.

use std::ffi::{c_char, c_void};

use mlua_sys as ffi;

use super::{Exit, Stack, before_nul};

/// The lexer counts the `=` signs of a long bracket in an `int` (CVE-2025-46819). This limit prevents the overflow.
const MAX_SOURCE_BYTES: usize = 64 << 20;
/// The source is fed to the parser in pieces of this size, and the limits are checked between them.
const SOURCE_PIECE_BYTES: usize = 512;

impl Stack<'_> {
    /// Compiles source text and pushes it as a function, or pushes an error.
    pub(crate) fn compile(&self, source: &[u8], name: &[u8]) -> Result<(), Exit> {
        // Lua 5.1 does not verify bytecode well enough to run untrusted chunks.
        let rejection = match source {
            [0x1b, ..] => Some("attempt to load a binary chunk"),
            _ => (source.len() > MAX_SOURCE_BYTES).then_some("source is larger than 64 MiB"),
        };
        if let Some(rejection) = rejection {
            self.push_bytes(rejection);
            return Err(Exit::Raise);
        }
        // The parser does not protect the chunk name from the garbage collector (CVE-2025-49844). Strings are interned, so
        // keeping an equal string on the stack pins it.
        self.push_string(before_nul(name))?;
        let name = api!(self.lua_tostring(-1));
        let mut rest = source;
        let outcome =
            self.run_protected(|| api!(self.lua_load(read_source, (&raw mut rest).cast(), name)));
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
    // SAFETY: `compile` passes a pointer to the remaining source, and Lua passes a valid `size` pointer.
    let (rest, size) = unsafe { (&mut *data.cast::<&[u8]>(), &mut *size) };
    // SAFETY: Lua passes the thread on which `compile` runs.
    let status = unsafe { Stack::from_raw(state) }.shared.check_limits();
    *size = status.map_or(0, |()| rest.len().min(SOURCE_PIECE_BYTES));
    let piece = rest.as_ptr();
    *rest = &rest[*size..];
    piece.cast()
}
