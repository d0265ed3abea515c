//! A store in an IndexedDB database of the browser.
//!
//! ```text
//! store     "meta" -> the manifest · "identity" -> 16 random bytes · "owner", "lease" -> see `owner`
//! objects   name -> [file, length]
//! rows      [file, offset] -> Uint8Array, 128 KiB at most
//! ```
//!
//! A file is identified by a number that is never reused. A replaced object gets a new file, so that readers of the old one
//! can continue. Orphaned files are removed when their last reader is dropped, or when the store is loaded. A segment's
//! length is derived from its rows.
//!
//! Small appends are stored as short rows, called fragments. The transaction that brings them to 16 KiB replaces them
//! with one row (`write`). The rows of a file never overlap and leave no gaps.
//!
//! Only one write transaction runs at a time, and it batches the writes of all waiting tasks (`queue`).

mod checkpoint;
mod connection;
mod failure;
mod load;
mod observer;
mod owner;
mod queue;
mod read;
mod rows;
mod transaction;
mod write;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use js_sys::{Array, Uint8Array};
use trilith_store::sorted::SortedMap;
use trilith_store::{Contents, Error, ErrorKind, Object, Result};
use wasm_bindgen::JsValue;

pub(crate) use failure::operation;
pub use read::RowReader;
pub use write::{DurabilityFuture, RowWriter};

use crate::host::{Receiver, Sender, WebLock, channel};
use connection::Connection;
use failure::Failure;
use observer::Observer;
use queue::{Job, Queue, Request};
use rows::{File, RowCache};
use transaction::Mode;

/// A [`trilith_store::Storage`] in one IndexedDB database. Clones share the same state.
#[derive(Clone)]
pub struct IndexedDb(Rc<Shared>);

struct Shared {
    name: String,
    open_timeout: Duration,
    connection: Rc<Connection>,
    queue: Rc<Queue>,
    cache: Rc<RowCache>,
    releases: Array,
    lock: RefCell<Option<WebLock>>,
    loaded: Cell<bool>,
    objects: RefCell<SortedMap<Object, Rc<File>>>,
    next_file: Cell<u64>,
}

/// An object's name in the database.
fn name_of(object: &Object) -> String {
    match object {
        Object::Table(id) => format!("table/{id}"),
        Object::Segment(id) => format!("segment/{id}"),
        Object::Archive(name) => format!("archive/{name}"),
    }
}

fn object_of(name: &str) -> Option<Object> {
    let (kind, name) = name.split_once('/')?;
    match kind {
        "table" => name.parse().ok().map(Object::Table),
        "segment" => name.parse().ok().map(Object::Segment),
        "archive" => Some(Object::Archive(name.into())),
        _ => None,
    }
}

/// A queued group of requests, whose result a task awaits.
struct RequestJob {
    requests: Vec<Request>,
    mode: Mode,
    done: Sender<Result<(), Failure>>,
}

impl Job for RequestJob {
    fn plan(&self, requests: &mut Vec<Request>) -> Mode {
        requests.extend(self.requests.iter().cloned());
        self.mode
    }

    fn complete(&self, result: Result<(), Failure>) {
        self.done.set(result);
    }
}

impl IndexedDb {
    /// Creates a storage for the database `name`, which [`trilith_store::Storage::load`] creates if necessary. Caches up to
    /// `cache_bytes` of rows, and appends its release functions to `releases`. `observer` is a `DatabaseObserver` or
    /// `undefined`.
    pub fn new(
        name: impl Into<String>,
        cache_bytes: usize,
        open_timeout: Duration,
        releases: Array,
        observer: JsValue,
    ) -> Self {
        let name = name.into();
        let observer = Observer(observer);
        let connection = Connection::new(name.clone(), open_timeout, releases.clone(), observer);
        let connection = Rc::new(connection);
        Self(Rc::new(Shared {
            name,
            open_timeout,
            queue: Rc::new(Queue::new(connection.clone())),
            connection,
            cache: Rc::new(RowCache::new(cache_bytes)),
            releases,
            lock: RefCell::default(),
            loaded: Cell::new(false),
            objects: RefCell::default(),
            next_file: Cell::new(1),
        }))
    }

