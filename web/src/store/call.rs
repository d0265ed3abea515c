//! Results of JavaScript calls: synchronous if served from memory, otherwise a promise.

use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use js_sys::Uint8Array;
use trilith_store::Result;
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::future_to_promise;

use crate::error;
use crate::host::KeepAlive;
use crate::panic::is_poisoned;

/// A value or promise to return to JavaScript, or an error to throw.
pub(crate) type CallResult = Result<JsValue, JsValue>;

/// Polls `call` once, and returns its value if it is ready, or else a promise of the value.
pub(crate) fn value_or_promise(
    call: impl Future<Output = Result<JsValue>> + 'static,
) -> CallResult {
    if is_poisoned() {
        return Err(error::poisoned());
    }
    let mut call: Pin<Box<dyn Future<Output = Result<JsValue>>>> = Box::pin(call);
    let mut context = Context::from_waker(Waker::noop());
    match call.as_mut().poll(&mut context) {
        Poll::Ready(result) => result.map_err(|error| error::to_js(&error)),
        // The spawned task polls the future again when it starts, so no wake-up is missed.
        Poll::Pending => {
            let promise = future_to_promise(async move {
                let _keep_alive = KeepAlive::new();
                call.await.map_err(|error| error::to_js(&error))
            });
            Ok(promise.into())
        }
    }
}

/// Copies bytes into a `Uint8Array`.
pub(crate) fn bytes(bytes: &[u8]) -> JsValue {
    Uint8Array::from(bytes).into()
}
