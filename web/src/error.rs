//! Errors as JavaScript objects.

use js_sys::Reflect;
use trilith_store::{Error, ErrorKind};
use wasm_bindgen::prelude::*;

use crate::storage::operation;

/// Returns the one-word `code` under which JavaScript sees an error kind.
fn code_of(kind: ErrorKind) -> &'static str {
    match kind {
        ErrorKind::ReadOnly => "read-only",
        ErrorKind::Newer => "newer",
        ErrorKind::Unknown => "unknown",
        kind => kind.name(),
    }
}

/// Returns the error's `reason`, for causes that have a specific remedy.
fn reason_of(error: &Error) -> Option<&'static str> {
    Some(match error.operation() {
        operation::BLOCKED => "blocked",
        operation::REJECTED => "refused",
        operation::DELETED => "deleted",
        operation::VERSION_CHANGE => "versionchange",
        operation::TAKEOVER => "takeover",
        operation::QUOTA => "quota",
        _ => return None,
    })
}

/// Converts to a JavaScript `Error` with `code`, plus `reason`, `object` and `offset` where available.
pub(crate) fn to_js(error: &Error) -> JsValue {
    let thrown = js_sys::Error::new(&error.to_string());
    thrown.set_name("TrilithError");
    let set = |name: &str, value: JsValue| {
        let _ = Reflect::set(&thrown, &name.into(), &value);
    };
    set("code", code_of(error.kind()).into());
    if let Some(reason) = reason_of(error) {
        set("reason", reason.into());
    }
    if let Some(object) = error.object() {
        set("object", object.to_string().into());
    }
    if let Some(offset) = error.offset() {
        set("offset", (offset as f64).into());
    }
    thrown.into()
}

/// The error of every call on an instance that has panicked.
#[cfg(feature = "store")]
pub(crate) fn poisoned() -> JsValue {
    let message = crate::panic::poisoned().unwrap_or_default();
    let thrown = js_sys::Error::new(&format!("the engine panicked: {message}"));
    thrown.set_name("TrilithError");
    let _ = Reflect::set(&thrown, &"code".into(), &"poisoned".into());
    thrown.into()
}