    /// Closes the connection and releases the lock, as if the process had ended. Pending calls fail.
    pub fn abandon(&self) {
        let detail = "the storage has been released";
        let error = Error::new(ErrorKind::Closed, "accessing the store", detail);
        self.0.connection.close(error);
        self.0.lock.take();
    }

    /// Returns the number of committed transactions.
    pub fn commit_count(&self) -> u64 {
        self.0.queue.commit_count.get()
    }

    fn submit(&self, requests: Vec<Request>, mode: Mode) -> Receiver<Result<(), Failure>> {
        let (result, done) = channel();
        self.0.queue.add(Rc::new(RequestJob {
            requests,
            mode,
            done,
        }));
        result
    }

    fn new_file(&self, object: Object, id: u64, starts: Vec<u64>, len: u64) -> Rc<File> {
        Rc::new(File {
            id,
            object: RefCell::new(object),
            starts: RefCell::new(starts),
            len: Cell::new(len),
            removed: Cell::new(false),
            writer: RefCell::default(),
            cache: self.0.cache.clone(),
            queue: self.0.queue.clone(),
        })
    }

    fn find(&self, object: &Object, operation: &'static str) -> Result<Rc<File>> {
        let found = self.0.objects.borrow().get(object).cloned();
        found.ok_or_else(|| {
            Error::new(ErrorKind::Missing, operation, "no such file").on(object.clone())
        })
    }

    fn check_loaded(&self) -> Result<()> {
        if self.0.loaded.get() {
            return Ok(());
        }
        let (context, detail) = ("writing to the store", "the storage is not loaded");
        Err(Error::new(ErrorKind::Invalid, context, detail))
    }

    fn writer(&self, file: Rc<File>, row_start: u64, tail: Vec<u8>, synced: u64) -> RowWriter {
        let writer = RowWriter::new(file.clone(), self.0.queue.clone(), row_start, tail, synced);
        *file.writer.borrow_mut() = Rc::downgrade(writer.shared());
        // The object was removed or replaced while the caller waited, so no transaction would ever complete this writer's
        // appends.
        if file.removed.get() {
            file.invalidate_writer();
        }
        writer
    }

    pub(super) async fn load(&self) -> Result<Contents> {
        if self.0.loaded.get() || self.0.lock.borrow().is_some() {
            let detail = "it is already open";
            return Err(Error::new(ErrorKind::Locked, "loading the store", detail));
        }
        let connection = &self.0.connection;
        let fail = |failure: Failure| failure.into_error(operation::REJECTED);
        let must_exist = connection.identity().is_some();
        if must_exist {
            // Reopen before taking the lock, which the owner of a newer database may hold.
            connection.reopen().await.map_err(fail)?;
        }
        let lock_name = format!("trilith:{}", self.0.name);
        let lock = WebLock::acquire(&lock_name, &self.0.releases).await?;
        if !must_exist {
            connection.open().await?;
        }
        self.0.queue.owner.claim().await.map_err(fail)?;
        let contents = self.read_contents().await?;
        *self.0.lock.borrow_mut() = Some(lock);
        self.0.loaded.set(true);
        Ok(contents)
    }

    pub(super) async fn commit(&self, meta: Bytes) -> Result<()> {
        self.check_loaded()?;
        let meta = Request::PutMeta(Uint8Array::from(&meta[..]));
        let result = self.submit(vec![meta], Mode::Strict).await;
        result.map_err(|failure| failure.into_error("writing the manifest"))
    }

    pub(super) async fn create(&self, object: Object) -> Result<RowWriter> {
        self.check_loaded()?;
        object.check_name()?;
        let id = self.0.next_file.replace(self.0.next_file.get() + 1);
        let file = self.new_file(object.clone(), id, Vec::new(), 0);
        let request = Request::PutObject {
            name: name_of(&object),
            file: id,
            len: 0,
        };
        let objects = &self.0.objects;
        let previous = objects.borrow_mut().insert(object.clone(), file.clone());
        if let Some(previous) = previous {
            previous.orphan();
        }
        let result = self.submit(vec![request], Mode::Relaxed).await;
        result.map_err(|failure| {
            // If the file was removed, its name is already gone or belongs to a newer file.
            if !file.removed.get() {
                objects.borrow_mut().remove(&object);
            }
            failure.into_error("creating the file").on(object)
        })?;
        Ok(self.writer(file, 0, Vec::new(), 0))
    }

