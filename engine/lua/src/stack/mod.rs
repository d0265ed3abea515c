//! Lua's stack, through which all native functions work.
//!
//! Lua raises errors with `longjmp`, which must not cross a Rust frame that owns anything. So no method here raises
//! one: tables are accessed raw, calls are protected, allocations do not fail while Rust code runs, and no value has a
//! finalizer for the collector to call. A [`Native`] returns its error, which is raised once its frames are gone.
//!
//! Callers keep the rules of the C API: an index names a slot that exists, more than 20 values need
//! [`Stack::reserve`], and the bytes of a string are used only while the string is on the stack.

use std::ffi::{CStr, c_char, c_int};
use std::{mem, ptr, slice};

use mlua_sys as ffi;
pub(super) use mlua_sys::{
    LUA_GLOBALSINDEX as GLOBALS, LUA_MULTRET as ALL_RESULTS, LUA_REGISTRYINDEX as REGISTRY,
};

use super::Stopped;
use super::interpreter::Shared;

/// Error messages quote at most this much of a script's names and arguments.
const EXCERPT_BYTES_MAX: usize = 256;

/// A function that Lua calls. It returns the number of its results.
pub(super) type Native = fn(&Stack<'_>) -> Result<i32, Exit>;

/// How a native function ends without results of its own.
pub(super) enum Exit {
    /// Raises this text, after the caller's position.
    Message(String),
    /// Raises the value on top of the stack.
    Raise,
    /// Goes on in the function of Lua's library that it replaces, with the arguments as they are now.
    Original,
    Stopped(Stopped),
}

impl From<Stopped> for Exit {
    fn from(reason: Stopped) -> Self {
        Self::Stopped(reason)
    }
}

impl From<&str> for Exit {
    fn from(text: &str) -> Self {
        Self::Message(text.to_owned())
    }
}

/// The type of a value.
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

/// A function on the call stack.
pub(super) struct Frame {
    pub(super) name: String,
    pub(super) is_method: bool,
    pub(super) source: String,
    /// `None` in a native function.
    pub(super) line: Option<i32>,
}

/// See the module.
pub(super) struct Stack<'a> {
    state: *mut ffi::lua_State,
    pub(super) shared: &'a Shared,
}

/// Calls a function of the C API that raises no error.
macro_rules! api {
    ($stack:ident.$function:ident($($argument:expr),*)) => {{
        // SAFETY: a `Stack` has a live state, and its callers keep the rules in the module's documentation.
        unsafe { ffi::$function($stack.state, $($argument),*) }
    }};
}

// After the macro, which they use.
mod compile;
mod native;

