//! A command's view of the keyspace: the store's records, overlaid with the writes so far.
//!
//! Commands are plain functions of this state, and never block. A command aborts on a cache miss, and its host runs it
//! again from the start once the record is loaded. The same type is used to apply an entry, to serve a read, and for an
//! overlay over several ranges.

mod builds;
mod chunks;
mod collections;
mod databases;
mod deadlines;
mod eviction;
mod field_deadlines;
mod garbage;
mod lifecycle;
mod live_fields;
mod meter;
mod removals;
#[cfg(test)]
mod string_tests;
mod strings;
mod swapdb;
#[cfg(test)]
mod tests;
mod value;
mod write;
mod written;

use std::ops::Range;

use bytes::Bytes;

pub(super) use builds::LargeResult;
pub use collections::OpenCollection;
pub(super) use strings::string;
pub use value::{Meta, Stop, Value};
pub use written::WrittenChunks;

use self::meter::Meter;
use super::entry::payload::{ApplyParams, Quota};
use super::keyspace::events::{self, EventKind};
use super::keyspace::{InternalKey, internal_key, prefetch_hash};
use super::reply::long::{Pager, Paging};
use super::{BuildState, EntrySummary, PubSubMessage, Search, Searches, Spec};
use crate::Mode;
use crate::collection::{Collection, Namespace, Type};
use trilith_store::abort::Abort;
use trilith_store::db::{self, MIN_COMMAND_BYTES};
use trilith_store::random::Random;
use trilith_store::ranges::{Changes, Records};
use trilith_store::sorted::SortedSet;

/// Everything that a command depends on besides the records.
#[derive(Clone, Debug)]
pub struct Scope {
    /// The time, in milliseconds since the Unix epoch.
    pub now_ms: u64,
    /// The only source of randomness.
    pub seed: u64,
    /// The ranges that keys may be in, and that whole-keyspace commands cover.
    pub ranges: Range<u16>,
    pub params: ApplyParams,
    /// Whether changes are also written as commands for the AOF.
    pub has_journal: bool,
    /// Whether the changes are logged as effects, which makes several more copies of them than applying them does.
    pub logs_effects: bool,
    /// Whether a command that [adds data](super::Command::adds_data) aborts its script or transaction on an overlay.
    pub is_delete_only: bool,
    /// Whether a string may be set without a disk lookup: see [`Records::is_uncached`].
    pub writes_blindly: bool,
    pub paging: Paging,
}

impl Scope {
    /// A scope over all ranges of `mode`.
    #[inline]
    pub fn at(mode: Mode, now_ms: u64, seed: u64) -> Self {
        Self::of_ranges(0..mode.range_count(), now_ms, seed)
    }

    #[inline]
    pub(super) fn of_ranges(ranges: Range<u16>, now_ms: u64, seed: u64) -> Self {
        Self {
            now_ms,
            seed,
            ranges,
            params: ApplyParams::with_quota(Quota::Memory(MIN_COMMAND_BYTES as u64)),
            has_journal: false,
            logs_effects: false,
            is_delete_only: false,
            writes_blindly: false,
            paging: Paging::Never,
        }
    }
}

/// Lookup statistics, and the deadlines that the replies depend on.
#[derive(Clone, Copy, Debug, Default)]
pub struct ReadSummary {
    pub hits: u64,
    pub misses: u64,
    /// The earliest deadline among the keys and fields that were found.
    pub first_deadline_ms: Option<u64>,
    /// Whether a key or field was not found only because it has expired.
    pub has_expired: bool,
    /// A hash's earliest field deadline, set if a requested field has expired and the hash has few expired fields.
    pub expired_field_ms: Option<u64>,
}

/// The interface through which commands read and write data. Reads see earlier writes to the same state. Callers must
/// propagate every error.
pub struct State<'a> {
    records: &'a dyn Records,
    changes: &'a mut Changes,
    pub(super) scope: Scope,
    random: Random,
    database: u8,
    /// The running command's table row, which names its events.
    spec: Option<&'static Spec>,
    /// The bytes that saved collections count against a [`Quota::SavedBytes`].
    saved_bytes: usize,
    meter: Meter,
    /// The size of the AOF commands, whether or not the AOF is enabled.
    journal_bytes: u64,
    /// Whether a range may have gained [chunks or field deadlines](super::RangeMeta::has_only_plain_values).
    pub(super) ends_blind_writes: bool,
    pub(super) summary: EntrySummary,
    pub reads: ReadSummary,
    /// The ranges in which a key or field was found expired.
    pub ranges_with_expired: SortedSet<u32>,
    /// The pagers of replies that will be read in pages: see [`Reply::Paged`](super::Reply::Paged).
    pub pagers: Vec<Pager>,
    /// Present if the host can build large results incrementally.
    pub builds: Option<Box<BuildState>>,
    /// Present if the host can search hashes incrementally.
    pub searches: Option<Searches>,
    /// Whether the host discards a reply that depends on expired data, so that the read may end early.
    pub(super) may_stop_on_expired: bool,
}

