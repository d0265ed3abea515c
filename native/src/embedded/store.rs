//! The blocking API of an embedded store.

use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use trilith::{Batch, Db, Explanation, Options, Range, Result, Stats};
use trilith_store::db::{BatchesOnly, VerifyReport};

use crate::embedded::blocking;
use crate::{FileStorage, NativeRuntime, block_on};

/// A [`Db`] backed by a directory. Its methods are async and work with any executor.
pub type FileDb = Db<FileStorage, NativeRuntime>;

/// Opens the store in the directory `path` with the default [`Options`], creating it if necessary.
///
/// # Errors
/// `Locked` if the store is already open in this or another process. See [`Db::open`] for the other errors.
///
/// # Examples
///
/// ```
/// # fn main() -> trilith::Result<()> {
/// # let dir = tempfile::tempdir().unwrap();
/// # let path = dir.path().join("data");
/// let store = trilith_server::open(&path)?;
/// store.put(b"user:1", b"Alex")?;
/// assert_eq!(store.get(b"user:1")?.unwrap(), b"Alex"[..]);
/// store.close()
/// # }
/// ```
pub fn open(path: impl AsRef<Path>) -> Result<Store> {
    open_with(path, Options::default())
}

/// Opens the store in the directory `path` with the given options, creating it if necessary.
///
/// # Errors
/// See [`open`].
///
/// # Examples
///
/// ```
/// # fn main() -> trilith::Result<()> {
/// # let dir = tempfile::tempdir().unwrap();
/// use trilith::{Options, Sync};
/// let options = Options { sync: Sync::Always, memory_bytes: 64 << 20, ..Options::default() };
/// let store = trilith_server::open_with(dir.path().join("data"), options)?;
/// # store.close()
/// # }
/// ```
pub fn open_with(path: impl AsRef<Path>, options: Options) -> Result<Store> {
    let storage = FileStorage::new(path.as_ref());
    let db = block_on(Db::open(storage, NativeRuntime::new(), options))?;
    Ok(Store { db })
}

/// An ordered key-value store in a directory, created by [`open`] or [`open_with`].
///
/// Handles are cheap to clone and can be shared between threads. Methods block the calling thread; in async code, use
/// [`Store::db`] instead.
///
/// Call [`Store::close`] when you are done: dropping a store does not sync its write-ahead log (WAL). The directory
/// stays locked until every handle, [`Snapshot`] and [`Scan`] has been dropped.
#[derive(Clone)]
pub struct Store {
    db: FileDb,
}

impl Store {
    /// Returns the async API of this store, which also has some less common methods.
    pub fn db(&self) -> &FileDb {
        &self.db
    }

    /// Sets `key` to `value`, replacing any previous value and TTL.
    ///
    /// When this returns, the write is as durable as [`Options::sync`] specifies.
    ///
    /// # Errors
    /// See [`Db::put`].
    pub fn put(&self, key: &[u8], value: &[u8]) -> Result<()> {
        block_on(self.db.put(key, value))
    }

    /// Sets `key` to `value` with a time to live, rounded down to whole milliseconds with a minimum of one.
    ///
    /// # Errors
    /// See [`Db::put`].
    pub fn put_for(&self, key: &[u8], value: &[u8], ttl: Duration) -> Result<()> {
        block_on(self.db.put_for(key, value, ttl))
    }

