//! Redis's data types, commands, protocol and file formats, on top of Trilith's storage engine.
//!
//! This crate is internal to Trilith's server and npm package, and its API may change in any version.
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
mod mode;
#[doc(hidden)]
pub mod resp;
#[doc(hidden)]
pub mod slot;

pub use mode::Mode;
