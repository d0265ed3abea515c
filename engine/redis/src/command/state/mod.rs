//! The keyspace as a command sees it: the store's records, with the writes so far over them.
//!
//! Commands are plain functions of this state. They never wait: a record that is not in memory halts the command, and
//! its host runs it again from the start once the record is loaded. The same type serves an entry that is applied, a
//! read, and an overlay over several ranges.

mod builds;
mod collections;
mod databases;
mod deadlines;
mod eviction;
mod field_deadlines;
mod live_fields;
mod meter;
mod removals;
mod steps;
#[cfg(test)]
mod string_tests;
mod strings;
mod swap;
#[cfg(test)]
mod tests;
mod upkeep;
mod value;
mod write;
mod written;

use std::ops::Range;

use bytes::Bytes;

pub(super) use builds::Computed;
pub use collections::Open;
pub(super) use strings::string;
pub use value::{Meta, Stop, Value};
pub use written::WrittenNodes;

use self::meter::Meter;
use super::events::{self, EventKind};
use super::keyspace::{InternalKey, internal_key};
use super::long::{Pager, Paging};
use super::payload::{Bounds, Quota};
use super::{Builds, Published, Search, Searches, Spec, Tally};
use crate::Mode;
use crate::collection::{Collection, Home, NodeKey, Nodes, Type};
use trilith_store::abort::Abort;
use trilith_store::db::{self, MIN_COMMAND_BYTES};
use trilith_store::random::Random;
use trilith_store::ranges::{Changes, Records};
use trilith_store::record::hash_key;
use trilith_store::sorted::SortedSet;

/// Everything that a command depends on besides the records.
#[derive(Clone, Debug)]
pub struct Scope {
    /// The time, in milliseconds since the Unix epoch.
    pub now_ms: u64,
    /// The only source of randomness.
    pub seed: u64,
    /// The ranges that keys may be in, and that commands about all keys mean.
    pub ranges: Range<u16>,
    pub bounds: Bounds,
    /// Whether changes are also written as commands for the AOF.
    pub journals: bool,
    /// Whether the changes are logged as effects, which copies them several times more than applying them does.
    pub logs_effects: bool,
    /// Whether a command that [adds data](super::Command::adds_data) aborts its script or transaction on an overlay.
    pub is_delete_only: bool,
    /// Whether a string may be set without a look-up on disk: see [`Records::is_uncached`].
    pub writes_blindly: bool,
    pub paging: Paging,
}

impl Scope {
    /// All ranges of a mode at a time.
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
            bounds: Bounds::of(Quota::Memory(MIN_COMMAND_BYTES as u64)),
            journals: false,
            logs_effects: false,
            is_delete_only: false,
            writes_blindly: false,
            paging: Paging::Never,
        }
    }
}

/// What commands have found.
#[derive(Clone, Copy, Debug, Default)]
pub struct Reads {
    pub hits: u64,
    pub misses: u64,
    /// When the first of the keys or fields that were found expires.
    pub first_deadline_ms: Option<u64>,
    /// Whether a key or field was not found only because it has expired.
    pub has_expired: bool,
    /// The earliest field deadline of a hash of which a field was asked for and has expired, along with few others.
    pub expired_field_ms: Option<u64>,
}

/// See the module. Reads see the writes made through the same state. Every error is to be handed on: `?` does.
pub struct State<'a> {
    below: &'a dyn Records,
    changes: &'a mut Changes,
    pub(super) scope: Scope,
    random: Random,
    database: u8,
    /// The row of the command that runs, which names its events.
    row: Option<&'static Spec>,
    /// What the collections that were saved take of a [`Quota::Saved`].
    saved_bytes: usize,
    meter: Meter,
    /// The size of the commands for the AOF, whether or not it is on.
    journal_bytes: u64,
    /// Whether a range may have ceased to be [plain](super::Census::is_plain).
    pub(super) ends_blind_writes: bool,
    pub(super) tally: Tally,
    pub reads: Reads,
    /// The ranges in which a key or field was found expired.
    pub expired_in: SortedSet<u32>,
    /// The readers of the replies that were left to be read in pages: see [`Reply::Paged`](super::Reply::Paged).
    pub pagers: Vec<Pager>,
    /// Present if the host can build large results in steps.
    pub builds: Option<Box<Builds>>,
    /// Present if the host can search hashes in steps.
    pub searches: Option<Searches>,
    /// Whether the host discards a reply that depends on expired data, so that the read may end early.
    pub(super) is_trial: bool,
}

