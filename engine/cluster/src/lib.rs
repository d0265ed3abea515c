//! Trilith's cluster layer: replication, placement, the driver that runs a node, and restore from archives.
//!
//! This crate serves Trilith's server and npm package, and its interface may change in any version.
#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::disallowed_methods, clippy::disallowed_types))]
#![cfg_attr(
    target_arch = "wasm32",
    allow(
        clippy::arc_with_non_send_sync,
        reason = "wasm32 is single-threaded, so shared values need not be Send (MaybeSend)"
    )
)]

#[doc(hidden)]
pub mod restore;
#[doc(hidden)]
pub mod ring;

// With the system allocator, the tests would spend over 10% of their time on allocation.
#[cfg(all(test, not(target_family = "wasm")))]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
