//! Bindings to the JavaScript environment: a page, a worker or Node.js. All access is lazy, so that the module can be
//! loaded anywhere.

mod keep_alive;
mod lock;
mod oneshot;
mod quota;
pub(crate) mod runtime;

use wasm_bindgen::prelude::*;

pub(crate) use keep_alive::KeepAlive;
pub(crate) use lock::WebLock;
pub(crate) use oneshot::{Receiver, Sender, channel};
pub(crate) use quota::free_bytes;
pub use runtime::WebRuntime;

/// Returns an object's property, or `undefined` if it does not exist.
pub(crate) fn property(object: &JsValue, name: &str) -> JsValue {
    js_sys::Reflect::get(object, &JsValue::from_str(name)).unwrap_or(JsValue::UNDEFINED)
}

/// The value of `globalThis.name`.
pub(crate) fn global(name: &str) -> JsValue {
    property(&js_sys::global(), name)
}
