//! The [`Storage`] trait, through which the store persists its data, and two in-memory implementations.
//!
//! A storage holds named, append-only [`Object`]s and one small metadata blob, the manifest, which is replaced
//! atomically. The store never deals in paths, so objects can be files, IndexedDB rows or buffers in memory.
//!
//! Crash safety depends on the guarantees documented on each method. [`MemoryStorage`] is the simplest implementation,
//! and [`FaultyStorage`] injects every failure that those guarantees allow.

pub mod faulty;
mod lock;
mod maybe_send;
mod memory;

use std::fmt;
use std::time::Duration;

use bytes::Bytes;

use crate::{Error, ErrorKind, Result};

pub use faulty::FaultyStorage;
pub use maybe_send::{MaybeSend, MaybeSync};
pub use memory::{MemoryReader, MemoryStorage, MemoryWriter};

/// The name of an object in a [`Storage`].
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Object {
    /// An SSTable or a values file. It is immutable once written.
    Table(u64),
    /// A segment of the write-ahead log (WAL). It is append-only, and is read during recovery and verification.
    Segment(u64),
    /// An auxiliary file, named by a relative path: for example an AOF, an RDB snapshot or the hot-key list.
    Archive(Box<str>),
}

impl Object {
    /// The maximum number of path components in an archive name.
    pub const ARCHIVE_DEPTH_MAX: usize = 4;

    /// Checks that this name is valid on every storage.
    ///
    /// An archive name has at most [`Self::ARCHIVE_DEPTH_MAX`] components, separated by `/`. Each is 1 to 200 bytes
    /// long, is not `.` or `..`, and contains no backslash, colon or NUL. The suffix `.new` is reserved for a
    /// storage's temporary files. Table and segment names are always valid.
    ///
    /// # Errors
    /// `Invalid` if the name breaks these rules.
    pub fn check_name(&self) -> Result<()> {
        let Self::Archive(name) = self else {
            return Ok(());
        };
        let is_valid_component = |part: &str| {
            (1..=200).contains(&part.len())
                && !matches!(part, "." | "..")
                && !part.contains(['\\', ':', '\0'])
        };
        if name.split('/').count() <= Self::ARCHIVE_DEPTH_MAX
            && name.split('/').all(is_valid_component)
            && !name.ends_with(".new")
        {
            return Ok(());
        }
        let detail = format!("invalid archive file name {name:?}");
        Err(Error::new(ErrorKind::Invalid, "checking a name", detail).on(self.clone()))
    }
}

impl fmt::Display for Object {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Table(id) => write!(f, "table {id}"),
            Self::Segment(id) => write!(f, "segment {id}"),
            Self::Archive(name) => write!(f, "archive {name}"),
        }
    }
}

/// A durability level for appended bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Durability {
    /// The bytes survive a crash of the process, as after `write`.
    Written,
    /// The bytes survive a power failure, as after `fsync`.
    Synced,
}

/// The contents of a storage, returned by [`Storage::load`].
#[derive(Clone, Debug, Default)]
pub struct Contents {
    /// The blob from the last successful [`Storage::commit`], or `None` if there has been none.
    pub meta: Option<Bytes>,
    /// All objects with their lengths in bytes, sorted by name.
    pub objects: Vec<(Object, u64)>,
    /// The machine's boot ID, if known. If it has changed since the store was last open, unsynced writes may have been
    /// lost.
    pub host_epoch: Option<u128>,
}

/// An I/O operation in progress, returned by [`Storage::oldest_operation`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation {
    /// An ID that is unique among the storage's operations.
    pub id: u64,
    /// A description of the operation, such as "syncing".
    pub action: &'static str,
    /// The object being accessed, if there is exactly one.
    pub object: Option<Object>,
}

