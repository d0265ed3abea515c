//! The public interface of one store.
//!
//! A [`Db`] is layer 1 over layer 2 over the log, in one keyspace ordered by bytes. Handles are cheap to
//! clone and may be used from as many threads and tasks as there are.

mod anatomy;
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
mod open;
mod repair;
mod reserve;
mod resize;
mod stats;
pub(crate) mod tree;
mod verify;
pub(crate) mod wal;
pub mod warm;
mod write;
mod writes;

use std::sync::Arc;

use bytes::Bytes;

pub use crate::lsm::trace::{BlockKind, BlockSource};
pub use anatomy::{Anatomy, MemtableAnatomy, TableAnatomy};
pub use apply::Applying;
pub use batch::Batch;
pub use context::{Access, Context, MIN_FREE_BYTES, Options, Sync, closing};
pub use embedded::{Embedded, Embedded as BatchesOnly};
pub use layer::Layer;
pub use stats::{LevelStats, Stats};
pub use tree::{
    Explanation, MIN_COMMAND_BYTES, Meta, NEEDS_NO_LOOK_BYTES, Needs, Pin, Range, Scan, ScopedPin,
    Snapshot, Step,
};
pub use verify::Verified;
pub use wal::{Content, Entry, Replies, Ticket};
pub use warm::WarmStats;

pub(crate) use self::applier::Applier;
use self::context::Effect;
pub(crate) use self::core::Core;
pub(crate) use self::layer::ReplayEnd;
pub(crate) use self::open::Opening;
use self::tree::Timed;
pub(crate) use self::write::as_rejection;
use crate::record::hash_key;
use crate::{Result, Runtime, Storage};

/// A store. See the [module](self).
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

/// When the last handle is dropped, the background tasks are asked to end.
struct Handle<S: Storage, R: Runtime, L: Layer<S, R>>(Arc<Core<S, R, L>>);

impl<S: Storage, R: Runtime, L: Layer<S, R>> Drop for Handle<S, R, L> {
    fn drop(&mut self) {
        self.0.request_stop();
    }
}

impl<S: Storage, R: Runtime> Db<S, R> {
    /// Opens the store that is in `storage`, or makes one there. Replays what the log holds beyond the
    /// tables.
    ///
    /// # Errors
    /// `Locked` if the store is open elsewhere, `Corrupt` or `Missing` if what is there is not what was written,
    /// `Newer` if a later version wrote it. Nothing is changed in these cases.
    pub async fn open(storage: S, runtime: R, options: Options) -> Result<Self> {
        let opening = Opening::begin(storage, runtime, Embedded, options).await?;
        opening.apply_log().await?;
        opening.finish().await
    }
}

impl<S: Storage, R: Runtime, L: Layer<S, R>> Db<S, R, L> {
    pub(crate) fn core(&self) -> &Arc<Core<S, R, L>> {
        &self.handle.0
    }

