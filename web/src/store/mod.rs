//! The store's JavaScript bindings: one class over [`trilith_store::Db`], with its cursors.
//!
//! They underlie the package's TypeScript, and are not meant for direct use. Keys and values are bytes, batches of them
//! cross the boundary in one flat array (INTERFACE.md), and a call returns synchronously if it can be served from memory.

#[cfg_attr(
    not(any(test, target_arch = "wasm32")),
    expect(dead_code, reason = "only tests use it on native targets")
)]
mod encoding;

#[cfg(target_arch = "wasm32")]
mod bindings;
#[cfg(target_arch = "wasm32")]
mod call;
#[cfg(target_arch = "wasm32")]
mod change_feed;
#[cfg(target_arch = "wasm32")]
mod cursor;
#[cfg(target_arch = "wasm32")]
mod reports;
#[cfg(target_arch = "wasm32")]
mod transfer;

/// The engine's store on this host.
#[cfg(target_arch = "wasm32")]
type WebDb = trilith_store::Db<crate::WebStorage, crate::WebRuntime>;
