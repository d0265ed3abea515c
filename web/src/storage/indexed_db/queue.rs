//! Pending writes, and the one transaction at a time that carries them out.
//!
//! All jobs that wait when a transaction begins share it; later ones share the next. A transaction is atomic, so a
//! change is described once and can be repeated: if the connection broke and it is unknown whether the transaction was
//! committed, the same rows are put again.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use js_sys::{Array, Uint8Array};
use wasm_bindgen::prelude::*;

use super::connection::Connection;
use super::failure::Failure;
use super::owner::{Owner, WriteKind};
use super::rows::ROW_BYTES;
use super::transaction::{Mode, OBJECTS, ROWS, STORE, Transaction, row_key, row_range};

/// The key of the meta blob.
pub(super) const META: &str = "meta";
/// A key that is put when there is nothing else to put, so that the transaction is not empty.
const SYNC: &str = "sync";

/// One request.
#[derive(Clone, Debug)]
pub(super) enum Request {
    PutRow {
        file: u64,
        start: u64,
        bytes: Uint8Array,
    },
    DeleteRows {
        file: u64,
        from: u64,
    },
    PutObject {
        name: String,
        file: u64,
        len: u64,
    },
    DeleteObject {
        name: String,
    },
    PutMeta(Uint8Array),
    /// Makes earlier writes survive a loss of power.
    Sync,
}

/// A change that is written atomically.
pub(super) trait Job {
    /// What to write, and whether it must survive a loss of power. Called once, when its transaction begins.
    fn plan(&self, requests: &mut Vec<Request>) -> Mode;

    /// Takes the result.
    fn done(&self, result: Result<(), Failure>);
}

/// The jobs in order.
pub(super) struct Queue {
    connection: Rc<Connection>,
    pub(super) owner: Owner,
    jobs: RefCell<Vec<Rc<dyn Job>>>,
    running: Cell<bool>,
    /// There was not enough space, and no large row has been written since.
    pub(super) is_short: Cell<bool>,
    /// Transactions that were committed.
    pub(super) committed: Cell<u64>,
}

impl Queue {
    pub(super) fn new(connection: Rc<Connection>) -> Self {
        Self {
            owner: Owner::new(connection.clone()),
            connection,
            jobs: RefCell::default(),
            running: Cell::new(false),
            is_short: Cell::new(false),
            committed: Cell::new(0),
        }
    }

    /// Adds `job` to the next transaction.
    pub(super) fn add(self: &Rc<Self>, job: Rc<dyn Job>) {
        self.jobs.borrow_mut().push(job);
        if !self.running.replace(true) {
            let this = self.clone();
            wasm_bindgen_futures::spawn_local(async move { this.run().await });
        }
    }

    async fn run(&self) {
        loop {
            let jobs = self.jobs.take();
            if jobs.is_empty() {
                self.running.set(false);
                return;
            }
            let mut requests = Vec::new();
            let mut ends = Vec::new();
            let mut mode = Mode::Relaxed;
            for job in &jobs {
                if job.plan(&mut requests) == Mode::Strict {
                    mode = Mode::Strict;
                }
                ends.push(requests.len());
            }
            match self.write(&requests, mode).await {
                Err(Failure::Quota) if jobs.len() > 1 => {
                    // Small jobs may still succeed.
                    let mut start = 0;
                    for (job, &end) in jobs.iter().zip(&ends) {
                        job.done(self.write(&requests[start..end], mode).await);
                        start = end;
                    }
                }
                result => {
                    for job in jobs {
                        job.done(result.clone());
                    }
                }
            }
        }
    }

    /// Writes all of it or nothing; repeats it once with a new connection if the old one broke.
    async fn write(&self, requests: &[Request], mode: Mode) -> Result<(), Failure> {
        if requests.is_empty() {
            return Ok(());
        }
        let result = match self.try_to_write(requests, mode).await {
            Err(Failure::Broken(_)) => {
                self.connection.reopen().await?;
                self.try_to_write(requests, mode).await
            }
            result => result,
        };
        match &result {
            Err(Failure::Quota) => self.is_short.set(true),
            Ok(()) if requests.iter().any(Request::is_large) => self.is_short.set(false),
            _ => {}
        }
        result
    }

    async fn try_to_write(&self, requests: &[Request], mode: Mode) -> Result<(), Failure> {
        let issue = |transaction: &Transaction| issue_all(requests, transaction);
        self.owner.write(mode, kind_of(requests), &issue).await?;
        self.committed.set(self.committed.get() + 1);
        Ok(())
    }
}

fn kind_of(requests: &[Request]) -> WriteKind {
    let is_manifest = |request| matches!(request, &Request::PutMeta(_));
    if requests.iter().all(Request::is_delete) {
        WriteKind::Deletion
    } else if requests.iter().any(is_manifest) {
        WriteKind::Manifest
    } else {
        WriteKind::Data
    }
}

fn issue_all(requests: &[Request], transaction: &Transaction) -> Result<(), Failure> {
    let (mut rows, mut objects, mut small) = (None, None, None);
    for request in requests {
        let (store, name) = match request {
            Request::PutRow { .. } | Request::DeleteRows { .. } => (&mut rows, ROWS),
            Request::PutObject { .. } | Request::DeleteObject { .. } => (&mut objects, OBJECTS),
            Request::PutMeta(_) | Request::Sync => (&mut small, STORE),
        };
        let store = match store {
            Some(store) => store,
            None => store.insert(transaction.store(name)?),
        };
        request.issue(store).map_err(|error| Failure::of(&error))?;
    }
    Ok(())
}

impl Request {
    fn is_delete(&self) -> bool {
        matches!(self, Self::DeleteRows { .. } | Self::DeleteObject { .. })
    }

    fn is_large(&self) -> bool {
        matches!(self, Self::PutRow { bytes, .. } if bytes.length() as usize == ROW_BYTES)
    }

    fn issue(&self, store: &web_sys::IdbObjectStore) -> Result<(), JsValue> {
        match self {
            Self::PutRow { file, start, bytes } => {
                store.put_with_key(bytes, &row_key(*file, *start))?;
            }
            Self::DeleteRows { file, from } => {
                let range = row_range(*file, *from, None)
                    .map_err(|failure| JsValue::from_str(&format!("{failure:?}")))?;
                store.delete(&range)?;
            }
            Self::PutObject { name, file, len } => {
                let value = Array::of2(
                    &JsValue::from_f64(*file as f64),
                    &JsValue::from_f64(*len as f64),
                );
                store.put_with_key(&value, &JsValue::from_str(name))?;
            }
            Self::DeleteObject { name } => {
                store.delete(&JsValue::from_str(name))?;
            }
            Self::PutMeta(bytes) => {
                store.put_with_key(bytes, &META.into())?;
            }
            Self::Sync => {
                store.put_with_key(&JsValue::TRUE, &SYNC.into())?;
            }
        }
        Ok(())
    }
}
