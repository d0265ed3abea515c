//! Trilith for JavaScript: the engine compiled to wasm32, with storage backends for browsers and Node.
//!
#![doc = include_str!("../INTERFACE.md")]

#[cfg(all(feature = "storage", target_arch = "wasm32"))]
mod allocator;
#[cfg(all(feature = "storage", target_arch = "wasm32"))]
mod error;
#[cfg(all(feature = "storage", target_arch = "wasm32"))]
mod host;
#[cfg(all(feature = "storage", target_arch = "wasm32"))]
mod options;
#[cfg(target_arch = "wasm32")]
mod panic;
#[cfg(all(feature = "redis", target_arch = "wasm32"))]
mod redis;
#[cfg(all(feature = "storage", target_arch = "wasm32"))]
mod storage;
#[cfg(feature = "store")]
mod store;

#[cfg(all(feature = "storage", target_arch = "wasm32"))]
pub use host::WebRuntime;
#[cfg(all(feature = "storage", target_arch = "wasm32"))]
pub use storage::{FileHost, HostFiles, IndexedDb, WebStorage};

/// The version of the engine, as `trilith x.y.z`.
///
/// ```
/// assert!(trilith_web::version().starts_with("trilith "));
/// ```
#[cfg_attr(target_arch = "wasm32", wasm_bindgen::prelude::wasm_bindgen)]
pub fn version() -> String {
    concat!("trilith ", env!("CARGO_PKG_VERSION")).to_owned()
}

#[cfg(all(feature = "ring", target_arch = "wasm32"))]
pub mod ring;

/// Runs when the module is instantiated.
#[cfg(target_arch = "wasm32")]
#[wasm_bindgen::prelude::wasm_bindgen(start)]
pub fn start() {
    panic::install();
}
