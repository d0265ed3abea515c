//! Appends to one object: bytes are buffered in memory, and written with the next transaction.

use std::cell::{Cell, RefCell};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use js_sys::Uint8Array;
use trilith_store::{Durability, Error, ErrorKind, Object, Result, Writer};

use super::failure::Failure;
use super::name_of;
use super::queue::{Job, Queue, Request};
use super::rows::{FRAGMENT_CLOSED_BYTES, File, MAX_ROW_BYTES, ROW_CLOSED_BYTES};
use super::transaction::Mode;

/// A buffer of this size is written even if no task waits for it, which bounds a writer's memory.
const MAX_BUFFER_BYTES: usize = 1 << 20;
/// The largest append that is stored as a fragment. A longer one rewrites the whole open row, which happens only a few times
/// per row, and is cheaper than merging fragments later.
const MAX_FRAGMENTED_APPEND_BYTES: u64 = 2 << 10;

/// Appends to one object. See [`trilith_store::Writer`].
pub struct RowWriter(Rc<Appender>);

/// The state that a writer shares with the tasks that wait on it.
pub(super) struct Appender {
    file: Rc<File>,
    queue: Rc<Queue>,
    state: RefCell<State>,
    /// Whether this job is in the write queue.
    queued: Cell<bool>,
}

#[derive(Default)]
struct State {
    /// The start of the open row.
    row_start: u64,
    /// All bytes from `row_start` on.
    bytes: Vec<u8>,
    /// The start of the open row's last fragment, which the next append extends.
    fragment_start: u64,
    /// Whether the database may have fragments after `row_start`.
    is_fragmented: bool,
    end: u64,
    written: u64,
    synced: u64,
    /// The state after the in-flight transaction, if it succeeds.
    planned: Option<WritePlan>,
    /// The end of the bytes that must be synced.
    sync_target: u64,
    waiting: Vec<Waker>,
    error: Option<Error>,
}

struct WritePlan {
    end: u64,
    row_start: u64,
    fragment_start: u64,
    is_fragmented: bool,
    rows: Vec<u64>,
    mode: Mode,
}

impl Writer for RowWriter {
    fn append(&mut self, bytes: &[u8]) -> Result<u64> {
        let (end, is_full) = {
            let state = &mut *self.0.state.borrow_mut();
            if let Some(error) = &state.error {
                return Err(error.clone());
            }
            state.bytes.extend_from_slice(bytes);
            state.end += bytes.len() as u64;
            let planned = state.planned.as_ref();
            let unplanned = state.end - planned.map_or(state.written, |plan| plan.end);
            (state.end, unplanned >= MAX_BUFFER_BYTES as u64)
        };
        if is_full {
            self.0.enqueue();
        }
        Ok(end)
    }

    #[allow(refining_impl_trait, reason = "`WebWriter` needs the concrete type")]
    fn settle(&self, offset: u64, durability: Durability) -> DurabilityFuture {
        DurabilityFuture {
            appender: self.0.clone(),
            offset,
            durability,
        }
    }
}

impl RowWriter {
    /// Creates a writer that appends after `tail`, the bytes of the open row. The first `synced` bytes of the file are
    /// known to survive power loss.
    pub(super) fn new(
        file: Rc<File>,
        queue: Rc<Queue>,
        row_start: u64,
        tail: Vec<u8>,
        synced: u64,
    ) -> Self {
        let end = row_start + tail.len() as u64;
        Self(Rc::new(Appender {
            file,
            queue,
            state: RefCell::new(State {
                row_start,
                bytes: tail,
                // The first write replaces whatever an earlier writer left in the open row, including a write that
                // was committed but reported as failed.
                fragment_start: row_start,
                is_fragmented: end > 0,
                end,
                written: end,
                synced,
                ..State::default()
            }),
            queued: Cell::new(false),
        }))
    }

    pub(super) fn shared(&self) -> &Rc<Appender> {
        &self.0
    }
}

impl Appender {
    fn enqueue(self: &Rc<Self>) {
        if !self.queued.replace(true) {
            self.queue.add(self.clone());
        }
    }

    /// Invalidates this writer, because its object was reopened, replaced or removed.
    pub(super) fn invalidate(&self) {
        let detail = "the file was reopened or removed";
        let waiting = {
            let state = &mut *self.state.borrow_mut();
            self.fail(state, Error::new(ErrorKind::Closed, "writing", detail));
            std::mem::take(&mut state.waiting)
        };
        waiting.into_iter().for_each(Waker::wake);
    }

    fn fail(&self, state: &mut State, error: Error) {
        let error = error.on(self.file.object.borrow().clone());
        state.error.get_or_insert(error.at(state.written));
        state.bytes = Vec::new();
    }

    /// Reads from the open row's buffer. Returns `None` if the range is not entirely in it.
    pub(super) fn read(&self, offset: u64, len: usize) -> Option<Bytes> {
        let state = self.state.borrow();
        let from = usize::try_from(offset.checked_sub(state.row_start)?).ok()?;
        let bytes = state.bytes.get(from..from.checked_add(len)?)?;
        Some(Bytes::copy_from_slice(bytes))
    }

    fn outcome(&self, state: &State, offset: u64, durability: Durability) -> Option<Result<()>> {
        let reached = match durability {
            Durability::Written => state.written,
            Durability::Synced => state.synced,
        };
        if reached >= offset {
            return Some(Ok(()));
        }
        if let Some(error) = &state.error {
            return Some(Err(error.clone()));
        }
        (offset > state.end).then(|| {
            let detail = format!("offset {offset} is beyond the end at {}", state.end);
            let object = self.file.object.borrow().clone();
            Err(Error::new(ErrorKind::Invalid, "syncing", detail).on(object))
        })
    }
}

