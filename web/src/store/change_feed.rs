//! The change feed behind `onChange`.

use std::cell::RefCell;
use std::rc::Rc;

use js_sys::{Function, Uint8Array};
use wasm_bindgen::prelude::*;

/// An optional callback that receives the operations of each applied write, in order.
#[derive(Clone, Default)]
pub(super) struct ChangeFeed(Rc<RefCell<Option<Function>>>);

impl ChangeFeed {
    pub(super) fn set(&self, callback: Option<Function>) {
        *self.0.borrow_mut() = callback;
    }

    pub(super) fn is_enabled(&self) -> bool {
        self.0.borrow().is_some()
    }

    /// Passes `operations` to the callback, in the format of INTERFACE.md.
    pub(super) fn notify(&self, operations: &[u8]) {
        let callback = self.0.borrow().clone();
        if let Some(callback) = callback {
            // An error in the callback must not affect the writer.
            let _ = callback.call1(&JsValue::UNDEFINED, &Uint8Array::from(operations));
        }
    }
}
