//! Wraps each [`NativeFn`] as a Lua function. Errors are raised here, after all Rust frames with destructors have returned.

use std::ffi::{c_int, c_void};
use std::mem;

use mlua_sys as ffi;

use super::{Exit, Kind, NativeFn, Stack};

/// Pseudo-indexes of a native function's upvalues.
const CONTEXT: c_int = ffi::lua_upvalueindex(1);
const ORIGINAL: c_int = ffi::lua_upvalueindex(2);
const NATIVE: c_int = ffi::lua_upvalueindex(3);

impl Stack<'_> {
    /// Adds functions to the table on top of the stack. Each saves the function that it overrides, for
    /// [`Exit::CallOriginal`].
    pub(crate) fn define(&self, functions: &[(&str, NativeFn)]) {
        for &(name, function) in functions {
            self.get_field(-1, name);
            // The original function runs in the override's frame, so its first upvalue must be the override's too.
            if api!(self.lua_getupvalue(-1, 1)).is_null() {
                self.push_nil();
            }
            self.insert(-2);
            self.set_closure(name, function);
        }
    }

    /// Adds functions to the table on top of the stack. They share the value at the absolute index `context` as an upvalue.
    pub(crate) fn define_with_context(&self, context: i32, functions: &[(&str, NativeFn)]) {
        for &(name, function) in functions {
            self.push_copy(context);
            self.push_nil();
            self.set_closure(name, function);
        }
    }

    /// Pops a context and an original function, and stores a closure over them in the table below, under `name`.
    fn set_closure(&self, name: &str, function: NativeFn) {
        api!(self.lua_pushlightuserdata(function as *mut c_void));
        api!(self.lua_pushcclosure(trampoline, 3));
        self.set_field(-2, name);
    }

    /// Pushes the context of the running native function.
    pub(crate) fn push_context(&self) -> Kind {
        self.push_copy(CONTEXT);
        self.kind(-1)
    }

    /// Pushes the standard library function that the running native function overrides.
    pub(crate) fn push_original(&self) {
        self.push_copy(ORIGINAL);
    }

    /// Pushes the error value for `exit`. Returns `false` if `exit` is not an error.
    fn push_error(&self, exit: Exit) -> bool {
        match exit {
            Exit::CallOriginal => return false,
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
    // SAFETY: only `set_closure` creates closures of this function, with these upvalues. The frame has nothing to drop by
    // the time an error is raised.
    unsafe {
        let stack = Stack::from_raw(state);
        let function = mem::transmute::<*mut c_void, NativeFn>(ffi::lua_touserdata(state, NATIVE));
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
