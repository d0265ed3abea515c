//! Exclusive ownership of a store through a Web Lock. The browser releases the lock when its tab or worker ends.

use std::time::Duration;

use js_sys::{Array, Function, Object, Promise, Reflect};
use trilith_store::{Error, ErrorKind, Result};
use wasm_bindgen::prelude::*;

use super::runtime::Sleep;
use super::{channel, global, property};

#[wasm_bindgen]
extern "C" {
    type LockManager;
    #[wasm_bindgen(method, catch)]
    fn request(
        this: &LockManager,
        name: &str,
        options: &Object,
        callback: &JsValue,
    ) -> Result<Promise, JsValue>;
}

const OPERATION: &str = "locking the store";
const MAX_RETRIES: u32 = 5;
const RETRY_INTERVAL: Duration = Duration::from_millis(40);

/// Holds a Web Lock until dropped. The release function is plain JavaScript, so that it can be called after the instance
/// has panicked.
pub(crate) struct WebLock(Option<Function>);

impl WebLock {
    /// Acquires the named lock, or fails if it is held elsewhere. Without Web Locks, succeeds and locks nothing.
    pub(crate) async fn acquire(name: &str, releases: &Array) -> Result<Self> {
        let locks = property(&global("navigator"), "locks");
        if locks.is_undefined() {
            return Ok(Self(None));
        }
        let mut retries = 0;
        loop {
            match request(locks.unchecked_ref(), name).await {
                LockOutcome::Acquired(release) => {
                    releases.push(&release);
                    return Ok(Self(Some(release)));
                }
                LockOutcome::Unavailable => return Ok(Self(None)),
                // The previous owner's release may still be in flight.
                LockOutcome::Busy if retries < MAX_RETRIES => retries += 1,
                LockOutcome::Busy => {
                    let detail = "the store is already open in another tab or worker, or elsewhere in this one";
                    return Err(Error::new(ErrorKind::Locked, OPERATION, detail));
                }
            }
            Sleep::new(RETRY_INTERVAL).await;
        }
    }
}

enum LockOutcome {
    /// The lock is held until this function is called.
    Acquired(Function),
    Busy,
    /// The Web Locks API is denied, as in an opaque origin. Storage is then unavailable too.
    Unavailable,
}

async fn request(locks: &LockManager, name: &str) -> LockOutcome {
    let (outcome, sender) = channel();
    let on_error = sender.clone();
    let on_lock = Closure::once_into_js(move |lock: JsValue| -> JsValue {
        if lock.is_null() {
            sender.set(LockOutcome::Busy);
            return JsValue::UNDEFINED;
        }
        let mut release = None;
        let promise = Promise::new(&mut |resolve, _| release = Some(resolve));
        sender.set(release.map_or(LockOutcome::Unavailable, LockOutcome::Acquired));
        promise.into()
    });
    let options = Object::new();
    let _ = Reflect::set(&options, &"ifAvailable".into(), &JsValue::TRUE);
    let Ok(promise) = locks.request(name, &options, &on_lock) else {
        return LockOutcome::Unavailable;
    };
    wasm_bindgen_futures::spawn_local(async move {
        if wasm_bindgen_futures::JsFuture::from(promise).await.is_err() {
            on_error.set(LockOutcome::Unavailable);
        }
    });
    outcome.await
}

impl Drop for WebLock {
    fn drop(&mut self) {
        if let Some(release) = &self.0 {
            let _ = release.call0(&JsValue::UNDEFINED);
        }
    }
}
