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
//! This is a [layer](crate::db::Layer) above the store, which does not depend on it.

mod access;
mod apply;
mod blind;
mod buffer;
mod changes;
mod forget;
mod full;
#[doc(hidden)]
pub mod fuzz;
mod gather;
mod handle;
mod headroom;
mod hook;
mod ingest;
mod layer;
mod load;
mod lookups;
mod machine;
mod reclaim;
mod relog;
mod replace;
mod retained;
mod step;
mod submission;
mod table;

use std::sync::Arc;

use bytes::Bytes;

use crate::db::{Core, Entry};
use crate::lsm::manifest::Manifest;
use crate::{Error, ErrorKind, Result};

pub use apply::MAX_STEP_ENTRIES;
pub use changes::{Action, Changes, Savepoint};
pub use handle::{OpeningRanges, RangeDb, WeakRangeDb};
pub use hook::{ApplyHook, Journaled};
pub use ingest::{Ingest, Ingested, IngestedPart};
pub use layer::Ranges;
pub use load::Load;
pub use lookups::{Lookups, Records};
pub use machine::{Applicable, Counts, Machine};
pub use replace::Replacement;
pub use retained::{LogRead, LoggedEntries};
pub use submission::{Submission, Submitted};

type RangeCore<S, R, M> = Core<S, R, Ranges<M>>;

/// The range may have forgotten entries; the store sets this flag when it is opened.
pub const AMNESIAC: u32 = 1;

/// Term, vote and flags of a range.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoredHardState {
    /// Counts up over the store: the greater one is the newer.
    pub version: u64,
    pub term: u64,
    pub vote: Option<u64>,
    pub flags: u32,
}

/// A log operation: what a range asks to append.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogOperation {
    /// An entry; it replaces whatever was at its index.
    Append(Arc<Entry>),
    /// The store assigns its version.
    HardState(StoredHardState),
    /// Entries from this index on are void.
    Truncate(u64),
}

/// The last entry that is in the state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Applied {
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
pub struct RangeStatus {
    pub applied: Applied,
    /// The last entry that changed its keys, or a later one, where that is not known.
    pub changed: Applied,
    pub counts: Counts,
    /// Counts how often all of it was replaced.
    pub generation: u64,
    /// Whether it is being replaced. A pin that is taken meanwhile may see parts of both states, so check this after pinning.
    pub is_replacing: bool,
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
    fn covers(&self, key: &[u8]) -> bool {
        key >= &self.start[..] && self.end.as_ref().is_none_or(|end| key < &end[..])
    }
}

/// What is stored of a range.
#[derive(Clone, Debug)]
pub struct StoredRange {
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

/// How far a range has come.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    /// The last index that is in tables.
    pub flushed: u64,
    pub applied: Applied,
    /// The last index that the log had when the store was opened, or that is held.
    pub logged: u64,
}

/// An entry of a range in which no other node votes.
pub struct LocalEntry {
    pub range: u32,
    pub entry: Entry,
    /// Whether it takes effect atomically with the next one.
    pub continues: bool,
}

impl LocalEntry {
    /// An entry that takes effect by itself.
    pub fn new(range: u32, entry: Entry) -> Self {
        Self {
            range,
            entry,
            continues: false,
        }
    }
}

/// The id of a store and its ranges, read from its manifest without opening it.
pub fn read_manifest(meta: &[u8]) -> Result<(u128, Vec<StoredRange>)> {
    let manifest = Manifest::decode(meta)?;
    let table = table::RangeTable::load(&manifest.ranges)?;
    Ok((manifest.store_id, table.stored()))
}

fn out_of_order(range: u32) -> Error {
    no_such_range(range, "its entries are applied in order")
}

fn no_such_range(range: u32, detail: &'static str) -> Error {
    Error::new(
        ErrorKind::Invalid,
        "accessing a replica",
        format!("range {range}: {detail}"),
    )
}
