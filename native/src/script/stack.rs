//! Lua's stack, for the functions that every script calls. `mlua`'s values cost a protected call and a reference each.
//!
//! Lua raises errors with `longjmp`, which must not cross a Rust frame that owns anything. So no method here raises
//! one: tables are accessed raw, calls are protected, and allocations do not fail while Rust code runs. A [`Native`]
//! returns its error, which is raised once its frames are gone.
//!
//! Callers keep the rules of the C API: an index names a slot that exists, more than 20 values need
//! [`Stack::reserve`], and the bytes of a string are used only while the string is on the stack.

use std::ffi::{CStr, c_char, c_int, c_void};
use std::{mem, ptr, slice};

use mlua::ffi;
pub(super) use mlua::ffi::{
    LUA_GLOBALSINDEX as GLOBALS, LUA_MULTRET as ALL_RESULTS, LUA_REGISTRYINDEX as REGISTRY,
};

use super::Stopped;
use super::interpreter::Shared;

/// The lexer counts the `=` of a long bracket in an `int` (CVE-2025-46819). No source this short can overflow it.
const SOURCE_BYTES_MAX: usize = 64 << 20;
/// The parser gets its source in pieces of this size, and the limits are checked between them.
const SOURCE_PIECE_BYTES: usize = 512;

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
    /// The only full userdata that scripts can cause are the errors of `mlua` functions.
    Userdata,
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
            ffi::LUA_TUSERDATA => Kind::Userdata,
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

    pub(super) fn push_bool(&self, value: bool) {
        api!(self.lua_pushboolean(value.into()));
    }

    pub(super) fn push_number(&self, number: f64) {
        api!(self.lua_pushnumber(number));
    }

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
        self.push_nil();
        while api!(self.lua_next(table)) != 0 {
            self.push_copy(key);
            self.insert(-2);
            visit()?;
            self.set_top(key);
        }
        Ok(())
    }

    /// Sets these fields of the table on top. Each function keeps the one that it replaces, for [`Exit::Original`].
    pub(super) fn define(&self, functions: &[(&str, Native)]) {
        for &(name, function) in functions {
            self.get_field(-1, name);
            // The original runs in the frame of its replacement, and finds its own first upvalue there.
            if api!(self.lua_getupvalue(-1, 1)).is_null() {
                self.push_nil();
            }
            self.insert(-2);
            api!(self.lua_pushlightuserdata(function as *mut c_void));
            api!(self.lua_pushcfunction(do_nothing));
            api!(self.lua_pushcclosure(trampoline, 4));
            self.set_field(-2, name);
        }
    }

    /// Pushes the function that the running native function replaces.
    pub(super) fn push_original(&self) {
        self.push_copy(ffi::lua_upvalueindex(2));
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

    /// Compiles source text and pushes it as a function, or pushes an error.
    pub(super) fn compile(&self, source: &[u8], name: &[u8]) -> Result<(), Exit> {
        // Lua 5.1 does not verify bytecode well enough to run that of a client.
        let refusal = match source {
            [0x1b, ..] => Some("attempt to load a binary chunk"),
            _ => (source.len() > SOURCE_BYTES_MAX).then_some("the source is too long"),
        };
        if let Some(refusal) = refusal {
            self.push_bytes(refusal);
            return Err(Exit::Raise);
        }
        // The parser does not protect the chunk's name from the collector (CVE-2025-49844). Strings are interned, so
        // this equal one on the stack does.
        self.push_bytes(before_nul(name));
        let name = api!(self.lua_tostring(-1));
        let mut rest = source;
        let outcome =
            self.protected(|| api!(self.lua_load(read_source, (&raw mut rest).cast(), name)));
        if !matches!(outcome, Err(Exit::Stopped(_))) {
            self.replace(-2);
        }
        outcome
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

/// What C sees of a string.
pub(super) fn before_nul(bytes: &[u8]) -> &[u8] {
    CStr::from_bytes_until_nul(bytes).map_or(bytes, CStr::to_bytes)
}

/// # Safety
/// `start` is null or a C string.
unsafe fn text(start: *const c_char) -> String {
    if start.is_null() {
        return "?".to_owned();
    }
    // SAFETY: the caller's promise.
    unsafe { CStr::from_ptr(start) }
        .to_string_lossy()
        .into_owned()
}

extern "C-unwind" fn do_nothing(_: *mut ffi::lua_State) -> c_int {
    0
}

unsafe extern "C-unwind" fn trampoline(state: *mut ffi::lua_State) -> c_int {
    // SAFETY: only `define` makes closures of this function, with the original and a `Native` as upvalues 2 and 3.
    // The frame owns nothing by the time an error is raised.
    unsafe {
        let stack = Stack::of(state);
        let function = mem::transmute::<*mut c_void, Native>(ffi::lua_touserdata(
            state,
            ffi::lua_upvalueindex(3),
        ));
        // Any allocation may call a finalizer of `mlua`, which fails if the call stack is full. This empty call
        // fails in its place, before there are Rust frames to jump over.
        ffi::lua_pushvalue(state, ffi::lua_upvalueindex(4));
        ffi::lua_call(state, 0, 0);
        stack.shared.is_in_lua.set(false);
        let outcome = function(&stack).map_err(|exit| stack.push_error(exit));
        stack.shared.is_in_lua.set(true);
        match outcome {
            Ok(results) => results,
            Err(true) => ffi::lua_error(state),
            Err(false) => ffi::lua_tocfunction(state, ffi::lua_upvalueindex(2))
                .map_or(0, |original| original(state)),
        }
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