    /// Returns the value of `key`, or `None` if the key does not exist or has expired.
    ///
    /// # Errors
    /// See [`Db::get`].
    #[inline]
    pub fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let mut value = Vec::new();
        if self.get_into(key, &mut value)? {
            return Ok(Some(value.into()));
        }
        Ok(None)
    }

    /// Appends the value of `key` to `out`. Returns `false` if the key does not exist.
    ///
    /// Reusing `out` avoids the allocation that [`Store::get`] makes.
    ///
    /// # Errors
    /// See [`Db::get`].
    ///
    /// # Examples
    ///
    /// ```
    /// # fn main() -> trilith::Result<()> {
    /// # let dir = tempfile::tempdir().unwrap();
    /// # let store = trilith_server::open(dir.path().join("data"))?;
    /// store.put(b"k", b"v")?;
    /// let mut value = Vec::new();
    /// assert!(store.get_into(b"k", &mut value)?);
    /// assert_eq!(value, b"v");
    /// # store.close()
    /// # }
    /// ```
    #[inline]
    pub fn get_into(&self, key: &[u8], out: &mut Vec<u8>) -> Result<bool> {
        let immediate = {
            // Let disk reads run on the calling thread.
            let _allowed = blocking::allow();
            self.db.try_get(key, out)?
        };
        if let Some(found) = immediate {
            return Ok(found);
        }
        let found = block_on(self.db.get(key))?;
        if let Some(value) = &found {
            out.extend_from_slice(value);
        }
        Ok(found.is_some())
    }

    /// Returns the values of `keys`, in the same order.
    ///
    /// This is faster than calling [`Store::get`] in a loop. The reads are not atomic; use a [`Store::snapshot`] for a
    /// consistent view.
    ///
    /// # Errors
    /// See [`Db::get`].
    pub fn get_many<K: AsRef<[u8]>>(&self, keys: &[K]) -> Result<Vec<Option<Bytes>>> {
        block_on(self.db.get_many(keys))
    }

    /// Deletes `key`. Deleting a key that does not exist is not an error.
    ///
    /// # Errors
    /// See [`Db::put`].
    pub fn delete(&self, key: &[u8]) -> Result<()> {
        block_on(self.db.delete(key))
    }

    /// Deletes all keys from `start` (inclusive) to `end` (exclusive), or to the end of the keyspace if `end` is
    /// `None`.
    ///
    /// # Errors
    /// See [`Db::put`].
    pub fn delete_range(&self, start: &[u8], end: Option<&[u8]>) -> Result<()> {
        block_on(self.db.delete_range(start, end))
    }

    /// Applies `batch` atomically.
    ///
    /// # Errors
    /// See [`Db::write`].
    ///
    /// # Examples
    ///
    /// ```
    /// # fn main() -> trilith::Result<()> {
    /// # let dir = tempfile::tempdir().unwrap();
    /// # let store = trilith_server::open(dir.path().join("data"))?;
    /// let mut batch = trilith::Batch::new();
    /// batch.put(b"from", b"90").put(b"to", b"110");
    /// store.write(batch)?;
    /// # store.close()
    /// # }
    /// ```
    pub fn write(&self, batch: Batch) -> Result<()> {
        block_on(self.db.write(batch))
    }

    /// Atomically sets `key` to `value` if its current value equals `expected`. Returns `true` if it did.
    ///
    /// - An `expected` of `None` requires that the key does not exist or has expired.
    /// - A `value` of `None` deletes the key.
    /// - `deadline_ms` is the new value's expiry time in milliseconds since the Unix epoch, or 0 for no TTL.
    ///
    /// # Errors
    /// See [`Db::put`].
    pub fn compare_and_set(
        &self,
        key: &[u8],
        expected: Option<&[u8]>,
        value: Option<&[u8]>,
        deadline_ms: u64,
    ) -> Result<bool> {
        block_on(self.db.compare_and_set(key, expected, value, deadline_ms))
    }

    /// Returns an iterator over `range`. It does not see later writes.
    ///
    /// # Errors
    /// See [`Db::scan`].
    ///
    /// # Examples
    ///
    /// ```
    /// # fn main() -> trilith::Result<()> {
    /// # let dir = tempfile::tempdir().unwrap();
    /// # let store = trilith_server::open(dir.path().join("data"))?;
    /// use trilith::Range;
    /// store.put(b"user:1", b"Alex")?;
    /// store.put(b"user:2", b"Kim")?;
    /// for pair in store.scan(Range::prefix(b"user:").reversed())? {
    ///     let (key, value) = pair?;
    ///     println!("{key:?} {value:?}");
    /// }
    /// # store.close()
    /// # }
    /// ```
    pub fn scan(&self, range: Range) -> Result<Scan> {
        self.db.scan(range).map(|scan| Scan { scan })
    }

    /// Returns a read-only view of the store at this point in time.
    ///
    /// # Examples
    ///
    /// ```
    /// # fn main() -> trilith::Result<()> {
    /// # let dir = tempfile::tempdir().unwrap();
    /// # let store = trilith_server::open(dir.path().join("data"))?;
    /// store.put(b"k", b"old")?;
    /// let before = store.snapshot();
    /// store.put(b"k", b"new")?;
    /// assert_eq!(before.get(b"k")?.unwrap(), b"old"[..]);
    /// # drop(before);
    /// # store.close()
    /// # }
    /// ```
    pub fn snapshot(&self) -> Snapshot {
        Snapshot {
            snapshot: self.db.snapshot(),
        }
    }

    /// Flushes all memtables to SSTables. This is not needed for durability; see [`Store::sync`].
    ///
    /// # Errors
    /// See [`Db::flush`].
    pub fn flush(&self) -> Result<()> {
        block_on(self.db.flush())
    }

    /// Compacts all data into the last level, reclaiming the space of overwritten, deleted and expired keys.
    ///
    /// # Errors
    /// See [`Db::compact`].
    pub fn compact(&self) -> Result<()> {
        block_on(self.db.compact())
    }

    /// Waits until no flush or compaction is running or pending.
    ///
    /// # Errors
    /// See [`Db::quiesce`].
    pub fn quiesce(&self) -> Result<()> {
        block_on(self.db.quiesce())
    }

    /// Syncs the WAL, so that every write acknowledged so far survives a power failure.
    ///
    /// # Errors
    /// See [`Db::sync`].
    pub fn sync(&self) -> Result<()> {
        block_on(self.db.sync())
    }

    /// Creates a consistent copy of the store in the directory `to`, without blocking writes.
    ///
    /// `to` must be empty or not exist. SSTables are hard-linked if possible, and copied otherwise.
    ///
    /// # Errors
    /// See [`Db::checkpoint`].
    pub fn checkpoint(&self, to: impl Into<PathBuf>) -> Result<()> {
        block_on(self.db.checkpoint(to.into()))
    }

    /// Reads all stored data and verifies its checksums and structure.
    ///
    /// Corruption is listed in the result's `problems`; `is_sound` returns `true` if there are none.
    ///
    /// # Errors
    /// See [`Db::verify`].
    pub fn verify(&self) -> Result<VerifyReport> {
        block_on(self.db.verify())
    }

    /// Returns the store's current statistics.
    pub fn stats(&self) -> Stats {
        self.db.stats()
    }

    /// Looks up `key` and reports which memtables, SSTables, filters and blocks were consulted.
    ///
    /// # Errors
    /// See [`Db::get`].
    ///
    /// # Examples
    ///
    /// ```
    /// # fn main() -> trilith::Result<()> {
    /// # let dir = tempfile::tempdir().unwrap();
    /// # let store = trilith_server::open(dir.path().join("data"))?;
    /// store.put(b"k", b"v")?;
    /// println!("{}", store.explain(b"k")?);
    /// # store.close()
    /// # }
    /// ```
    pub fn explain(&self, key: &[u8]) -> Result<Explanation> {
        block_on(self.db.explain(key))
    }

    /// Syncs the WAL and stops the background tasks. Later writes through any handle fail with `Closed`.
    ///
    /// To reopen the directory, first drop every handle, snapshot and scan.
    ///
    /// # Errors
    /// See [`Db::close`].
    pub fn close(&self) -> Result<()> {
        block_on(self.db.close())
    }
}

