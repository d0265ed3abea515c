//! Trilith's ring: replicas and their placement, the driver that runs a node, and restoring one from an archive.
//!
//! This crate serves Trilith's server and npm package, and its interface may change in any version.
#![cfg_attr(test, allow(clippy::disallowed_methods, clippy::disallowed_types))]
#![cfg_attr(
    target_arch = "wasm32",
    allow(
        clippy::arc_with_non_send_sync,
        reason = "there is one thread, and what is shared need not be Send there (MaybeSend)"
    )
)]

#[doc(hidden)]
pub mod restore;
#[doc(hidden)]
pub mod ring;

// The tests would spend over a tenth of their time in the system's allocator.
#[cfg(all(test, not(target_family = "wasm")))]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
