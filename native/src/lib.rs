//! Trilith natively: a store in a directory of files, tasks on named threads, and (with the feature
//! `server`, on by default) the server that speaks to Redis clients.
//!
//! Without default features this is the embedded store, and pulls in no async runtime.
#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

#[cfg(feature = "server")]
pub mod archive;
#[cfg(feature = "bench")]
pub mod bench;
pub mod blocking;
#[cfg(feature = "server")]
pub mod bus;
#[cfg(feature = "server")]
mod credentials;
pub mod files;
#[cfg(feature = "operate")]
pub mod follow;
#[cfg(feature = "server")]
mod last_map;
#[cfg(feature = "server")]
mod log_limit;
#[cfg(feature = "operate")]
pub mod maintain;
#[cfg(feature = "operate")]
pub mod operate;
#[cfg(any(feature = "server", feature = "bench", feature = "sim"))]
mod output;
pub mod runtime;
#[cfg(feature = "server")]
pub mod server;
#[cfg(feature = "sim")]
pub mod sim;
mod store;
#[cfg(feature = "server")]
mod stream;
mod sys;
mod threads;
mod workers;

pub use blocking::block_on;
pub use files::FileStorage;
pub use runtime::NativeRuntime;
pub use store::{FileDb, Scan, Snapshot, Store, open, open_with};
#[cfg(feature = "server")]
pub use {trilith::resp, trilith_lua as script};