/// Whether a key with this deadline is unexpired at `now_ms`.
pub fn is_alive(deadline_ms: u64, now_ms: u64) -> bool {
    deadline_ms == 0 || deadline_ms > now_ms
}

impl<'a> State<'a> {
    #[inline]
    pub fn new(records: &'a dyn Records, changes: &'a mut Changes, scope: Scope) -> Self {
        Self {
            records,
            changes,
            random: Random::new(scope.seed),
            meter: Meter::new(match scope.params.quota {
                Quota::Memory(bytes) => Some(bytes),
                Quota::SavedBytes(_) => None,
            }),
            journal_bytes: 0,
            scope,
            database: 0,
            spec: None,
            saved_bytes: 0,
            ends_blind_writes: false,
            summary: EntrySummary::default(),
            reads: ReadSummary::default(),
            ranges_with_expired: SortedSet::new(),
            pagers: Vec::new(),
            builds: None,
            searches: None,
            may_stop_on_expired: false,
        }
    }

    /// The entry's time, in milliseconds since the Unix epoch.
    pub fn now_ms(&self) -> u64 {
        self.scope.now_ms
    }

    /// Random numbers from the entry's seed.
    pub fn random(&mut self) -> &mut Random {
        &mut self.random
    }

    /// The selected database.
    pub fn database(&self) -> u8 {
        self.database
    }

    /// Selects the database for subsequent key accesses.
    pub fn select(&mut self, database: u8) {
        self.database = database;
    }

    /// Takes the pending [`Search`], if the command aborted to request one.
    pub fn take_search(&mut self) -> Option<Box<Search>> {
        self.searches.as_mut()?.requested.take()
    }

    /// The changes that the commands have made so far.
    pub(super) fn changes(&self) -> &Changes {
        self.changes
    }

    /// Whether a key was written to through this state.
    pub(super) fn has_written(&self, database: u8, key: &[u8]) -> bool {
        let namespace = Namespace {
            database,
            ..self.namespace(key)
        };
        let record_key = internal_key(namespace, key);
        self.changes.pending_value(&record_key).is_some()
    }

    /// The record of `key`, if the key is alive.
    ///
    /// # Errors
    /// On a cache miss, or if the store has failed.
    pub fn get(&mut self, key: &[u8]) -> Result<Option<Value>, Abort> {
        self.get_at(self.namespace(key), key)
    }

    fn get_at(&mut self, namespace: Namespace, key: &[u8]) -> Result<Option<Value>, Abort> {
        let mut record_key = InternalKey::EMPTY;
        let found = self.record(record_key.set(namespace, key))?;
        let meta = found.as_ref().map(|&(_, meta)| meta);
        let deadline_ms = self.deadline_of(namespace, key, meta)?;
        self.value_if_alive(key, found, deadline_ms)
    }

    /// As [`Self::get_at`], but a hash is returned even if all of its fields have expired.
    #[inline]
    fn get_stored(&mut self, namespace: Namespace, key: &[u8]) -> Result<Option<Value>, Abort> {
        let mut record_key = InternalKey::EMPTY;
        let found = self.record(record_key.set(namespace, key))?;
        let deadline_ms = found.as_ref().map(|(_, meta)| meta.deadline_ms);
        self.value_if_alive(key, found, deadline_ms)
    }

    #[inline]
    fn value_if_alive(
        &mut self,
        key: &[u8],
        found: Option<(Bytes, db::Meta)>,
        deadline_ms: Option<u64>,
    ) -> Result<Option<Value>, Abort> {
        let is_alive = self.record_lookup(key, deadline_ms);
        match found {
            Some((bytes, meta)) if is_alive => Value::from_stored(bytes, meta).map(Some),
            _ => Ok(None),
        }
    }

    /// The type and the deadline of `key`, if the key is alive. Does not fetch a large value.
    ///
    /// # Errors
    /// As [`State::get`].
    pub fn meta(&mut self, key: &[u8]) -> Result<Option<Meta>, Abort> {
        let namespace = self.namespace(key);
        let found = self.record_meta(&internal_key(namespace, key))?;
        let deadline_ms = self.deadline_of(namespace, key, found)?;
        let is_alive = self.record_lookup(key, deadline_ms);
        let alive = found.filter(|_| is_alive);
        alive.map(Meta::from_stored).transpose()
    }

