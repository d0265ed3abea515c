//! The look-ups of an entry or a command that runs: answered at once, from memory.
//!
//! What runs never waits. A key that only the disk has halts it: its host [loads](Lookups::resolve) the key and runs it
//! again from the start, and what it had written is dropped. So a command is a plain function, and the task that
//! applies entries waits for the disk only where a key was not read ahead.

use bytes::Bytes;
use hashbrown::HashMap;

use super::{Counts, Machine, RangeCore, blind};
use crate::db::Meta;
use crate::db::tree::Found;
use crate::halt::{Cold, Halt};
use crate::record::hash_key;
use crate::{Result, Runtime, Storage};

/// The records of a store at one moment, expired ones included. Every error is to be handed on.
pub trait Records {
    /// The value of `key`.
    fn get(&self, key: &[u8]) -> Result<Option<(Bytes, Meta)>, Halt>;

    /// What is stored of `key` besides its value.
    fn meta(&self, key: &[u8]) -> Result<Option<Meta>, Halt> {
        Ok(self.get(key)?.map(|(_, meta)| meta))
    }

    /// The length of the value of `key`.
    fn value_len(&self, key: &[u8]) -> Result<Option<(u64, Meta)>, Halt> {
        Ok(self
            .get(key)?
            .map(|(value, meta)| (value.len() as u64, meta)))
    }

    /// The exact counts of a range.
    fn counts(&self, range: u32) -> Result<Counts, Halt>;

    /// Whether the log is being replayed, so that writes may be [blind](Self::is_unseen).
    fn allows_blind_writes(&self) -> bool {
        false
    }

    /// Whether memory does not know `key`. A blind write assumes that it is absent, and is counted later.
    fn is_unseen(&self, key: &[u8]) -> bool {
        let _ = key;
        false
    }

    /// Halts for all of these keys at once, if the disk has to be asked for them. Does nothing once more than
    /// `max_bytes` are loaded, so that a command that is too large is refused before all that it names is in memory.
    fn prefetch(&self, keys: &mut dyn Iterator<Item = Bytes>, max_bytes: u64) -> Result<(), Halt> {
        let _ = (keys, max_bytes);
        Ok(())
    }

    /// Hints that the keys with these [hashes](hash_key) are about to be read. Only the processor's cache is affected.
    fn prefetch_hashes(&self, hashes: &[u64]) {
        let _ = hashes;
    }

    /// Halts at once for all of these keys whose [`meta`](Self::meta) would.
    fn prefetch_metas(&self, keys: &mut dyn Iterator<Item = Bytes>) -> Result<(), Halt> {
        let keys: Vec<Bytes> = keys
            .filter(|key| matches!(self.meta(key), Err(Halt::Cold(_))))
            .collect();
        match keys.is_empty() {
            true => Ok(()),
            false => Err(Halt::Cold(Box::new(Cold {
                keys,
                with_value: false,
            }))),
        }
    }
}

/// The state at one sequence number, and what was loaded of it.
pub struct Lookups<'a, S: Storage, R: Runtime, M: Machine> {
    core: &'a RangeCore<S, R, M>,
    seq: u64,
    loaded: HashMap<Bytes, Option<Found>, foldhash::fast::FixedState>,
    /// The length of the loaded values.
    loaded_bytes: usize,
}

impl<'a, S: Storage, R: Runtime, M: Machine> Lookups<'a, S, R, M> {
    /// The caller holds the sequence number, or nothing newer is there.
    pub(super) fn new(core: &'a RangeCore<S, R, M>, seq: u64) -> Self {
        Self {
            core,
            seq,
            loaded: HashMap::default(),
            loaded_bytes: 0,
        }
    }

    /// The version of `key`. If it has to be loaded, `with_value` says whether a separated value is loaded too.
    #[inline]
    fn find(&self, hash: u64, key: &[u8], with_value: bool) -> Result<Option<Found>, Halt> {
        let found = match self.loaded.get(key) {
            Some(loaded) => Some(loaded.clone()),
            None => self.core.tree.find_now(hash, key, self.seq)?,
        };
        if let Some(Some(_)) = found {
            self.core.layer.record_read(hash, key);
        }
        found.ok_or_else(|| cold(key, with_value))
    }

    #[inline]
    pub(super) fn prefetch_bucket(&self, hash: u64) {
        self.core.tree.memory().prefetch_bucket(hash);
    }

    /// [`Records::get`] for a key with this hash.
    #[inline]
    pub(super) fn get_hashed(&self, hash: u64, key: &[u8]) -> Result<Option<(Bytes, Meta)>, Halt> {
        if self.loaded.is_empty()
            && let Some(record) = self.core.tree.get_resident(hash, key, self.seq)
        {
            self.core.layer.record_read(hash, key);
            return Ok(Some(record));
        }
        self.get_anywhere(hash, key)
    }

    #[inline(never)]
    fn get_anywhere(&self, hash: u64, key: &[u8]) -> Result<Option<(Bytes, Meta)>, Halt> {
        let Some(found) = self.find(hash, key, true)? else {
            return Ok(None);
        };
        let meta = found.meta();
        let value = self.core.tree.value_now(found);
        Ok(Some((value.ok_or_else(|| cold(key, true))?, meta)))
    }

