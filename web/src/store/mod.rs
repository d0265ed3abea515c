//! The store for JavaScript: one class over [`trilith::Db`], with its iterators.
//!
//! It is the base of the package's TypeScript, and not meant for direct use: keys and values are bytes, many of them
//! cross the boundary in one flat array (INTERFACE.md), and a call is answered at once if memory has the answer.

#[cfg_attr(
    not(any(test, target_arch = "wasm32")),
    expect(dead_code, reason = "natively it is only tested")
)]
mod encoding;

#[cfg(target_arch = "wasm32")]
mod answer;
#[cfg(target_arch = "wasm32")]
mod bindings;
#[cfg(target_arch = "wasm32")]
mod cursor;
#[cfg(target_arch = "wasm32")]
mod describe;

#[cfg(target_arch = "wasm32")]
mod feed;

#[cfg(target_arch = "wasm32")]
mod transfer;

/// The engine's store on this host.
#[cfg(target_arch = "wasm32")]
type WebDb = trilith::Db<crate::WebStorage, crate::WebRuntime>;