    /// The type of `key` and, for a string, its length, if the key is alive. Does not fetch a large value.
    ///
    /// # Errors
    /// As [`State::get`].
    pub(super) fn value_len(&mut self, key: &[u8]) -> Result<Option<(Type, u64)>, Abort> {
        let namespace = self.namespace(key);
        let record_key = internal_key(namespace, key);
        let mut found = match self.changes.pending_value(&record_key) {
            Some(written) => written.map(|(value, meta)| (value.len() as u64, meta)),
            None => self.records.value_len(&record_key)?,
        };
        if found.is_some_and(|(_, meta)| meta.value_type == Type::String.encode(true))
            && let Some((header, meta)) = self.record(&record_key)?
        {
            let string = self.string_of(namespace, Value::from_stored(header, meta)?)?;
            found = Some((string.len(), meta));
        }
        let deadline_ms = self.deadline_of(namespace, key, found.map(|(_, meta)| meta))?;
        let is_alive = self.record_lookup(key, deadline_ms);
        let typed = |(len, meta)| Ok((Meta::from_stored(meta)?.kind, len));
        found.filter(|_| is_alive).map(typed).transpose()
    }

    /// Records a lookup of `key`, given its deadline if it has a record. Returns whether the key is alive.
    fn record_lookup(&mut self, key: &[u8], deadline_ms: Option<u64>) -> bool {
        let alive = deadline_ms.filter(|&deadline_ms| is_alive(deadline_ms, self.scope.now_ms));
        self.track_expiry(key, alive != deadline_ms, alive);
        match alive {
            Some(_) => self.reads.hits += 1,
            None => self.reads.misses += 1,
        }
        alive.is_some()
    }

    /// Records how the reply depends on the deadlines of a key or its fields.
    #[inline]
    pub(super) fn track_expiry(&mut self, key: &[u8], has_expired: bool, next_ms: Option<u64>) {
        if has_expired {
            self.mark_expired(key);
        }
        if let Some(next_ms @ 1..) = next_ms {
            let first_ms = &mut self.reads.first_deadline_ms;
            *first_ms = Some(next_ms.min(first_ms.unwrap_or(u64::MAX)));
        }
    }

    #[cold]
    fn mark_expired(&mut self, key: &[u8]) {
        self.reads.has_expired = true;
        self.ranges_with_expired
            .insert(self.namespace(key).range.into());
    }

    #[inline]
    pub(super) fn namespace(&self, key: &[u8]) -> Namespace {
        let (database, ranges) = (self.database, &self.scope.ranges);
        if ranges.len() > 1 {
            return Mode::Cluster.namespace_of(database, key);
        }
        // An entry only has keys of its own range, and standalone mode has only one range, so an entry's result does not
        // depend on the mode.
        Namespace {
            range: ranges.start,
            database,
        }
    }

    /// Hints that the records of `keys` are about to be read, so that their CPU cache misses overlap.
    pub(super) fn hint_keys<'k>(&self, keys: impl ExactSizeIterator<Item = &'k Bytes>) {
        if keys.len() > 1 {
            let hash_of = |key: &Bytes| prefetch_hash(self.namespace(key), key);
            self.records.prefetch_hashes(&mut keys.filter_map(hash_of));
        }
    }

    /// Loads the records of all `keys` with at most one abort.
    fn prefetch_keys<'k>(&self, keys: impl Iterator<Item = &'k [u8]>) -> Result<(), Abort> {
        let mut keys = keys.map(|key| internal_key(self.namespace(key), key).to_vec().into());
        self.records.prefetch(&mut keys, self.meter.limit())
    }

    fn record(&self, record_key: &[u8]) -> Result<Option<(Bytes, db::Meta)>, Abort> {
        match self.changes.pending_value(record_key) {
            Some(Some((value, meta))) => {
                self.meter.charge_access(value)?;
                Ok(Some((value.clone(), meta)))
            }
            Some(None) => Ok(None),
            None => self.meter.read(self.records, record_key),
        }
    }

    /// As [`Self::record`], for a record that is only inspected, and so is not charged.
    fn transient_record(&self, record_key: &[u8]) -> Result<Option<(Bytes, db::Meta)>, Abort> {
        match self.changes.pending_value(record_key) {
            Some(written) => Ok(written.map(|(value, meta)| (value.clone(), meta))),
            None => self.records.get(record_key),
        }
    }

    #[inline]
    fn record_meta(&self, record_key: &[u8]) -> Result<Option<db::Meta>, Abort> {
        match self.changes.pending_value(record_key) {
            Some(written) => Ok(written.map(|(_, meta)| meta)),
            None => self.records.meta(record_key),
        }
    }

    /// Adds a keyspace event for `key`. `kind` is the type of its current value, if it has one.
    pub fn notify(&mut self, key: &[u8], event: EventKind, kind: Option<Type>) {
        self.notify_at(self.namespace(key), key, event, kind);
    }

    /// Adds a Pub/Sub message.
    pub(super) fn publish(&mut self, message: &PubSubMessage) {
        events::put_message(&mut self.changes.events, self.scope.ranges.start, message);
        self.summary.message_count += 1;
    }

    #[inline]
    fn notify_at(
        &mut self,
        namespace: Namespace,
        key: &[u8],
        event: EventKind,
        kind: Option<Type>,
    ) {
        events::put_change(&mut self.changes.events, namespace, key, event, kind);
    }
}
