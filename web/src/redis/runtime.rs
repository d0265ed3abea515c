//! The server's runtime: the JavaScript event loop, with yielding disabled inside scripts.

use std::cell::Cell;
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use trilith_store::{Runtime, Work};
use wasm_bindgen::prelude::*;

use crate::WebRuntime;
use crate::host::runtime::Sleep;

#[wasm_bindgen]
extern "C" {
    /// Provided by `ts/redis/clock.ts`.
    #[wasm_bindgen(js_name = setClientTimeout)]
    fn set_client_timeout(callback: &JsValue, ms: f64) -> JsValue;
}

thread_local! {
    static MAY_YIELD: Cell<bool> = const { Cell::new(true) };
}

/// Polls a future once, with yielding disabled. Returns `None` if it has to wait for storage or another task.
pub(super) fn run_now<T>(future: impl Future<Output = T>) -> Option<T> {
    let before = MAY_YIELD.replace(false);
    let polled = pin!(future).poll(&mut Context::from_waker(Waker::noop()));
    MAY_YIELD.set(before);
    match polled {
        Poll::Ready(output) => Some(output),
        Poll::Pending => None,
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct ServerRuntime;

impl Runtime for ServerRuntime {
    fn monotonic(&self) -> Duration {
        WebRuntime.monotonic()
    }

    fn wall_ms(&self) -> u64 {
        WebRuntime.wall_ms()
    }

    fn seed(&self) -> u64 {
        WebRuntime.seed()
    }

    fn sleep(&self, time: Duration) -> impl Future<Output = ()> {
        WebRuntime.sleep(time)
    }

    /// A test's fake clock also ends this timeout. It needs the whole duration, and a single node arms it without delay.
    fn client_timeout(&self, _start: Duration, time: Duration) -> impl Future<Output = ()> {
        Sleep::with_timer(time, set_client_timeout)
    }

    async fn breathe(&self) {
        if MAY_YIELD.get() {
            WebRuntime.breathe().await;
        }
    }

    fn spawn<F: Future<Output = ()> + 'static>(&self, work: Work, task: F) {
        WebRuntime.spawn(work, task);
    }
}

impl trilith_session::Host for ServerRuntime {
    fn monotonic(&self) -> Duration {
        WebRuntime.monotonic()
    }

    fn unix_time(&self) -> Duration {
        Duration::from_millis(WebRuntime.wall_ms())
    }

    /// Seeds come from `crypto.getRandomValues`.
    fn fill_random(&self, bytes: &mut [u8]) -> bool {
        for chunk in bytes.chunks_mut(8) {
            chunk.copy_from_slice(&WebRuntime.seed().to_le_bytes()[..chunk.len()]);
        }
        true
    }
}
