//! Reads an object from cached rows, or else from the database in one transaction.

use std::rc::Rc;

use bytes::{Bytes, BytesMut};
use js_sys::Uint8Array;
use trilith_store::{Error, Object, Reader, Result};
use wasm_bindgen::prelude::*;

use super::connection::Connection;
use super::failure::Failure;
use super::rows::File;
use super::transaction::{Mode, ROWS, list_of, row_range};

/// Reads one object. See [`trilith_store::Reader`].
#[derive(Clone)]
pub struct RowReader {
    file: Rc<File>,
    connection: Rc<Connection>,
    len: u64,
}

impl RowReader {
    pub(super) fn new(file: Rc<File>, connection: Rc<Connection>) -> Self {
        let len = file.len.get();
        Self {
            file,
            connection,
            len,
        }
    }

    /// Reads the bytes from `offset` to `end`, without a length limit.
    pub(super) async fn read(&self, offset: u64, end: u64) -> Result<Bytes> {
        match self.read_cached(offset, end) {
            Some(bytes) => Ok(bytes),
            None => self.fetch(offset, end).await,
        }
    }

    fn check_bounds(&self, offset: u64, len: u32) -> Result<u64> {
        match offset.checked_add(u64::from(len)) {
            Some(end) if end <= self.len => Ok(end),
            _ => Err(self.corrupt(
                offset,
                format!("cannot read {len} bytes: the file ends at {}", self.len),
            )),
        }
    }

    fn corrupt(&self, offset: u64, detail: String) -> Error {
        let error = Error::corrupt("reading", detail);
        error.on(self.object()).at(offset)
    }

    fn object(&self) -> Object {
        self.file.object.borrow().clone()
    }

    /// Returns the bytes from `offset` to `end` if all their rows are in memory.
    fn read_cached(&self, offset: u64, end: u64) -> Option<Bytes> {
        let len = (end - offset) as usize;
        // The open row is in the writer's memory.
        let writer = self.file.writer.borrow().upgrade();
        if let Some(writer) = writer
            && let Some(bytes) = writer.read(offset, len)
        {
            return Some(bytes);
        }
        let rows = self.file.rows_in(offset, end);
        let rows: Option<Vec<_>> = rows
            .into_iter()
            .map(|start| Some((start, self.file.cache.get(self.file.id, start)?)))
            .collect();
        assemble(&rows?, offset, end)
    }

    async fn fetch(&self, offset: u64, end: u64) -> Result<Bytes> {
        let rows = match self.try_fetch(offset, end).await {
            Err(Failure::Broken(_)) => match self.connection.reopen().await {
                Ok(()) => self.try_fetch(offset, end).await,
                Err(failure) => Err(failure),
            },
            rows => rows,
        };
        let rows = rows.map_err(|failure| {
            let error = failure.into_error("reading");
            error.on(self.object()).at(offset)
        })?;
        for (start, bytes) in &rows {
            self.file.cache.put(self.file.id, *start, bytes.clone());
        }
        let detail =
            "rows are missing from the IndexedDB database; it may have been modified externally";
        assemble(&rows, offset, end).ok_or_else(|| self.corrupt(offset, detail.into()))
    }

    async fn try_fetch(&self, offset: u64, end: u64) -> Result<Vec<(u64, Bytes)>, Failure> {
        let starts = self.file.rows_in(offset, end);
        let Some(&first) = starts.first() else {
            return Ok(Vec::new());
        };
        let transaction = self.connection.begin(Mode::Read)?;
        let range = row_range(self.file.id, first, Some(end - 1))?;
        let request = transaction.store(ROWS)?.get_all_with_key(&range)?;
        transaction.await_results(&request).await?;
        // `starts` omits fragments (short rows of recent appends), so compute the offsets from the row lengths.
        let mut expected = starts.iter().peekable();
        let mut rows = Vec::new();
        let mut at = first;
        for row in list_of(&request)?.iter() {
            let Some(row) = row.dyn_ref::<Uint8Array>() else {
                break;
            };
            expected.next_if(|&&start| start == at);
            rows.push((at, Bytes::from(row.to_vec())));
            at += u64::from(row.length());
        }
        // A row is missing, so those after it have the wrong offsets.
        if expected.peek().is_some() {
            rows.clear();
        }
        Ok(rows)
    }
}

impl Reader for RowReader {
    fn len(&self) -> u64 {
        self.len
    }

    fn read_now(&self, offset: u64, len: u32) -> Option<Result<Bytes>> {
        match self.check_bounds(offset, len) {
            Ok(end) => self.read_cached(offset, end).map(Ok),
            Err(error) => Some(Err(error)),
        }
    }

    async fn read_at(&self, offset: u64, len: u32) -> Result<Bytes> {
        let end = self.check_bounds(offset, len)?;
        self.read(offset, end).await
    }
}

/// Copies `offset..end` out of consecutive rows, because a slice would keep whole rows alive. `None` if a row is missing.
fn assemble(rows: &[(u64, Bytes)], offset: u64, end: u64) -> Option<Bytes> {
    let mut bytes = BytesMut::with_capacity((end - offset) as usize);
    let mut at = offset;
    for (start, row) in rows {
        let from = usize::try_from(at.checked_sub(*start)?).ok()?;
        let to = row.len().min(end.checked_sub(*start)? as usize);
        bytes.extend_from_slice(row.get(from..to)?);
        at = start + to as u64;
    }
    (at == end).then(|| bytes.freeze())
}
