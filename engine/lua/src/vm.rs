//! A thread's VM, and one run on it.

use std::cell::Cell;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use trilith_redis::command::{Protocol, Reply};

use super::interpreter::Interpreter;
use super::library::Registrations;
use super::stack::{Exit, Kind, REGISTRY, Stack};
use super::{Host, Limits, Stopped, convert, libs, refusal, stdlib};

/// A VM that has more than this after a run is dropped, with its garbage and the chunks of forgotten scripts.
const IDLE_BYTES_MAX: usize = 16 << 20;
/// So is one that has had a larger block than this, which makes its hook run often. That includes a block that
/// was denied, after which a table may be half resized.
const IDLE_BLOCK_BYTES_MAX: usize = 256 << 10;

static GENERATION: AtomicU64 = AtomicU64::new(0);
static MEMORY_BYTES: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static IDLE: Cell<Option<Box<Vm>>> = const { Cell::new(None) };
}

/// Has every thread drop its VM before its next run.
pub fn flush() {
    GENERATION.fetch_add(1, Relaxed);
    drop_idle();
}

/// Drops this thread's VM.
pub(super) fn drop_idle() {
    IDLE.take();
}

/// About how much memory all VMs had after their last runs.
pub fn memory_bytes() -> usize {
    MEMORY_BYTES.load(Relaxed)
}

/// The values that `sandbox.lua` returns, in its order. The registry keeps them.
#[derive(Clone, Copy)]
pub(super) enum Kept {
    /// The table behind the read-only globals.
    Globals,
    /// What a library sees in their place while it loads.
    LoadingGlobals,
    /// The metatable whose `__index` is one of those two.
    GlobalsMetatable,
    /// By each read-only table, the table behind it.
    Contents,
    /// By [`ChunkId`], a script's function or the table of a library's functions.
    Chunks,
    /// The functions of the library that is loading.
    Callbacks,
    ErrorHandler,
    /// `table[key]`, with metamethods.
    Index,
    /// Makes a Lua function of the comparison that `table.sort` was given.
    Comparison,
    /// Makes the iterator of `string.gmatch`.
    Matches,
}

impl Kept {
    pub(super) const COUNT: i32 = Self::Matches as i32 + 1;

    pub(super) fn push(self, stack: &Stack<'_>) {
        stack.get_element(REGISTRY, self as i32);
    }

    pub(super) fn replace(self, stack: &Stack<'_>) {
        stack.set_element(REGISTRY, self as i32);
    }
}

/// The identity of a script or library in the caches of all VMs.
#[derive(Clone, Copy, Debug)]
pub(super) struct ChunkId(u64);

impl ChunkId {
    pub(super) fn new() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(1);
        Self(NEXT.fetch_add(1, Relaxed))
    }

    /// Leaves the cached value on top. `make` leaves it there if this VM does not have it yet.
    pub(super) fn push(
        self,
        stack: &Stack<'_>,
        make: impl FnOnce() -> Result<(), Reply>,
    ) -> Result<(), Reply> {
        Kept::Chunks.push(stack);
        let chunks = stack.top();
        stack.push_number(self.0 as f64);
        if stack.get(chunks) == Kind::Nil {
            make()?;
            stack.push_number(self.0 as f64);
            stack.push_copy(-2);
            stack.set(chunks);
        }
        Ok(())
    }
}

/// What native functions keep between calls.
#[derive(Default)]
pub(super) struct Session {
    /// The protocol in which the script sees replies.
    pub(super) protocol: Protocol,
    /// The chunk and line at which the run failed.
    pub(super) failed_at: Option<(String, i32)>,
    /// Set while a library loads.
    pub(super) registrations: Option<Registrations>,
    /// The settings of the global `cjson`.
    pub(super) json: libs::JsonSettings,
    pub(super) random: stdlib::Rand48,
    /// The words of a command, and the buffer that they are cut from. Both are kept for their allocations.
    pub(super) words: Vec<Bytes>,
    pub(super) word_bytes: BytesMut,
}

struct Vm {
    interpreter: Interpreter,
    generation: u64,
    /// Its share of [`MEMORY_BYTES`].
    reported_bytes: usize,
}

impl Vm {
    fn new(generation: u64) -> Result<Box<Self>, String> {
        let mut interpreter = Interpreter::new();
        let limits = Limits {
            time: Duration::MAX,
            processor_time: None,
            ..Limits::loading()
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
        if bytes > IDLE_BYTES_MAX || budget.largest_block() > IDLE_BLOCK_BYTES_MAX {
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
) -> Result<Result<T, Reply>, Stopped> {
    let generation = GENERATION.load(Relaxed);
    let idle = IDLE.take().filter(|vm| vm.generation == generation);
    let mut vm = match idle.map_or_else(|| Vm::new(generation), Ok) {
        Ok(vm) => vm,
        Err(error) => {
            return Ok(Err(refusal(format_args!(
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

/// Calls the function below its `arguments`, and makes a reply of its result or its error. `name` is for the error.
pub(super) fn call(stack: &Stack<'_>, arguments: i32, name: &str) -> Reply {
    let handler = stack.top() - arguments;
    Kept::ErrorHandler.push(stack);
    stack.insert(handler);
    let outcome = stack
        .call(arguments, 1, handler)
        .and_then(|()| convert::pop_reply(stack));
    outcome.unwrap_or_else(|exit| {
        let text = error_text(stack, exit);
        Reply::Error(match stack.shared.session.borrow_mut().failed_at.take() {
            Some((source, line)) => format!("{text} script: {name}, on @{source}:{line}.").into(),
            None => text.into(),
        })
    })
}

/// The error handler of a run: notes the innermost line of the script while the call stack still exists.
pub(super) fn note_failure(stack: &Stack<'_>) -> Result<i32, Exit> {
    let mut frames = (1..16)
        .map_while(|level| stack.frame(level))
        .filter(|frame| frame.source != stdlib::CHUNK);
    stack.shared.session.borrow_mut().failed_at =
        frames.find_map(|frame| Some((frame.source, frame.line?)));
    Ok(1)
}

/// The text of an error, with its code.
pub(super) fn error_text(stack: &Stack<'_>, exit: Exit) -> String {
    match exit {
        Exit::Raise => {}
        Exit::Message(text) => return format!("ERR {text}"),
        Exit::Stopped(_) | Exit::Original => return "ERR script was aborted".to_owned(),
    }
    let code = if stack.kind(-1) == Kind::Table {
        ""
    } else {
        "ERR "
    };
    stdlib::unwrap_error(stack);
    match (stack.bytes(-1), stack.kind(-1)) {
        (Some(text), _) => match convert::line(stack, text, 0) {
            Ok(text) => format!("{code}{text}"),
            Err(stopped) => error_text(stack, stopped.into()),
        },
        (_, Kind::Table) => "ERR unknown error".to_owned(),
        (_, Kind::Boolean) => format!("ERR {}", stack.is_true(-1)),
        _ => format!("ERR {}", stack.type_name(-1)),
    }
}

/// Compiles `source` and leaves the function on top. `what` names it in the error.
pub(super) fn compile(
    stack: &Stack<'_>,
    source: &[u8],
    chunk: &str,
    what: &str,
) -> Result<(), Reply> {
    stack.compile(source, chunk.as_bytes()).map_err(|exit| {
        let text = error_text(stack, exit);
        refusal(format_args!(
            "Error compiling {what}: {}",
            text.trim_start_matches("ERR ")
        ))
    })
}
