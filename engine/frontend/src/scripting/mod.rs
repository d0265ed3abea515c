//! Lua scripts and functions as clients see them: their commands, and what a script may call.
//!
//! [`trilith_lua`] is the interpreter, and the engine makes a run atomic. A script may run several times before one
//! run counts, so nothing that it does outside the store happens before it is answered.

mod code;
mod command;
mod deferred;
#[doc(hidden)]
pub mod fuzz;
mod host;
mod invocation;
mod reads;
mod remote;

pub use crate::script_state::{Kind, Loaded, SentBy};
pub(crate) use code::declared_flags;
pub use command::{answer_function, answer_script, stage};
pub use invocation::{Caller, Invocation};
pub use remote::import;
