//! Buffered appends to one file, with group commit: waiting tasks share one write and one sync.
//!
//! After a failed write nothing more is written, and after a failed sync nothing is synced: the file may then differ
//! from what was written.

use std::cell::{Cell, RefCell};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use trilith_store::{Durability, Error, ErrorKind, Result, Writer};

use super::file::HostFile;
use super::host::{host_error, resolve};

/// An append that fills the buffer to this size writes it out.
const MAX_BUFFER_BYTES: usize = 1 << 20;

/// Appends to one object. See [`trilith_store::Writer`].
pub struct HostWriter(Rc<Appender>);

/// The state that a writer shares with the tasks that wait on it.
pub(super) struct Appender {
    file: Rc<HostFile>,
    state: RefCell<State>,
    is_name_synced: Cell<bool>,
}

#[derive(Default)]
struct State {
    pending: Vec<u8>,
    end: u64,
    synced: u64,
    sync_target: u64,
    is_syncing: bool,
    waiting: Vec<Waker>,
    write_error: Option<Error>,
    sync_error: Option<Error>,
}

impl HostWriter {
    /// Creates a writer that appends after the first `len` bytes, which are already synced.
    pub(super) fn new(file: Rc<HostFile>, len: u64) -> Self {
        file.written.set(len);
        Self(Rc::new(Appender {
            file,
            state: RefCell::new(State {
                end: len,
                synced: len,
                ..State::default()
            }),
            is_name_synced: Cell::new(len > 0),
        }))
    }

    pub(super) fn shared(&self) -> &Rc<Appender> {
        &self.0
    }
}

impl Writer for HostWriter {
    fn append(&mut self, bytes: &[u8]) -> Result<u64> {
        let state = &mut *self.0.state.borrow_mut();
        if let Some(error) = state.write_error.as_ref().or(state.sync_error.as_ref()) {
            return Err(error.clone());
        }
        state.pending.extend_from_slice(bytes);
        state.end += bytes.len() as u64;
        if state.pending.len() >= MAX_BUFFER_BYTES {
            self.0.write_out(state)?;
        }
        Ok(state.end)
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

impl Appender {
    /// Invalidates this writer, because its object was reopened, replaced or removed.
    pub(super) fn invalidate(&self) {
        let detail = "the file was reopened or removed";
        let error = Error::new(ErrorKind::Closed, "writing", detail).on(self.file.object());
        let waiting = {
            let state = &mut *self.state.borrow_mut();
            state.write_error.get_or_insert(error);
            std::mem::take(&mut state.waiting)
        };
        waiting.into_iter().for_each(Waker::wake);
    }

    fn write_out(&self, state: &mut State) -> Result<()> {
        if let Some(error) = &state.write_error {
            return Err(error.clone());
        }
        let at = self.file.written.get();
        if let Err(thrown) = self.file.write(at, &state.pending) {
            // A partial write may remain. Replay detects the torn tail, and `resume` truncates it.
            let _ = self.file.truncate(at);
            let error = host_error("writing", &thrown).on(self.file.object()).at(at);
            state.write_error = Some(error.clone());
            return Err(error);
        }
        self.file.written.set(at + state.pending.len() as u64);
        state.pending.clear();
        Ok(())
    }

    fn begin_sync(self: &Rc<Self>, state: &mut State) {
        if !std::mem::replace(&mut state.is_syncing, true) {
            let this = self.clone();
            wasm_bindgen_futures::spawn_local(async move { this.sync().await });
        }
    }

    /// Syncs repeatedly until `sync_target` is durable or a sync fails.
    async fn sync(&self) {
        loop {
            let written = self.file.written.get();
            let synced = self.sync_once().await;
            let (waiting, is_done) = {
                let state = &mut *self.state.borrow_mut();
                match synced {
                    Ok(()) => state.synced = state.synced.max(written),
                    Err(error) => {
                        // A failed sync is fatal even if the disk was only full: freeing space does not repair this file.
                        let error = error.on(self.file.object()).at(state.synced);
                        state.sync_error = Some(error.into_kind(ErrorKind::Failed));
                    }
                }
                let is_done = state.sync_error.is_some() || state.sync_target <= state.synced;
                state.is_syncing = !is_done;
                (std::mem::take(&mut state.waiting), is_done)
            };
            waiting.into_iter().for_each(Waker::wake);
            if is_done {
                return;
            }
        }
    }

    async fn sync_once(&self) -> Result<()> {
        let fail = |thrown| host_error("syncing", &thrown);
        if !self.is_name_synced.get() {
            let synced = resolve(self.file.host().sync_name(&self.file.name())).await;
            synced.map_err(fail)?;
            self.is_name_synced.set(true);
        }
        self.file.sync().await.map_err(fail)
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
        let state = &mut *this.appender.state.borrow_mut();
        let file = &this.appender.file;
        if state.synced >= this.offset {
            return Poll::Ready(Ok(()));
        }
        if let Some(error) = &state.sync_error {
            return Poll::Ready(Err(error.clone()));
        }
        if this.offset > state.end {
            let detail = format!("offset {} is beyond the end at {}", this.offset, state.end);
            let error = Error::new(ErrorKind::Invalid, "syncing", detail);
            return Poll::Ready(Err(error.on(file.object())));
        }
        if file.written.get() < this.offset
            && let Err(error) = this.appender.write_out(state)
        {
            return Poll::Ready(Err(error));
        }
        if this.durability == Durability::Written {
            return Poll::Ready(Ok(()));
        }
        if let Some(error) = &state.write_error {
            return Poll::Ready(Err(error.clone()));
        }
        state.sync_target = state.sync_target.max(this.offset);
        let waker = context.waker();
        if !state.waiting.iter().any(|other| other.will_wake(waker)) {
            state.waiting.push(waker.clone());
        }
        this.appender.begin_sync(state);
        Poll::Pending
    }
}
