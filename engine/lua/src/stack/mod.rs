//! A wrapper for the Lua stack, used by all native functions.
//!
//! Lua raises errors with `longjmp`, which must not cross a Rust frame that has destructors. No method here therefore
//! raises one: table access is raw, calls are protected, allocations do not fail while Rust code runs, and no value has a
//! finalizer. A [`NativeFn`] returns its error, which is raised after its frames have returned.
//!
//! Callers must follow the rules of the C API: an index must refer to an existing slot, more than 20 values need
//! [`Stack::reserve`], and a string's bytes are valid only while the string is on the stack.

use std::ffi::{CStr, c_char, c_int};
use std::{mem, ptr, slice};

use mlua_sys as ffi;
pub(super) use mlua_sys::{
    LUA_GLOBALSINDEX as GLOBALS, LUA_MULTRET as ALL_RESULTS, LUA_REGISTRYINDEX as REGISTRY,
};

use super::StopReason;
use super::interpreter::Shared;

/// Maximum length of a script's name or argument when quoted in an error message.
const MAX_EXCERPT_BYTES: usize = 256;

/// A Rust function callable from Lua. Returns the number of results that it pushed.
pub(super) type NativeFn = fn(&Stack<'_>) -> Result<i32, Exit>;

/// An early exit from a native function: an error, a stop, or delegation to the function that it overrides.
pub(super) enum Exit {
    /// Raises this message, prefixed with the caller's source position.
    Message(String),
    /// Raises the value on top of the stack.
    Raise,
    /// Delegates to the overridden standard library function, with the arguments now on the stack.
    CallOriginal,
    Stopped(StopReason),
}

impl From<StopReason> for Exit {
    fn from(reason: StopReason) -> Self {
        Self::Stopped(reason)
    }
}

impl From<&str> for Exit {
    fn from(text: &str) -> Self {
        Self::Message(text.to_owned())
    }
}

/// The type of a Lua value.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// Nil, or a missing argument.
    Nil,
    Boolean,
    Number,
    String,
    Table,
    Function,
    /// `cjson.null`, the only userdata that scripts can see.
    Null,
    Other,
}

/// Debug information about a call stack frame.
pub(super) struct Frame {
    pub(super) name: String,
    pub(super) is_method: bool,
    pub(super) source: String,
    /// The current line, or `None` in a native function.
    pub(super) line: Option<i32>,
}

/// The value stack of a running Lua thread. Its methods never raise Lua errors.
pub(super) struct Stack<'a> {
    state: *mut ffi::lua_State,
    pub(super) shared: &'a Shared,
}

/// Calls a function of the C API that raises no error.
macro_rules! api {
    ($stack:ident.$function:ident($($argument:expr),*)) => {{
        // SAFETY: a `Stack` has a live state, and its callers follow the rules in the module's documentation.
        unsafe { ffi::$function($stack.state, $($argument),*) }
    }};
}

// Declared after `api!`, because these modules use the macro.
mod compile;
mod native;

