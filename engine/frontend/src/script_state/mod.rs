//! The state that all scripts of a node share: the cache, the function libraries and the list of slow scripts.
//!
//! [`scripting`](crate::scripting) runs scripts. Nothing here depends on a connection or on the rest of the server.

pub mod cache;
pub mod libraries;
pub mod running;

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
