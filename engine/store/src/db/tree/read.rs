//! The path of a read: hash table, then memtables, then tables; each layer is asked only if the one above has no
//! answer.

mod absent;
mod found;
pub(super) mod liveness;
mod now;
mod search;

use std::sync::Arc;
use std::sync::atomic::Ordering::Acquire;

use bytes::Bytes;

use super::Tree;
use super::explain::DbTrace;
use super::snapshot::ScopedPin;
use super::view::View;
use super::writer::IN_MEMTABLE;
use crate::lsm::directory::Listed;
use crate::lsm::values::ValueRef;
use crate::memory::{Probe, ValueOut};
use crate::record::{Kind, SEQ_MAX, hash_key};
use crate::{Result, Runtime, Storage};

pub(super) use absent::MissStreaks;
pub use found::Meta;
use found::ValueAt;
pub(crate) use found::{Found, Known};
use search::Search;

/// What the hash table has for a reader.
enum Visible {
    Hit {
        kind: Kind,
        deadline_ms: u64,
    },
    /// A version that a range delete hides.
    Hidden,
    /// A version that is newer than the reader's snapshot.
    Newer,
    Missing,
}

/// A large value that no table refers to yet; `None` if it has been flushed since.
fn large_in_memtable<S: Storage>(view: &View<S>, reference: &ValueRef) -> Option<Bytes> {
    let (memtable, place) = (
        reference.offset >> 32,
        reference.offset & u64::from(u32::MAX),
    );
    let mut memtables = view.memtables();
    let holder = memtables.find(|candidate| candidate.id == memtable)?;
    holder.large(place)
}

/// How often a reader checks again a key of an entry that is just being applied before it takes a pin. Most
/// entries take less time than one check.
const LOOKS_AT_UNFINISHED_ENTRY: usize = 100;

impl<S: Storage, R: Runtime> Tree<S, R> {
    /// Asks the hash table. Takes about as long as two cache misses; never waits.
    #[inline]
    fn known(&self, hash: u64, key: &[u8], seq_max: u64, out: &mut Vec<u8>) -> Result<Known> {
        let start = out.len();
        let (kind, deadline_ms) = match self.probe_visible(hash, key, seq_max, out) {
            Visible::Hit { kind, deadline_ms } => (kind, deadline_ms),
            Visible::Hidden => (Kind::Delete, 0),
            Visible::Newer => return Ok(Known::Older),
            Visible::Missing => return Ok(Known::Cold),
        };
        match kind {
            Kind::Put(of) => Ok(Known::Here { of, deadline_ms }),
            Kind::PutSeparated(of) => {
                let reference = ValueRef::decode_in(&out[start..], IN_MEMTABLE);
                out.truncate(start);
                Ok(Known::Separated {
                    of,
                    deadline_ms,
                    reference: reference?,
                })
            }
            Kind::Delete => {
                out.truncate(start);
                Ok(Known::Absent)
            }
        }
    }

    /// Asks the hash table, and whether a range delete hides what it knows.
    #[inline]
    fn probe_visible(
        &self,
        hash: u64,
        key: &[u8],
        seq_max: u64,
        out: &mut impl ValueOut,
    ) -> Visible {
        let start = out.len();
        loop {
            let before = self.unflushed_ranges.before();
            let (seq, kind, deadline_ms) = match self.memory.probe(hash, key, seq_max, out) {
                Probe::Hit {
                    seq,
                    kind,
                    deadline_ms,
                    ..
                } => (seq, kind, deadline_ms),
                Probe::Newer => return Visible::Newer,
                Probe::Missing => return Visible::Missing,
            };
            match self.unflushed_ranges.hide(before, key, seq, seq_max) {
                Some(false) => return Visible::Hit { kind, deadline_ms },
                Some(true) => return Visible::Hidden,
                None => out.truncate(start),
            }
        }
    }

