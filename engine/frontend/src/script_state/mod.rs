//! The state that all scripts of a node share: the cache, the function libraries and the list of slow scripts.
//!
//! [`scripting`](crate::scripting) runs scripts. Nothing here depends on a connection or on the rest of the server.

pub mod cache;
pub mod libraries;
pub mod running;

use trilith_redis::command::Reply;

pub use cache::CacheOrigin;
pub use libraries::LoadedLibraries;
pub use running::ScriptKind;

/// The script state that all connections share.
#[derive(Debug, Default)]
pub struct Scripts {
    /// The script cache, for EVALSHA.
    pub cache: cache::Cache,
    /// The function libraries, loaded from the cluster map.
    pub libraries: libraries::Libraries,
    /// The slow scripts, which run on their own threads.
    pub running: running::SlowScripts,
}

/// An error reply with the code `ERR`.
pub fn error_reply(message: impl std::fmt::Display) -> Reply {
    Reply::Error(format!("ERR {message}").into())
}
