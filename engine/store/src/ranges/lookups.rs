//! Synchronous, in-memory lookups for a running entry or command.
//!
//! A command never waits. It aborts on a cache miss: its writes are discarded, and its host [loads](RecordReader::resolve) the
//! key and runs it again from the start. A command is therefore a plain function, and the task that applies entries waits
//! for the disk only for keys that were not read ahead.

use bytes::Bytes;
use hashbrown::HashMap;

use super::{Counts, Machine, RangeCore, blind_writes};
use crate::abort::{Abort, CacheMiss};
use crate::db::Meta;
use crate::db::tree::KeyVersion;
use crate::record::hash_key;
use crate::{Result, Runtime, Storage};

/// A point-in-time view of a store's records, including expired ones. Callers must propagate every error.
pub trait Records {
    /// Returns the value and metadata of `key`.
    fn get(&self, key: &[u8]) -> Result<Option<(Bytes, Meta)>, Abort>;

    /// Returns only the metadata of `key`.
    fn meta(&self, key: &[u8]) -> Result<Option<Meta>, Abort> {
        Ok(self.get(key)?.map(|(_, meta)| meta))
    }

    /// Returns the value length and metadata of `key`.
    fn value_len(&self, key: &[u8]) -> Result<Option<(u64, Meta)>, Abort> {
        let found = self.get(key)?;
        Ok(found.map(|(value, meta)| (value.len() as u64, meta)))
    }

    /// Returns a range's exact key counts.
    fn counts(&self, range: u32) -> Result<Counts, Abort>;

    /// Whether the WAL is being replayed, so that writes may be [blind](Self::is_uncached).
    fn allows_blind_writes(&self) -> bool {
        false
    }

    /// Whether `key` has no entry in memory. A blind write assumes that such a key is absent, and is counted later.
    fn is_uncached(&self, _key: &[u8]) -> bool {
        false
    }

    /// Aborts with a single cache miss for all of `keys` that need a disk read. Does nothing once more than `max_bytes` are
    /// loaded, so that an oversized command is rejected before all its keys are in memory.
    fn prefetch(&self, keys: &mut dyn Iterator<Item = Bytes>, max_bytes: u64) -> Result<(), Abort> {
        let _ = (keys, max_bytes);
        Ok(())
    }

    /// Hints that the keys with these [hashes](hash_key) are about to be read. Affects only the CPU cache.
    fn prefetch_hashes(&self, _hashes: &mut dyn Iterator<Item = u64>) {}

    /// Aborts with a single cache miss for all of `keys` for which [`meta`](Self::meta) would miss.
    fn prefetch_metas(&self, keys: &mut dyn Iterator<Item = Bytes>) -> Result<(), Abort> {
        let is_miss = |key: &Bytes| matches!(self.meta(key), Err(Abort::CacheMiss(_)));
        abort_if_any(keys.filter(is_miss).collect(), false)
    }
}

/// A reader of the state at one sequence number, with the records that it has loaded from disk.
pub struct RecordReader<'a, S: Storage, R: Runtime, M: Machine> {
    core: &'a RangeCore<S, R, M>,
    seq: u64,
    loaded: HashMap<Bytes, Option<KeyVersion>, foldhash::fast::FixedState>,
    /// The total size of the loaded values.
    loaded_bytes: usize,
    /// Whether the records will soon be read again, and so are cached at their first read.
    is_reading_ahead: bool,
}

impl<'a, S: Storage, R: Runtime, M: Machine> RecordReader<'a, S, R, M> {
    /// The caller must have pinned `seq`, unless no newer version exists.
    pub(super) fn new(core: &'a RangeCore<S, R, M>, seq: u64) -> Self {
        Self {
            core,
            seq,
            loaded: HashMap::default(),
            loaded_bytes: 0,
            is_reading_ahead: false,
        }
    }

    /// Declares that the applier will soon read the same records. It would have to fetch them from disk again, one at a
    /// time, if the cache did not admit them.
    pub fn read_ahead(&mut self) {
        self.is_reading_ahead = true;
    }

    #[inline]
    fn before_search(&self, hash: u64) {
        if self.is_reading_ahead {
            self.core.tree.memory().expect_reuse(hash);
        }
    }

    /// Finds the visible version of `key`. On a cache miss, `with_value` selects whether a separated value is loaded too.
    #[inline]
    fn find(&self, hash: u64, key: &[u8], with_value: bool) -> Result<Option<KeyVersion>, Abort> {
        self.before_search(hash);
        let found = match self.loaded.get(key) {
            Some(loaded) => Some(loaded.clone()),
            None => self.core.tree.try_find(hash, key, self.seq)?,
        };
        if let Some(Some(_)) = found {
            self.core.layer.record_read(hash, key);
        }
        found.ok_or_else(|| cache_miss(key, with_value))
    }

    #[inline]
    pub(super) fn prefetch_bucket(&self, hash: u64) {
        self.core.tree.memory().prefetch_bucket(hash);
    }

    /// [`Records::get`] for a key with this hash.
    #[inline]
    pub(super) fn get_hashed(&self, hash: u64, key: &[u8]) -> Result<Option<(Bytes, Meta)>, Abort> {
        if self.loaded.is_empty()
            && let Some(record) = self.core.tree.get_resident(hash, key, self.seq)
        {
            self.core.layer.record_read(hash, key);
            return Ok(Some(record));
        }
        self.get_slow(hash, key)
    }

    #[inline(never)]
    fn get_slow(&self, hash: u64, key: &[u8]) -> Result<Option<(Bytes, Meta)>, Abort> {
        let Some(found) = self.find(hash, key, true)? else {
            return Ok(None);
        };
        let meta = found.meta;
        let value = self.core.tree.try_value(found);
        Ok(Some((value.ok_or_else(|| cache_miss(key, true))?, meta)))
    }

