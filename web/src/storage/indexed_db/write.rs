//! Appends to one object: into memory at once, into the database with the next transaction.

use std::cell::{Cell, RefCell};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use js_sys::Uint8Array;
use trilith::{Durability, Error, ErrorKind, Object, Result, Writer};

use super::failure::Failure;
use super::name_of;
use super::queue::{Job, Queue, Request};
use super::rows::{FRAGMENT_CLOSED_BYTES, File, ROW_BYTES, ROW_CLOSED_BYTES};
use super::transaction::Mode;

/// Bytes that are written even if no task waits for them, which limits the memory of a writer.
const BUFFER_FULL: usize = 1 << 20;
/// A longer append rewrites the open row. That happens only a few times per row, and is cheaper than a merge.
const MAX_FRAGMENTED_APPEND_BYTES: u64 = 2 << 10;

/// Appends to one object. See [`trilith::Writer`].
pub struct RowWriter(Rc<Appended>);

/// The state that a writer shares with the tasks that wait on it.
pub(super) struct Appended {
    file: Rc<File>,
    queue: Rc<Queue>,
    state: RefCell<State>,
    /// It is in the queue.
    queued: Cell<bool>,
}

struct State {
    /// The start of the open row.
    row_start: u64,
    /// All bytes from there on.
    bytes: Vec<u8>,
    /// The start of the open row's last fragment, which the next append extends.
    fragment_start: u64,
    /// The database may have keys after `row_start`.
    is_fragmented: bool,
    end: u64,
    written: u64,
    synced: u64,
    /// The state after the present transaction, if it succeeds.
    planned: Option<Planned>,
    /// The end of the bytes that must be synced.
    wanted_synced: u64,
    waiting: Vec<Waker>,
    failed: Option<Error>,
}

struct Planned {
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
            if let Some(error) = &state.failed {
                return Err(error.clone());
            }
            state.bytes.extend_from_slice(bytes);
            state.end += bytes.len() as u64;
            let planned = state
                .planned
                .as_ref()
                .map_or(state.written, |plan| plan.end);
            (state.end, state.end - planned >= BUFFER_FULL as u64)
        };
        if is_full {
            self.0.enqueue();
        }
        Ok(end)
    }

    #[allow(
        refining_impl_trait,
        reason = "the enum of all storages names the future"
    )]
    fn settle(&self, upto: u64, to: Durability) -> Settle {
        Settle {
            appended: self.0.clone(),
            upto,
            to,
        }
    }
}

impl RowWriter {
    /// Continues after the file's bytes, of which the last `tail` are its open row. Those before `synced` are known to
    /// survive a loss of power.
    pub(super) fn new(
        file: Rc<File>,
        queue: Rc<Queue>,
        row_start: u64,
        tail: Vec<u8>,
        synced: u64,
    ) -> Self {
        let end = row_start + tail.len() as u64;
        Self(Rc::new(Appended {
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
                planned: None,
                wanted_synced: 0,
                waiting: Vec::new(),
                failed: None,
            }),
            queued: Cell::new(false),
        }))
    }

    pub(super) fn shared(&self) -> &Rc<Appended> {
        &self.0
    }
}

impl Appended {
    fn enqueue(self: &Rc<Self>) {
        if !self.queued.replace(true) {
            self.queue.add(self.clone());
        }
    }

    /// Ends this writer: the object has another one, or none any more.
    pub(super) fn retire(&self) {
        let error = Error::new(
            ErrorKind::Closed,
            "writing",
            "the file was reopened or removed",
        );
        self.fail(error);
    }

    fn fail(&self, error: Error) {
        let waiting = {
            let state = &mut *self.state.borrow_mut();
            let object = self.file.object.borrow().clone();
            state
                .failed
                .get_or_insert(error.on(object).at(state.written));
            state.bytes = Vec::new();
            std::mem::take(&mut state.waiting)
        };
        waiting.into_iter().for_each(Waker::wake);
    }

    /// Bytes of the open row, which are in memory.
    pub(super) fn read(&self, offset: u64, len: usize) -> Option<Bytes> {
        let state = self.state.borrow();
        let from = usize::try_from(offset.checked_sub(state.row_start)?).ok()?;
        let bytes = state.bytes.get(from..from.checked_add(len)?)?;
        Some(Bytes::copy_from_slice(bytes))
    }

