//! The Lua sandbox: runs scripts and function libraries as Redis 7.0 does, within limits on time and memory.
//!
//! The sandbox is independent of the store: commands go to a [`Host`]. Each thread has a Lua 5.1 VM, which compiles a
//! [`Program`] or [`Library`] on its first run. A VM is a cache, and may be dropped after any run.
//!
//! | Module | Contents |
//! |---|---|
//! | `program`, `library`, `shebang` | the inputs of EVAL and FUNCTION LOAD |
//! | `vm` | a thread's VM, and one run on it |
//! | `interpreter`, `stack` | Lua's C API: all unsafe code |
//! | `arguments` | argument checks for native functions |
//! | `limits`, `clock`, `buffer` | time and memory limits, and a string buffer that observes them |
//! | `redis`, `convert` | the `redis` table, and replies as Lua values |
//! | `stdlib` | changes to Lua's standard library, and the read-only globals |
//! | `libs` | `cjson`, `cmsgpack`, `struct` and `bit` |
//! | `wasm` | the WebAssembly build of Lua |

mod arguments;
mod buffer;
mod clock;
mod convert;
mod interpreter;
mod library;
mod libs;
mod limits;
mod program;
mod redis;
mod shebang;
mod stack;
mod stdlib;
#[cfg(test)]
mod tests;
mod vm;

use bytes::Bytes;
use trilith_redis::command::Reply;

#[cfg(target_os = "unknown")]
pub use clock::set_clock;
pub use library::{Function, Library};
pub use limits::{Limits, StopReason};
pub use program::{Program, sha1_hex};
pub use shebang::{Flags, script_flags};
pub use vm::{flush, memory_bytes};

/// The stack size that a thread needs to run scripts: 200 nested C calls, and 1000 levels of JSON within them.
pub const STACK_BYTES: usize = 8 << 20;

/// A script's interface to the world outside the sandbox.
pub trait Host {
    /// Runs a command. `args` is not empty, and may be consumed. A rejection is an error reply.
    ///
    /// # Errors
    /// The script must stop immediately.
    fn call(&mut self, args: &mut Vec<Bytes>) -> Result<Reply, StopReason>;

    /// The memory that the host holds for the run's calls so far. It counts against the run's limit.
    fn held_bytes(&self) -> usize;

    /// Whether the script's user may run this command; `None` if there is no such command.
    fn may_call(&mut self, args: &[Bytes]) -> Option<bool>;

    /// Logs a message. Levels go from 0 (debug) to 3 (warning).
    fn log(&mut self, level: u8, message: &[u8]);
}

/// Returns an error reply with the code `ERR`.
fn error_reply(text: impl std::fmt::Display) -> Reply {
    Reply::Error(format!("ERR {text}").into())
}