/// Persistent storage for one store. Clones must refer to the same storage.
///
/// Errors should name the operation, object and offset. The store reacts to their [`ErrorKind`]: in particular, report
/// lack of space as `Full`, so that writes resume when space is freed.
pub trait Storage: Clone + MaybeSend + MaybeSync + 'static {
    /// A handle for appending to an object.
    type Writer: Writer;
    /// A handle for reading an object.
    type Reader: Reader;
    /// The destination of a checkpoint, such as a directory path or an IndexedDB database name.
    type Place: Clone + MaybeSend + MaybeSync + 'static;

    /// Takes an exclusive lock on the storage and lists its contents. Called once, before any other method.
    ///
    /// # Errors
    /// `Locked` if the lock is already held, for example by another process or browser tab.
    fn load(&self) -> impl Future<Output = Result<Contents>> + MaybeSend;

    /// Atomically and durably replaces the metadata blob.
    ///
    /// A crash during the call must leave either the old or the new blob; after it returns, the new one. If the new
    /// blob survives a crash, so must every object that was synced before the call.
    fn commit(&self, meta: Bytes) -> impl Future<Output = Result<()>> + MaybeSend;

    /// Creates an empty object, replacing any object with the same name.
    fn create(&self, object: Object) -> impl Future<Output = Result<Self::Writer>> + MaybeSend;

    /// Truncates an existing object to `cut_at` bytes and opens it for appending.
    ///
    /// The truncation must become durable before any later append does.
    fn resume(
        &self,
        object: Object,
        cut_at: u64,
    ) -> impl Future<Output = Result<Self::Writer>> + MaybeSend;

    /// Opens an object for reading. The reader must see all bytes that reached [`Durability::Written`] before the
    /// call.
    fn open(&self, object: Object) -> impl Future<Output = Result<Self::Reader>> + MaybeSend;

    /// Atomically renames `from` to `to`, replacing any existing `to`. The rename must be durable when this returns.
    fn replace(&self, from: Object, to: Object) -> impl Future<Output = Result<()>> + MaybeSend;

    /// Removes objects, ignoring those that do not exist.
    ///
    /// Open readers must keep working. The removal need not be durable: objects may reappear after a crash.
    fn remove(&self, objects: Vec<Object>) -> impl Future<Output = Result<()>> + MaybeSend;

    /// Creates a complete, synced store at `to` from `meta` and a prefix of each object.
    ///
    /// `objects` gives the length of each prefix; those bytes are already durable. An object that is included in full
    /// may be hard-linked instead of copied.
    ///
    /// # Errors
    /// `Invalid` if `to` exists and is not empty.
    fn checkpoint(
        &self,
        to: Self::Place,
        objects: Vec<(Object, u64)>,
        meta: Bytes,
    ) -> impl Future<Output = Result<()>> + MaybeSend;

    /// Returns whether the store should reserve some space, so that it can still be opened and accept deletes when the
    /// storage is full.
    ///
    /// Return `true` if only the store itself can free space, as under a browser's quota. The default is `false`.
    fn keeps_reserve(&self) -> bool {
        false
    }

    /// Returns the minimum free space that writing a new object requires, however small the object is. The
    /// [reserve](Self::keeps_reserve) accounts for it. The default is 0.
    fn allocation_bytes(&self) -> u64 {
        0
    }

    /// Returns the interval at which the store should call [`check_owner`](Self::check_owner). The default, `None`,
    /// disables the check.
    fn owner_check_interval(&self) -> Option<Duration> {
        None
    }

    /// Checks that the storage still belongs to this store. The default always succeeds.
    ///
    /// The storage itself must keep a former owner from changing its successor's data. This check lets an idle store
    /// notice the loss.
    ///
    /// # Errors
    /// `Lost` if the data was removed or has another owner. The store then rejects all reads and writes.
    fn check_owner(&self) -> impl Future<Output = Result<()>> + MaybeSend {
        std::future::ready(Ok(()))
    }

    /// Returns the oldest I/O operation in progress, other than those on archive objects. The default returns `None`.
    ///
    /// A node considers its disk stalled if the same operation is returned for too long, so each should be a single
    /// request to the device, such as one fsync. This method must not block.
    fn oldest_operation(&self) -> Option<Operation> {
        None
    }

    /// Returns the free space in bytes, or `None` if it is unknown.
    fn room(&self) -> impl Future<Output = Result<Option<u64>>> + MaybeSend;
}

/// A handle for appending to one object.
pub trait Writer: MaybeSend + MaybeSync + 'static {
    /// Appends `bytes` and returns the new length of the object.
    ///
    /// This must buffer the bytes and not wait for the disk. They may be lost until [`Self::settle`] has persisted them.
    fn append(&mut self, bytes: &[u8]) -> Result<u64>;

    /// Persists the first `upto` bytes of the object: writes them, and also syncs them if `to` is `Synced`.
    ///
    /// Concurrent calls share one write and one sync. Dropping the future does not cancel the write.
    ///
    /// # Errors
    /// A failed sync is permanent: the object must not be synced again, and every later call for bytes beyond the last
    /// successful sync must return the same error. A failed write, for example on a full disk, may leave a prefix of
    /// the pending bytes in the object; [`Storage::resume`] truncates it.
    fn settle(
        &self,
        upto: u64,
        to: Durability,
    ) -> impl Future<Output = Result<()>> + MaybeSend + use<Self>;
}

/// A handle for reading one object. Only WAL segments can grow while they are being read.
pub trait Reader: Clone + MaybeSend + MaybeSync + 'static {
    /// Returns the length that the object had when it was opened, in bytes.
    fn len(&self) -> u64;

    /// Returns `true` if the length is zero.
    fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Reads `len` bytes at `offset` if that is possible without waiting. Otherwise returns `None`.
    fn read_now(&self, offset: u64, len: u32) -> Option<Result<Bytes>>;

    /// Reads exactly `len` bytes at `offset`.
    ///
    /// # Errors
    /// `Corrupt` if the range extends past the end of the object, because the store only reads what it has written.
    fn read_at(&self, offset: u64, len: u32) -> impl Future<Output = Result<Bytes>> + MaybeSend;
}
