//! The per-thread Lua VM, and running code on it.

use std::cell::Cell;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use trilith_redis::command::{Protocol, Reply};

use super::interpreter::Interpreter;
use super::library::Registrations;
use super::stack::{Exit, Kind, REGISTRY, Stack};
use super::{Host, Limits, StopReason, convert, error_reply, libs, stdlib};

/// A VM larger than this after a run is dropped, which frees its garbage and the chunks of scripts no longer in use.
const MAX_IDLE_BYTES: usize = 16 << 20;
/// A VM that has requested a larger block than this is dropped after the run, because its hook would run too often. Denied
/// requests count too, as they may leave a table half resized.
const MAX_IDLE_BLOCK_BYTES: usize = 256 << 10;

static GENERATION: AtomicU64 = AtomicU64::new(0);
static MEMORY_BYTES: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static IDLE: Cell<Option<Box<Vm>>> = const { Cell::new(None) };
}

/// Makes every thread drop its VM before its next run.
pub fn flush() {
    GENERATION.fetch_add(1, Relaxed);
    drop_idle();
}

/// Drops this thread's VM.
pub(super) fn drop_idle() {
    IDLE.take();
}

/// Returns the approximate total memory of all VMs, as of their last runs.
pub fn memory_bytes() -> usize {
    MEMORY_BYTES.load(Relaxed)
}

/// The Lua registry slots of the values that `sandbox.lua` returns, in the same order.
#[derive(Clone, Copy)]
pub(super) enum RegistrySlot {
    /// The backing table of the read-only globals.
    Globals,
    /// The restricted globals that are visible while a library loads.
    LoadingGlobals,
    /// The metatable of the globals, whose `__index` is either `Globals` or `LoadingGlobals`.
    GlobalsMetatable,
    /// Maps each read-only proxy to its backing table.
    BackingTables,
    /// Maps a [`ChunkId`] to a script's compiled function, or to a library's table of functions.
    Chunks,
    /// The callbacks registered by the library being loaded.
    Callbacks,
    ErrorHandler,
    /// A function that evaluates `table[key]`, including metamethods.
    Index,
    /// A function that wraps the comparator of `table.sort` in a Lua function.
    WrapComparator,
    /// A function that creates the iterator for `string.gmatch`.
    GmatchIterator,
}

impl RegistrySlot {
    pub(super) const COUNT: i32 = Self::GmatchIterator as i32 + 1;

    pub(super) fn push(self, stack: &Stack<'_>) {
        stack.get_element(REGISTRY, self as i32);
    }

    pub(super) fn replace(self, stack: &Stack<'_>) {
        stack.set_element(REGISTRY, self as i32);
    }
}

/// The key of a script or library in every VM's chunk cache.
#[derive(Clone, Copy, Debug)]
pub(super) struct ChunkId(u64);

impl ChunkId {
    pub(super) fn new() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(1);
        Self(NEXT.fetch_add(1, Relaxed))
    }

    /// Pushes the cached value. On a miss, calls `load` to push the value, and caches it.
    pub(super) fn push(
        self,
        stack: &Stack<'_>,
        load: impl FnOnce() -> Result<(), Reply>,
    ) -> Result<(), Reply> {
        RegistrySlot::Chunks.push(stack);
        let chunks = stack.top();
        stack.push_number(self.0 as f64);
        if stack.get(chunks) == Kind::Nil {
            load()?;
            stack.push_number(self.0 as f64);
            stack.push_copy(-2);
            stack.set(chunks);
        }
        Ok(())
    }
}

/// Per-VM state that native functions keep between calls.
#[derive(Default)]
pub(super) struct Session {
    /// The RESP version that determines how replies are converted for the script.
    pub(super) protocol: Protocol,
    /// The chunk name and line number at which the run failed.
    pub(super) error_location: Option<(String, i32)>,
    /// Set while a library loads.
    pub(super) registrations: Option<Registrations>,
    /// The settings of the global `cjson`.
    pub(super) json: libs::JsonSettings,
    pub(super) random: stdlib::Rand48,
    /// The current command's arguments, and the buffer that backs them. Both are reused to avoid allocations.
    pub(super) args: Vec<Bytes>,
    pub(super) arg_buffer: BytesMut,
}

struct Vm {
    interpreter: Interpreter,
    generation: u64,
    /// This VM's contribution to [`MEMORY_BYTES`].
    reported_bytes: usize,
}

