//! Trilith's storage engine: an in-memory hash table in front of an LSM tree, with a write-ahead log.
//!
//! This is an internal crate. Depend on `trilith`, which re-exports its stable API.
#![cfg_attr(test, allow(clippy::disallowed_methods, clippy::disallowed_types))]
#![cfg_attr(
    target_arch = "wasm32",
    allow(
        clippy::arc_with_non_send_sync,
        reason = "wasm32 has one thread, so shared values need not be Send (MaybeSend)"
    )
)]

#[doc(hidden)]
pub mod abort;
#[doc(hidden)]
pub mod archive;
#[doc(hidden)]
pub mod codec;
mod compat;
#[doc(hidden)]
pub mod crc32;
#[doc(hidden)]
pub mod db;
mod error;
#[doc(hidden)]
pub mod fifo_lock;
#[doc(hidden)]
pub mod log;
#[doc(hidden)]
pub mod lsm;
#[doc(hidden)]
pub mod memory;
mod prefetch;
#[doc(hidden)]
pub mod random;
#[doc(hidden)]
pub mod ranges;
#[doc(hidden)]
pub mod record;
pub mod runtime;
#[doc(hidden)]
pub mod signal;
#[doc(hidden)]
pub mod sim;
#[doc(hidden)]
pub mod sorted;
pub mod storage;
#[doc(hidden)]
pub mod striped;
#[doc(hidden)]
pub mod task;

pub use db::{Batch, Db, Explanation, Options, Range, Scan, Snapshot, Stats, Sync};
pub use error::{Error, ErrorKind, Result};
pub use runtime::{Runtime, Work};
pub use storage::{
    Contents, Durability, FaultyStorage, MaybeSend, MaybeSync, MemoryStorage, Object, Reader,
    Storage, Writer,
};

/// Implements `Debug` for the objects of a trait, without printing their contents.
///
/// As a supertrait, `Debug` would be in the vtable, and the linker would keep the implementations of all types that the
/// object contains. That costs the WebAssembly modules kilobytes.
#[doc(hidden)]
#[macro_export]
macro_rules! opaque_debug {
    ($name:ident) => {
        impl std::fmt::Debug for dyn $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(stringify!($name))
            }
        }
    };
}
