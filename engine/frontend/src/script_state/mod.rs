//! The state that all scripts of a node share: the cache, the function libraries and the list of slow scripts.
//!
//! [`scripting`](crate::scripting) runs scripts. Nothing here depends on a connection or on the rest of the server.

pub mod cache;
pub mod libraries;
pub mod running;

use trilith_redis::command::Reply;

pub use cache::SentBy;
pub use libraries::Loaded;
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

/// An error reply with the code `ERR`.
pub fn failed(what: impl std::fmt::Display) -> Reply {
    Reply::Error(format!("ERR {what}").into())
}
