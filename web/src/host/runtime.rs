//! The engine's `Runtime` on JavaScript: clocks, random numbers, timers and task scheduling.

use std::cell::{Cell, RefCell};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use trilith_store::{Runtime, Work};
use wasm_bindgen::prelude::*;

use super::{Receiver, Sender, channel, global};

#[wasm_bindgen]
extern "C" {
    #[wasm_bindgen(js_namespace = performance, js_name = now)]
    fn performance_now() -> f64;
    #[wasm_bindgen(js_namespace = Date, js_name = now)]
    fn date_now() -> f64;
    #[wasm_bindgen(js_namespace = crypto, js_name = getRandomValues)]
    fn fill_random(bytes: &js_sys::Uint8Array);
    #[wasm_bindgen(js_name = setTimeout)]
    fn set_timeout(callback: &JsValue, ms: f64) -> JsValue;
    #[wasm_bindgen(js_name = clearTimeout)]
    fn clear_timeout(timer: &JsValue);
    #[wasm_bindgen(js_name = setImmediate)]
    fn set_immediate(callback: &JsValue);

    type MessageChannel;
    #[wasm_bindgen(constructor)]
    fn new() -> MessageChannel;
    #[wasm_bindgen(method, getter)]
    fn port1(this: &MessageChannel) -> MessagePort;
    #[wasm_bindgen(method, getter)]
    fn port2(this: &MessageChannel) -> MessagePort;
    type MessagePort;
    #[wasm_bindgen(method, js_name = postMessage)]
    fn post_message(this: &MessagePort, message: &JsValue);
    #[wasm_bindgen(method, setter)]
    fn set_onmessage(this: &MessagePort, callback: &JsValue);
    #[wasm_bindgen(method)]
    fn close(this: &MessagePort);
    /// A Node.js timer.
    type Timer;
    #[wasm_bindgen(method)]
    fn unref(this: &Timer);
}

/// Random bytes are fetched in bulk: one call costs a tenth as much as running a short script, and each script needs a seed.
const RANDOM_POOL_BYTES: u32 = 64 * 8;

thread_local! {
    static RANDOM_BYTES: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// The runtime of a page, a worker or Node. See [`trilith_store::Runtime`].
///
/// Single-threaded: all tasks share the event loop, and yield to it in [`breathe`](Runtime::breathe). Timers do not keep
/// Node from exiting, but in-flight calls do ([`KeepAlive`](super::KeepAlive)).
#[derive(Clone, Copy, Debug, Default)]
pub struct WebRuntime;

impl Runtime for WebRuntime {
    fn monotonic(&self) -> Duration {
        Duration::from_micros((performance_now() * 1000.0) as u64)
    }

    fn wall_ms(&self) -> u64 {
        date_now() as u64
    }

    fn seed(&self) -> u64 {
        RANDOM_BYTES.with_borrow_mut(|pool| {
            if pool.is_empty() {
                let bytes = js_sys::Uint8Array::new_with_length(RANDOM_POOL_BYTES);
                fill_random(&bytes);
                *pool = bytes.to_vec();
            }
            let mut seed = [0; 8];
            let rest = pool.len() - seed.len();
            seed.copy_from_slice(&pool[rest..]);
            pool.truncate(rest);
            u64::from_le_bytes(seed)
        })
    }

    fn sleep(&self, time: Duration) -> impl Future<Output = ()> {
        Sleep::new(time)
    }

    fn breathe(&self) -> impl Future<Output = ()> {
        yield_now()
    }

    fn spawn<F: Future<Output = ()> + 'static>(&self, _work: Work, task: F) {
        wasm_bindgen_futures::spawn_local(task);
    }
}

/// A timer; dropping it cancels it.
pub(crate) struct Sleep {
    timer: JsValue,
    _callback: Closure<dyn FnMut()>,
    done: Receiver<()>,
}

impl Sleep {
    pub(crate) fn new(time: Duration) -> Self {
        Self::with_timer(time, set_timeout)
    }

    /// Sleeps by a function like `setTimeout`, whose timers `clearTimeout` cancels.
    pub(crate) fn with_timer(
        time: Duration,
        set_timeout: impl Fn(&JsValue, f64) -> JsValue,
    ) -> Self {
        let (done, sender) = channel();
        let callback = Closure::<dyn FnMut()>::new(move || sender.set(()));
        // Clamped to the maximum timer delay, about 24 days.
        let ms = (time.as_secs_f64() * 1000.0).ceil();
        let timer = set_timeout(callback.as_ref(), ms.min(f64::from(i32::MAX)));
        if super::property(&timer, "unref").is_function() {
            timer.unchecked_ref::<Timer>().unref();
        }
        Self {
            timer,
            _callback: callback,
            done,
        }
    }
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        Pin::new(&mut self.done).poll(context)
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        clear_timeout(&self.timer);
    }
}

/// Tasks that have yielded until the next iteration of the event loop.
struct YieldQueue {
    callback: JsValue,
    /// Whether Node's `setImmediate` is available.
    has_immediate: bool,
    /// The port whose pending message triggers the wake-up. Unlike a page's timers, messages have no minimum delay of 4 ms.
    port: RefCell<Option<MessagePort>>,
    waiting: RefCell<Vec<Sender<()>>>,
    is_scheduled: Cell<bool>,
}

thread_local! {
    static YIELD_QUEUE: YieldQueue = YieldQueue::new();
}

impl YieldQueue {
    fn new() -> Self {
        let callback = Closure::<dyn FnMut()>::new(|| {
            let waiting = YIELD_QUEUE.with(|queue| {
                if let Some(port) = queue.port.take() {
                    // An open port is never garbage-collected, and would keep the instance alive too.
                    port.close();
                }
                queue.is_scheduled.set(false);
                queue.waiting.take()
            });
            waiting.into_iter().for_each(|sender| sender.set(()));
        });
        Self {
            callback: callback.into_js_value(),
            has_immediate: global("setImmediate").is_function(),
            port: RefCell::default(),
            waiting: RefCell::default(),
            is_scheduled: Cell::new(false),
        }
    }

    fn schedule(&self) {
        if self.is_scheduled.replace(true) {
            return;
        }
        if self.has_immediate {
            set_immediate(&self.callback);
            return;
        }
        let channel = MessageChannel::new();
        let port = channel.port1();
        port.set_onmessage(&self.callback);
        channel.port2().post_message(&JsValue::UNDEFINED);
        self.port.replace(Some(port));
    }
}

/// Returns a future that completes in the next iteration of the event loop.
fn yield_now() -> Receiver<()> {
    let (done, sender) = channel();
    YIELD_QUEUE.with(|queue| {
        queue.waiting.borrow_mut().push(sender);
        queue.schedule();
    });
    done
}