/// An iterator over a range of keys, created by [`Store::scan`] or [`Snapshot::scan`].
///
/// The iterator copies each key and value; [`Scan::next_pair`] borrows them instead. A scan pins memtables and
/// SSTables, so drop it when you are done: scans that are left idle can make writes fail with `Full`.
pub struct Scan {
    scan: trilith::Scan<FileStorage, NativeRuntime, BatchesOnly>,
}

impl Scan {
    /// Returns the next key and value without copying them, or `None` at the end of the range.
    ///
    /// # Errors
    /// See [`Db::get`].
    pub fn next_pair(&mut self) -> Result<Option<(&[u8], &[u8])>> {
        block_on(self.scan.next())
    }
}

impl Iterator for Scan {
    type Item = Result<(Bytes, Bytes)>;

    fn next(&mut self) -> Option<Self::Item> {
        let copy = |(key, value)| (Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
        self.next_pair().map(|pair| pair.map(copy)).transpose()
    }
}

/// A read-only, point-in-time view of a store, created by [`Store::snapshot`].
///
/// Keys that expire after the snapshot was taken remain visible in it. Compaction cannot reclaim the versions that a
/// snapshot sees until it is dropped.
#[derive(Clone)]
pub struct Snapshot {
    snapshot: trilith::Snapshot<FileStorage, NativeRuntime, BatchesOnly>,
}

impl Snapshot {
    /// Returns the value that `key` had when the snapshot was taken.
    ///
    /// # Errors
    /// See [`Db::get`].
    pub fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        block_on(self.snapshot.get(key))
    }

    /// Returns an iterator over `range` in this snapshot.
    ///
    /// # Errors
    /// See [`Db::scan`].
    pub fn scan(&self, range: Range) -> Result<Scan> {
        self.snapshot.scan(range).map(|scan| Scan { scan })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::{hint, thread};

    use super::*;

    #[test]
    fn a_closed_store_can_be_reopened_immediately() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("data");
        let is_done = AtomicBool::new(false);
        thread::scope(|scope| {
            // Load the CPUs, so that the store's threads are preempted at arbitrary points.
            for _ in 0..3 {
                scope.spawn(|| {
                    while !is_done.load(Ordering::Relaxed) {
                        hint::spin_loop();
                    }
                });
            }
            let reopened = (0..15).try_for_each(|_| open(&path)?.close());
            is_done.store(true, Ordering::Relaxed);
            reopened.unwrap();
        });
    }
}