/// Whether a key with this deadline exists at a time.
pub fn is_alive(deadline_ms: u64, now_ms: u64) -> bool {
    deadline_ms == 0 || deadline_ms > now_ms
}

impl<'a> State<'a> {
    #[inline]
    pub fn new(below: &'a dyn Records, changes: &'a mut Changes, scope: Scope) -> Self {
        Self {
            below,
            changes,
            random: Random::new(scope.seed),
            meter: Meter::new(match scope.bounds.quota {
                Quota::Memory(bytes) => Some(bytes),
                Quota::Saved(_) => None,
            }),
            journal_bytes: 0,
            scope,
            database: 0,
            row: None,
            saved_bytes: 0,
            ends_blind_writes: false,
            tally: Tally::default(),
            reads: Reads::default(),
            expired_in: SortedSet::new(),
            pagers: Vec::new(),
            builds: None,
            searches: None,
            is_trial: false,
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

    /// The database that keys are in.
    pub fn database(&self) -> u8 {
        self.database
    }

    /// Makes keys mean those of another database.
    pub fn select(&mut self, database: u8) {
        self.database = database;
    }

    /// The search at which the commands have stopped, if they have.
    pub fn take_search(&mut self) -> Option<Box<Search>> {
        self.searches.as_mut()?.wanted.take()
    }

    /// What the commands have done.
    pub(super) fn changes(&self) -> &Changes {
        self.changes
    }

    /// Whether a key was written to through this state.
    pub(super) fn has_written(&self, database: u8, key: &[u8]) -> bool {
        let home = Home {
            database,
            ..self.home(key)
        };
        self.changes.written(&internal_key(home, key)).is_some()
    }

    /// The record of `key`, if the key is alive.
    ///
    /// # Errors
    /// It is not in memory, or the store has failed.
    pub fn get(&mut self, key: &[u8]) -> Result<Option<Value>, Abort> {
        self.get_at(self.home(key), key)
    }

    fn get_at(&mut self, home: Home, key: &[u8]) -> Result<Option<Value>, Abort> {
        let mut place = InternalKey::EMPTY;
        let found = self.record(place.set(home, key))?;
        let deadline_ms = self.deadline_of(home, key, found.as_ref().map(|&(_, meta)| meta))?;
        self.value_if_alive(key, found, deadline_ms)
    }

    /// As [`Self::get_at`], but a hash is returned even if all of its fields have expired.
    #[inline]
    fn get_stored(&mut self, home: Home, key: &[u8]) -> Result<Option<Value>, Abort> {
        let mut place = InternalKey::EMPTY;
        let found = self.record(place.set(home, key))?;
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
        let is_alive = self.note_read(key, deadline_ms);
        let alive = found.filter(|_| is_alive);
        alive
            .map(|(bytes, meta)| Value::stored(bytes, meta))
            .transpose()
    }

    /// The type and the deadline of `key`, if the key is alive. Does not fetch a large value.
    ///
    /// # Errors
    /// As [`State::get`].
    pub fn meta(&mut self, key: &[u8]) -> Result<Option<Meta>, Abort> {
        let home = self.home(key);
        let found = self.record_meta(&internal_key(home, key))?;
        let deadline_ms = self.deadline_of(home, key, found)?;
        let is_alive = self.note_read(key, deadline_ms);
        found.filter(|_| is_alive).map(Meta::stored).transpose()
    }

    /// The type of `key` and, for a string, its length, if the key is alive. Does not fetch a large value.
    ///
    /// # Errors
    /// As [`State::get`].
    pub(super) fn value_len(&mut self, key: &[u8]) -> Result<Option<(Type, u64)>, Abort> {
        let home = self.home(key);
        let place = internal_key(home, key);
        let mut found = match self.changes.written(&place) {
            Some(written) => written.map(|(value, meta)| (value.len() as u64, meta)),
            None => self.below.value_len(&place)?,
        };
        if found.is_some_and(|(_, meta)| meta.value_type == Type::String.stored(true))
            && let Some((header, meta)) = self.record(&place)?
        {
            found = Some((
                self.string_of(home, Value::stored(header, meta)?)?.len(),
                meta,
            ));
        }
        let deadline_ms = self.deadline_of(home, key, found.map(|(_, meta)| meta))?;
        let is_alive = self.note_read(key, deadline_ms);
        let typed = |(len, meta)| Ok((Meta::stored(meta)?.of, len));
        found.filter(|_| is_alive).map(typed).transpose()
    }

    /// Counts the look-up of a key, given its deadline if it has a record. Returns whether it is alive.
    fn note_read(&mut self, key: &[u8], deadline_ms: Option<u64>) -> bool {
        let alive = deadline_ms.filter(|&deadline_ms| is_alive(deadline_ms, self.scope.now_ms));
        self.depend_on(key, alive != deadline_ms, alive);
        match alive {
            Some(_) => self.reads.hits += 1,
            None => self.reads.misses += 1,
        }
        alive.is_some()
    }

    /// Records how the reply depends on the deadlines of a key or its fields.
    #[inline]
    pub(super) fn depend_on(&mut self, key: &[u8], has_expired: bool, next_ms: Option<u64>) {
        if has_expired {
            self.note_expired(key);
        }
        if let Some(next_ms @ 1..) = next_ms {
            let first_ms = &mut self.reads.first_deadline_ms;
            *first_ms = Some(next_ms.min(first_ms.unwrap_or(u64::MAX)));
        }
    }

    #[cold]
    fn note_expired(&mut self, key: &[u8]) {
        self.reads.has_expired = true;
        self.expired_in.insert(self.home(key).range.into());
    }

    #[inline]
    pub(super) fn home(&self, key: &[u8]) -> Home {
        let (database, ranges) = (self.database, &self.scope.ranges);
        if ranges.len() > 1 {
            return Mode::Cluster.home_of(database, key);
        }
        // An entry names keys of its own range only, and standalone mode has no other. So the result of an entry does
        // not depend on the mode.
        Home {
            range: ranges.start,
            database,
        }
    }

    /// Has one halt load the records of all these keys.
    fn prefetch_keys<'k>(&self, keys: impl Iterator<Item = &'k [u8]>) -> Result<(), Abort> {
        let mut places = keys.map(|key| internal_key(self.home(key), key).to_vec().into());
        self.below.prefetch(&mut places, self.meter.limit())
    }

    fn record(&self, place: &[u8]) -> Result<Option<(Bytes, db::Meta)>, Abort> {
        match self.changes.written(place) {
            Some(Some((value, meta))) => {
                self.meter.touch(value)?;
                Ok(Some((value.clone(), meta)))
            }
            Some(None) => Ok(None),
            None => self.meter.read(self.below, place),
        }
    }

    /// As [`Self::record`], for a record that is only inspected, and so is not charged.
    fn transient_record(&self, place: &[u8]) -> Result<Option<(Bytes, db::Meta)>, Abort> {
        match self.changes.written(place) {
            Some(written) => Ok(written.map(|(value, meta)| (value.clone(), meta))),
            None => self.below.get(place),
        }
    }

    #[inline]
    fn record_meta(&self, place: &[u8]) -> Result<Option<db::Meta>, Abort> {
        match self.changes.written(place) {
            Some(written) => Ok(written.map(|(_, meta)| meta)),
            None => self.below.meta(place),
        }
    }

    /// Adds a keyspace event of a key that has a value of this type now, or none.
    pub fn notify(&mut self, key: &[u8], kind: EventKind, of: Option<Type>) {
        self.notify_at(self.home(key), key, kind, of);
    }

    /// Adds a Pub/Sub message.
    pub(super) fn publish(&mut self, published: &Published) {
        events::put_message(&mut self.changes.events, self.scope.ranges.start, published);
        self.tally.messages += 1;
    }

    #[inline]
    fn notify_at(&mut self, home: Home, key: &[u8], kind: EventKind, of: Option<Type>) {
        events::put_change(&mut self.changes.events, home, key, kind, of);
    }
}

impl Nodes for State<'_> {
    fn find(&self, key: NodeKey) -> Result<Option<Bytes>, Abort> {
        Ok(self.record(&key.internal_key())?.map(|(bytes, _)| bytes))
    }

    fn prefetch(&self, keys: &[NodeKey]) -> Result<(), Abort> {
        crate::collection::prefetch_nodes(self.below, keys, self.meter.limit())
    }

    fn find_transient(&self, key: NodeKey) -> Result<Option<Bytes>, Abort> {
        let record = self.transient_record(&key.internal_key())?;
        Ok(record.map(|(bytes, _)| bytes))
    }

    fn prefetch_transient(&self, keys: &[NodeKey]) -> Result<(), Abort> {
        crate::collection::prefetch_nodes(self.below, keys, u64::MAX)
    }

    fn hint(&self, keys: [NodeKey; 2]) {
        let hashes = keys.map(|key| hash_key(&key.internal_key()));
        self.below.prefetch_hashes(&hashes);
    }

    fn charge(&self, bytes: u64) -> Result<(), Abort> {
        self.meter.charge(bytes)
    }
}
