//! The client-facing side of Lua scripts and functions: their commands, and the commands that a script may call.
//!
//! [`trilith_lua`] is the interpreter, and the engine makes a run atomic. A script may be attempted several times before
//! one run commits, so its effects outside the store are deferred until it has a reply.

mod code;
mod command;
mod deferred;
#[doc(hidden)]
pub mod fuzz;
mod host;
mod invocation;
mod reads;
mod remote;

pub use crate::script_state::{CacheOrigin, LoadedLibraries, ScriptKind};
pub(crate) use code::declared_flags;
pub use command::{execute_function, execute_script, stage};
pub use invocation::{Caller, Invocation};
pub use remote::import;
