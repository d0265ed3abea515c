//! An in-memory storage, for temporary stores and for tests that need no disk faults.
//!
//! Appended bytes are durable immediately, and there are no I/O errors. To inject faults, use
//! [`FaultyStorage`](super::FaultyStorage).

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};

use super::lock::{LockHandle, StorageLock};
use super::{Contents, Durability, MaybeSend, Object, Reader, Storage, Writer};
use crate::sorted::SortedMap;
use crate::{Error, ErrorKind, Result};

/// A [`Storage`] that keeps everything in memory, for tests and temporary stores.
///
/// Clones share the same objects. The destination of a checkpoint is another, empty `MemoryStorage`.
///
/// [`load`](Storage::load) locks the storage until the handle that loaded it, and all clones made from that handle
/// afterwards, are dropped. To reopen a store, keep one handle and open clones of it:
///
/// ```
/// # use trilith_store as trilith;
/// # futures_lite::future::block_on(async {
/// use trilith::{ErrorKind, MemoryStorage, Storage};
/// let storage = MemoryStorage::new();
/// let owner = storage.clone();
/// owner.load().await?;
/// assert_eq!(storage.clone().load().await.unwrap_err().kind(), ErrorKind::Locked);
/// drop(owner);
/// storage.clone().load().await?;
/// # Ok::<(), trilith::Error>(()) }).unwrap();
/// ```
#[derive(Clone, Debug, Default)]
pub struct MemoryStorage {
    store: Arc<Store>,
    lock_handle: LockHandle,
}

#[derive(Debug, Default)]
struct Store {
    state: Mutex<State>,
    lock: StorageLock,
}

#[derive(Debug, Default)]
struct State {
    objects: SortedMap<Object, Data>,
    meta: Option<Bytes>,
}

type Data = Arc<RwLock<Vec<u8>>>;

impl MemoryStorage {
    /// Creates an empty storage.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the total size of all objects and the metadata blob, in bytes.
    pub fn bytes(&self) -> u64 {
        let state = self.store.state.lock();
        let objects: usize = state.objects.values().map(|data| data.read().len()).sum();
        (objects + state.meta.as_ref().map_or(0, Bytes::len)) as u64
    }

    /// Releases the lock, as if the process holding it had exited.
    pub fn unlock(&self) {
        self.store.lock.force_unlock();
    }

    fn find(&self, object: &Object, operation: &'static str) -> Result<Data> {
        let found = self.store.state.lock().objects.get(object).cloned();
        found.ok_or_else(|| missing_error(operation, object))
    }
}

pub(super) fn missing_error(operation: &'static str, object: &Object) -> Error {
    Error::new(ErrorKind::Missing, operation, "no such object").on(object.clone())
}

impl Storage for MemoryStorage {
    type Writer = MemoryWriter;
    type Reader = MemoryReader;
    type Place = MemoryStorage;

    async fn load(&self) -> Result<Contents> {
        self.lock_handle.acquire(&self.store.lock)?;
        let state = self.store.state.lock();
        let objects = state.objects.iter();
        Ok(Contents {
            meta: state.meta.clone(),
            objects: objects
                .map(|(object, data)| (object.clone(), data.read().len() as u64))
                .collect(),
            // The data cannot survive a reboot, so the boot ID is constant.
            host_epoch: Some(0),
        })
    }

    async fn commit(&self, meta: Bytes) -> Result<()> {
        self.store.state.lock().meta = Some(meta);
        Ok(())
    }

    async fn create(&self, object: Object) -> Result<MemoryWriter> {
        object.check_name()?;
        let data = Data::default();
        let mut state = self.store.state.lock();
        state.objects.insert(object.clone(), data.clone());
        Ok(MemoryWriter { object, data })
    }

    async fn resume(&self, object: Object, cut_at: u64) -> Result<MemoryWriter> {
        let data = self.find(&object, "reopening an object")?;
        {
            let mut bytes = data.write();
            let len = bytes.len() as u64;
            if cut_at > len {
                let detail = format!("object has only {len} bytes");
                let error = Error::new(ErrorKind::Invalid, "reopening an object", detail);
                return Err(error.on(object).at(cut_at));
            }
            bytes.truncate(cut_at as usize);
        }
        Ok(MemoryWriter { object, data })
    }

    async fn open(&self, object: Object) -> Result<MemoryReader> {
        let data = self.find(&object, "opening an object")?;
        let len = data.read().len() as u64;
        Ok(MemoryReader { object, data, len })
    }

