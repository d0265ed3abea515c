//! Lua scripts and functions as clients see them: the cache, the libraries, and what a script may call.
//!
//! [`trilith_lua`] is the interpreter, and the engine makes a run atomic. A script may run several times before one
//! run counts, so nothing that it does outside the store happens before it is answered.

mod cache;
mod code;
mod command;
mod deferred;
#[doc(hidden)]
pub mod fuzz;
mod host;
mod invocation;
mod libraries;
mod reads;
mod remote;
mod running;

use trilith_redis::command::Reply;

pub use cache::SentBy;
pub use command::{answer_function, answer_script, stage};
pub use invocation::{Caller, Invocation};
pub use libraries::Loaded;
pub use remote::import;
pub use running::Kind;

/// What the scripts of all connections share.
#[derive(Debug, Default)]
pub struct Scripts {
    /// The scripts that EVALSHA can name.
    pub cache: cache::Cache,
    /// The libraries of the cluster's map, loaded.
    pub libraries: libraries::Libraries,
    /// The scripts that run on threads of their own.
    pub running: running::Running,
}

fn failed(what: impl std::fmt::Display) -> Reply {
    Reply::Error(format!("ERR {what}").into())
}
