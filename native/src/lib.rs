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
pub mod cli;
mod embedded;
#[cfg(feature = "server")]
mod failure;
#[cfg(any(feature = "server", feature = "bench", feature = "sim"))]
mod output;
#[cfg(feature = "server")]
pub mod server;
pub mod tools;

pub use embedded::blocking::{self, block_on};
pub use embedded::files::{self, FileStorage};
pub use embedded::runtime::{self, NativeRuntime};
pub use embedded::store::{FileDb, Scan, Snapshot, Store, open, open_with};
#[cfg(feature = "server")]
pub use {trilith_lua as script, trilith_redis::resp};

// Module paths of earlier releases.
#[cfg(feature = "server")]
#[doc(hidden)]
pub use server::{bus, process::allocator};
#[cfg(feature = "bench")]
#[doc(hidden)]
pub use tools::bench;
#[cfg(feature = "sim")]
#[doc(hidden)]
pub use tools::sim;
#[cfg(feature = "operate")]
#[doc(hidden)]
pub use tools::{self as archive, self as maintain, cluster as operate, follow};