    /// The value of `key`, or `None`.
    ///
    /// # Errors
    /// Those of storage: `Failed`, `Corrupt`, `Lost`.
    #[inline]
    pub async fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let mut value = Vec::new();
        if let Some(found) = self.get_now(key, &mut value)? {
            return Ok(found.then(|| value.into()));
        }
        let core = self.core();
        let found = core.tree.get_latest(key, &mut ()).await?;
        Ok(found
            .filter(|&(_, deadline_ms)| self.is_alive(deadline_ms))
            .map(|(value, _)| value))
    }

    /// The value of `key` and when it expires (milliseconds since the Unix epoch; 0 for never), or `None`.
    ///
    /// # Errors
    /// As [`Db::get`].
    pub async fn get_with_deadline(&self, key: &[u8]) -> Result<Option<(Bytes, u64)>> {
        let core = self.core();
        let found = core.tree.get_latest(key, &mut ()).await?;
        Ok(found.filter(|&(_, deadline_ms)| self.is_alive(deadline_ms)))
    }

    /// When `key` expires (milliseconds since the Unix epoch; 0 for never), or `None` if it is not there.
    /// Does not fetch a large value.
    ///
    /// # Errors
    /// As [`Db::get`].
    pub async fn deadline(&self, key: &[u8]) -> Result<Option<u64>> {
        let core = self.core();
        let found = core.tree.find_latest(key, &mut ()).await?;
        Ok(found
            .map(|found| found.deadline_ms)
            .filter(|&deadline_ms| self.is_alive(deadline_ms)))
    }

    /// Whether the tables are larger than the memory that caches their blocks, so that a read of them may
    /// have to wait for the disk.
    pub fn outgrows_cache(&self) -> bool {
        let core = self.core();
        core.tree.view().levels.total_bytes() > core.tree.cache().capacity()
    }

    /// Answers as far as that takes no waiting: `Some(true)` with the value appended to `out`, `Some(false)` if the key
    /// is not there, `None` if [`Db::get`] must be awaited. Takes about as long as two cache misses if the hash table
    /// knows the key, and otherwise asks the tables as far as their blocks are cached.
    ///
    /// # Errors
    /// As [`Db::get`].
    #[inline]
    pub fn get_now(&self, key: &[u8], out: &mut Vec<u8>) -> Result<Option<bool>> {
        let core = self.core();
        core.tree
            .get_now(key, out, |meta| Some(self.is_alive(meta.deadline_ms)))
    }

    /// The values of several keys, each as [`Db::get`] would answer. Faster than one after the other, as
    /// their cache misses overlap. They are not of one moment: for that, take a [`Db::snapshot`].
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
    ///
    /// # Errors
    /// As [`Db::get`].
    pub async fn get_many<K: AsRef<[u8]>>(&self, keys: &[K]) -> Result<Vec<Option<Bytes>>> {
        let core = self.core();
        let mut values = vec![None; keys.len()];
        let mut known = vec![false; keys.len()];
        {
            let keys = keys.iter().map(AsRef::as_ref);
            let hashed: Vec<_> = keys.map(|key| (hash_key(key), key)).collect();
            core.tree.known_of_batch(&hashed, |i, found| {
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

    /// Scans the keys of `range` as they are now.
    ///
    /// # Errors
    /// Those of storage.
    pub fn scan(&self, range: Range) -> Result<Scan<S, R, L>> {
        Scan::new(Pin::new(&self.core().tree), range)
    }

    /// The store as it is now, to be read from later.
    pub fn snapshot(&self) -> Snapshot<S, R, L> {
        Snapshot::new(&self.core().tree)
    }

    /// Writes everything that is in memory to tables, and waits for it.
    ///
    /// # Errors
    /// What keeps the flush from succeeding; nothing is lost.
    pub async fn flush(&self) -> Result<()> {
        self.core().flush_all().await
    }

    /// Merges everything that is in tables into the last level, dropping what is dead, and waits for it.
    ///
    /// # Errors
    /// What keeps a compaction from succeeding; nothing is lost.
    pub async fn compact(&self) -> Result<()> {
        self.core().flush_all().await?;
        self.core().tree.compact_all().await
    }

    /// Waits until no flush and no compaction is under way or due.
    ///
    /// # Errors
    /// What keeps background work from going on.
    pub async fn quiesce(&self) -> Result<()> {
        self.core().tree.quiesce().await
    }

    /// Syncs the log: everything acknowledged so far then survives a power loss.
    ///
    /// # Errors
    /// `Unknown` if the sync failed.
    pub async fn sync(&self) -> Result<()> {
        self.core().sync_all().await
    }

    /// What the store takes at present. It comes back to all writes by itself where that is possible.
    pub fn access(&self) -> Access {
        self.core().context.health.access()
    }

    /// Reads `key` and returns the path that the read took.
    ///
    /// # Errors
    /// As [`Db::get`].
    pub async fn explain(&self, key: &[u8]) -> Result<Explanation> {
        Ok(self.explain_steps(key).await?.0)
    }

    /// As [`Db::explain`], with the time in nanoseconds at which each step was done.
    #[doc(hidden)]
    pub async fn explain_steps(&self, key: &[u8]) -> Result<(Explanation, Vec<u64>)> {
        let core = self.core();
        let mut steps = Timed::new(&core.context.runtime);
        let found = core.tree.get_latest(key, &mut steps).await?;
        let (mut explanation, after_ns) = steps.finish();
        let alive = found.filter(|&(_, deadline_ms)| self.is_alive(deadline_ms));
        explanation.found = alive.is_some();
        explanation.value_bytes = alive.map_or(0, |(value, _)| value.len());
        Ok((explanation, after_ns))
    }

    /// Ends the store cleanly: syncs the log, records that the end was clean, ends the background work. Other handles
    /// get `Closed` from now on.
    ///
    /// # Errors
    /// If the last sync fails. The store is closed all the same.
    pub async fn close(&self) -> Result<()> {
        self.core().close().await
    }

    /// Waits, if it must, until writers are let in: call it before [`Db::submit`].
    ///
    /// # Errors
    /// `Full`, `ReadOnly` and `Closed` if no write is taken at present.
    pub async fn admit(&self, bytes: usize) -> Result<()> {
        self.core().admit(bytes, Effect::Grows).await
    }

    /// Bytes of what was written that are in memory and in the log, and not yet in tables.
    pub fn unflushed_bytes(&self) -> usize {
        let view = self.core().tree.view();
        view.memtables().map(|memtable| memtable.bytes()).sum()
    }

    /// The host.
    #[inline]
    pub fn runtime(&self) -> &R {
        &self.core().context.runtime
    }

    /// Whether what expires at `deadline_ms` is still there.
    #[inline]
    fn is_alive(&self, deadline_ms: u64) -> bool {
        deadline_ms == 0 || deadline_ms > self.runtime().wall_ms()
    }
}
