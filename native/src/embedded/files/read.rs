//! Positional reads of one file, served from the page cache when possible.

use std::fs::File;
use std::future::Future;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use trilith::{Error, Object, Reader, Result};

use super::failure::failure;
use super::operations::Operations;
use super::tables::TableFile;
use crate::embedded::io_pool::Queue;
use crate::embedded::{blocking, sys};

/// The [`trilith::Reader`] of a [`FileStorage`](super::FileStorage).
#[derive(Clone)]
pub struct FileReader(Arc<ReadFile>);

/// The source of a reader's file descriptor.
pub(super) enum Source {
    /// WAL segments and archive files stay open, because they are few and are read only briefly.
    Open(Arc<File>),
    Table(Arc<TableFile>),
}

impl Source {
    pub(super) fn open(&self) -> io::Result<Arc<File>> {
        match self {
            Self::Open(file) => Ok(Arc::clone(file)),
            Self::Table(table) => table.open(),
        }
    }

    fn if_open(&self) -> Option<Arc<File>> {
        match self {
            Self::Open(file) => Some(Arc::clone(file)),
            Self::Table(table) => table.if_open(),
        }
    }
}

struct ReadFile {
    source: Source,
    object: Object,
    len: u64,
    /// Cleared once the system reports that it does not support reading from the page cache only.
    supports_cached_reads: AtomicBool,
    read_queue: Arc<Queue>,
    operations: Arc<Operations>,
}

impl FileReader {
    pub(super) fn new(
        source: Source,
        object: Object,
        len: u64,
        read_queue: Arc<Queue>,
        operations: Arc<Operations>,
    ) -> Self {
        Self(Arc::new(ReadFile {
            source,
            object,
            len,
            supports_cached_reads: AtomicBool::new(true),
            read_queue,
            operations,
        }))
    }
}

impl Reader for FileReader {
    fn len(&self) -> u64 {
        self.0.len
    }

    fn read_now(&self, offset: u64, len: u32) -> Option<Result<Bytes>> {
        if self.0.may_block() {
            return Some(self.0.read(offset, len));
        }
        self.0.read_cached(offset, len)
    }

    fn read_at(&self, offset: u64, len: u32) -> impl Future<Output = Result<Bytes>> + Send {
        let file = self.0.clone();
        async move {
            if file.may_block() {
                return file.read(offset, len);
            }
            let read_queue = file.read_queue.clone();
            read_queue.run(move || file.read(offset, len)).await
        }
    }
}

impl ReadFile {
    /// Whether a read may wait for the disk on the calling thread.
    fn may_block(&self) -> bool {
        blocking::is_allowed() && !super::is_archive(&self.object)
    }

    fn read(&self, offset: u64, len: u32) -> Result<Bytes> {
        self.check_bounds(offset, len)?;
        let _operation = self.operations.begin("reading", Some(&self.object));
        (self.source.open())
            .and_then(|file| sys::read_exact_at(&file, offset, len as usize))
            .map(Bytes::from)
            .map_err(|error| self.read_error(offset, &error))
    }

    fn read_cached(&self, offset: u64, len: u32) -> Option<Result<Bytes>> {
        if let Err(error) = self.check_bounds(offset, len) {
            return Some(Err(error));
        }
        if !self.supports_cached_reads.load(Ordering::Relaxed) {
            return None;
        }
        let file = self.source.if_open()?;
        match sys::read_cached(&file, offset, len as usize) {
            Ok(bytes) => bytes.map(|bytes| Ok(Bytes::from(bytes))),
            Err(error) if error.kind() == io::ErrorKind::Unsupported => {
                self.supports_cached_reads.store(false, Ordering::Relaxed);
                None
            }
            Err(error) => Some(Err(self.read_error(offset, &error))),
        }
    }

    fn check_bounds(&self, offset: u64, len: u32) -> Result<()> {
        let end = offset.checked_add(u64::from(len));
        if end.is_some_and(|end| end <= self.len) {
            return Ok(());
        }
        let detail = format!("cannot read {len} bytes: file ends at {}", self.len);
        let error = Error::corrupt("reading", detail);
        Err(error.on(self.object.clone()).at(offset))
    }

    fn read_error(&self, offset: u64, error: &io::Error) -> Error {
        failure("reading", error).on(self.object.clone()).at(offset)
    }
}