    async fn replace(&self, from: Object, to: Object) -> Result<()> {
        to.check_name()?;
        let mut state = self.store.state.lock();
        match state.objects.remove(&from) {
            Some(data) => state.objects.insert(to, data),
            None => return Err(missing_error("renaming an object", &from)),
        };
        Ok(())
    }

    async fn remove(&self, objects: Vec<Object>) -> Result<()> {
        let mut state = self.store.state.lock();
        for object in &objects {
            state.objects.remove(object);
        }
        Ok(())
    }

    async fn checkpoint(
        &self,
        to: MemoryStorage,
        objects: Vec<(Object, u64)>,
        meta: Bytes,
    ) -> Result<()> {
        const OPERATION: &str = "creating a checkpoint";
        let mut copies = SortedMap::new();
        for (object, len) in objects {
            let data = self.find(&object, OPERATION)?;
            let copy = data.read().get(..len as usize).map(<[u8]>::to_vec);
            let Some(copy) = copy else {
                let detail = format!("object is shorter than {len} bytes");
                return Err(Error::new(ErrorKind::Invalid, OPERATION, detail).on(object));
            };
            copies.insert(object, Arc::new(RwLock::new(copy)));
        }
        let mut destination = to.store.state.lock();
        if destination.meta.is_some() || !destination.objects.is_empty() {
            let detail = "destination is not empty";
            return Err(Error::new(ErrorKind::Invalid, OPERATION, detail));
        }
        destination.objects = copies;
        destination.meta = Some(meta);
        Ok(())
    }

    async fn room(&self) -> Result<Option<u64>> {
        Ok(None)
    }
}

/// The [`Writer`] of a [`MemoryStorage`].
#[derive(Debug)]
pub struct MemoryWriter {
    object: Object,
    data: Data,
}

impl Writer for MemoryWriter {
    fn append(&mut self, bytes: &[u8]) -> Result<u64> {
        let mut data = self.data.write();
        data.extend_from_slice(bytes);
        Ok(data.len() as u64)
    }

    fn settle(
        &self,
        upto: u64,
        _to: Durability,
    ) -> impl Future<Output = Result<()>> + MaybeSend + use<> {
        let len = self.data.read().len() as u64;
        let result = if upto <= len {
            Ok(())
        } else {
            let detail = format!("only {len} bytes were appended");
            let error = Error::new(ErrorKind::Invalid, "flushing", detail);
            Err(error.on(self.object.clone()).at(upto))
        };
        std::future::ready(result)
    }
}

/// The [`Reader`] of a [`MemoryStorage`].
#[derive(Clone, Debug)]
pub struct MemoryReader {
    object: Object,
    data: Data,
    len: u64,
}

impl MemoryReader {
    fn read(&self, offset: u64, len: u32) -> Result<Bytes> {
        let data = self.data.read();
        slice(&data, offset, len)
            .map(Bytes::copy_from_slice)
            .ok_or_else(|| past_end_error(&self.object, offset, len, data.len()))
    }
}

/// Returns `len` bytes at `offset`, or `None` if that range is out of bounds.
pub(super) fn slice(bytes: &[u8], offset: u64, len: u32) -> Option<&[u8]> {
    let start = usize::try_from(offset).ok()?;
    bytes.get(start..start.checked_add(len as usize)?)
}

pub(super) fn past_end_error(object: &Object, offset: u64, len: u32, object_len: usize) -> Error {
    let detail = format!("cannot read {len} bytes: object ends at {object_len}");
    Error::corrupt("reading", detail)
        .on(object.clone())
        .at(offset)
}

impl Reader for MemoryReader {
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

#[cfg(test)]
mod tests {
    use futures_lite::future::block_on;

    use super::*;

    async fn storage_with_segment(bytes: &[u8]) -> (MemoryStorage, MemoryWriter) {
        let storage = MemoryStorage::new();
        let mut writer = storage.create(Object::Segment(1)).await.unwrap();
        writer.append(bytes).unwrap();
        (storage, writer)
    }

    fn error_kind<T>(result: Result<T>) -> ErrorKind {
        result.err().expect("expected an error").kind()
    }

