//! Non-blocking reads, which are served from memory and cached blocks or else return `None`.

use std::sync::atomic::Ordering::Acquire;

use bytes::Bytes;

use super::{KeyVersion, MemoryLookup, Search, ValueLocation, VisibleProbe, large_in_memtable};
use crate::db::tree::writer::IN_MEMTABLE;
use crate::db::tree::{Meta, Tree};
use crate::lsm::values::ValueRef;
use crate::record::{Kind, hash_key};
use crate::{Result, Runtime, Storage};

impl<S: Storage, R: Runtime> Tree<S, R> {
    /// Looks up `key` without waiting, like [`Db::try_get`](crate::Db::try_get). `is_alive` checks the key's metadata, or
    /// returns `None` to defer to a caller that can wait.
    #[inline]
    pub(crate) fn try_get(
        &self,
        key: &[u8],
        out: &mut Vec<u8>,
        is_alive: impl Fn(Meta) -> Option<bool>,
    ) -> Result<Option<bool>> {
        let before = out.len();
        let hash = hash_key(key);
        if self.miss_streaks.predicts_miss() && self.rules_out(hash, key) {
            return Ok(Some(false));
        }
        let visible = self.visible_seq.load(Acquire);
        let found = match self.lookup_memory(hash, key, visible, out)? {
            MemoryLookup::Inline(meta) => is_alive(meta),
            MemoryLookup::Absent => Some(false),
            MemoryLookup::Separated(..) | MemoryLookup::TooNew => None,
            MemoryLookup::Miss => {
                self.try_get_cold(Search::latest(self, hash, key, visible), out, is_alive)?
            }
        };
        self.miss_streaks.record(found == Some(false));
        if found != Some(true) {
            out.truncate(before);
        }
        Ok(found)
    }

    /// The slow path of [`Self::try_get`], for a key that missed the hash table.
    #[inline]
    fn try_get_cold(
        &self,
        search: Search<'_>,
        out: &mut Vec<u8>,
        is_alive: impl Fn(Meta) -> Option<bool>,
    ) -> Result<Option<bool>> {
        let Some(found) = self.try_find_in_lsm(search, false) else {
            return Ok(None);
        };
        let Some(found) = found? else {
            return Ok(Some(false));
        };
        Ok(match is_alive(found.meta) {
            Some(true) => found.inline().map(|value| {
                out.extend_from_slice(value);
                true
            }),
            other => other,
        })
    }

    /// Non-blocking [`Tree::find_in_lsm`]. Returns `None` if a block is not cached.
    #[inline]
    fn try_find_in_lsm(
        &self,
        mut search: Search<'_>,
        search_memtables: bool,
    ) -> Option<Result<Option<KeyVersion>>> {
        let view = self.view.borrow();
        let found = search.search_memtables(&view, search_memtables, &mut ());
        let found = (found.transpose()).or_else(|| search.try_search_tables(self, &view));
        if found.is_some() {
            self.context.counters.cold_reads.increment();
        }
        found
    }

    /// Non-blocking [`Tree::find`]. Returns `None` if a block is not cached.
    #[inline]
    pub(crate) fn try_find(
        &self,
        hash: u64,
        key: &[u8],
        seq_max: u64,
    ) -> Result<Option<Option<KeyVersion>>> {
        let mut value = Vec::new();
        let search_memtables = match self.lookup_memory(hash, key, seq_max, &mut value)? {
            MemoryLookup::TooNew => true,
            MemoryLookup::Miss => false,
            lookup => return Ok(Some(lookup.into_version(value))),
        };
        let search = Search::begin(self, hash, key, seq_max);
        self.try_find_in_lsm(search, search_memtables).transpose()
    }

    /// Returns the value of `key` if it is in the hash table. This fast path avoids the copies of a [`KeyVersion`].
    #[cfg_attr(not(target_family = "wasm"), inline(always))]
    pub(crate) fn get_resident(
        &self,
        hash: u64,
        key: &[u8],
        seq_max: u64,
    ) -> Option<(Bytes, Meta)> {
        let mut value = Vec::new();
        match self.probe_visible(hash, key, seq_max, &mut value) {
            VisibleProbe::Hit {
                kind: Kind::Put(value_type),
                deadline_ms,
            } => Some((value.into(), Meta::new(value_type, deadline_ms))),
            _ => None,
        }
    }

    /// Like [`Tree::try_find`], but returns only the metadata.
    #[inline]
    pub(crate) fn try_meta(
        &self,
        hash: u64,
        key: &[u8],
        seq_max: u64,
    ) -> Result<Option<Option<Meta>>> {
        let search_memtables = match self.probe_visible(hash, key, seq_max, &mut ()) {
            VisibleProbe::Hit { kind, deadline_ms } => {
                let meta = |value_type| Meta::new(value_type, deadline_ms);
                return Ok(Some(kind.value_type().map(meta)));
            }
            VisibleProbe::RangeDeleted => return Ok(Some(None)),
            VisibleProbe::Newer => true,
            VisibleProbe::Missing => false,
        };
        let found = self.try_find_in_lsm(Search::begin(self, hash, key, seq_max), search_memtables);
        let found = found.transpose()?;
        Ok(found.map(|found| found.map(|version| version.meta)))
    }

    /// Whether `key` misses the hash table.
    pub(crate) fn is_cold(&self, hash: u64, key: &[u8], seq_max: u64) -> bool {
        let probe = self.probe_visible(hash, key, seq_max, &mut ());
        matches!(probe, VisibleProbe::Missing)
    }

    /// Returns the value of `found`, unless fetching it would block.
    #[inline]
    pub(crate) fn try_value(&self, found: KeyVersion) -> Option<Bytes> {
        match found.location {
            ValueLocation::Inline(value) => Some(value),
            ValueLocation::Separated(reference) => self.try_fetch(&reference),
        }
    }

    #[inline(never)]
    fn try_fetch(&self, reference: &ValueRef) -> Option<Bytes> {
        let view = self.view.borrow();
        if reference.file == IN_MEMTABLE {
            return large_in_memtable(&view, reference);
        }
        // An error is ignored here: the blocking fetch reports it.
        view.values.get(&reference.file)?.try_get(reference)?.ok()
    }
}
