//! Trilith on the local file system: an embedded key-value store, and the Redis-compatible server built on it.
//!
//! [`open`] returns a [`Store`], an ordered key-value store in a directory. Its methods block and need no async
//! runtime; [`Store::db`] gives access to the async API. `Options`, `Batch`, `Range` and `Error` are defined in the
//! [`trilith`] crate, so depend on that as well.
//!
//! # Examples
//!
//! ```
//! use trilith::{Batch, Range};
//!
//! # fn main() -> trilith::Result<()> {
//! # let dir = tempfile::tempdir().unwrap();
//! # let path = dir.path().join("data");
//! let store = trilith_server::open(&path)?;
//!
//! let mut batch = Batch::new();
//! batch.put(b"user:1", b"Alex").put(b"user:2", b"Kim");
//! store.write(batch)?;
//!
//! assert_eq!(store.get(b"user:1")?.unwrap(), b"Alex"[..]);
//! assert_eq!(store.scan(Range::prefix(b"user:"))?.count(), 2);
//! store.close()?;
//! # Ok(())
//! # }
//! ```
//!
//! # Features
//!
//! All features are enabled by default. To embed the store, set `default-features = false`, which avoids the
//! dependencies on tokio and rustls.
//!
//! | Feature | Enables |
//! |---|---|
//! | `server` | The server, with replication, TLS, scripting and backups |
//! | `operate` | `trilith cluster`, `follow`, `verify` and `checkpoint`; implies `server` |
//! | `bench` | `trilith bench` |
//! | `sim` | `trilith sim` |
//!
//! The modules that these features enable implement the `trilith` binary, and may change in any release.
#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

#[cfg(feature = "server")]
pub mod allocator;
#[cfg(feature = "server")]
mod alone;
#[cfg(feature = "operate")]
pub mod archive;
#[cfg(feature = "bench")]
pub mod bench;
pub mod blocking;
#[cfg(feature = "server")]
pub mod bus;
#[cfg(feature = "server")]
pub mod cli;
#[cfg(feature = "server")]
mod credentials;
#[cfg(feature = "server")]
mod failure;
pub mod files;
#[cfg(feature = "operate")]
pub mod follow;
#[cfg(feature = "server")]
mod last_map;
#[cfg(feature = "server")]
mod log_limit;
#[cfg(feature = "operate")]
pub mod maintain;
#[cfg(feature = "server")]
mod node_files;
#[cfg(feature = "operate")]
pub mod operate;
#[cfg(any(feature = "server", feature = "bench", feature = "sim"))]
mod output;
#[cfg(feature = "server")]
mod permissions;
pub mod runtime;
#[cfg(feature = "server")]
pub mod server;
#[cfg(feature = "server")]
pub mod signals;
#[cfg(feature = "sim")]
pub mod sim;
mod store;
#[cfg(feature = "server")]
mod stream;
mod sys;
#[cfg(feature = "server")]
mod task;
mod threads;
#[cfg(feature = "server")]
pub mod timestamp;
mod workers;

pub use blocking::block_on;
pub use files::FileStorage;
pub use runtime::NativeRuntime;
pub use store::{FileDb, Scan, Snapshot, Store, open, open_with};
#[cfg(feature = "server")]
pub use {trilith::resp, trilith_lua as script};
