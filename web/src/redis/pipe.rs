//! A byte stream between JavaScript and a connection, with backpressure in both directions.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io;
use std::rc::Rc;
use std::task::{Context, Poll, Waker, ready};

use bytes::BytesMut;
use js_sys::Uint8Array;
use trilith_frontend::Stream;
use wasm_bindgen::prelude::*;

/// The largest slice of output that is passed to JavaScript in one call.
const MAX_CHUNK_BYTES: usize = 256 << 10;

#[wasm_bindgen(typescript_custom_section)]
const TYPES: &str = r#"
/** What the server calls for a connection, never from within a method of `Pipe`. The callbacks must not throw. */
export interface PipeEvents {
  /** Receives replies. After `false`, no more are sent until `resume`. */
  data(bytes: Uint8Array): boolean;
  /** The server has read all that was written. */
  drain(): void;
  /** The connection has ended. */
  close(): void;
}
"#;

#[wasm_bindgen]
extern "C" {
    /// See the TypeScript interface of the same name.
    #[wasm_bindgen(typescript_type = "PipeEvents")]
    pub type PipeEvents;
    #[wasm_bindgen(method)]
    fn data(this: &PipeEvents, bytes: Uint8Array) -> bool;
    #[wasm_bindgen(method)]
    fn drain(this: &PipeEvents);
    #[wasm_bindgen(method)]
    fn close(this: &PipeEvents);
}

#[derive(Default)]
struct State {
    /// Input stays in JavaScript's memory until it is read, so the module holds only what its limits allow.
    input: VecDeque<Uint8Array>,
    has_ended: bool,
    is_paused: bool,
    is_destroyed: bool,
    /// The waker of the connection's task, which both reads and writes.
    waker: Option<Waker>,
}

/// The client's end. Freeing it disconnects the client.
#[wasm_bindgen]
pub struct Pipe(Rc<RefCell<State>>);

/// The server's end of a pipe.
pub(super) struct PipeStream {
    state: Rc<RefCell<State>>,
    events: PipeEvents,
}

pub(super) fn pair(events: PipeEvents) -> (Pipe, PipeStream) {
    let state = Rc::default();
    (Pipe(Rc::clone(&state)), PipeStream { state, events })
}

#[wasm_bindgen]
impl Pipe {
    /// Queues input. The caller must not change the bytes afterwards.
    pub fn write(&self, bytes: Uint8Array) {
        if bytes.length() > 0 {
            self.update(|state| state.input.push_back(bytes));
        }
    }

    /// Ends the input. Commands that were written are still answered.
    pub fn end(&self) {
        self.update(|state| state.has_ended = true);
    }

    /// Asks for more replies.
    pub fn resume(&self) {
        self.update(|state| state.is_paused = false);
    }

    fn update(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.0.borrow_mut();
        change(&mut state);
        if let Some(waker) = state.waker.take() {
            waker.wake();
        }
    }
}

impl Drop for Pipe {
    fn drop(&mut self) {
        self.update(|state| (state.has_ended, state.is_destroyed) = (true, true));
    }
}

impl PipeStream {
    pub(super) fn send(&self, bytes: &[u8]) {
        let wants_more = self.events.data(bytes.into());
        self.state.borrow_mut().is_paused = !wants_more;
    }

    fn poll_until(&self, context: &Context<'_>, is_ready: impl FnOnce(&State) -> bool) -> Poll<()> {
        let mut state = self.state.borrow_mut();
        if is_ready(&state) {
            return Poll::Ready(());
        }
        state.waker = Some(context.waker().clone());
        Poll::Pending
    }
}

impl Stream for PipeStream {
    fn poll_receive(
        &mut self,
        context: &mut Context<'_>,
        input: &mut BytesMut,
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_readable(context))?;
        let mut state = self.state.borrow_mut();
        let Some(mut chunk) = state.input.pop_front() else {
            return Poll::Ready(Ok(0));
        };
        let (start, available) = (input.len(), chunk.length());
        let count = available.min((input.capacity() - start) as u32);
        if count < available {
            state.input.push_front(chunk.subarray(count, available));
            chunk = chunk.subarray(0, count);
        }
        input.resize(start + count as usize, 0);
        chunk.copy_to(&mut input[start..]);
        if state.input.is_empty() {
            drop(state);
            self.events.drain();
        }
        Poll::Ready(Ok(count as usize))
    }

    fn poll_readable(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_until(context, |state| state.has_ended || !state.input.is_empty())
            .map(Ok)
    }

    fn poll_send(&mut self, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.poll_until(context, |state| state.is_destroyed || !state.is_paused));
        if self.state.borrow().is_destroyed {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        let count = bytes.len().min(MAX_CHUNK_BYTES);
        self.send(&bytes[..count]);
        Poll::Ready(Ok(count))
    }
}

impl Drop for PipeStream {
    fn drop(&mut self) {
        self.events.close();
    }
}
