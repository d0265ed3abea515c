//! After a panic the instance's memory is in an unknown state and must not be used any more. The panic is reported
//! once, to the callback if there is one, and from then on every call fails.

use std::cell::{Cell, RefCell};

use wasm_bindgen::prelude::*;

thread_local! {
    static POISONED: Cell<bool> = const { Cell::new(false) };
    static MESSAGE: RefCell<Option<String>> = const { RefCell::new(None) };
    static CALLBACK: RefCell<Option<js_sys::Function>> = const { RefCell::new(None) };
}

/// Installs the panic hook. Called when the module starts.
pub(crate) fn install() {
    std::panic::set_hook(Box::new(|info| {
        if POISONED.replace(true) {
            return;
        }
        let message = info.to_string();
        let callback = CALLBACK.with(|callback| callback.try_borrow().ok()?.clone());
        MESSAGE.with(|slot| {
            if let Ok(mut slot) = slot.try_borrow_mut() {
                *slot = Some(message.clone());
            }
        });
        if let Some(callback) = callback {
            let _ = callback.call1(&JsValue::UNDEFINED, &JsValue::from_str(&message));
        }
    }));
}

#[cfg(feature = "storage")]
pub(crate) fn is_poisoned() -> bool {
    POISONED.get()
}

/// Returns the panic message if this instance has panicked, otherwise `undefined`.
#[wasm_bindgen]
pub fn poisoned() -> Option<String> {
    MESSAGE.with(|message| message.borrow().clone())
}

/// Registers `callback(message)`, which is called once, from the panic hook. It must not call into the instance.
/// Promises that are pending at that point never settle.
#[wasm_bindgen(js_name = onPanic)]
pub fn on_panic(callback: Option<js_sys::Function>) {
    CALLBACK.with(|slot| *slot.borrow_mut() = callback);
}