    fn has_settled(&self, state: &State, upto: u64, to: Durability) -> Option<Result<()>> {
        let settled = match to {
            Durability::Written => state.written,
            Durability::Synced => state.synced,
        };
        if settled >= upto {
            return Some(Ok(()));
        }
        if let Some(error) = &state.failed {
            return Some(Err(error.clone()));
        }
        (upto > state.end).then(|| {
            let detail = format!("offset {upto} is beyond the end at {}", state.end);
            let object = self.file.object.borrow().clone();
            Err(Error::new(ErrorKind::Invalid, "syncing", detail).on(object))
        })
    }
}

impl Job for Appended {
    fn plan(&self, requests: &mut Vec<Request>) -> Mode {
        self.queued.set(false);
        let state = &mut *self.state.borrow_mut();
        if state.failed.is_some() || self.file.removed.get() {
            return Mode::Relaxed;
        }
        let mode = match state.wanted_synced > state.synced {
            true => Mode::Strict,
            false => Mode::Relaxed,
        };
        let mut planned = Planned {
            end: state.end,
            row_start: state.row_start,
            fragment_start: state.fragment_start,
            is_fragmented: state.is_fragmented,
            rows: Vec::new(),
            mode,
        };
        if state.end > state.written {
            let is_short = self.queue.is_short.get();
            plan_rows(&self.file, state, &mut planned, requests, is_short);
            let object = self.file.object.borrow();
            // The length of a segment follows from its rows, which saves a request for each single write.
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

    fn done(&self, result: Result<(), Failure>) {
        let result = result.map_err(|failure| failure.into_error("writing"));
        let waiting = {
            let state = &mut *self.state.borrow_mut();
            let Some(planned) = state.planned.take() else {
                return;
            };
            if let Err(error) = result {
                state.failed.get_or_insert_with(|| {
                    error
                        .on(self.file.object.borrow().clone())
                        .at(state.written)
                });
                state.bytes = Vec::new();
            } else {
                // The database has changed, even if this writer was ended meanwhile.
                planned
                    .rows
                    .iter()
                    .for_each(|&start| self.file.note_row(start));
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

/// Cuts the bytes in memory into rows. A small append to a short row writes only the last fragment; otherwise the
/// whole row replaces its fragments. If there `is_no_room`, nothing is merged and nothing stays open: a replaced row
/// still takes up space for a while.
fn plan_rows(
    file: &File,
    state: &State,
    planned: &mut Planned,
    requests: &mut Vec<Request>,
    is_no_room: bool,
) {
    let is_table = matches!(*file.object.borrow(), Object::Table(_));
    let is_large = state.end - state.written > MAX_FRAGMENTED_APPEND_BYTES;
    let is_merged = (is_large || state.bytes.len() >= ROW_CLOSED_BYTES) && !is_no_room;
    let mut start = match is_merged {
        true => state.row_start,
        false => state.fragment_start,
    };
    if start == state.row_start && state.is_fragmented {
        requests.push(Request::DeleteRows {
            file: file.id,
            from: start + 1,
        });
    }
    file.cache.forget_from(file.id, state.row_start);
    let unwritten = &state.bytes[(start - state.row_start) as usize..];
    for row in unwritten.chunks(ROW_BYTES) {
        requests.push(Request::PutRow {
            file: file.id,
            start,
            bytes: Uint8Array::from(row),
        });
        if is_table {
            file.cache.put(file.id, start, Bytes::copy_from_slice(row));
        }
        let end = start + row.len() as u64;
        let is_closed = row.len() >= ROW_CLOSED_BYTES || is_no_room;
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

/// The wait for some bytes to reach a durability.
pub struct Settle {
    appended: Rc<Appended>,
    upto: u64,
    to: Durability,
}

impl Future for Settle {
    type Output = Result<()>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<()>> {
        let this = &*self;
        let appended = &this.appended;
        {
            let state = &mut *appended.state.borrow_mut();
            if let Some(settled) = appended.has_settled(state, this.upto, this.to) {
                return Poll::Ready(settled);
            }
            if !state
                .waiting
                .iter()
                .any(|waker| waker.will_wake(context.waker()))
            {
                state.waiting.push(context.waker().clone());
            }
            if this.to == Durability::Synced {
                state.wanted_synced = state.wanted_synced.max(this.upto);
            }
            // The present transaction may be enough.
            if let Some(planned) = &state.planned
                && planned.end >= this.upto
                && (this.to == Durability::Written || planned.mode == Mode::Strict)
            {
                return Poll::Pending;
            }
        }
        appended.enqueue();
        Poll::Pending
    }
}