    /// [`Records::meta`] for a key with this hash.
    #[inline]
    pub(super) fn meta_hashed(&self, hash: u64, key: &[u8]) -> Result<Option<Meta>, Abort> {
        self.before_search(hash);
        let found = match self.loaded.get(key) {
            Some(loaded) => Some(loaded.as_ref().map(|version| version.meta)),
            None => self.core.tree.try_meta(hash, key, self.seq)?,
        };
        if let Some(Some(_)) = found {
            self.core.layer.record_read(hash, key);
        }
        found.ok_or_else(|| cache_miss(key, false))
    }

    /// Runs `work`, resolving each abort and retrying, until it completes.
    ///
    /// # Errors
    /// Storage errors.
    pub async fn run<T>(&mut self, mut work: impl FnMut(&Self) -> Result<T, Abort>) -> Result<T> {
        loop {
            let abort = match work(self) {
                Ok(value) => return Ok(value),
                Err(abort) => abort,
            };
            Box::pin(self.resolve(abort)).await?;
        }
    }

    /// Resolves the cause of an abort, so that the command can run again. The caller must not hold the apply lock, or it
    /// would deadlock.
    ///
    /// # Errors
    /// Storage errors.
    pub async fn resolve(&mut self, abort: Abort) -> Result<()> {
        match abort {
            Abort::CacheMiss(miss) => self.load(*miss).await,
            Abort::Uncounted => blind_writes::await_counts(self.core).await,
            Abort::OverQuota | Abort::Failed(_) => Err(abort.into_error()),
        }
    }

    /// Reads the keys of a cache miss from disk: always the first, and the others as far as memory allows.
    ///
    /// # Errors
    /// Storage errors.
    pub(super) async fn load(&mut self, miss: CacheMiss) -> Result<()> {
        // The lookup that missed has started the read, which may complete while other tasks run. That saves a hand-off to
        // an I/O thread.
        self.core.context.runtime.let_others_go().await;
        // Above the limit, each cache miss still loads an eighth more, so that the number of retries stays logarithmic.
        let max_bytes = (self.core.tree.max_command_bytes()).max(self.loaded_bytes / 8 * 9);
        let value_len = |found: &Option<KeyVersion>| {
            let value = found.as_ref().and_then(KeyVersion::inline);
            value.map_or(0, Bytes::len)
        };
        let before = self.loaded_bytes;
        for key in miss.keys {
            if self.loaded_bytes > max_bytes.max(before) {
                break;
            }
            self.loaded_bytes -= self.loaded.get(&key).map_or(0, value_len);
            self.before_search(hash_key(&key));
            let found = loop {
                let found = match self.loaded.remove(&key) {
                    Some(found) => found,
                    None => self.core.tree.find(&key, self.seq, &mut ()).await?,
                };
                match found {
                    Some(found) if miss.with_value => {
                        // A large value may have moved since its reference was read.
                        if let Some(with_value) = self.core.tree.with_inline_value(found).await? {
                            break Some(with_value);
                        }
                    }
                    found => break found,
                }
            };
            self.loaded_bytes += value_len(&found);
            self.loaded.insert(key, found);
        }
        Ok(())
    }
}

impl<S: Storage, R: Runtime, M: Machine> Records for RecordReader<'_, S, R, M> {
    fn get(&self, key: &[u8]) -> Result<Option<(Bytes, Meta)>, Abort> {
        self.get_hashed(hash_key(key), key)
    }

    fn meta(&self, key: &[u8]) -> Result<Option<Meta>, Abort> {
        self.meta_hashed(hash_key(key), key)
    }

    fn value_len(&self, key: &[u8]) -> Result<Option<(u64, Meta)>, Abort> {
        let found = self.find(hash_key(key), key, false)?;
        Ok(found.map(|found| (found.value_len(), found.meta)))
    }

    fn counts(&self, range: u32) -> Result<Counts, Abort> {
        match self.core.layer.blind_writes.is_active() {
            true => Err(Abort::Uncounted),
            false => Ok(self.core.layer.table.lock().counts(range)),
        }
    }

    fn allows_blind_writes(&self) -> bool {
        let core = self.core;
        core.wal.is_replaying()
            && core.layer.blind_writes.is_active()
            && !core.tree.has_unflushed_range_deletes()
    }

    fn is_uncached(&self, key: &[u8]) -> bool {
        self.core.tree.is_cold(hash_key(key), key, self.seq)
    }

    fn prefetch_hashes(&self, hashes: &mut dyn Iterator<Item = u64>) {
        self.core.tree.memory().prefetch(hashes);
    }

    fn prefetch(&self, keys: &mut dyn Iterator<Item = Bytes>, max_bytes: u64) -> Result<(), Abort> {
        // Skip the check until the first cache miss: if all keys are in memory, it would only look each one up twice.
        if self.loaded.is_empty() || self.loaded_bytes as u64 > max_bytes {
            return Ok(());
        }
        let is_miss = |key: &Bytes| matches!(self.get(key), Err(Abort::CacheMiss(_)));
        abort_if_any(keys.filter(is_miss).collect(), true)
    }
}

fn cache_miss(key: &[u8], with_value: bool) -> Abort {
    let keys = vec![Bytes::copy_from_slice(key)];
    Abort::CacheMiss(Box::new(CacheMiss { keys, with_value }))
}

/// Aborts with one cache miss for all of `keys`, unless there are none.
fn abort_if_any(keys: Vec<Bytes>, with_value: bool) -> Result<(), Abort> {
    match keys.is_empty() {
        true => Ok(()),
        false => Err(Abort::CacheMiss(Box::new(CacheMiss { keys, with_value }))),
    }
}
