//! [`Db`], the public interface of a store: a hash table, an LSM tree and a WAL over one ordered keyspace.

mod applier;
mod apply;
mod background;
mod batch;
mod checkpoint;
mod compat;
mod conditional;
mod contents;
pub(crate) mod context;
mod core;
mod embedded;
mod layer;
mod layout;
mod open;
mod ownership;
mod repair;
mod reserve;
mod resize;
mod sorter;
mod stats;
pub(crate) mod tree;
mod verify;
pub(crate) mod wal;
pub mod warm_restart;
mod write;
mod write_api;

use std::sync::Arc;

use bytes::Bytes;

pub use crate::lsm::corruption::Corruption;
pub use crate::lsm::trace::{BlockKind, BlockSource};
#[doc(hidden)]
pub use crate::memory::AccessOrder;
pub(crate) use crate::memory::AccessTable;
pub use apply::ApplyGuard;
pub use batch::Batch;
pub use context::{Access, Context, MIN_FREE_BYTES, Options, Sync, closing_error};
pub use embedded::{Embedded, Embedded as BatchesOnly};
pub use layer::Layer;
pub use layout::{LsmLayout, MemtableInfo, TableInfo};
#[doc(hidden)]
pub use sorter::{SortedRecords, Sorter};
pub use stats::{LevelStats, Stats};
pub use tree::{
    EntryFootprint, Explanation, MIN_COMMAND_BYTES, Meta, Pin, Range, SIZE_CHECK_THRESHOLD_BYTES,
    Scan, ScopedPin, Snapshot, Step,
};
pub use verify::VerifyReport;
pub use wal::{Content, Entry, WalAppendEnd};
pub use warm_restart::WarmRestartStats;

pub(crate) use self::applier::Applier;
use self::context::SpaceEffect;
pub(crate) use self::core::Core;
pub(crate) use self::layer::ReplayEnd;
pub(crate) use self::open::OpeningDb;
pub(crate) use self::reserve::ignore_full;
use self::tree::TimedTrace;
pub(crate) use self::write::as_rejection;
use crate::record::hash_key;
use crate::{Result, Runtime, Storage};

/// A handle to an ordered key-value store.
///
/// Keys and values are byte strings, and keys are ordered bytewise. Handles are cheap to clone and can be shared
/// between threads and tasks. The async methods work with any executor. `S` is the [`Storage`] and `R` the
/// [`Runtime`]; leave `L` at its default.
///
/// Call [`close`](Self::close) when you are done. Dropping the last handle stops the background tasks, but does not
/// wait for them or sync the write-ahead log (WAL).
///
/// Dropping the future of a write does not cancel the write: it may still be applied.
///
/// # Examples
///
/// This example uses in-memory storage and a simulated runtime. For a store in a directory, see
/// `trilith_server::open`.
///
/// ```
/// # use trilith_store as trilith;
/// use trilith::{Db, MemoryStorage, Options, Range, sim::TestRuntime};
///
/// let runtime = TestRuntime::new(1);
/// runtime.block_on(async {
///     let db = Db::open(MemoryStorage::new(), runtime.clone(), Options::default()).await?;
///     db.put(b"user:1", b"Alex").await?;
///     assert_eq!(db.get(b"user:1").await?.unwrap(), b"Alex"[..]);
///     let mut users = db.scan(Range::prefix(b"user:"))?;
///     while let Some((key, value)) = users.next().await? {
///         println!("{key:?} {value:?}");
///     }
///     drop(users);
///     db.close().await
/// }).unwrap();
/// ```
pub struct Db<S: Storage, R: Runtime, L: Layer<S, R> = Embedded> {
    handle: Arc<Handle<S, R, L>>,
}

impl<S: Storage, R: Runtime, L: Layer<S, R>> Clone for Db<S, R, L> {
    fn clone(&self) -> Self {
        Self {
            handle: Arc::clone(&self.handle),
        }
    }
}

/// Stops the background tasks when the last clone of the [`Db`] is dropped.
struct Handle<S: Storage, R: Runtime, L: Layer<S, R>>(Arc<Core<S, R, L>>);

impl<S: Storage, R: Runtime, L: Layer<S, R>> Drop for Handle<S, R, L> {
    fn drop(&mut self) {
        self.0.request_stop();
    }
}

impl<S: Storage, R: Runtime> Db<S, R> {
    /// Opens the store in `storage`, creating it if the storage is empty.
    ///
    /// Writes that had not been flushed to SSTables are recovered from the WAL.
    ///
    /// # Errors
    /// - `Locked` if the store is already open.
    /// - `Corrupt` or `Missing` if a file is corrupt or missing.
    /// - `Newer` if the store was written by a newer version or belongs to a server node.
    ///
    /// In these cases the stored data is not modified. Other storage errors are passed on.
    pub async fn open(storage: S, runtime: R, options: Options) -> Result<Self> {
        let opening = OpeningDb::begin(storage, runtime, Embedded, options).await?;
        opening.apply_log().await?;
        opening.finish().await
    }
}