    pub(super) async fn resume(&self, object: Object, truncate_at: u64) -> Result<RowWriter> {
        const OPERATION: &str = "reopening the file";
        self.check_loaded()?;
        let file = self.find(&object, OPERATION)?;
        file.invalidate_writer();
        // A barrier: once this empty change completes, all earlier ones have committed or failed.
        let _ = self.submit(Vec::new(), Mode::Relaxed).await;
        let len = file.len.get();
        if truncate_at > len {
            let detail = format!("file is truncated: {len} bytes, expected {truncate_at}");
            return Err(Error::corrupt(OPERATION, detail).on(object).at(len));
        }
        let row_start = file.reopen_row(truncate_at);
        let reader = RowReader::new(file.clone(), self.0.connection.clone());
        let tail = reader.read(row_start, truncate_at).await?;
        if truncate_at == len && matches!(object, Object::Segment(_)) {
            // Nothing to truncate, so this needs no free space: the WAL can be resumed even if the disk is full.
            return Ok(self.writer(file, row_start, tail.to_vec(), 0));
        }
        let mut requests = vec![Request::DeleteRows {
            file: file.id,
            from: row_start,
        }];
        if !tail.is_empty() {
            requests.push(Request::PutRow {
                file: file.id,
                start: row_start,
                bytes: Uint8Array::from(&tail[..]),
            });
        }
        requests.push(Request::PutObject {
            name: name_of(&object),
            file: file.id,
            len: truncate_at,
        });
        let result = self.submit(requests, Mode::Strict).await;
        result.map_err(|failure| failure.into_error(OPERATION).on(object))?;
        file.cache.invalidate_from(file.id, row_start);
        file.len.set(truncate_at);
        file.truncate_rows(row_start, !tail.is_empty());
        Ok(self.writer(file, row_start, tail.to_vec(), truncate_at))
    }

    pub(super) fn open(&self, object: &Object) -> Result<RowReader> {
        let file = self.find(object, "opening the file")?;
        Ok(RowReader::new(file, self.0.connection.clone()))
    }

    pub(super) async fn replace(&self, from: Object, to: Object) -> Result<()> {
        const OPERATION: &str = "renaming the file";
        self.check_loaded()?;
        to.check_name()?;
        let file = self.find(&from, OPERATION)?;
        let mut requests = vec![Request::PutObject {
            name: name_of(&to),
            file: file.id,
            len: file.len.get(),
        }];
        if from != to {
            requests.push(Request::DeleteObject(name_of(&from)));
        }
        let result = self.submit(requests, Mode::Strict).await;
        result.map_err(|failure| failure.into_error(OPERATION).on(from.clone()))?;
        *file.object.borrow_mut() = to.clone();
        let previous = {
            let mut objects = self.0.objects.borrow_mut();
            objects.remove(&from);
            objects.insert(to, file.clone())
        };
        if let Some(previous) = previous.filter(|previous| previous.id != file.id) {
            previous.orphan();
        }
        Ok(())
    }

    pub(super) async fn remove(&self, objects: Vec<Object>) -> Result<()> {
        self.check_loaded()?;
        let mut requests = Vec::new();
        // Dropping a file deletes its rows, so the files are kept until their names are deleted.
        let mut removed = Vec::new();
        for object in objects {
            if let Some(file) = self.0.objects.borrow_mut().remove(&object) {
                requests.push(Request::DeleteObject(name_of(&object)));
                file.orphan();
                removed.push(file);
            }
        }
        let result = self.submit(requests, Mode::Relaxed).await;
        result.map_err(|failure| failure.into_error("removing files"))
    }

    pub(super) async fn free_space(&self) -> Result<Option<u64>> {
        Ok(crate::host::free_bytes().await)
    }
}
