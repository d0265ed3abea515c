//! Many replicated ranges in one store.
//!
//! Their records share the store's log. Entries are applied only when the owner of their range says so, which may be
//! never: a range's log is cut and rewritten by its leader. The store keeps, for each range, what the owner has to find
//! again: the entries in the log behind the state, and the newest term, vote and flags. It never applies anything by
//! itself, and never promises what is not durable.
//!
//! The manifest's records hold what the tables hold, and everything that was synced besides; so a segment may go as
//! soon as no entry in it is still to be applied. An idle range must not pin the log: a flush writes its few entries
//! again at the log's end.
//!
//! Locks are taken in this order: applier, manifest, range table, commit.

mod append;
mod apply;
mod atomic;
mod forget;
mod forward;
mod gather;
mod open;
mod record;
mod replace;
mod replay;
mod rewrite;
mod table;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{Acquire, Release};

use bytes::Bytes;
use parking_lot::Mutex;

use super::entry::Entry;
use super::machine::Counts;
use crate::lsm::manifest::Manifest;
use crate::{Error, ErrorKind, Result};

pub(super) use forward::{Forwarded, FrozenRanges, correct_frozen};
pub(crate) use replace::{AsyncRecords, Ingested, Replacement};
pub(super) use rewrite::Behind;
pub(super) use table::{NOT_LOGGED, RangeTable};

/// The range may have forgotten entries; the store sets this flag when it is opened.
pub(crate) const AMNESIAC: u32 = 1;

/// Term, vote and flags of a range.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct StoredHardState {
    /// Counts up over the store: the greater one is the newer.
    pub version: u64,
    pub term: u64,
    pub vote: Option<u64>,
    pub flags: u32,
}

/// A log operation: what a range asks to append.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LogOperation {
    /// An entry; it replaces whatever was at its index.
    Append(Arc<Entry>),
    /// The store assigns its version.
    HardState(StoredHardState),
    /// Entries from this index on are void.
    Truncate(u64),
}

/// The last entry that is in the state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Applied {
    pub term: u64,
    pub index: u64,
    pub time_ms: u64,
}

impl Applied {
    /// The position after this entry.
    fn of(entry: &Entry) -> Self {
        Self {
            term: entry.term,
            index: entry.index,
            time_ms: entry.time_ms,
        }
    }
}

/// The state of a range between two of its entries.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Standing {
    pub applied: Applied,
    /// The last entry that changed its keys, or a later one, where that is not known.
    pub changed: Applied,
    pub counts: Counts,
    /// Counts how often all of it was replaced.
    pub generation: u64,
}

/// The keys of a range: one contiguous run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Span {
    /// The first key that may be in it.
    pub start: Bytes,
    /// The first key behind it.
    pub end: Option<Bytes>,
}

impl Span {
    /// All keys.
    pub(crate) const ALL: Self = Self {
        start: Bytes::new(),
        end: None,
    };

    fn covers(&self, key: &[u8]) -> bool {
        key >= &self.start[..] && self.end.as_ref().is_none_or(|end| key < &end[..])
    }
}

/// What is known of a range.
#[derive(Clone, Debug)]
pub(crate) struct Found {
    pub range: u32,
    pub node: u64,
    pub incarnation: u128,
    pub destroyed: bool,
    pub hard_state: StoredHardState,
    /// The newest configuration at or before `applied`, and its entry's index.
    pub configured: (u64, Bytes),
    pub applied: Applied,
    /// What the log holds behind `applied`.
    pub entries: Vec<Arc<Entry>>,
}

/// What a store knows of its ranges.
#[derive(Default)]
pub(crate) struct Ranges {
    pub(in crate::db) table: Mutex<RangeTable>,
    /// Counts the flushes that have advanced what is in tables.
    flushes: AtomicU64,
    /// The segment at whose beginning the log was last trimmed.
    trimmed_at: AtomicU64,
    /// Ranges that are to begin or to go.
    pending: gather::PendingRequests,
}

impl Ranges {
    /// Everything about every range, destroyed ones included.
    pub(crate) fn found(&self) -> Vec<Found> {
        self.table.lock().found()
    }

    /// How often what is in tables has advanced, and the last index of each range that is in them.
    pub(crate) fn in_tables(&self) -> (u64, Vec<(u32, u64)>) {
        // Read first: an advance in between is reported again.
        let flushes = self.flushes.load(Acquire);
        let table = self.table.lock();
        let live = table.ranges.iter().filter(|(_, state)| !state.destroyed);
        let indexes = live.map(|(&range, state)| (range, state.flushed));
        (flushes, indexes.collect())
    }

    /// The counts of these ranges, added up.
    pub(crate) fn counts(&self, ranges: &[u32]) -> Counts {
        let table = self.table.lock();
        let held = ranges.iter().filter_map(|range| table.ranges.get(range));
        held.fold(Counts::default(), |sum, state| sum.plus(state.counts))
    }

    /// The last entry of a range that is in the state, and its configuration by then.
    pub(crate) fn applied(&self, range: u32) -> Result<(Applied, (u64, Bytes))> {
        let table = self.table.lock();
        let state = table.live(range)?;
        Ok((state.applied, state.configured.clone()))
    }

    /// The present state of a range.
    pub(crate) fn standing(&self, range: u32) -> Result<Standing> {
        let table = self.table.lock();
        let state = table.live(range)?;
        Ok(Standing {
            applied: state.applied,
            changed: state.changed,
            counts: state.counts,
            generation: state.generation,
        })
    }

    fn moved(&self) {
        self.flushes.fetch_add(1, Release);
    }
}

/// The id of a store and what is known of its ranges, read from its manifest without opening it.
pub(crate) fn read_manifest(meta: &[u8]) -> Result<(u128, Vec<Found>)> {
    let manifest = Manifest::decode(meta)?;
    let table = RangeTable::load(&manifest.ranges)?;
    Ok((manifest.store_id, table.found()))
}

/// Fails if a store without replicated ranges finds the manifest of one that has them.
pub(super) fn refuse_replicated(manifest: &Manifest) -> Result<()> {
    let replicated = |record: &crate::lsm::manifest::RangeRecord| !record.configuration.is_empty();
    if manifest.ranges.iter().any(replicated) {
        return Err(Error::new(
            ErrorKind::Newer,
            "opening the store",
            "it is a ring's: open it with its node",
        ));
    }
    Ok(())
}

fn no_such_range(range: u32, detail: &'static str) -> Error {
    Error::new(
        ErrorKind::Invalid,
        "using a range",
        format!("range {range}: {detail}"),
    )
}
