//! The write queue, which batches pending jobs into one transaction at a time.
//!
//! All jobs queued when a transaction begins share it; later ones share the next. A transaction is atomic, so a change is
//! planned once and can be retried: if the connection broke and the outcome is unknown, the same rows are written again.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use js_sys::Uint8Array;
use wasm_bindgen::prelude::*;
use web_sys::{IdbObjectStore, IdbRequest};

use super::connection::Connection;
use super::failure::Failure;
use super::owner::{Owner, WriteKind};
use super::rows::MAX_ROW_BYTES;
use super::transaction::{METADATA, Mode, OBJECTS, ROWS, Transaction, number_pair, row_range};

/// The key of the manifest.
pub(super) const META: &str = "meta";
/// A dummy key, written so that a transaction that only syncs is not empty.
const SYNC: &str = "sync";

/// One put or delete in a write transaction.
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
    DeleteObject(String),
    PutMeta(Uint8Array),
    /// Makes earlier writes survive power loss.
    Sync,
}

/// A change that is written atomically.
pub(super) trait Job {
    /// Appends the job's requests, and returns the durability that it needs. Called once, when its transaction begins.
    fn plan(&self, requests: &mut Vec<Request>) -> Mode;

    /// Receives the transaction's result.
    fn complete(&self, result: Result<(), Failure>);
}

/// A FIFO queue of write jobs.
pub(super) struct Queue {
    connection: Rc<Connection>,
    pub(super) owner: Owner,
    jobs: RefCell<Vec<Rc<dyn Job>>>,
    running: Cell<bool>,
    /// Whether the quota was exceeded, and no full-size row has been written since.
    pub(super) is_low_on_space: Cell<bool>,
    /// The number of committed transactions.
    pub(super) commit_count: Cell<u64>,
}

impl Queue {
    pub(super) fn new(connection: Rc<Connection>) -> Self {
        Self {
            owner: Owner::new(connection.clone()),
            connection,
            jobs: RefCell::default(),
            running: Cell::new(false),
            is_low_on_space: Cell::new(false),
            commit_count: Cell::new(0),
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
                    // Retry each job separately: small ones may still fit.
                    let mut start = 0;
                    for (job, &end) in jobs.iter().zip(&ends) {
                        job.complete(self.write(&requests[start..end], mode).await);
                        start = end;
                    }
                }
                result => {
                    for job in jobs {
                        job.complete(result.clone());
                    }
                }
            }
        }
    }

    /// Writes `requests` atomically. Retries once on a new connection if the old one broke.
    async fn write(&self, requests: &[Request], mode: Mode) -> Result<(), Failure> {
        if requests.is_empty() {
            return Ok(());
        }
        let result = match self.try_write(requests, mode).await {
            Err(Failure::Broken(_)) => {
                self.connection.reopen().await?;
                self.try_write(requests, mode).await
            }
            result => result,
        };
        match &result {
            Err(Failure::Quota) => self.is_low_on_space.set(true),
            Ok(()) if requests.iter().any(Request::is_large) => self.is_low_on_space.set(false),
            _ => {}
        }
        result
    }

    async fn try_write(&self, requests: &[Request], mode: Mode) -> Result<(), Failure> {
        let issue = |transaction: &Transaction| issue_all(requests, transaction);
        self.owner.write(mode, kind_of(requests), &issue).await?;
        self.commit_count.set(self.commit_count.get() + 1);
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
    let (mut rows, mut objects, mut metadata) = (None, None, None);
    for request in requests {
        let (store, name) = match request {
            Request::PutRow { .. } | Request::DeleteRows { .. } => (&mut rows, ROWS),
            Request::PutObject { .. } | Request::DeleteObject(_) => (&mut objects, OBJECTS),
            Request::PutMeta(_) | Request::Sync => (&mut metadata, METADATA),
        };
        let store = match store {
            Some(store) => store,
            None => store.insert(transaction.store(name)?),
        };
        request.issue(store)?;
    }
    Ok(())
}

impl Request {
    fn is_delete(&self) -> bool {
        matches!(self, Self::DeleteRows { .. } | Self::DeleteObject(_))
    }

    fn is_large(&self) -> bool {
        matches!(self, Self::PutRow { bytes, .. } if bytes.length() as usize == MAX_ROW_BYTES)
    }

    fn issue(&self, store: &IdbObjectStore) -> Result<IdbRequest, JsValue> {
        match self {
            Self::PutRow { file, start, bytes } => {
                store.put_with_key(bytes, &number_pair(*file, *start))
            }
            Self::DeleteRows { file, from } => {
                let range = row_range(*file, *from, None)
                    .map_err(|failure| JsValue::from_str(&format!("{failure:?}")))?;
                store.delete(&range)
            }
            Self::PutObject { name, file, len } => {
                store.put_with_key(&number_pair(*file, *len), &name.into())
            }
            Self::DeleteObject(name) => store.delete(&name.into()),
            Self::PutMeta(bytes) => store.put_with_key(bytes, &META.into()),
            Self::Sync => store.put_with_key(&JsValue::TRUE, &SYNC.into()),
        }
    }
}