impl Stack<'_> {
    /// # Safety
    /// `state` is the running thread of an [`Interpreter`](super::interpreter::Interpreter) that outlives the result.
    pub(super) unsafe fn of(state: *mut ffi::lua_State) -> Self {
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

    /// Makes room for `count` more values.
    pub(super) fn reserve(&self, count: i32) -> Result<(), Exit> {
        match api!(self.lua_checkstack(count)) {
            0 => Err("stack overflow".into()),
            _ => Ok(()),
        }
    }

    /// Moves the top value to `at`, and those from there on up.
    pub(super) fn insert(&self, at: i32) {
        api!(self.lua_insert(at));
    }

    /// Moves the top value to `at`, in the place of the one there.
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
        unsafe { text(ffi::luaL_typename(self.state, at)) }
    }

    pub(super) fn is_true(&self, at: i32) -> bool {
        api!(self.lua_toboolean(at)) != 0
    }

    /// A number, or a string that reads as one.
    pub(super) fn number(&self, at: i32) -> Option<f64> {
        (api!(self.lua_isnumber(at)) != 0).then(|| api!(self.lua_tonumber(at)))
    }

    /// A number, but no string.
    pub(super) fn plain_number(&self, at: i32) -> Option<f64> {
        (self.kind(at) == Kind::Number).then(|| api!(self.lua_tonumber(at)))
    }

    /// A string. A number is turned into one in its slot.
    pub(super) fn bytes(&self, at: i32) -> Option<&[u8]> {
        let mut len = 0;
        let start = api!(self.lua_tolstring(at, &mut len));
        // SAFETY: Lua neither moves nor frees a string that is on the stack.
        (!start.is_null()).then(|| unsafe { slice::from_raw_parts(start.cast(), len) })
    }

    /// What `#` gives.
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
        // Lua hashes it even if it has an equal one, and allocates nothing then.
        self.shared.work(string.len())?;
        self.shared.budget.afford(string.len())?;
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

    /// Pushes an empty table with room for so many elements and fields.
    pub(super) fn push_table(&self, elements: usize, fields: usize) {
        let room = |count: usize| count.min(1 << 16) as c_int;
        api!(self.lua_createtable(room(elements), room(fields)));
    }

    /// Pushes the metatable of the value at `at`, if it has one.
    pub(super) fn push_metatable(&self, at: i32) -> bool {
        api!(self.lua_getmetatable(at)) != 0
    }

    /// Pops a table, and makes it the metatable of the table below it.
    pub(super) fn set_metatable(&self) {
        let [table, _] = [-2, -1].map(|at| self.table(at));
        api!(self.lua_setmetatable(table));
    }

    /// The absolute index of a table. Raw access does not check the type itself.
    fn table(&self, at: i32) -> i32 {
        assert!(self.kind(at) == Kind::Table, "not a table");
        api!(self.lua_absindex(at))
    }

    /// Replaces the key on top by its value in `table`.
    pub(super) fn get(&self, table: i32) -> Kind {
        api!(self.lua_rawget_(self.table(table)));
        self.kind(-1)
    }

    pub(super) fn get_field(&self, table: i32, name: &str) -> Kind {
        let table = self.table(table);
        self.push_bytes(name);
        self.get(table)
    }

    pub(super) fn get_element(&self, table: i32, index: i32) -> Kind {
        api!(self.lua_rawgeti_(self.table(table), index));
        self.kind(-1)
    }

    /// Pops a value and its key into `table`. Nil and NaN cannot be keys: such a pair is dropped.
    pub(super) fn set(&self, table: i32) {
        match self.kind(-2) {
            Kind::Nil => self.pop(2),
            Kind::Number if self.number(-2).is_some_and(f64::is_nan) => self.pop(2),
            _ => api!(self.lua_rawset(self.table(table))),
        }
    }

    pub(super) fn set_field(&self, table: i32, name: &str) {
        let table = self.table(table);
        self.push_bytes(name);
        self.insert(-2);
        api!(self.lua_rawset(table));
    }

    pub(super) fn set_element(&self, table: i32, index: i32) {
        api!(self.lua_rawseti_(self.table(table), index));
    }

    /// Calls `visit` with each key of `table` at -2 and its value at -1. It may change both slots, but not the table.
    pub(super) fn for_each(
        &self,
        table: i32,
        mut visit: impl FnMut() -> Result<(), Exit>,
    ) -> Result<(), Exit> {
        let (table, key) = (self.table(table), self.top() + 1);
        // Passing empty slots takes time too. No table has more of them than the largest block has bytes.
        self.shared.work(self.shared.budget.largest_block())?;
        self.push_nil();
        while api!(self.lua_next(table)) != 0 {
            self.push_copy(key);
            self.insert(-2);
            visit()?;
            self.set_top(key);
        }
        Ok(())
    }

    /// Calls the function below its `arguments`. `handler` is the index of an error handler, or 0.
    pub(super) fn call(&self, arguments: i32, results: i32, handler: i32) -> Result<(), Exit> {
        self.protected(|| api!(self.lua_pcall(arguments, results, handler)))
    }

    fn protected(&self, run: impl FnOnce() -> c_int) -> Result<(), Exit> {
        self.shared.budget.status()?;
        self.shared.is_in_lua.set(true);
        let status = run();
        self.shared.is_in_lua.set(false);
        self.shared.budget.status()?;
        if status == 0 {
            Ok(())
        } else {
            Err(Exit::Raise)
        }
    }

    /// Has the limits follow the coroutine at `at`, which stays on the stack, during `resume`. `None` if it is none.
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

    /// The running function (level 0), or one of its callers.
    pub(super) fn frame(&self, level: i32) -> Option<Frame> {
        // SAFETY: zeros are a valid `lua_Debug`, and `lua_getinfo` fills it with C strings or null.
        unsafe {
            let mut info: ffi::lua_Debug = mem::zeroed();
            if ffi::lua_getstack(self.state, level, &mut info) == 0 {
                return None;
            }
            ffi::lua_getinfo(self.state, c"nSl".as_ptr(), &mut info);
            Some(Frame {
                name: text(info.name),
                is_method: text(info.namewhat) == "method",
                source: text(info.short_src.as_ptr()),
                line: (info.currentline > 0).then_some(info.currentline),
            })
        }
    }
}

/// What C sees of a string.
pub(super) fn before_nul(bytes: &[u8]) -> &[u8] {
    CStr::from_bytes_until_nul(bytes).map_or(bytes, CStr::to_bytes)
}

/// The beginning of a text, for an error message.
pub(super) fn excerpt(text: &[u8]) -> String {
    String::from_utf8_lossy(&text[..text.len().min(EXCERPT_BYTES_MAX)]).into_owned()
}

/// # Safety
/// `start` is null or a C string.
unsafe fn text(start: *const c_char) -> String {
    if start.is_null() {
        return "?".to_owned();
    }
    // SAFETY: the caller's promise.
    excerpt(unsafe { CStr::from_ptr(start) }.to_bytes())
}
