//! Trilith's engine: a hash table in memory over an LSM tree over a ring of nodes.
//!
//! The crate does not depend on an operating system. It gets bytes from a [`Storage`] and time,
//! randomness and tasks from a [`Runtime`], so the same code runs under tokio over files, in a web
//! page over IndexedDB and in a deterministic simulator.
//!
//! The root items, [`storage`] and [`runtime`] are the stable interface. The other modules serve the server and the
//! npm package, and may change.
#![cfg_attr(test, allow(clippy::disallowed_methods, clippy::disallowed_types))]
#![cfg_attr(
    target_arch = "wasm32",
    allow(
        clippy::arc_with_non_send_sync,
        reason = "there is one thread, and what is shared need not be Send there (MaybeSend)"
    )
)]

#[doc(hidden)]
pub mod archive;
mod codec;
#[doc(hidden)]
pub mod collection;
#[doc(hidden)]
pub mod command;
#[doc(hidden)]
pub mod db;
#[doc(hidden)]
pub mod double;
mod error;
#[doc(hidden)]
pub mod halt;
#[doc(hidden)]
pub mod log;
#[doc(hidden)]
pub mod lsm;
#[doc(hidden)]
pub mod memory;
#[doc(hidden)]
pub mod random;
#[doc(hidden)]
pub mod record;
#[doc(hidden)]
pub mod resp;
#[doc(hidden)]
pub mod restore;
#[doc(hidden)]
pub mod ring;
pub mod runtime;
mod signal;
#[doc(hidden)]
pub mod sim;
#[doc(hidden)]
pub mod slot;
#[doc(hidden)]
pub mod sorted;
pub mod storage;
#[doc(hidden)]
pub mod striped;
mod turns;

pub use db::{Batch, Db, Explanation, Options, Range, Scan, Snapshot, Stats, Sync};
pub use error::{Error, ErrorKind, Result};
pub use runtime::{Runtime, Work};
pub use storage::{
    Contents, Durability, FaultyStorage, MaybeSend, MaybeSync, MemoryStorage, Object, Reader,
    Storage, Writer,
};