impl Vm {
    fn new(generation: u64) -> Result<Box<Self>, String> {
        let mut interpreter = Interpreter::new();
        let limits = Limits {
            time: Duration::MAX,
            cpu_time: None,
            ..Limits::for_loading()
        };
        let install = |stack: &Stack<'_>| {
            libs::install(stack);
            stdlib::install(stack).map_err(|exit| error_text(stack, exit))
        };
        match interpreter.enter(None, &limits, install) {
            Ok(Ok(())) => Ok(Box::new(Self {
                interpreter,
                generation,
                reported_bytes: 0,
            })),
            failure => Err(format!("{failure:?}")),
        }
    }

    /// Keeps the VM for the thread's next run, unless it has grown too much.
    fn release(mut self: Box<Self>) {
        let budget = &self.interpreter.shared.budget;
        let bytes = budget.used_bytes();
        if bytes > MAX_IDLE_BYTES || budget.largest_block() > MAX_IDLE_BLOCK_BYTES {
            return;
        }
        // Threads would contend for the counter if every run changed it.
        if bytes.abs_diff(self.reported_bytes) > 32 << 10 {
            MEMORY_BYTES.fetch_add(bytes.wrapping_sub(self.reported_bytes), Relaxed);
            self.reported_bytes = bytes;
        }
        IDLE.set(Some(self));
    }
}

impl Drop for Vm {
    fn drop(&mut self) {
        MEMORY_BYTES.fetch_sub(self.reported_bytes, Relaxed);
    }
}

/// Runs `body` on this thread's VM.
pub(super) fn enter<T>(
    host: Option<&mut dyn Host>,
    limits: &Limits<'_>,
    body: impl FnOnce(&Stack<'_>) -> Result<T, Reply>,
) -> Result<Result<T, Reply>, StopReason> {
    let generation = GENERATION.load(Relaxed);
    let idle = IDLE.take().filter(|vm| vm.generation == generation);
    let mut vm = match idle.map_or_else(|| Vm::new(generation), Ok) {
        Ok(vm) => vm,
        Err(error) => {
            return Ok(Err(error_reply(format_args!(
                "cannot start the Lua interpreter: {error}"
            ))));
        }
    };
    {
        let mut session = vm.interpreter.shared.session.borrow_mut();
        (session.protocol, session.json) = (Protocol::Resp2, libs::JsonSettings::default());
    }
    let outcome = vm.interpreter.enter(host, limits, body);
    vm.release();
    outcome
}

/// Calls the function below the top `arg_count` values, and converts its result or error to a reply. `name` identifies the
/// script in error messages.
pub(super) fn call(stack: &Stack<'_>, arg_count: i32, name: &str) -> Reply {
    let handler = stack.top() - arg_count;
    RegistrySlot::ErrorHandler.push(stack);
    stack.insert(handler);
    let called = stack.call(arg_count, 1, handler);
    let outcome = called.and_then(|()| convert::pop_reply(stack));
    outcome.unwrap_or_else(|exit| {
        let mut text = error_text(stack, exit);
        if let Some((source, line)) = stack.shared.session.borrow_mut().error_location.take() {
            text = format!("{text} script: {name}, on @{source}:{line}.");
        }
        Reply::Error(text.into())
    })
}

/// The error handler of a run. Records the script's innermost source line before the call stack unwinds.
pub(super) fn record_error_location(stack: &Stack<'_>) -> Result<i32, Exit> {
    let mut frames = (1..16)
        .map_while(|level| stack.frame(level))
        .filter(|frame| frame.source != stdlib::SANDBOX_CHUNK_NAME);
    stack.shared.session.borrow_mut().error_location =
        frames.find_map(|frame| Some((frame.source, frame.line?)));
    Ok(1)
}

/// Formats an error as a reply message, including the error code.
pub(super) fn error_text(stack: &Stack<'_>, exit: Exit) -> String {
    match exit {
        Exit::Raise => {}
        Exit::Message(text) => return format!("ERR {text}"),
        Exit::Stopped(_) | Exit::CallOriginal => return "ERR script was aborted".to_owned(),
    }
    let is_reply = stack.kind(-1) == Kind::Table;
    let code = if is_reply { "" } else { "ERR " };
    stdlib::unwrap_error(stack);
    match (stack.bytes(-1), stack.kind(-1)) {
        (Some(text), _) => match convert::status_text(stack, text, 0) {
            Ok(text) => format!("{code}{text}"),
            Err(reason) => error_text(stack, reason.into()),
        },
        (_, Kind::Table) => "ERR unknown error".to_owned(),
        (_, Kind::Boolean) => format!("ERR {}", stack.is_true(-1)),
        _ => format!("ERR {}", stack.type_name(-1)),
    }
}

/// Compiles `source` and pushes the function. `description` names the source in the error message.
pub(super) fn compile(
    stack: &Stack<'_>,
    source: &[u8],
    chunk_name: &str,
    description: &str,
) -> Result<(), Reply> {
    let compiled = stack.compile(source, chunk_name.as_bytes());
    compiled.map_err(|exit| {
        let text = error_text(stack, exit);
        let text = text.trim_start_matches("ERR ");
        error_reply(format_args!("Error compiling {description}: {text}"))
    })
}
