//! The origin's storage quota.

use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::JsFuture;

use super::{global, property};

#[wasm_bindgen]
extern "C" {
    type StorageManager;
    #[wasm_bindgen(method, catch)]
    fn estimate(this: &StorageManager) -> Result<js_sys::Promise, JsValue>;
}

fn manager() -> Option<StorageManager> {
    let manager = property(&global("navigator"), "storage");
    manager.is_object().then(|| manager.unchecked_into())
}

/// Returns the bytes left in the quota, if the browser provides an estimate.
pub(crate) async fn free_bytes() -> Option<u64> {
    let estimate = JsFuture::from(manager()?.estimate().ok()?).await.ok()?;
    let quota = property(&estimate, "quota").as_f64()?;
    let usage = property(&estimate, "usage").as_f64()?;
    Some((quota - usage).max(0.0) as u64)
}