impl Job for Appender {
    fn plan(&self, requests: &mut Vec<Request>) -> Mode {
        self.queued.set(false);
        let state = &mut *self.state.borrow_mut();
        if state.error.is_some() || self.file.removed.get() {
            return Mode::Relaxed;
        }
        let mode = match state.sync_target > state.synced {
            true => Mode::Strict,
            false => Mode::Relaxed,
        };
        let mut planned = WritePlan {
            end: state.end,
            row_start: state.row_start,
            fragment_start: state.fragment_start,
            is_fragmented: state.is_fragmented,
            rows: Vec::new(),
            mode,
        };
        if state.end > state.written {
            let is_low_on_space = self.queue.is_low_on_space.get();
            plan_rows(&self.file, state, &mut planned, requests, is_low_on_space);
            let object = self.file.object.borrow();
            // A WAL segment's length is derived from its rows instead of stored, which saves one request per write.
            if !matches!(*object, Object::Segment(_)) {
                requests.push(Request::PutObject {
                    name: name_of(&object),
                    file: self.file.id,
                    len: state.end,
                });
            }
        } else if mode == Mode::Strict {
            requests.push(Request::Sync);
        }
        state.planned = Some(planned);
        mode
    }

    fn complete(&self, result: Result<(), Failure>) {
        let result = result.map_err(|failure| failure.into_error("writing"));
        let waiting = {
            let state = &mut *self.state.borrow_mut();
            let Some(planned) = state.planned.take() else {
                return;
            };
            if let Err(error) = result {
                self.fail(state, error);
            } else {
                // The database has changed, even if this writer was invalidated meanwhile.
                for &start in &planned.rows {
                    self.file.record_row(start);
                }
                self.file.len.set(planned.end);
                let closed = (planned.row_start - state.row_start) as usize;
                state.bytes.drain(..closed.min(state.bytes.len()));
                state.row_start = planned.row_start;
                state.fragment_start = planned.fragment_start;
                state.is_fragmented = planned.is_fragmented;
                state.written = planned.end;
                if planned.mode == Mode::Strict {
                    state.synced = planned.end;
                }
            }
            std::mem::take(&mut state.waiting)
        };
        waiting.into_iter().for_each(Waker::wake);
    }
}

/// Splits the buffered bytes into rows. A small append to a short row writes only the last fragment; otherwise the whole
/// row replaces its fragments. With `is_low_on_space`, nothing is merged and no row stays open, because a replaced row
/// still occupies space for a while.
fn plan_rows(
    file: &File,
    state: &State,
    planned: &mut WritePlan,
    requests: &mut Vec<Request>,
    is_low_on_space: bool,
) {
    let is_table = matches!(*file.object.borrow(), Object::Table(_));
    let is_large = state.end - state.written > MAX_FRAGMENTED_APPEND_BYTES;
    let should_merge = (is_large || state.bytes.len() >= ROW_CLOSED_BYTES) && !is_low_on_space;
    let mut start = match should_merge {
        true => state.row_start,
        false => state.fragment_start,
    };
    if start == state.row_start && state.is_fragmented {
        requests.push(Request::DeleteRows {
            file: file.id,
            from: start + 1,
        });
    }
    file.cache.invalidate_from(file.id, state.row_start);
    let unwritten = &state.bytes[(start - state.row_start) as usize..];
    for row in unwritten.chunks(MAX_ROW_BYTES) {
        requests.push(Request::PutRow {
            file: file.id,
            start,
            bytes: Uint8Array::from(row),
        });
        if is_table {
            file.cache.put(file.id, start, Bytes::copy_from_slice(row));
        }
        let end = start + row.len() as u64;
        let is_closed = row.len() >= ROW_CLOSED_BYTES || is_low_on_space;
        planned.is_fragmented = start > planned.row_start && !is_closed;
        if !planned.is_fragmented {
            planned.rows.push(start);
        }
        if is_closed {
            planned.row_start = end;
        }
        planned.fragment_start = match is_closed || row.len() >= FRAGMENT_CLOSED_BYTES {
            true => end,
            false => start,
        };
        start = end;
    }
}

/// A future that completes when the bytes up to an offset have reached a durability level.
pub struct DurabilityFuture {
    appender: Rc<Appender>,
    offset: u64,
    durability: Durability,
}

impl Future for DurabilityFuture {
    type Output = Result<()>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<()>> {
        let this = &*self;
        let appender = &this.appender;
        {
            let state = &mut *appender.state.borrow_mut();
            if let Some(result) = appender.outcome(state, this.offset, this.durability) {
                return Poll::Ready(result);
            }
            let waker = context.waker();
            if !state.waiting.iter().any(|other| other.will_wake(waker)) {
                state.waiting.push(waker.clone());
            }
            if this.durability == Durability::Synced {
                state.sync_target = state.sync_target.max(this.offset);
            }
            // The in-flight transaction may already cover this offset.
            if let Some(planned) = &state.planned
                && planned.end >= this.offset
                && (this.durability == Durability::Written || planned.mode == Mode::Strict)
            {
                return Poll::Pending;
            }
        }
        appender.enqueue();
        Poll::Pending
    }
}
