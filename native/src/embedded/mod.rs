//! The embedded store: storage in a directory, threads for background work, and a blocking API.
//!
//! It depends on neither the server nor the tools, and is all that the crate contains without its default features.

pub mod blocking;
pub mod files;
pub(crate) mod io_pool;
pub mod runtime;
#[cfg(feature = "server")]
pub(crate) mod single_node;
pub(crate) mod store;
pub(crate) mod sys;
pub(crate) mod threads;
