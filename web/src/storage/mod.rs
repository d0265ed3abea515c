//! The storage backends, selected when a store is opened.
//!
//! One enum covers all backends, because the engine is monomorphised for each storage type, and a page should download only
//! one copy.

mod files;
mod indexed_db;

use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use trilith_store::storage::{MemoryReader, MemoryWriter};
use trilith_store::{
    Contents, Durability, Error, ErrorKind, MemoryStorage, Object, Reader, Result, Storage, Writer,
};

pub use files::{FileHost, HostFiles};
pub use indexed_db::IndexedDb;
pub(crate) use indexed_db::operation;

/// The [`trilith_store::Storage`] of a JavaScript host. Clones share the same state.
#[derive(Clone)]
pub enum WebStorage {
    /// In memory; lost when the instance ends.
    Memory(MemoryStorage),
    /// An IndexedDB database of the browser.
    IndexedDb(IndexedDb),
    /// Files in Node.js, or in the origin private file system (OPFS).
    Files(HostFiles),
}

impl WebStorage {
    /// Releases everything as if the process had ended: pending calls fail, and nothing more is written.
    pub fn abandon(&self) {
        match self {
            Self::Memory(memory) => memory.unlock(),
            Self::IndexedDb(database) => database.abandon(),
            Self::Files(files) => files.abandon(),
        }
    }
}

/// Appends to an object of a [`WebStorage`].
pub enum WebWriter {
    /// In memory.
    Memory(MemoryWriter),
    /// In a database.
    IndexedDb(indexed_db::RowWriter),
    /// In a file.
    Files(files::HostWriter),
}

/// Reads an object of a [`WebStorage`].
#[derive(Clone)]
pub enum WebReader {
    /// In memory.
    Memory(MemoryReader),
    /// In a database.
    IndexedDb(indexed_db::RowReader),
    /// In a file.
    Files(files::HostReader),
}

impl Storage for WebStorage {
    type Writer = WebWriter;
    type Reader = WebReader;
    /// The name of another database or directory. A store in memory cannot have checkpoints.
    type Place = String;

    async fn load(&self) -> Result<Contents> {
        match self {
            Self::Memory(memory) => memory.load().await,
            Self::IndexedDb(database) => database.load().await,
            Self::Files(files) => files.load().await,
        }
    }

    async fn commit(&self, meta: Bytes) -> Result<()> {
        match self {
            Self::Memory(memory) => memory.commit(meta).await,
            Self::IndexedDb(database) => database.commit(meta).await,
            Self::Files(files) => files.commit(meta).await,
        }
    }

    async fn create(&self, object: Object) -> Result<WebWriter> {
        Ok(match self {
            Self::Memory(memory) => WebWriter::Memory(memory.create(object).await?),
            Self::IndexedDb(database) => WebWriter::IndexedDb(database.create(object).await?),
            Self::Files(files) => WebWriter::Files(files.create(object).await?),
        })
    }

    async fn resume(&self, object: Object, len: u64) -> Result<WebWriter> {
        Ok(match self {
            Self::Memory(memory) => WebWriter::Memory(memory.resume(object, len).await?),
            Self::IndexedDb(database) => WebWriter::IndexedDb(database.resume(object, len).await?),
            Self::Files(files) => WebWriter::Files(files.resume(object, len).await?),
        })
    }

    async fn open(&self, object: Object) -> Result<WebReader> {
        Ok(match self {
            Self::Memory(memory) => WebReader::Memory(memory.open(object).await?),
            Self::IndexedDb(database) => WebReader::IndexedDb(database.open(&object)?),
            Self::Files(files) => WebReader::Files(files.open(&object).await?),
        })
    }

    async fn replace(&self, from: Object, to: Object) -> Result<()> {
        match self {
            Self::Memory(memory) => memory.replace(from, to).await,
            Self::IndexedDb(database) => database.replace(from, to).await,
            Self::Files(files) => files.replace(from, to).await,
        }
    }

    async fn remove(&self, objects: Vec<Object>) -> Result<()> {
        match self {
            Self::Memory(memory) => memory.remove(objects).await,
            Self::IndexedDb(database) => database.remove(objects).await,
            Self::Files(files) => files.remove(objects).await,
        }
    }

    async fn checkpoint(&self, to: String, objects: Vec<(Object, u64)>, meta: Bytes) -> Result<()> {
        match self {
            Self::Memory(_) => Err(Error::new(
                ErrorKind::Invalid,
                "creating a checkpoint",
                "not supported for in-memory stores; export the store instead",
            )),
            Self::IndexedDb(database) => database.checkpoint(to, objects, meta).await,
            Self::Files(files) => files.checkpoint(to, objects, meta).await,
        }
    }

    fn keeps_reserve(&self) -> bool {
        !matches!(self, Self::Memory(_))
    }

    fn allocation_bytes(&self) -> u64 {
        match self {
            Self::Files(files) => files.allocation_bytes(),
            _ => 0,
        }
    }

    async fn room(&self) -> Result<Option<u64>> {
        match self {
            Self::Memory(memory) => memory.room().await,
            Self::IndexedDb(database) => database.free_space().await,
            Self::Files(files) => files.free_space().await,
        }
    }
}

impl Writer for WebWriter {
    fn append(&mut self, bytes: &[u8]) -> Result<u64> {
        match self {
            Self::Memory(writer) => writer.append(bytes),
            Self::IndexedDb(writer) => writer.append(bytes),
            Self::Files(writer) => writer.append(bytes),
        }
    }

    fn settle(
        &self,
        upto: u64,
        durability: Durability,
    ) -> impl Future<Output = Result<()>> + use<> {
        match self {
            Self::Memory(writer) => {
                // The in-memory writer's future is always ready on the first poll.
                let mut context = Context::from_waker(Waker::noop());
                let polled = pin!(writer.settle(upto, durability)).poll(&mut context);
                DurabilityFuture::Ready(match polled {
                    Poll::Ready(result) => Some(result),
                    Poll::Pending => None,
                })
            }
            Self::IndexedDb(writer) => DurabilityFuture::IndexedDb(writer.settle(upto, durability)),
            Self::Files(writer) => DurabilityFuture::Files(writer.settle(upto, durability)),
        }
    }
}

enum DurabilityFuture {
    Ready(Option<Result<()>>),
    IndexedDb(indexed_db::DurabilityFuture),
    Files(files::DurabilityFuture),
}

impl Future for DurabilityFuture {
    type Output = Result<()>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<()>> {
        match &mut *self {
            Self::Ready(result) => Poll::Ready(result.take().unwrap_or(Ok(()))),
            Self::IndexedDb(future) => Pin::new(future).poll(context),
            Self::Files(future) => Pin::new(future).poll(context),
        }
    }
}

impl Reader for WebReader {
    fn len(&self) -> u64 {
        match self {
            Self::Memory(reader) => reader.len(),
            Self::IndexedDb(reader) => reader.len(),
            Self::Files(reader) => reader.len(),
        }
    }

    fn read_now(&self, offset: u64, len: u32) -> Option<Result<Bytes>> {
        match self {
            Self::Memory(reader) => reader.read_now(offset, len),
            Self::IndexedDb(reader) => reader.read_now(offset, len),
            // An open file is read synchronously.
            Self::Files(reader) => Some(reader.read(offset, len)),
        }
    }

    async fn read_at(&self, offset: u64, len: u32) -> Result<Bytes> {
        match self {
            Self::Memory(reader) => reader.read_at(offset, len).await,
            Self::IndexedDb(reader) => reader.read_at(offset, len).await,
            Self::Files(reader) => reader.read(offset, len),
        }
    }
}
