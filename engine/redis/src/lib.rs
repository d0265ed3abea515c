//! Redis's data types, commands, protocol and files, on Trilith's storage engine.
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
pub mod archive;
#[doc(hidden)]
pub mod archiver;
#[doc(hidden)]
pub mod collection;
#[doc(hidden)]
pub mod command;
#[doc(hidden)]
pub mod double;
mod frame;
#[doc(hidden)]
mod mode;
pub mod resp;
#[doc(hidden)]
pub mod slot;

pub use mode::Mode;