    #[test]
    fn appended_bytes_are_immediately_durable_and_readable() {
        block_on(async {
            let (storage, mut writer) = storage_with_segment(b"first").await;
            assert_eq!(writer.append(b" second").unwrap(), 12);
            writer.settle(12, Durability::Synced).await.unwrap();
            let past_end = writer.settle(13, Durability::Written).await;
            assert_eq!(error_kind(past_end), ErrorKind::Invalid);
            let reader = storage.open(Object::Segment(1)).await.unwrap();
            assert_eq!(reader.len(), 12);
            assert_eq!(reader.read_now(6, 6).unwrap().unwrap(), "second");
            assert_eq!(reader.read_at(0, 5).await.unwrap(), "first");
            for (offset, len) in [(7, 6), (13, 0), (u64::MAX, 1)] {
                let read = reader.read_at(offset, len).await;
                assert_eq!(error_kind(read), ErrorKind::Corrupt);
            }
        });
    }

    #[test]
    fn load_returns_the_objects_and_the_last_meta() {
        block_on(async {
            let (storage, _writer) = storage_with_segment(b"five!").await;
            storage.create(Object::Table(9)).await.unwrap();
            storage.commit("old".into()).await.unwrap();
            storage.commit("new".into()).await.unwrap();
            let contents = storage.load().await.unwrap();
            assert_eq!(contents.meta.unwrap(), "new");
            let expected = [(Object::Table(9), 0), (Object::Segment(1), 5)];
            assert_eq!(contents.objects, expected);
            assert_eq!(storage.bytes(), 8);
        });
    }

    #[test]
    fn resume_truncates_the_object() {
        block_on(async {
            let (storage, _writer) = storage_with_segment(b"torn").await;
            let past_end = storage.resume(Object::Segment(1), 5).await;
            assert_eq!(error_kind(past_end), ErrorKind::Invalid);
            let mut writer = storage.resume(Object::Segment(1), 2).await.unwrap();
            assert_eq!(writer.append(b"ol").unwrap(), 4);
            let reader = storage.open(Object::Segment(1)).await.unwrap();
            assert_eq!(reader.read_at(0, 4).await.unwrap(), "tool");
        });
    }

    #[test]
    fn open_readers_survive_remove_create_and_replace() {
        block_on(async {
            let (storage, _writer) = storage_with_segment(b"old").await;
            let old = storage.open(Object::Segment(1)).await.unwrap();
            let mut writer = storage.create(Object::Segment(2)).await.unwrap();
            writer.append(b"new").unwrap();
            let replace = storage.replace(Object::Segment(2), Object::Segment(1));
            replace.await.unwrap();
            let new = storage.open(Object::Segment(1)).await.unwrap();
            let removed = vec![Object::Segment(1), Object::Table(5)];
            storage.remove(removed).await.unwrap();
            assert_eq!(old.read_at(0, 3).await.unwrap(), "old");
            assert_eq!(new.read_at(0, 3).await.unwrap(), "new");
            for id in [1, 2] {
                let open = storage.open(Object::Segment(id)).await;
                assert_eq!(error_kind(open), ErrorKind::Missing);
            }
            let replace = storage.replace(Object::Segment(2), Object::Table(1));
            assert_eq!(error_kind(replace.await), ErrorKind::Missing);
        });
    }

    #[test]
    fn a_checkpoint_shares_nothing_with_its_source() {
        block_on(async {
            let (storage, mut writer) = storage_with_segment(b"bytes").await;
            let destination = MemoryStorage::new();
            let objects = vec![(Object::Segment(1), 3)];
            let checkpoint =
                |objects| storage.checkpoint(destination.clone(), objects, "meta".into());
            checkpoint(objects.clone()).await.unwrap();
            writer.append(b"more").unwrap();
            assert_eq!(destination.bytes(), 7);
            assert_eq!(error_kind(checkpoint(objects).await), ErrorKind::Invalid);
            let missing = vec![(Object::Table(1), 0)];
            assert_eq!(error_kind(checkpoint(missing).await), ErrorKind::Missing);
        });
    }

    #[test]
    fn the_lock_is_held_until_all_clones_of_its_owner_are_dropped() {
        block_on(async {
            let storage = MemoryStorage::new();
            let first = storage.clone();
            first.load().await.unwrap();
            let shared = first.clone();
            drop(first);
            assert_eq!(error_kind(storage.load().await), ErrorKind::Locked);
            assert_eq!(error_kind(shared.load().await), ErrorKind::Locked);
            drop(shared);
            let second = storage.clone();
            second.load().await.unwrap();
            storage.unlock();
            storage.load().await.unwrap();
            drop(second);
            assert_eq!(error_kind(storage.clone().load().await), ErrorKind::Locked);
        });
    }
}
