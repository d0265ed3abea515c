//! Owns a Lua state, and ties it to the limits with an allocator and a hook.

use std::alloc::{self, Layout};
use std::cell::{Cell, RefCell};
use std::ffi::{c_int, c_void};
use std::ptr::{self, NonNull};
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use mlua_sys as ffi;

use super::limits::Budget;
use super::stack::Stack;
use super::vm::Session;
use super::{Host, Limits, Stopped};

/// A stopped run is still given blocks of up to this size, and may double one. `coroutine.resume` grows the stack of a
/// suspended coroutine that way, outside any protected call, where an error would end the process.
const GRACE_BYTES: usize = 256 << 10;

/// Enough for every type that Lua stores.
const BLOCK_ALIGNMENT: usize = 8;

/// What the allocator, the hook and native functions share. Lua holds it as its allocator's user data.
pub(super) struct Shared {
    pub(super) budget: Budget,
    pub(super) session: RefCell<Session>,
    /// Whether Lua code is running, as opposed to a native function. Only then may an allocation fail.
    pub(super) is_in_lua: Cell<bool>,
    /// The coroutine that is running, or the main thread. Null while the state is created.
    pub(super) thread: Cell<*mut ffi::lua_State>,
    /// Both are set only within [`Interpreter::enter`], which borrows them.
    host: Cell<Option<NonNull<dyn Host>>>,
    kill: Cell<Option<NonNull<AtomicBool>>>,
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
        let borrowed = unsafe { host.as_mut() };
        let result = call(borrowed);
        self.budget.held_by_host(borrowed.held_bytes());
        self.host.set(Some(host));
        Some(result)
    }

    /// Sets when the running thread next calls the hook.
    pub(super) fn arm_hook(&self) {
        let (thread, count) = (self.thread.get(), self.budget.hook_instructions());
        if !thread.is_null() {
            // SAFETY: a running thread is alive, and `lua_sethook` only stores its arguments, so it may be called
            // anywhere.
            unsafe { ffi::lua_sethook(thread, Some(hook), ffi::LUA_MASKCOUNT, count) };
        }
    }
}

/// A Lua state with the base, string, table and math libraries.
pub(super) struct Interpreter {
    pub(super) shared: Rc<Shared>,
    main: *mut ffi::lua_State,
}

impl Interpreter {
    pub(super) fn new() -> Self {
        let shared = Rc::new(Shared {
            budget: Budget::default(),
            session: RefCell::default(),
            is_in_lua: Cell::new(false),
            thread: Cell::new(ptr::null_mut()),
            host: Cell::new(None),
            kill: Cell::new(None),
        });
        // SAFETY: `drop` closes the state before `shared` goes. Outside a run no allocation fails, so the state exists
        // and opening the libraries raises no error.
        let main = unsafe {
            let main = ffi::lua_newstate(allocate, Rc::as_ptr(&shared).cast_mut().cast());
            ffi::lua_atpanic(main, unprotected_error);
            for open in [
                ffi::luaopen_base,
                ffi::luaopen_string,
                ffi::luaopen_table,
                ffi::luaopen_math,
            ] {
                ffi::lua_pushcfunction(main, open);
                ffi::lua_call(main, 0, 0);
            }
            main
        };
        shared.thread.set(main);
        Self { shared, main }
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
                self.0.budget.held_by_host(0);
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
        self.shared.thread.set(ptr::null_mut());
        // SAFETY: the state is open and nothing runs on it. It has no finalizers, so closing it only frees memory.
        unsafe { ffi::lua_close(self.main) };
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
    let is_largest = budget.record_block(new);
    let has_stopped = new > old
        && shared
            .work(new - old)
            .and(budget.afford(new - old))
            .is_err();
    if has_stopped || is_largest {
        shared.arm_hook();
    }
    if has_stopped && shared.is_in_lua.get() && new - old > old + GRACE_BYTES {
        return ptr::null_mut();
    }
    budget.held(old, new);
    // SAFETY: Lua passes a block that it got here, with its size, or null and 0.
    unsafe { resize(block.cast(), old, new).cast() }
}

/// Allocates, resizes or frees a block. As elsewhere in Rust, the process aborts if the system has no memory.
///
/// # Safety
/// `block` is null, or a block of `old` bytes from this function.
unsafe fn resize(block: *mut u8, old: usize, new: usize) -> *mut u8 {
    let layout = |bytes| {
        Layout::from_size_align(bytes, BLOCK_ALIGNMENT).expect("the limits keep blocks far smaller")
    };
    // SAFETY: the caller's promise. No size that reaches the allocator is zero.
    let resized = unsafe {
        match (block.is_null(), new) {
            (true, 0) => return ptr::null_mut(),
            (false, 0) => {
                alloc::dealloc(block, layout(old));
                return ptr::null_mut();
            }
            (true, _) => alloc::alloc(layout(new)),
            (false, _) => alloc::realloc(block, layout(old), layout(new).size()),
        }
    };
    if resized.is_null() {
        alloc::handle_alloc_error(layout(new));
    }
    resized
}

/// Lua would exit without a message.
extern "C-unwind" fn unprotected_error(_: *mut ffi::lua_State) -> c_int {
    tracing::error!(
        "aborting: Lua raised an error outside a protected call; please report this bug"
    );
    std::process::abort()
}

unsafe extern "C-unwind" fn hook(state: *mut ffi::lua_State, _: *mut ffi::lua_Debug) {
    // SAFETY: only an interpreter's threads have this hook. A hook may raise errors, and this frame owns nothing.
    unsafe {
        let stack = Stack::of(state);
        if stack.shared.check().is_err() {
            stack.shared.arm_hook();
            stack.push_nil();
            ffi::lua_error(state);
        }
    }
}