impl Stack<'_> {
    /// # Safety
    /// `state` must be the running thread of an [`Interpreter`](super::interpreter::Interpreter) that outlives the result.
    pub(super) unsafe fn from_raw(state: *mut ffi::lua_State) -> Self {
        let mut data = ptr::null_mut();
        // SAFETY: an interpreter's allocator has its `Shared` as user data.
        let shared = unsafe {
            ffi::lua_getallocf(state, &mut data);
            &*data.cast::<Shared>()
        };
        Self { state, shared }
    }

    pub(super) fn top(&self) -> i32 {
        api!(self.lua_gettop())
    }

    pub(super) fn set_top(&self, top: i32) {
        api!(self.lua_settop(top));
    }

    pub(super) fn pop(&self, count: i32) {
        self.set_top(-count - 1);
    }

    /// Grows the stack to fit `count` more values.
    pub(super) fn reserve(&self, count: i32) -> Result<(), Exit> {
        match api!(self.lua_checkstack(count)) {
            0 => Err("stack overflow".into()),
            _ => Ok(()),
        }
    }

    /// Moves the top value to index `at`, shifting up the values at and above that index.
    pub(super) fn insert(&self, at: i32) {
        api!(self.lua_insert(at));
    }

    /// Pops the top value and stores it at index `at`.
    pub(super) fn replace(&self, at: i32) {
        api!(self.lua_replace(at));
    }

    pub(super) fn kind(&self, at: i32) -> Kind {
        match api!(self.lua_type(at)) {
            ffi::LUA_TNONE | ffi::LUA_TNIL => Kind::Nil,
            ffi::LUA_TBOOLEAN => Kind::Boolean,
            ffi::LUA_TNUMBER => Kind::Number,
            ffi::LUA_TSTRING => Kind::String,
            ffi::LUA_TTABLE => Kind::Table,
            ffi::LUA_TFUNCTION => Kind::Function,
            ffi::LUA_TLIGHTUSERDATA => Kind::Null,
            _ => Kind::Other,
        }
    }

    pub(super) fn type_name(&self, at: i32) -> String {
        // SAFETY: the names of types are static C strings.
        unsafe { c_str_excerpt(ffi::luaL_typename(self.state, at)) }
    }

    pub(super) fn is_true(&self, at: i32) -> bool {
        api!(self.lua_toboolean(at)) != 0
    }

    /// Returns the value as a number, converting a numeric string.
    pub(super) fn number(&self, at: i32) -> Option<f64> {
        (api!(self.lua_isnumber(at)) != 0).then(|| api!(self.lua_tonumber(at)))
    }

    /// Returns the value if it is a number, without converting strings.
    pub(super) fn strict_number(&self, at: i32) -> Option<f64> {
        (self.kind(at) == Kind::Number).then(|| api!(self.lua_tonumber(at)))
    }

    /// Returns the bytes of a string. A number is converted to a string in place.
    pub(super) fn bytes(&self, at: i32) -> Option<&[u8]> {
        let mut len = 0;
        let start = api!(self.lua_tolstring(at, &mut len));
        // SAFETY: Lua neither moves nor frees a string that is on the stack.
        (!start.is_null()).then(|| unsafe { slice::from_raw_parts(start.cast(), len) })
    }

    /// Returns the value's length, like Lua's `#` operator.
    pub(super) fn length(&self, at: i32) -> usize {
        api!(self.lua_objlen(at))
    }

    pub(super) fn push_nil(&self) {
        api!(self.lua_pushnil());
    }

    pub(super) fn push_null(&self) {
        api!(self.lua_pushlightuserdata(ptr::null_mut()));
    }

    pub(super) fn push_bool(&self, value: bool) {
        api!(self.lua_pushboolean(value.into()));
    }

    pub(super) fn push_number(&self, number: f64) {
        api!(self.lua_pushnumber(number));
    }

    /// Pushes a string of any size, if the limits allow it.
    pub(super) fn push_string(&self, string: &[u8]) -> Result<(), Exit> {
        // Lua hashes the string even if it is already interned, in which case the allocator charges no work.
        self.shared.charge_work(string.len())?;
        self.shared.budget.check_memory(string.len())?;
        self.push_bytes(string);
        Ok(())
    }

    /// Pushes a string that is short, or that the caller has checked against the limits.
    pub(super) fn push_bytes(&self, bytes: impl AsRef<[u8]>) {
        let bytes = bytes.as_ref();
        api!(self.lua_pushlstring_(bytes.as_ptr().cast(), bytes.len()));
    }

    pub(super) fn push_copy(&self, at: i32) {
        api!(self.lua_pushvalue(at));
    }

    /// Pushes an empty table, preallocated for the given numbers of array elements and hash fields.
    pub(super) fn push_table(&self, elements: usize, fields: usize) {
        let capacity = |count: usize| count.min(1 << 16) as c_int;
        api!(self.lua_createtable(capacity(elements), capacity(fields)));
    }

    /// Pushes the metatable of the value at `at`, if it has one.
    pub(super) fn push_metatable(&self, at: i32) -> bool {
        api!(self.lua_getmetatable(at)) != 0
    }

    /// Pops a table, and makes it the metatable of the table below it.
    pub(super) fn set_metatable(&self) {
        let [table, _] = [-2, -1].map(|at| self.table_index(at));
        api!(self.lua_setmetatable(table));
    }

    /// Returns the absolute index of a table, asserting its type because raw access does not check it.
    fn table_index(&self, at: i32) -> i32 {
        assert!(self.kind(at) == Kind::Table, "not a table");
        api!(self.lua_absindex(at))
    }

    /// Replaces the key on top of the stack with its value in `table`.
    pub(super) fn get(&self, table: i32) -> Kind {
        api!(self.lua_rawget_(self.table_index(table)));
        self.kind(-1)
    }

    pub(super) fn get_field(&self, table: i32, name: &str) -> Kind {
        let table = self.table_index(table);
        self.push_bytes(name);
        self.get(table)
    }

    pub(super) fn get_element(&self, table: i32, index: i32) -> Kind {
        api!(self.lua_rawgeti_(self.table_index(table), index));
        self.kind(-1)
    }

    /// Pops a value and its key, and stores them in `table`. A pair whose key is nil or NaN is discarded.
    pub(super) fn set(&self, table: i32) {
        match self.kind(-2) {
            Kind::Nil => self.pop(2),
            Kind::Number if self.number(-2).is_some_and(f64::is_nan) => self.pop(2),
            _ => api!(self.lua_rawset(self.table_index(table))),
        }
    }

    pub(super) fn set_field(&self, table: i32, name: &str) {
        let table = self.table_index(table);
        self.push_bytes(name);
        self.insert(-2);
        api!(self.lua_rawset(table));
    }

    pub(super) fn set_element(&self, table: i32, index: i32) {
        api!(self.lua_rawseti_(self.table_index(table), index));
    }

    /// Calls `visit` with each key of `table` at -2 and its value at -1. It may change both slots, but not the table.
    pub(super) fn for_each(
        &self,
        table: i32,
        mut visit: impl FnMut() -> Result<(), Exit>,
    ) -> Result<(), Exit> {
        let (table, key) = (self.table_index(table), self.top() + 1);
        // Skipping empty slots also takes time. The size of the largest allocation is an upper bound on their number.
        self.shared
            .charge_work(self.shared.budget.largest_block())?;
        self.push_nil();
        while api!(self.lua_next(table)) != 0 {
            self.push_copy(key);
            self.insert(-2);
            visit()?;
            self.set_top(key);
        }
        Ok(())
    }

    /// Calls the function below the top `arg_count` values in protected mode. `handler` is the index of an error handler,
    /// or 0.
    pub(super) fn call(&self, arg_count: i32, result_count: i32, handler: i32) -> Result<(), Exit> {
        self.run_protected(|| api!(self.lua_pcall(arg_count, result_count, handler)))
    }

    fn run_protected(&self, run: impl FnOnce() -> c_int) -> Result<(), Exit> {
        self.shared.budget.status()?;
        self.shared.is_in_lua.set(true);
        let status = run();
        self.shared.is_in_lua.set(false);
        self.shared.budget.status()?;
        match status {
            0 => Ok(()),
            _ => Err(Exit::Raise),
        }
    }

    /// Runs `resume` with the limits enforced on the coroutine at `at`, which must stay on the stack. Returns `None` if
    /// that value is not a coroutine.
    pub(super) fn in_thread<T>(&self, at: i32, resume: impl FnOnce() -> T) -> Option<T> {
        let switch_to = |thread| {
            self.shared.thread.set(thread);
            self.shared.arm_hook();
        };
        switch_to(ptr::NonNull::new(api!(self.lua_tothread(at)))?.as_ptr());
        let result = resume();
        switch_to(self.state);
        Some(result)
    }

    /// Returns the call frame at `level`: 0 is the running function, 1 its caller, and so on.
    pub(super) fn frame(&self, level: i32) -> Option<Frame> {
        // SAFETY: zeros are a valid `lua_Debug`, and `lua_getinfo` fills it with C strings or null.
        unsafe {
            let mut info: ffi::lua_Debug = mem::zeroed();
            if ffi::lua_getstack(self.state, level, &mut info) == 0 {
                return None;
            }
            ffi::lua_getinfo(self.state, c"nSl".as_ptr(), &mut info);
            Some(Frame {
                name: c_str_excerpt(info.name),
                is_method: c_str_excerpt(info.namewhat) == "method",
                source: c_str_excerpt(info.short_src.as_ptr()),
                line: (info.currentline > 0).then_some(info.currentline),
            })
        }
    }
}

/// Truncates `bytes` at the first NUL, like a C string.
pub(super) fn before_nul(bytes: &[u8]) -> &[u8] {
    CStr::from_bytes_until_nul(bytes).map_or(bytes, CStr::to_bytes)
}

/// Returns a bounded prefix of `text`, for quoting in an error message.
pub(super) fn excerpt(text: &[u8]) -> String {
    String::from_utf8_lossy(&text[..text.len().min(MAX_EXCERPT_BYTES)]).into_owned()
}

/// # Safety
/// `start` must be null or point to a C string.
unsafe fn c_str_excerpt(start: *const c_char) -> String {
    if start.is_null() {
        return "?".to_owned();
    }
    // SAFETY: guaranteed by the caller.
    excerpt(unsafe { CStr::from_ptr(start) }.to_bytes())
}
