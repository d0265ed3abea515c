//! Reading one file at offsets, from the page cache if that will do.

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
use crate::workers::Queue;
use crate::{blocking, sys};

/// The [`trilith::Reader`] of a [`FileStorage`](super::FileStorage).
#[derive(Clone)]
pub struct FileReader(Arc<ReadFile>);

/// Where a reader gets its descriptor.
pub(super) enum Source {
    /// Segments and files of the archive are few, and read briefly.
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
    /// Cleared when the system has said that it cannot read from the cache alone.
    can_try: AtomicBool,
    reads: Arc<Queue>,
    operations: Arc<Operations>,
}

impl FileReader {
    pub(super) fn new(
        source: Source,
        object: Object,
        len: u64,
        reads: Arc<Queue>,
        operations: Arc<Operations>,
    ) -> Self {
        Self(Arc::new(ReadFile {
            source,
            object,
            len,
            can_try: AtomicBool::new(true),
            reads,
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
            let reads = file.reads.clone();
            reads.run(move || file.read(offset, len)).await
        }
    }
}

impl ReadFile {
    /// Whether a read may wait for the disk on the calling thread.
    fn may_block(&self) -> bool {
        blocking::is_allowed() && !super::is_archive(&self.object)
    }

    fn read(&self, offset: u64, len: u32) -> Result<Bytes> {
        self.check(offset, len)?;
        let _timed = self.operations.begin("reading", Some(&self.object));
        (self.source.open())
            .and_then(|file| sys::read_exact_at(&file, offset, len as usize))
            .map(Bytes::from)
            .map_err(|error| self.fail(offset, &error))
    }

    fn read_cached(&self, offset: u64, len: u32) -> Option<Result<Bytes>> {
        if let Err(error) = self.check(offset, len) {
            return Some(Err(error));
        }
        if !self.can_try.load(Ordering::Relaxed) {
            return None;
        }
        let file = self.source.if_open()?;
        match sys::read_cached(&file, offset, len as usize) {
            Ok(bytes) => bytes.map(|bytes| Ok(Bytes::from(bytes))),
            Err(error) if error.kind() == io::ErrorKind::Unsupported => {
                self.can_try.store(false, Ordering::Relaxed);
                None
            }
            Err(error) => Some(Err(self.fail(offset, &error))),
        }
    }

    fn check(&self, offset: u64, len: u32) -> Result<()> {
        let end = offset.checked_add(u64::from(len));
        if end.is_some_and(|end| end <= self.len) {
            return Ok(());
        }
        let detail = format!("cannot read {len} bytes: file ends at {}", self.len);
        Err(Error::corrupt("reading", detail)
            .on(self.object.clone())
            .at(offset))
    }

    fn fail(&self, offset: u64, error: &io::Error) -> Error {
        failure("reading", error).on(self.object.clone()).at(offset)
    }
}