impl<S: Storage, R: Runtime, L: Layer<S, R>> Db<S, R, L> {
    pub(crate) fn core(&self) -> &Arc<Core<S, R, L>> {
        &self.handle.0
    }

    /// Returns the value of `key`, or `None` if the key does not exist or has expired.
    ///
    /// # Errors
    /// `Corrupt` if a checksum does not match, `Lost` if the store's data was removed, or the storage's error if a read
    /// fails.
    #[inline]
    pub async fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let mut value = Vec::new();
        if let Some(found) = self.try_get(key, &mut value)? {
            return Ok(found.then(|| value.into()));
        }
        let found = self.core().tree.get_latest(key, &mut ()).await?;
        Ok(found
            .filter(|&(_, deadline_ms)| self.is_alive(deadline_ms))
            .map(|(value, _)| value))
    }

    /// Returns the value of `key` and its expiry time, or `None` if the key does not exist.
    ///
    /// The expiry time is in milliseconds since the Unix epoch, or 0 if the key has no TTL.
    ///
    /// # Errors
    /// See [`Db::get`].
    pub async fn get_with_deadline(&self, key: &[u8]) -> Result<Option<(Bytes, u64)>> {
        let tree = self.core().tree.check_readable()?;
        let found = tree.get_latest(key, &mut ()).await?;
        Ok(found.filter(|&(_, deadline_ms)| self.is_alive(deadline_ms)))
    }

    /// Returns the expiry time of `key`, or `None` if the key does not exist.
    ///
    /// The expiry time is in milliseconds since the Unix epoch, or 0 if the key has no TTL. Unlike
    /// [`Db::get_with_deadline`], this does not read a separately stored value.
    ///
    /// # Errors
    /// See [`Db::get`].
    pub async fn deadline(&self, key: &[u8]) -> Result<Option<u64>> {
        let tree = self.core().tree.check_readable()?;
        let found = tree.find_latest(key, &mut ()).await?;
        let deadline_ms = found.map(|found| found.meta.deadline_ms);
        Ok(deadline_ms.filter(|&deadline_ms| self.is_alive(deadline_ms)))
    }

    /// Returns `true` if the SSTables are larger than the block cache, so that reads may have to wait for the disk.
    pub fn exceeds_block_cache(&self) -> bool {
        let core = self.core();
        core.tree.view().levels.total_bytes() > core.tree.cache().capacity()
    }

    /// Looks up `key` without awaiting, using the hash table and any blocks that are available immediately.
    ///
    /// Returns `Some(true)` after appending the value to `out`, `Some(false)` if the key does not exist, or `None` if
    /// the lookup would have to wait. In that case, call [`Db::get`]. A hit in the hash table costs about two CPU
    /// cache misses.
    ///
    /// # Errors
    /// See [`Db::get`].
    #[inline]
    pub fn try_get(&self, key: &[u8], out: &mut Vec<u8>) -> Result<Option<bool>> {
        let tree = self.core().tree.check_readable()?;
        tree.try_get(key, out, |meta| Some(self.is_alive(meta.deadline_ms)))
    }

    /// Returns the values of `keys`, in the same order.
    ///
    /// This is faster than calling [`Db::get`] in a loop, because the hash table lookups overlap. The reads are not
    /// atomic; use a [`Db::snapshot`] for a consistent view.
    ///
    /// # Errors
    /// See [`Db::get`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use trilith_store as trilith;
    /// # use trilith::{Db, MemoryStorage, Options, sim::TestRuntime};
    /// # let runtime = TestRuntime::new(1);
    /// # runtime.block_on(async {
    /// # let db = Db::open(MemoryStorage::new(), runtime.clone(), Options::default()).await?;
    /// db.put(b"a", b"1").await?;
    /// db.put(b"c", b"3").await?;
    /// let values = db.get_many(&["a", "b", "c"]).await?;
    /// assert_eq!(values, [Some("1".into()), None, Some("3".into())]);
    /// # db.close().await
    /// # }).unwrap();
    /// ```
    pub async fn get_many<K: AsRef<[u8]>>(&self, keys: &[K]) -> Result<Vec<Option<Bytes>>> {
        let tree = self.core().tree.check_readable()?;
        let mut values = vec![None; keys.len()];
        let mut known = vec![false; keys.len()];
        {
            let keys = keys.iter().map(AsRef::as_ref);
            let hashed: Vec<_> = keys.map(|key| (hash_key(key), key)).collect();
            tree.lookup_memory_batch(&hashed, |i, found| {
                known[i] = true;
                values[i] = found
                    .filter(|&(_, deadline_ms)| self.is_alive(deadline_ms))
                    .map(|(value, _)| value);
            });
        }
        for (i, key) in keys.iter().enumerate() {
            if !known[i] {
                values[i] = self.get(key.as_ref()).await?;
            }
        }
        Ok(values)
    }

    /// Starts a scan over `range`. The scan does not see later writes.
    ///
    /// # Errors
    /// See [`Db::get`].
    pub fn scan(&self, range: Range) -> Result<Scan<S, R, L>> {
        Scan::new(Pin::new(&self.core().tree), range)
    }

    /// Returns a read-only view of the store at this point in time.
    pub fn snapshot(&self) -> Snapshot<S, R, L> {
        Snapshot::new(&self.core().tree)
    }

    /// Flushes all memtables to SSTables and waits for the flush to finish.
    ///
    /// This is not needed for durability; see [`Db::sync`].
    ///
    /// # Errors
    /// The error that stopped the flush. No data is lost.
    pub async fn flush(&self) -> Result<()> {
        self.core().flush_all().await?;
        if L::POLICY.defers_apply {
            // Unapplied entries are only in the WAL. The flush has synced them, unless the WAL has failed: then wait for
            // the repair, which was blocked on the flush.
            self.core().sync_with_repair_timeout().await?;
        }
        Ok(())
    }

    /// Flushes the memtables, compacts all SSTables into the last level, and waits for the compaction to finish.
    ///
    /// This reclaims the space of overwritten, deleted and expired keys, except for versions that a snapshot or scan
    /// can still see. Compaction also runs automatically in the background.
    ///
    /// # Errors
    /// The error that stopped the flush or the compaction. No data is lost.
    pub async fn compact(&self) -> Result<()> {
        self.core().flush_all().await?;
        self.core().tree.compact_all().await
    }

    /// Waits until no flush or compaction is running or pending.
    ///
    /// # Errors
    /// The error that stopped a background task.
    pub async fn quiesce(&self) -> Result<()> {
        self.core().tree.quiesce().await
    }

    /// Syncs the WAL, so that every write acknowledged so far survives a power failure.
    ///
    /// # Errors
    /// `Unknown`, or the error that broke the WAL, if the writes could not be made durable.
    pub async fn sync(&self) -> Result<()> {
        self.core().sync_all().await
    }

    /// Returns which writes the store currently accepts: all, only deletes, or none.
    ///
    /// After a temporary failure such as a full disk, the store resumes accepting writes automatically.
    pub fn access(&self) -> Access {
        self.core().context.health.access()
    }

    /// Looks up `key` and reports which memtables, SSTables, filters and blocks were consulted.
    ///
    /// # Errors
    /// See [`Db::get`].
    pub async fn explain(&self, key: &[u8]) -> Result<Explanation> {
        Ok(self.explain_steps(key).await?.0)
    }

    /// Like [`Db::explain`], but also returns the time in nanoseconds at which each lookup step finished.
    #[doc(hidden)]
    pub async fn explain_steps(&self, key: &[u8]) -> Result<(Explanation, Vec<u64>)> {
        let core = self.core();
        let mut steps = TimedTrace::new(&core.context.runtime);
        let found = core
            .tree
            .check_readable()?
            .get_latest(key, &mut steps)
            .await?;
        let (mut explanation, after_ns) = steps.finish();
        let alive = found.filter(|&(_, deadline_ms)| self.is_alive(deadline_ms));
        explanation.found = alive.is_some();
        explanation.value_bytes = alive.map_or(0, |(value, _)| value.len());
        Ok((explanation, after_ns))
    }

    /// Syncs the WAL, records a clean shutdown and waits for the background tasks to stop.
    ///
    /// Later writes through any handle fail with `Closed`. Closing again does nothing. The storage stays locked until
    /// every handle, snapshot and scan has been dropped.
    ///
    /// # Errors
    /// Fails if the WAL cannot be synced or the manifest cannot be written. The store is closed regardless.
    pub async fn close(&self) -> Result<()> {
        self.core().close().await
    }

    /// Waits until backpressure allows a write of `bytes` bytes.
    ///
    /// Call this before [`Db::submit`]. The other write methods apply backpressure themselves.
    ///
    /// # Errors
    /// `Full`, `ReadOnly` or `Closed` if writes are stalled and the store cannot accept more.
    pub async fn admit(&self, bytes: usize) -> Result<()> {
        self.core().admit(bytes, SpaceEffect::Grows).await
    }

    /// Returns the total size of the memtables: data that is in the WAL but not yet in SSTables.
    pub fn unflushed_bytes(&self) -> usize {
        let view = self.core().tree.view();
        view.memtables().map(|memtable| memtable.bytes()).sum()
    }

    /// Returns the runtime that the store was opened with.
    #[inline]
    pub fn runtime(&self) -> &R {
        &self.core().context.runtime
    }

    /// Whether a value with this deadline has not expired yet.
    #[inline]
    fn is_alive(&self, deadline_ms: u64) -> bool {
        deadline_ms == 0 || deadline_ms > self.runtime().wall_ms()
    }
}
