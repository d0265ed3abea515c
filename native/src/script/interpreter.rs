//! Owns a Lua state, and ties it to the limits with an allocator and a hook.

use std::cell::{Cell, RefCell};
use std::ffi::c_void;
use std::ptr::{self, NonNull};
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use mlua::{Lua, LuaOptions, StdLib, ffi};

use super::limits::Budget;
use super::stack::Stack;
use super::vm::Session;
use super::{Host, Limits, Stopped};

/// A stopped run is still given blocks of up to this size, and may double one. Lua's stack and `mlua`'s own
/// bookkeeping grow that way, at points where an error would jump over Rust frames.
const GRACE_BYTES: usize = 256 << 10;

/// What the allocator, the hook and native functions share. Lua holds it as its allocator's user data.
pub(super) struct Shared {
    pub(super) budget: Budget,
    pub(super) session: RefCell<Session>,
    /// Whether Lua code is running, as opposed to a native function. Only then may an allocation fail.
    pub(super) is_in_lua: Cell<bool>,
    /// The coroutine that is running, or the main thread.
    pub(super) thread: Cell<*mut ffi::lua_State>,
    /// Both are set only within [`Interpreter::enter`], which borrows them.
    host: Cell<Option<NonNull<dyn Host>>>,
    kill: Cell<Option<NonNull<AtomicBool>>>,
    /// The allocator of `mlua`, which does the allocating.
    inner: (ffi::lua_Alloc, *mut c_void),
}

impl Shared {
    pub(super) fn is_killed(&self) -> bool {
        // SAFETY: the pointer is set only while `enter` borrows the flag.
        self.kill
            .get()
            .is_some_and(|flag| unsafe { flag.as_ref() }.load(Relaxed))
    }

    /// `None` if the run has no host.
    pub(super) fn with_host<T>(&self, call: impl FnOnce(&mut dyn Host) -> T) -> Option<T> {
        let mut host = self.host.take()?;
        // SAFETY: the pointer is set only while `enter` borrows the host, and is out of its cell while it is used.
        let result = call(unsafe { host.as_mut() });
        self.host.set(Some(host));
        Some(result)
    }

    /// Sets when the running thread next calls the hook.
    pub(super) fn arm_hook(&self) {
        let count = self.budget.hook_instructions();
        // SAFETY: a running thread is alive, and `lua_sethook` only stores its arguments, so it may be called anywhere.
        unsafe { ffi::lua_sethook(self.thread.get(), Some(hook), ffi::LUA_MASKCOUNT, count) };
    }
}

/// A Lua state with the base, string, table and math libraries.
pub(super) struct Interpreter {
    pub(super) lua: Lua,
    pub(super) shared: Rc<Shared>,
    main: *mut ffi::lua_State,
}

impl Interpreter {
    pub(super) fn new() -> mlua::Result<Self> {
        let lua = Lua::new_with(
            StdLib::STRING | StdLib::TABLE | StdLib::MATH,
            LuaOptions::new(),
        )?;
        let (mut main, mut data) = (ptr::null_mut(), ptr::null_mut());
        // SAFETY: the closure leaves the stack alone. No coroutine exists yet, so its state is the main one.
        let inner = unsafe {
            lua.exec_raw::<()>((), |state| main = state)?;
            ffi::lua_getallocf(main, &mut data)
        };
        let shared = Rc::new(Shared {
            budget: Budget::default(),
            session: RefCell::default(),
            is_in_lua: Cell::new(false),
            thread: Cell::new(main),
            host: Cell::new(None),
            kill: Cell::new(None),
            inner: (inner, data),
        });
        shared.budget.resized(0, lua.used_memory());
        lua.set_app_data(Rc::clone(&shared));
        // SAFETY: `allocate` passes every block on to the old allocator, which `drop` puts back before `shared` goes.
        unsafe { ffi::lua_setallocf(main, allocate, Rc::as_ptr(&shared).cast_mut().cast()) };
        Ok(Self { lua, shared, main })
    }

    /// Runs `body` on the main thread within `limits`. Its result does not count if the run was stopped.
    pub(super) fn enter<T>(
        &mut self,
        host: Option<&mut dyn Host>,
        limits: &Limits<'_>,
        body: impl FnOnce(&Stack<'_>) -> T,
    ) -> Result<T, Stopped> {
        struct Leave<'a>(&'a Shared);
        impl Drop for Leave<'_> {
            fn drop(&mut self) {
                self.0.host.set(None);
                self.0.kill.set(None);
            }
        }

        let shared = &*self.shared;
        let _leave = Leave(shared);
        // SAFETY: this only erases the lifetime, and `Leave` removes the pointer before the borrow ends.
        shared.host.set(
            host.map(|host| unsafe {
                std::mem::transmute::<&mut dyn Host, NonNull<dyn Host>>(host)
            }),
        );
        shared.kill.set(limits.kill.map(NonNull::from));
        shared.budget.begin(limits);
        shared.arm_hook();
        // SAFETY: the state is this interpreter's, and nothing runs on it.
        let stack = unsafe { Stack::of(self.main) };
        let top = stack.top();
        let result = body(&stack);
        stack.set_top(top);
        shared.budget.status().map(|()| result)
    }
}

impl Drop for Interpreter {
    fn drop(&mut self) {
        let (inner, data) = self.shared.inner;
        // SAFETY: the state is still open, and all its blocks come from this allocator.
        unsafe {
            ffi::lua_sethook(self.main, None, 0, 0);
            ffi::lua_setallocf(self.main, inner, data);
        }
    }
}

unsafe extern "C" fn allocate(
    data: *mut c_void,
    block: *mut c_void,
    old: usize,
    new: usize,
) -> *mut c_void {
    // SAFETY: `Interpreter::new` registered this function with a `Shared` that outlives the registration.
    let shared = unsafe { &*data.cast::<Shared>() };
    let budget = &shared.budget;
    let has_stopped = new > old
        && shared
            .work(new - old)
            .and(budget.afford(new - old))
            .is_err();
    if has_stopped && shared.is_in_lua.get() && new - old > old + GRACE_BYTES {
        shared.arm_hook();
        return ptr::null_mut();
    }
    let is_largest = new > budget.largest_block();
    budget.resized(old, new);
    if has_stopped || is_largest {
        shared.arm_hook();
    }
    let (inner, data) = shared.inner;
    // SAFETY: Lua's arguments go unchanged to the allocator that made the block.
    unsafe { inner(data, block, old, new) }
}

unsafe extern "C-unwind" fn hook(state: *mut ffi::lua_State, _: *mut ffi::lua_Debug) {
    // SAFETY: only an interpreter's threads have this hook. A hook may raise errors, and this frame owns nothing.
    unsafe {
        let stack = Stack::of(state);
        stack.shared.is_in_lua.set(true);
        if stack.shared.check().is_err() {
            stack.shared.arm_hook();
            stack.push_nil();
            ffi::lua_error(state);
        }
    }
}
