//! Reports to the package's TypeScript who owns the database, so that it can stop serving from memory.

use js_sys::{Array, Function, Reflect};
use trilith::Error;
use wasm_bindgen::prelude::*;
use web_sys::IdbTransaction;

use crate::host::property;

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
}
"#;

/// A `DatabaseObserver`, or `undefined`.
pub(super) struct Observer(pub(super) JsValue);

impl Observer {
    pub(super) fn identity(&self) -> Option<u128> {
        u128::from_str_radix(&property(&self.0, "identity").as_string()?, 16).ok()
    }

    pub(super) fn claimed(&self, identity: u128, token: &str, previous: JsValue) {
        let identity = format!("{identity:032x}");
        self.call("claimed", &[identity.into(), token.into(), previous]);
    }

    pub(super) fn checking(&self, transaction: &IdbTransaction) {
        self.call("checking", &[transaction.into()]);
    }

    pub(super) fn reconnecting(&self) {
        self.call("reconnecting", &[]);
    }

    pub(super) fn reconnected(&self) {
        self.call("reconnected", &[]);
    }

    pub(super) fn lost(&self, error: &Error) {
        self.call("lost", &[crate::error::to_js(error)]);
    }

    fn call(&self, method: &str, arguments: &[JsValue]) {
        if let Some(method) = property(&self.0, method).dyn_ref::<Function>() {
            let _ = Reflect::apply(method, &self.0, &arguments.iter().collect::<Array>());
        }
    }
}
