//! The point read path: the hash table, then the memtables, then the SSTables. Each is consulted only if the previous one
//! is inconclusive.

pub(super) mod liveness;
mod miss_streak;
mod nonblocking;
mod result;
mod search;

use std::sync::Arc;
use std::sync::atomic::Ordering::Acquire;

use bytes::Bytes;

use super::explain::DbTrace;
use super::writer::IN_MEMTABLE;
use super::{ScopedPin, Tree, View};
use crate::lsm::values::ValueRef;
use crate::memory::{Probe, ValueSink};
use crate::record::{Kind, MAX_SEQ, hash_key};
use crate::{Result, Runtime, Storage};

pub(super) use miss_streak::MissStreaks;
pub use result::Meta;
use result::ValueLocation;
pub(crate) use result::{KeyVersion, MemoryLookup};
use search::Search;

/// The result of a hash table probe, after range deletes are taken into account.
enum VisibleProbe {
    Hit {
        kind: Kind,
        deadline_ms: u64,
    },
    /// The version is covered by a range delete.
    RangeDeleted,
    /// The version is newer than the reader's snapshot.
    Newer,
    Missing,
}

/// Returns a large value from its memtable, or `None` if that memtable has since been flushed.
fn large_in_memtable<S: Storage>(view: &View<S>, reference: &ValueRef) -> Option<Bytes> {
    let id = reference.offset >> 32;
    let owner = view.memtables().find(|memtable| memtable.id == id)?;
    owner.large_value(reference.offset & u64::from(u32::MAX))
}

/// How many times a reader re-probes a key whose entry is still being applied, before it takes a pin. Most entries are
/// applied faster than one probe.
const MAX_SPIN_PROBES: usize = 100;

impl<S: Storage, R: Runtime> Tree<S, R> {
    /// Looks up `key` in the hash table. Costs about two CPU cache misses, and never blocks.
    #[inline]
    fn lookup_memory(
        &self,
        hash: u64,
        key: &[u8],
        seq_max: u64,
        out: &mut Vec<u8>,
    ) -> Result<MemoryLookup> {
        let start = out.len();
        let (kind, deadline_ms) = match self.probe_visible(hash, key, seq_max, out) {
            VisibleProbe::Hit { kind, deadline_ms } => (kind, deadline_ms),
            VisibleProbe::RangeDeleted => (Kind::Delete, 0),
            VisibleProbe::Newer => return Ok(MemoryLookup::TooNew),
            VisibleProbe::Missing => return Ok(MemoryLookup::Miss),
        };
        match kind {
            Kind::Put(value_type) => Ok(MemoryLookup::Inline(Meta::new(value_type, deadline_ms))),
            Kind::PutSeparated(value_type) => {
                let reference = ValueRef::decode_in(&out[start..], IN_MEMTABLE);
                out.truncate(start);
                let meta = Meta::new(value_type, deadline_ms);
                Ok(MemoryLookup::Separated(meta, reference?))
            }
            Kind::Delete => {
                out.truncate(start);
                Ok(MemoryLookup::Absent)
            }
        }
    }

    /// Probes the hash table, and checks whether a range delete covers the result.
    #[inline]
    fn probe_visible(
        &self,
        hash: u64,
        key: &[u8],
        seq_max: u64,
        out: &mut impl ValueSink,
    ) -> VisibleProbe {
        let start = out.len();
        loop {
            let stamp = self.unflushed_deletes.stamp();
            let (seq, kind, deadline_ms) = match self.memory.probe(hash, key, seq_max, out) {
                Probe::Hit {
                    seq,
                    kind,
                    deadline_ms,
                    ..
                } => (seq, kind, deadline_ms),
                Probe::Newer => return VisibleProbe::Newer,
                Probe::Missing => return VisibleProbe::Missing,
            };
            match self.unflushed_deletes.covers(stamp, key, seq, seq_max) {
                Some(false) => return VisibleProbe::Hit { kind, deadline_ms },
                Some(true) => return VisibleProbe::RangeDeleted,
                None => out.truncate(start),
            }
        }
    }

