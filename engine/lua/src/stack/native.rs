//! Makes Lua functions of [`Native`] ones. Their errors are raised here, after all Rust frames that own anything have
//! returned.

use std::ffi::{c_int, c_void};
use std::mem;

use mlua_sys as ffi;

use super::{Exit, Kind, Native, Stack};

/// The upvalues of a native function.
const CONTEXT: c_int = ffi::lua_upvalueindex(1);
const ORIGINAL: c_int = ffi::lua_upvalueindex(2);
const NATIVE: c_int = ffi::lua_upvalueindex(3);

impl Stack<'_> {
    /// Sets these fields of the table on top. Each function keeps the one that it replaces, for [`Exit::Original`].
    pub(crate) fn define(&self, functions: &[(&str, Native)]) {
        for &(name, function) in functions {
            self.get_field(-1, name);
            // The original runs in the frame of its replacement, and finds its own first upvalue there.
            if api!(self.lua_getupvalue(-1, 1)).is_null() {
                self.push_nil();
            }
            self.insert(-2);
            self.set_closure(name, function);
        }
    }

    /// Adds functions to the table on top that share the value at the absolute index `context`.
    pub(crate) fn define_with_context(&self, context: i32, functions: &[(&str, Native)]) {
        for &(name, function) in functions {
            self.push_copy(context);
            self.push_nil();
            self.set_closure(name, function);
        }
    }

    /// Pops a context and an original, and sets a field of the table below them.
    fn set_closure(&self, name: &str, function: Native) {
        api!(self.lua_pushlightuserdata(function as *mut c_void));
        api!(self.lua_pushcclosure(trampoline, 3));
        self.set_field(-2, name);
    }

    /// Pushes the context of the running native function.
    pub(crate) fn push_context(&self) -> Kind {
        self.push_copy(CONTEXT);
        self.kind(-1)
    }

    /// Pushes the function that the running native function replaces.
    pub(crate) fn push_original(&self) {
        self.push_copy(ORIGINAL);
    }

    /// Pushes the error of `exit`. Returns `false` if it is none.
    fn push_error(&self, exit: Exit) -> bool {
        match exit {
            Exit::Original => return false,
            Exit::Raise => {}
            Exit::Message(message) => {
                let position = self
                    .frame(1)
                    .and_then(|caller| Some(format!("{}:{}: ", caller.source, caller.line?)));
                self.set_top(0);
                self.push_bytes(position.unwrap_or_default() + &message);
            }
            Exit::Stopped(reason) => {
                self.shared.budget.stop(reason);
                self.shared.arm_hook();
                self.set_top(0);
                self.push_nil();
            }
        }
        true
    }
}

unsafe extern "C-unwind" fn trampoline(state: *mut ffi::lua_State) -> c_int {
    // SAFETY: only `set_closure` makes closures of this function, with these upvalues. The frame owns nothing by the
    // time an error is raised.
    unsafe {
        let stack = Stack::of(state);
        let function = mem::transmute::<*mut c_void, Native>(ffi::lua_touserdata(state, NATIVE));
        stack.shared.is_in_lua.set(false);
        let outcome = function(&stack).map_err(|exit| stack.push_error(exit));
        stack.shared.is_in_lua.set(true);
        match outcome {
            Ok(results) => results,
            Err(true) => ffi::lua_error(state),
            Err(false) => {
                ffi::lua_tocfunction(state, ORIGINAL).map_or(0, |original| original(state))
            }
        }
    }
}
