//! Reports changes in the database's ownership to the package's TypeScript, so that it can stop serving from memory.

use std::time::Duration;

use js_sys::{Array, Function, Promise, Reflect};
use trilith_store::{Error, Runtime as _};
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::JsFuture;
use web_sys::IdbTransaction;

use crate::host::{WebRuntime, property};

#[wasm_bindgen(typescript_custom_section)]
const TYPES: &str = r#"
/** Follows the ownership of an IndexedDB database. Its methods must not call into the module. */
export interface DatabaseObserver {
  /** If set, opening fails with `lost` unless the database exists and has this identity. */
  readonly identity: string | undefined;
  /** The store has replaced the owner token `previous` with its own. */
  claimed(identity: string, token: string, previous: string | undefined): void;
  /** A write transaction waits for the owner token, and blocks other tabs until it is continued or aborted. */
  checking(transaction: { abort(): void }): void;
  /** The connection broke, and the database may be gone. `reconnected` follows, also after a failure. */
  reconnecting(): void;
  reconnected(): void;
  /** The database was deleted or has another owner. */
  lost(error: Error): void;
  /** The monotonic clock and the timer for the owner's lease, which an application's fake timers must not stop. */
  elapsedMs(): number;
  sleep(ms: number): Promise<void>;
}
"#;

/// A `DatabaseObserver`, or `undefined`.
pub(super) struct Observer(pub(super) JsValue);

impl Observer {
    pub(super) fn identity(&self) -> Option<u128> {
        u128::from_str_radix(&property(&self.0, "identity").as_string()?, 16).ok()
    }

    pub(super) fn on_claimed(&self, identity: u128, token: &str, previous: JsValue) {
        let identity = format!("{identity:032x}");
        self.call("claimed", &[identity.into(), token.into(), previous]);
    }

    pub(super) fn on_token_check(&self, transaction: &IdbTransaction) {
        self.call("checking", &[transaction.into()]);
    }

    pub(super) fn on_reconnecting(&self) {
        self.call("reconnecting", &[]);
    }

    pub(super) fn on_reconnected(&self) {
        self.call("reconnected", &[]);
    }

    pub(super) fn on_lost(&self, error: &Error) {
        self.call("lost", &[crate::error::to_js(error)]);
    }

    pub(super) fn monotonic(&self) -> Duration {
        match self.call("elapsedMs", &[]).and_then(|ms| ms.as_f64()) {
            Some(ms) => Duration::from_micros((ms * 1000.0) as u64),
            None => WebRuntime.monotonic(),
        }
    }

    pub(super) async fn sleep(&self, time: Duration) {
        match self.call("sleep", &[(time.as_millis() as f64).into()]) {
            Some(promise) => drop(JsFuture::from(promise.unchecked_into::<Promise>()).await),
            None => WebRuntime.sleep(time).await,
        }
    }

    fn call(&self, method: &str, arguments: &[JsValue]) -> Option<JsValue> {
        let method = property(&self.0, method).dyn_into::<Function>().ok()?;
        Reflect::apply(&method, &self.0, &arguments.iter().collect::<Array>()).ok()
    }
}