    /// Probes the hash table for several keys at once, so that their CPU cache misses overlap. Calls `on_result` with a
    /// key's index and either its value and deadline, or `None` if it is known to be absent. Skips keys that need a full
    /// lookup.
    pub(crate) fn lookup_memory_batch(
        &self,
        keys: &[(u64, &[u8])],
        mut on_result: impl FnMut(usize, Option<(Bytes, u64)>),
    ) {
        let seq_max = self.visible_seq.load(Acquire);
        let stamp = self.unflushed_deletes.stamp();
        self.memory.probe_batch(keys, seq_max, |i, probe, value| {
            let Probe::Hit {
                seq,
                kind,
                deadline_ms,
                ..
            } = probe
            else {
                return;
            };
            let (_, key) = keys[i];
            match self.unflushed_deletes.covers(stamp, key, seq, seq_max) {
                Some(false) if matches!(kind, Kind::Put(_)) => {
                    on_result(i, Some((std::mem::take(value).into(), deadline_ms)));
                }
                Some(false) if kind.is_separated() => {}
                Some(_) => on_result(i, None),
                None => {}
            }
        });
    }

    /// Returns the newest version of `key` that is visible at `seq_max`. Unless `seq_max` is the latest sequence number,
    /// the reader must pin it, or the version may have been dropped.
    pub(crate) async fn find<T: DbTrace>(
        &self,
        key: &[u8],
        seq_max: u64,
        trace: &mut T,
    ) -> Result<Option<KeyVersion>> {
        let hash = hash_key(key);
        let mut value = Vec::new();
        let lookup = self.lookup_memory(hash, key, seq_max, &mut value)?;
        trace.on_hash_lookup(&lookup);
        let search_memtables = match lookup {
            MemoryLookup::TooNew => true,
            MemoryLookup::Miss => false,
            lookup => return Ok(lookup.into_version(value)),
        };
        let search = Search::begin(self, hash, key, seq_max);
        self.find_in_lsm(search, search_memtables, trace).await
    }

    pub(crate) async fn find_latest<T: DbTrace>(
        &self,
        key: &[u8],
        trace: &mut T,
    ) -> Result<Option<KeyVersion>> {
        let hash = hash_key(key);
        let mut value = Vec::new();
        for _ in 0..MAX_SPIN_PROBES {
            let visible = self.visible_seq.load(Acquire);
            let lookup = self.lookup_memory(hash, key, visible, &mut value)?;
            match lookup {
                // The entry that wrote this version is still being applied.
                MemoryLookup::TooNew => std::hint::spin_loop(),
                MemoryLookup::Miss => {
                    trace.on_hash_lookup(&lookup);
                    // No pin is needed: all versions in SSTables are visible, and a newer one is an equally valid result.
                    let search = Search::latest(self, hash, key, visible);
                    return self.find_in_lsm(search, false, trace).await;
                }
                lookup => {
                    trace.on_hash_lookup(&lookup);
                    return Ok(lookup.into_version(value));
                }
            }
        }
        let pin = ScopedPin::new(self);
        self.find(key, pin.seq(), trace).await
    }

    /// Continues a lookup in the SSTables, after the memtables if `search_memtables` is set.
    async fn find_in_lsm<T: DbTrace>(
        &self,
        mut search: Search<'_>,
        search_memtables: bool,
        trace: &mut T,
    ) -> Result<Option<KeyVersion>> {
        self.context.counters.cold_reads.increment();
        let view = self.view();
        if let Some(found) = search.search_memtables(&view, search_memtables, trace)? {
            return Ok(found);
        }
        self.find_in_tables(&view, &mut search, trace).await
    }

    /// Like [`Self::find`], but searches only the SSTables, and does not cache the result in the hash table.
    pub(crate) async fn find_flushed(
        &self,
        view: &View<S>,
        key: &[u8],
        seq_max: u64,
    ) -> Result<Option<KeyVersion>> {
        let mut search = Search {
            may_fill: false,
            has_range_deletes: false,
            ..Search::begin(self, hash_key(key), key, seq_max)
        };
        self.find_in_tables(view, &mut search, &mut ()).await
    }

