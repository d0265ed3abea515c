//! Keeps Node.js from exiting while calls are in flight. Node.js cannot see the engine's pending work: the engine's timers
//! are unreferenced, so that an idle store does not keep the process alive.

use std::cell::{Cell, RefCell};

use wasm_bindgen::prelude::*;

#[wasm_bindgen]
extern "C" {
    #[wasm_bindgen(js_name = setInterval)]
    fn set_interval(callback: &JsValue, ms: f64) -> JsValue;
    #[wasm_bindgen(js_name = clearInterval)]
    fn clear_interval(timer: &JsValue);
}

thread_local! {
    static IN_FLIGHT: Cell<u32> = const { Cell::new(0) };
    static TIMER: RefCell<Option<JsValue>> = const { RefCell::new(None) };
    static NOOP: JsValue = Closure::<dyn FnMut()>::new(|| ()).into_js_value();
    static IS_NODE: bool = !super::global("process").is_undefined();
}

/// A guard that keeps Node.js from exiting. A no-op in other environments.
pub(crate) struct KeepAlive;

impl KeepAlive {
    pub(crate) fn new() -> Self {
        let before = IN_FLIGHT.replace(IN_FLIGHT.get() + 1);
        if before == 0 && IS_NODE.with(|is_node| *is_node) {
            let timer = NOOP.with(|noop| set_interval(noop, f64::from(i32::MAX)));
            TIMER.set(Some(timer));
        }
        Self
    }
}

impl Drop for KeepAlive {
    fn drop(&mut self) {
        IN_FLIGHT.set(IN_FLIGHT.get() - 1);
        if IN_FLIGHT.get() == 0
            && let Some(timer) = TIMER.take()
        {
            clear_interval(&timer);
        }
    }
}
