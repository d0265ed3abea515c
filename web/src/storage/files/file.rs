//! An open file, shared by its readers and its writer.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use bytes::Bytes;
use trilith_store::{Error, ErrorKind, Object, Reader, Result};
use wasm_bindgen::prelude::*;

use super::host::{FileHost, host_error, resolve};
use super::names::name_of;

/// A file handle, closed when its last user drops it.
pub(super) struct HostFile {
    host: FileHost,
    handle: JsValue,
    object: RefCell<Object>,
    /// The number of bytes passed to the host. Outlives the handle.
    pub(super) written: Rc<Cell<u64>>,
    abandoned: Rc<Cell<bool>>,
}

impl HostFile {
    pub(super) fn new(
        host: FileHost,
        handle: JsValue,
        object: Object,
        written: Rc<Cell<u64>>,
        abandoned: Rc<Cell<bool>>,
    ) -> Self {
        Self {
            host,
            handle,
            object: RefCell::new(object),
            written,
            abandoned,
        }
    }

    pub(super) fn host(&self) -> &FileHost {
        &self.host
    }

    pub(super) fn object(&self) -> Object {
        self.object.borrow().clone()
    }

    pub(super) fn name(&self) -> String {
        name_of(&self.object.borrow())
    }

    pub(super) fn rename(&self, to: Object) {
        *self.object.borrow_mut() = to;
    }

    fn check_open(&self) -> Result<(), JsValue> {
        match self.abandoned.get() {
            true => Err(js_sys::Error::new("the storage has been released").into()),
            false => Ok(()),
        }
    }

    pub(super) fn write(&self, at: u64, bytes: &[u8]) -> Result<(), JsValue> {
        self.check_open()?;
        self.host.write(&self.handle, at as f64, bytes)
    }

    pub(super) fn truncate(&self, len: u64) -> Result<(), JsValue> {
        self.check_open()?;
        self.host.truncate(&self.handle, len as f64)
    }

    pub(super) async fn sync(&self) -> Result<(), JsValue> {
        self.check_open()?;
        resolve(self.host.sync(&self.handle)).await.map(drop)
    }
}

impl Drop for HostFile {
    fn drop(&mut self) {
        if !self.abandoned.get() && !crate::panic::is_poisoned() {
            let _ = self.host.close(&self.handle);
        }
    }
}

/// Reads one object. See [`trilith_store::Reader`].
#[derive(Clone)]
pub struct HostReader {
    file: Rc<HostFile>,
    len: u64,
}

impl HostReader {
    pub(super) fn new(file: Rc<HostFile>) -> Self {
        let len = file.written.get();
        Self { file, len }
    }

    /// Reads `len` bytes at `offset`, synchronously.
    pub(crate) fn read(&self, offset: u64, len: u32) -> Result<Bytes> {
        const OPERATION: &str = "reading";
        let fail = |error: Error| error.on(self.file.object()).at(offset);
        let end = offset.checked_add(u64::from(len));
        if end.is_none_or(|end| end > self.len) {
            let detail = format!("cannot read {len} bytes: the file ends at {}", self.len);
            return Err(fail(Error::corrupt(OPERATION, detail)));
        }
        if self.file.abandoned.get() {
            let detail = "the storage has been released";
            return Err(fail(Error::new(ErrorKind::Closed, OPERATION, detail)));
        }
        let host = &self.file.host;
        let bytes = host.read(&self.file.handle, offset as f64, len);
        let bytes = bytes.map_err(|thrown| fail(host_error(OPERATION, &thrown)))?;
        if bytes.length() != len {
            let detail = format!("short read: got {} of {len} bytes", bytes.length());
            return Err(fail(Error::corrupt(OPERATION, detail)));
        }
        Ok(bytes.to_vec().into())
    }
}

impl Reader for HostReader {
    fn len(&self) -> u64 {
        self.len
    }

    fn read_now(&self, offset: u64, len: u32) -> Option<Result<Bytes>> {
        Some(self.read(offset, len))
    }

    async fn read_at(&self, offset: u64, len: u32) -> Result<Bytes> {
        self.read(offset, len)
    }
}
