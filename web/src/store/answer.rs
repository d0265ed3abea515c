//! Answers of calls: immediate if memory has the result, and otherwise a promise.

use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use js_sys::Uint8Array;
use trilith::Result;
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::future_to_promise;

use crate::error;
use crate::host::KeepAlive;
use crate::panic::is_poisoned;

/// An answer in JavaScript.
pub(crate) type Answer = std::result::Result<JsValue, JsValue>;

/// The future's value if it is ready, or else a promise of it.
pub(crate) fn answer(future: impl Future<Output = Result<JsValue>> + 'static) -> Answer {
    if is_poisoned() {
        return Err(error::poisoned());
    }
    let mut future: Pin<Box<dyn Future<Output = Result<JsValue>>>> = Box::pin(future);
    let mut context = Context::from_waker(Waker::noop());
    match future.as_mut().poll(&mut context) {
        Poll::Ready(result) => result.map_err(|error| error::to_js(&error)),
        // The task polls it again as soon as it begins, so no wake-up is missed.
        Poll::Pending => {
            let promise = future_to_promise(async move {
                let _under_way = KeepAlive::new();
                future.await.map_err(|error| error::to_js(&error))
            });
            Ok(promise.into())
        }
    }
}

/// Bytes as a `Uint8Array`.
pub(crate) fn bytes(bytes: &[u8]) -> JsValue {
    Uint8Array::from(bytes).into()
}
