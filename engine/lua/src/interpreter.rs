//! Owns a Lua state, and enforces the limits through a custom allocator and an instruction count hook.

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
use super::{Host, Limits, StopReason};

/// A stopped script may still allocate blocks of up to this size, or double a block. That is needed because
/// `coroutine.resume` grows a coroutine's stack outside any protected call, where an error would terminate the process.
const GRACE_BYTES: usize = 256 << 10;

/// Sufficient for every type that Lua stores.
const BLOCK_ALIGNMENT: usize = 8;

/// State shared by the allocator, the hook and native functions. Lua stores it as the allocator's user data.
pub(super) struct Shared {
    pub(super) budget: Budget,
    pub(super) session: RefCell<Session>,
    /// Whether Lua code is running, as opposed to a native function. Only then may an allocation fail.
    pub(super) is_in_lua: Cell<bool>,
    /// The running coroutine, or the main thread. Null while the Lua state is being created.
    pub(super) thread: Cell<*mut ffi::lua_State>,
    /// `host` and `kill` are set only during [`Interpreter::enter`], which borrows them.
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

    /// Calls `call` with the host and updates the host's memory usage. Returns `None` if the run has no host.
    pub(super) fn with_host<T>(&self, call: impl FnOnce(&mut dyn Host) -> T) -> Option<T> {
        let mut host = self.host.take()?;
        // SAFETY: the pointer is set only while `enter` borrows the host, and is out of its cell while it is used.
        let borrowed = unsafe { host.as_mut() };
        let result = call(borrowed);
        self.budget.set_host_bytes(borrowed.held_bytes());
        self.host.set(Some(host));
        Some(result)
    }

    /// Installs the instruction count hook on the running Lua thread, with the current interval.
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
        // SAFETY: `drop` closes the state before `shared` is dropped. Allocations cannot fail outside a run, so the state
        // is non-null and opening the libraries raises no error.
        let main = unsafe {
            let main = ffi::lua_newstate(allocate, Rc::as_ptr(&shared).cast_mut().cast());
            ffi::lua_atpanic(main, on_unprotected_error);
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

    /// Runs `body` on the main Lua thread under `limits`. Its result is discarded if the run was stopped.
    pub(super) fn enter<T>(
        &mut self,
        host: Option<&mut dyn Host>,
        limits: &Limits<'_>,
        body: impl FnOnce(&Stack<'_>) -> T,
    ) -> Result<T, StopReason> {
        struct ResetGuard<'a>(&'a Shared);
        impl Drop for ResetGuard<'_> {
            fn drop(&mut self) {
                self.0.host.set(None);
                self.0.kill.set(None);
                self.0.budget.set_host_bytes(0);
            }
        }

        let shared = &*self.shared;
        let _guard = ResetGuard(shared);
        // SAFETY: this only erases the lifetime, and `ResetGuard` clears the pointer before the borrow ends.
        shared.host.set(
            host.map(|host| unsafe {
                std::mem::transmute::<&mut dyn Host, NonNull<dyn Host>>(host)
            }),
        );
        shared.kill.set(limits.kill.map(NonNull::from));
        shared.budget.begin(limits);
        shared.arm_hook();
        // SAFETY: this interpreter owns the state, and no code is running on it.
        let stack = unsafe { Stack::from_raw(self.main) };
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
    old_size: usize,
    new_size: usize,
) -> *mut c_void {
    // SAFETY: `Interpreter::new` registered this function with a `Shared` that outlives the registration.
    let shared = unsafe { &*data.cast::<Shared>() };
    let budget = &shared.budget;
    let is_largest = budget.record_block(new_size);
    let growth = new_size.saturating_sub(old_size);
    let is_stopped = growth > 0
        && shared
            .charge_work(growth)
            .and(budget.check_memory(growth))
            .is_err();
    if is_stopped || is_largest {
        shared.arm_hook();
    }
    if is_stopped && shared.is_in_lua.get() && growth > old_size + GRACE_BYTES {
        return ptr::null_mut();
    }
    budget.record_resize(old_size, new_size);
    // SAFETY: Lua passes either a block from this allocator with its size, or null and 0.
    unsafe { resize(block.cast(), old_size, new_size).cast() }
}

/// Allocates, resizes or frees a block. As elsewhere in Rust, the process aborts if the system is out of memory.
///
/// # Safety
/// `block` must be null, or a block of `old_size` bytes returned by this function.
unsafe fn resize(block: *mut u8, old_size: usize, new_size: usize) -> *mut u8 {
    let layout = |bytes| {
        Layout::from_size_align(bytes, BLOCK_ALIGNMENT)
            .expect("the memory limit bounds the block size")
    };
    // SAFETY: guaranteed by the caller. The global allocator is never called with a size of zero.
    let resized = unsafe {
        match (block.is_null(), new_size) {
            (true, 0) => return ptr::null_mut(),
            (false, 0) => {
                alloc::dealloc(block, layout(old_size));
                return ptr::null_mut();
            }
            (true, _) => alloc::alloc(layout(new_size)),
            (false, _) => alloc::realloc(block, layout(old_size), layout(new_size).size()),
        }
    };
    if resized.is_null() {
        alloc::handle_alloc_error(layout(new_size));
    }
    resized
}

/// Lua's panic handler: logs and aborts. Without it, Lua would exit silently.
extern "C-unwind" fn on_unprotected_error(_: *mut ffi::lua_State) -> c_int {
    tracing::error!(
        "aborting: Lua raised an error outside a protected call; please report this bug"
    );
    std::process::abort()
}

unsafe extern "C-unwind" fn hook(state: *mut ffi::lua_State, _: *mut ffi::lua_Debug) {
    // SAFETY: this hook is installed only on an interpreter's threads. Hooks may raise errors, and this frame has nothing
    // to drop.
    unsafe {
        let stack = Stack::from_raw(state);
        if stack.shared.check_limits().is_err() {
            stack.shared.arm_hook();
            stack.push_nil();
            ffi::lua_error(state);
        }
    }
}