    /// [`Records::meta`] for a key with this hash.
    #[inline]
    pub(super) fn meta_hashed(&self, hash: u64, key: &[u8]) -> Result<Option<Meta>, Halt> {
        let found = match self.loaded.get(key) {
            Some(loaded) => Some(loaded.as_ref().map(Found::meta)),
            None => self.core.tree.meta_now(hash, key, self.seq)?,
        };
        if let Some(Some(_)) = found {
            self.core.layer.record_read(hash, key);
        }
        found.ok_or_else(|| cold(key, false))
    }

    /// Runs `work` again and again until it no longer halts.
    ///
    /// # Errors
    /// Those of storage.
    pub async fn run<T>(&mut self, mut work: impl FnMut(&Self) -> Result<T, Halt>) -> Result<T> {
        loop {
            let halt = match work(self) {
                Ok(done) => return Ok(done),
                Err(halt) => halt,
            };
            Box::pin(self.resolve(halt)).await?;
        }
    }

    /// Removes the reason of a halt, so that what was halted can run again. Not for the holder of the right to apply,
    /// which would wait for itself.
    ///
    /// # Errors
    /// Those of storage.
    pub async fn resolve(&mut self, halt: Halt) -> Result<()> {
        match halt {
            Halt::Cold(cold) => self.load(*cold).await,
            Halt::Uncounted => blind::await_counts(self.core).await,
            Halt::OverQuota | Halt::Failed(_) => Err(halt.into_error()),
        }
    }

    /// Reads keys from the disk: the first one that is missing, and the others as far as memory allows.
    ///
    /// # Errors
    /// Those of storage.
    pub(super) async fn load(&mut self, cold: Cold) -> Result<()> {
        // Beyond the limit each halt still loads an eighth more, so that their number stays logarithmic.
        let max_bytes = (self.core.tree.command_bytes_max()).max(self.loaded_bytes / 8 * 9);
        let value_len = |found: &Option<Found>| {
            let value = found.as_ref().and_then(Found::inline);
            value.map_or(0, Bytes::len)
        };
        let before = self.loaded_bytes;
        for key in cold.keys {
            if self.loaded_bytes > max_bytes.max(before) {
                break;
            }
            self.loaded_bytes -= self.loaded.get(&key).map_or(0, value_len);
            let found = loop {
                let known = self.loaded.remove(&key);
                let found = match known {
                    Some(found) => found,
                    None => self.core.tree.find(&key, self.seq, &mut ()).await?,
                };
                match found {
                    Some(found) if cold.with_value => {
                        // A large value may have moved since its reference was read.
                        if let Some(whole) = self.core.tree.whole(found).await? {
                            break Some(whole);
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

impl<S: Storage, R: Runtime, M: Machine> Records for Lookups<'_, S, R, M> {
    fn get(&self, key: &[u8]) -> Result<Option<(Bytes, Meta)>, Halt> {
        self.get_hashed(hash_key(key), key)
    }

    fn meta(&self, key: &[u8]) -> Result<Option<Meta>, Halt> {
        self.meta_hashed(hash_key(key), key)
    }

    fn value_len(&self, key: &[u8]) -> Result<Option<(u64, Meta)>, Halt> {
        let found = self.find(hash_key(key), key, false)?;
        Ok(found.map(|found| (found.value_len(), found.meta())))
    }

    fn counts(&self, range: u32) -> Result<Counts, Halt> {
        match self.core.layer.blind_writes.are_open() {
            true => Err(Halt::Uncounted),
            false => Ok(self.core.layer.table.lock().counts(range)),
        }
    }

    fn allows_blind_writes(&self) -> bool {
        let core = self.core;
        core.wal.is_replaying()
            && core.layer.blind_writes.are_open()
            && !core.tree.has_unflushed_range_deletes()
    }

    fn is_unseen(&self, key: &[u8]) -> bool {
        self.core.tree.is_cold(hash_key(key), key, self.seq)
    }

    fn prefetch_hashes(&self, hashes: &[u64]) {
        self.core.tree.memory().prefetch(hashes);
    }

    fn prefetch(&self, keys: &mut dyn Iterator<Item = Bytes>, max_bytes: u64) -> Result<(), Halt> {
        // Before the first halt everything may be in memory, and would be looked up twice.
        if self.loaded.is_empty() || self.loaded_bytes as u64 > max_bytes {
            return Ok(());
        }
        let is_cold = |key: &Bytes| matches!(self.get(key), Err(Halt::Cold(_)));
        let keys: Vec<Bytes> = keys.filter(is_cold).collect();
        match keys.is_empty() {
            true => Ok(()),
            false => Err(Halt::Cold(Box::new(Cold {
                keys,
                with_value: true,
            }))),
        }
    }
}

fn cold(key: &[u8], with_value: bool) -> Halt {
    Halt::Cold(Box::new(Cold {
        keys: vec![Bytes::copy_from_slice(key)],
        with_value,
    }))
}