    /// Asks the hash table for several keys at once, so that their cache misses overlap. Calls `each` with a key's
    /// number, value and deadline where it is there and memory alone can tell, with `None` where it surely is not, and
    /// not at all for a key that must be looked up by itself.
    pub(crate) fn known_of_batch(
        &self,
        keys: &[(u64, &[u8])],
        mut each: impl FnMut(usize, Option<(Bytes, u64)>),
    ) {
        let seq_max = self.visible.load(Acquire);
        let before = self.unflushed_ranges.before();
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
            match self.unflushed_ranges.hide(before, keys[i].1, seq, seq_max) {
                Some(false) if matches!(kind, Kind::Put(_)) => {
                    each(i, Some((std::mem::take(value).into(), deadline_ms)));
                }
                Some(false) if kind.is_separated() => {}
                Some(_) => each(i, None),
                None => {}
            }
        });
    }

    /// The newest version of `key` that a reader at `seq_max` sees. The reader must hold that sequence number, or there
    /// must be no newer one: otherwise the version may be gone.
    pub(crate) async fn find<T: DbTrace>(
        &self,
        key: &[u8],
        seq_max: u64,
        trace: &mut T,
    ) -> Result<Option<Found>> {
        let hash = hash_key(key);
        let mut value = Vec::new();
        let known = self.known(hash, key, seq_max, &mut value)?;
        trace.memory_asked(&known);
        let memtables = match known {
            Known::Older => true,
            Known::Cold => false,
            known => return Ok(known.into_found(value)),
        };
        let search = Search::begin(self, hash, key, seq_max);
        self.find_below(search, memtables, trace).await
    }

    /// The newest visible version of `key`.
    pub(crate) async fn find_latest<T: DbTrace>(
        &self,
        key: &[u8],
        trace: &mut T,
    ) -> Result<Option<Found>> {
        let hash = hash_key(key);
        let mut value = Vec::new();
        for _ in 0..LOOKS_AT_UNFINISHED_ENTRY {
            let visible = self.visible.load(Acquire);
            let known = self.known(hash, key, visible, &mut value)?;
            match known {
                // The entry that wrote it is being applied at this moment.
                Known::Older => std::hint::spin_loop(),
                Known::Cold => {
                    trace.memory_asked(&known);
                    // What is in a table is visible; what is newer than this moment is as good an answer.
                    let search = Search::latest(self, hash, key, visible);
                    return self.find_below(search, false, trace).await;
                }
                known => {
                    trace.memory_asked(&known);
                    return Ok(known.into_found(value));
                }
            }
        }
        let held = ScopedPin::hold(self);
        self.find(key, held.seq(), trace).await
    }

    /// Asks memtables (if the hash table said that they know more) and tables.
    async fn find_below<T: DbTrace>(
        &self,
        mut search: Search<'_>,
        memtables: bool,
        trace: &mut T,
    ) -> Result<Option<Found>> {
        self.context.counters.cold_reads.count();
        let view = self.view();
        if let Some(found) = search.ask_memtables(&view, memtables, trace)? {
            return Ok(found);
        }
        self.find_in_tables(&view, &mut search, trace).await
    }

    /// The version of `key` that the tables have for a reader at `seq_max`, whatever the memtables say. Fills
    /// nothing into the hash table.
    pub(crate) async fn find_flushed(
        &self,
        view: &View<S>,
        key: &[u8],
        seq_max: u64,
    ) -> Result<Option<Found>> {
        let mut search = Search {
            read_seq: SEQ_MAX,
            ranges: false,
            ..Search::begin(self, hash_key(key), key, seq_max)
        };
        self.find_in_tables(view, &mut search, &mut ()).await
    }

    /// Reads the newest version of a key into the hash table, as a read of it would, if it is there and has not
    /// expired. False if nothing was read in. `value` is overwritten.
    pub(crate) async fn read_ahead(&self, key: &[u8], value: &mut Vec<u8>) -> Result<bool> {
        let hash = hash_key(key);
        value.clear();
        let visible = self.visible.load(Acquire);
        if self.memory.probe(hash, key, SEQ_MAX, value) != Probe::Missing {
            return Ok(false);
        }
        let mut search = Search::latest(self, hash, key, visible);
        search.fill_alive_ms = self.context.runtime.wall_ms();
        let view = self.view();
        if search.ask_memtables(&view, false, &mut ())?.is_some() {
            return Ok(false);
        }
        self.find_in_tables(&view, &mut search, &mut ()).await?;
        // This marks it as used, as it was before.
        value.clear();
        let probe = self.memory.probe(hash, key, SEQ_MAX, value);
        Ok(probe != Probe::Missing)
    }

    async fn find_in_tables<T: DbTrace>(
        &self,
        view: &View<S>,
        search: &mut Search<'_>,
        trace: &mut T,
    ) -> Result<Option<Found>> {
        let (hash, key, seq_max) = (search.hash, search.key, search.seq_max);
        for Listed {
            level, meta, table, ..
        } in view.tables.directory.holding(hash, key)
        {
            if !search.enter(table, meta, *level, trace) {
                break;
            }
            if let Some(found) = table.get(hash, key, seq_max, trace).await? {
                return search.end(self, found, meta.id);
            }
        }
        Ok(None)
    }

    /// The same version with its value, which is fetched if it is separated; `None` if it has moved since.
    pub(crate) async fn whole(&self, found: Found) -> Result<Option<Found>> {
        let Meta { of, deadline_ms } = found.meta();
        let value = self.value(found).await?;
        Ok(value.map(|(value, _)| Found {
            of,
            deadline_ms,
            at: ValueAt::Inline(value),
        }))
    }

    /// The value and the deadline of `key` as a reader that holds `seq_max` sees it. It may have expired.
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

    /// The newest visible value and the deadline of `key`. It may have expired.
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

    /// The value of a version that was found; `None` if it has moved since (by a flush or a compaction): then its
    /// reference has changed, too, and the key must be looked up again.
    async fn value(&self, found: Found) -> Result<Option<(Bytes, u64)>> {
        let value = match found.at {
            ValueAt::Inline(value) => Some(value),
            ValueAt::Separated(reference) => self.fetch(&self.view(), &reference).await?,
        };
        if value.is_none() {
            self.context.runtime.breathe().await;
        }
        Ok(value.map(|value| (value, found.deadline_ms)))
    }

    /// Fetches a large value; `None` if it is not in this view (any more).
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
