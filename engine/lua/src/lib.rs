//! The Lua sandbox: runs scripts and function libraries as Redis 7.0 does, within limits on time and memory.
//!
//! It knows nothing of the store: commands go to a [`Host`]. Each thread has a Lua 5.1 VM, which compiles a
//! [`Program`] or [`Library`] when it first runs it. A VM is a cache, and may be dropped after any run.
//!
//! | file | holds |
//! |---|---|
//! | `program`, `library`, `shebang` | what EVAL and FUNCTION LOAD take |
//! | `vm` | a thread's VM, and one run on it |
//! | `interpreter`, `stack` | Lua's C API: all unsafe code |
//! | `arguments` | how native functions read theirs |
//! | `limits`, `clock`, `buffer` | when a run has to stop, and strings that are built within its limits |
//! | `redis`, `convert` | the `redis` table, and replies as Lua values |
//! | `stdlib` | what is changed in Lua's own library, and the read-only globals |
//! | `libs` | `cjson`, `cmsgpack`, `struct` and `bit` |
//! | `wasm` | how Lua is compiled for WebAssembly |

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
pub use limits::{Limits, Stopped};
pub use program::{Program, sha1_hex};
pub use shebang::{Flags, script_flags};
pub use vm::{flush, memory_bytes};

/// The stack that a thread needs to run scripts: 200 levels of calls through C, and 1000 of JSON within them.
pub const STACK_BYTES: usize = 8 << 20;

/// What a script can reach outside the sandbox.
pub trait Host {
    /// Runs a command. `words` is not empty, and may be taken. A refusal is an error reply.
    ///
    /// # Errors
    /// The script has to end at once.
    fn call(&mut self, words: &mut Vec<Bytes>) -> Result<Reply, Stopped>;

    /// The memory that the run's calls have left with the host so far. It counts against the run's limit.
    fn held_bytes(&self) -> usize;

    /// Whether the script's user may run this command; `None` if there is no such command.
    fn may_call(&mut self, words: &[Bytes]) -> Option<bool>;

    /// Logs a message. Levels go from 0 (debug) to 3 (warning).
    fn log(&mut self, level: u8, message: &[u8]);
}

/// The error reply with the code `ERR`.
fn refusal(text: impl std::fmt::Display) -> Reply {
    Reply::Error(format!("ERR {text}").into())
}