    /// Loads the newest version of `key` into the hash table, as a read would, if it exists and has not expired. Returns
    /// `false` if nothing was loaded. Overwrites `value`.
    pub(crate) async fn preload(&self, key: &[u8], value: &mut Vec<u8>) -> Result<bool> {
        let hash = hash_key(key);
        value.clear();
        let visible = self.visible_seq.load(Acquire);
        if self.memory.probe(hash, key, MAX_SEQ, value) != Probe::Missing {
            return Ok(false);
        }
        let mut search = Search::latest(self, hash, key, visible);
        search.expiry_cutoff_ms = self.context.runtime.wall_ms();
        let view = self.view();
        if search.search_memtables(&view, false, &mut ())?.is_some() {
            return Ok(false);
        }
        self.find_in_tables(&view, &mut search, &mut ()).await?;
        // Probe to set the record's reference bit, which it had before the restart.
        value.clear();
        let probe = self.memory.probe(hash, key, MAX_SEQ, value);
        Ok(probe != Probe::Missing)
    }

    async fn find_in_tables<T: DbTrace>(
        &self,
        view: &View<S>,
        search: &mut Search<'_>,
        trace: &mut T,
    ) -> Result<Option<KeyVersion>> {
        let (hash, key, seq_max) = (search.hash, search.key, search.seq_max);
        for entry in view.tables.directory.covering(hash, key) {
            if !search.enter_table(entry, trace) {
                break;
            }
            if let Some(found) = entry.table.get(hash, key, seq_max, trace).await? {
                return search.finish(self, found, entry.meta.id);
            }
        }
        Ok(None)
    }

    /// Returns `found` with its value inline, fetching it if it is separated, or `None` if the value has since moved.
    pub(crate) async fn with_inline_value(&self, found: KeyVersion) -> Result<Option<KeyVersion>> {
        let meta = found.meta;
        let value = self.value(found).await?;
        let location = value.map(|(value, _)| ValueLocation::Inline(value));
        Ok(location.map(|location| KeyVersion { meta, location }))
    }

    /// Returns the value and deadline of `key` at the pinned sequence number `seq_max`. The value may have expired.
    pub(crate) async fn get<T: DbTrace>(
        &self,
        key: &[u8],
        seq_max: u64,
        trace: &mut T,
    ) -> Result<Option<(Bytes, u64)>> {
        loop {
            let Some(found) = self.find(key, seq_max, trace).await? else {
                return Ok(None);
            };
            if let Some(value) = self.value(found).await? {
                return Ok(Some(value));
            }
        }
    }

    /// Returns the newest visible value and deadline of `key`. The value may have expired.
    pub(crate) async fn get_latest<T: DbTrace>(
        &self,
        key: &[u8],
        trace: &mut T,
    ) -> Result<Option<(Bytes, u64)>> {
        loop {
            let Some(found) = self.find_latest(key, trace).await? else {
                return Ok(None);
            };
            if let Some(value) = self.value(found).await? {
                return Ok(Some(value));
            }
        }
    }

    /// Returns the value of `found`, or `None` if a flush or compaction has since moved it. Its reference has then changed,
    /// and the key must be looked up again.
    async fn value(&self, found: KeyVersion) -> Result<Option<(Bytes, u64)>> {
        let value = match found.location {
            ValueLocation::Inline(value) => Some(value),
            ValueLocation::Separated(reference) => self.fetch(&self.view(), &reference).await?,
        };
        if value.is_none() {
            self.context.runtime.breathe().await;
        }
        Ok(value.map(|value| (value, found.meta.deadline_ms)))
    }

    /// Fetches a separated value. Returns `None` if `view` does not contain it.
    pub(super) async fn fetch(
        &self,
        view: &Arc<View<S>>,
        reference: &ValueRef,
    ) -> Result<Option<Bytes>> {
        if reference.file == IN_MEMTABLE {
            return Ok(large_in_memtable(view, reference));
        }
        match view.values.get(&reference.file) {
            Some(values) => (values.get(reference).await.map(Some))
                .map_err(|error| self.corrupt_reads.record(reference.file, error)),
            None => Ok(None),
        }
    }
}
