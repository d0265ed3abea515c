//! The machine of a node's store: applies the [payloads](super::payload) of its ranges' entries.

use std::sync::Arc;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering::Relaxed};

use bytes::Bytes;
use parking_lot::Mutex;

use super::author;
use super::data_size::{DataSize, SizeChange};
use super::encoding::likely_key;
use super::events::{self, Recorded, Watcher};
use super::expiring_hashes::{CountChange, ExpiringHashes};
use super::keyspace::{DATABASES, census_key, prefetch_hash, split_key};
use super::payload::{Bounds, Payload, Quota, encoded_command, malformed};
use super::{
    Census, Command, METERED_SINCE, Pipeline, Reply, Scope, State, Stop, apply, effects,
    read_set_holds,
};
use crate::collection::Home;
use crate::slot::RANGE_COUNT;
use trilith_store::abort::Abort;
use trilith_store::db::Entry;
use trilith_store::ranges::{ApplyInput, Changes, Counts, Machine, Records};
use trilith_store::sorted::SortedSet;

/// Runs commands, and counts the keys: exactly, as every write knows what it replaces.
#[derive(Debug, Default)]
pub struct Commands {
    keys: AtomicI64,
    with_deadline: AtomicI64,
    expired: AtomicU64,
    expired_fields: AtomicU64,
    evicted: AtomicU64,
    data_size: DataSize,
    expiring_hashes: ExpiringHashes,
    /// No key expires before this time, and there is no garbage unless it has passed.
    due_ms: AtomicU64,
    /// The receivers of key changes: the driver's for blocked clients, watches and scans, and the host's.
    watchers: [OnceLock<Arc<dyn Watcher>>; 4],
    /// Whether the events that the watchers get next include messages. Written under the right to apply.
    has_messages: AtomicBool,
    /// While the log is replayed: ranges that are known to be [plain](Census::is_plain).
    plain: Mutex<SortedSet<u16>>,
    /// Tells whether this node, in this incarnation, is the only voter in a configuration.
    votes_alone: Option<VotesAlone>,
}

/// See [`Machine::is_sole_voter`].
pub(crate) type VotesAlone = fn(node: u64, incarnation: u128, configuration: &[u8]) -> bool;

/// What an entry changes in the machine itself.
#[derive(Clone, Debug)]
pub struct Tally {
    /// Expired keys that it has removed.
    pub(super) expired: u64,
    pub(super) expired_fields: u64,
    pub(super) evicted: u32,
    /// When the first thing that it has left is due to be removed.
    pub(super) due_ms: u64,
    /// The Pub/Sub messages among its events.
    pub(super) messages: usize,
    /// Present while the size of the data is kept.
    size_change: Option<Box<SizeChange>>,
    /// Present if expiring hashes are counted, and their number may have changed.
    count_change: Option<Box<CountChange>>,
}

impl Default for Tally {
    fn default() -> Self {
        Self {
            expired: 0,
            expired_fields: 0,
            evicted: 0,
            due_ms: u64::MAX,
            messages: 0,
            size_change: None,
            count_change: None,
        }
    }
}

impl Tally {
    pub(super) fn note_due(&mut self, due_ms: u64) {
        self.due_ms = self.due_ms.min(due_ms);
    }
}

impl Commands {
    /// Commands for ranges, with the function that reads their configurations.
    pub fn of_ranges(votes_alone: VotesAlone) -> Self {
        Self {
            votes_alone: Some(votes_alone),
            ..Self::default()
        }
    }

    /// Adds a receiver of key changes. There is room for four; a fifth is ignored.
    pub fn watch(&self, watcher: Arc<dyn Watcher>) {
        for slot in &self.watchers {
            if slot.set(Arc::clone(&watcher)).is_ok() {
                return;
            }
        }
    }

    fn watchers(&self) -> impl Iterator<Item = &Arc<dyn Watcher>> {
        self.watchers.iter().filter_map(OnceLock::get)
    }

    /// The number of keys, including expired ones that are not removed yet.
    pub fn keys(&self) -> u64 {
        self.keys.load(Relaxed).try_into().unwrap_or(0)
    }

    /// The number of keys that expire.
    pub fn keys_with_deadline(&self) -> u64 {
        self.with_deadline.load(Relaxed).try_into().unwrap_or(0)
    }

    /// The number of expired keys that were removed.
    pub fn expired(&self) -> u64 {
        self.expired.load(Relaxed)
    }

    /// The number of expired hash fields that were removed.
    pub fn expired_fields(&self) -> u64 {
        self.expired_fields.load(Relaxed)
    }

    /// The number of keys that were evicted.
    pub fn evicted(&self) -> u64 {
        self.evicted.load(Relaxed)
    }

    /// The logical size of the keys.
    pub fn data_size(&self) -> &DataSize {
        &self.data_size
    }

    /// The number of hashes that have a field with a deadline.
    pub fn expiring_hashes(&self) -> &ExpiringHashes {
        &self.expiring_hashes
    }

    /// Whether any key may have expired by `now_ms`, or there may be garbage.
    pub fn may_have_expired(&self, now_ms: u64) -> bool {
        self.due_ms.load(Relaxed) <= now_ms
    }

    /// Called before the deadlines are scanned: later writes lower the bound again. Returns the bound, before which
    /// there is no deadline to look for.
    pub fn begin_sweep(&self) -> u64 {
        self.due_ms.swap(u64::MAX, Relaxed)
    }

    /// Records a future deadline.
    pub fn note_deadline(&self, deadline_ms: u64) {
        self.due_ms.fetch_min(deadline_ms, Relaxed);
    }

    /// Whether a range is [plain](Census::is_plain). Only then may a write be blind: it would leave behind the nodes or the
    /// field deadline of what it replaces.
    fn is_plain(&self, range: u16, below: &impl Records) -> Result<bool, Abort> {
        if self.plain.lock().contains(&range) {
            return Ok(true);
        }
        let record = below.get(&census_key(range))?;
        let is_plain = Census::decode(record.as_ref().map(|(bytes, _)| &bytes[..]))?.is_plain();
        if is_plain {
            self.plain.lock().insert(range);
        }
        Ok(is_plain)
    }
}

impl Machine for Commands {
    type Reply = Reply;
    type Requests = Pipeline;
    type Summary = Tally;

    fn apply(
        &self,
        next: ApplyInput<'_>,
        pipeline: Option<&Pipeline>,
        below: &impl Records,
        changes: &mut Changes,
    ) -> Result<(Reply, Tally), Abort> {
        let entry = next.entry;
        let range = u16::try_from(next.range).map_err(|_| malformed())?;
        let parsed = pipeline.and_then(|pipeline| pipeline.parsed(entry.payload().len()));
        let payload = Payload::decode_known(entry.payload(), parsed)?;
        let mut scope = Scope {
            journals: next.is_archived,
            bounds: Bounds::default(),
            ..Scope::of_ranges(range..range + 1, entry.time_ms, entry.seed)
        };
        match &payload {
            Payload::Command {
                command,
                bounds,
                has_quota,
            } => {
                // Others may be refused for their memory, which must not depend on what they know of the old value.
                scope.writes_blindly = (!has_quota || matches!(**command, Command::Set(_)))
                    && below.allows_blind_writes()
                    && self.is_plain(range, below)?;
                scope.bounds = *bounds;
            }
            Payload::Prune { node_bytes, .. } => scope.bounds.limits.node_bytes = *node_bytes,
            Payload::ExpireFields { node_bytes, .. } => {
                // The size of a step bounds its memory.
                scope.bounds.quota = Quota::Memory(u64::MAX);
                scope.bounds.semantics = METERED_SINCE;
                scope.bounds.limits.node_bytes = *node_bytes;
            }
            Payload::Evict { .. }
            | Payload::BuildStep(_)
            | Payload::Expire(..)
            | Payload::Sweep(_) => {}
            Payload::Effects(read_set, effects) => {
                if !read_set_holds(read_set, below, entry.time_ms)? {
                    return Ok((Reply::Null, Tally::default()));
                }
                self.plain.lock().remove(&range);
                let tally = effects::read(range, entry.payload(), effects, changes);
                let mut tally = tally.ok_or_else(malformed)?;
                if self.data_size.is_on() {
                    tally.size_change =
                        Some(SizeChange::of(range, below, changes, &mut changes.writes())?.into());
                }
                if self.expiring_hashes.is_on() {
                    tally.count_change = CountChange::of(range, below, changes)?;
                }
                return Ok((Reply::OK, tally));
            }
        }
        let first_event = changes.events.len();
        let mut state = State::new(below, changes, scope);
        let reply = run(&payload, range, &mut state)?;
        if state.ends_blind_writes {
            self.plain.lock().remove(&range);
        }
        let mut tally = state.tally;
        if self.data_size.is_on() {
            tally.size_change =
                Some(SizeChange::of(range, below, changes, &mut changes.last_writes())?.into());
        }
        if self.expiring_hashes.is_on() {
            tally.count_change = CountChange::of(range, below, changes)?;
        }
        if let (Some(author), _) = author::split(entry.payload()) {
            events::attribute(&mut changes.events, first_event, author);
        }
        Ok((reply, tally))
    }

    #[inline]
    fn likely_hash(range: u32, entry: &Entry) -> Option<u64> {
        let (database, key) = likely_key(encoded_command(entry.payload())?)?;
        let home = Home {
            range: u16::try_from(range).ok()?,
            database: database % DATABASES,
        };
        prefetch_hash(home, key)
    }

    #[inline]
    fn deliver_reply(
        pipeline: &mut Pipeline,
        reply: Option<Reply>,
        state: Option<&impl Records>,
    ) -> bool {
        pipeline.answer(reply, state.map(|state| state as &dyn Records))
    }

    #[inline]
    fn on_applied(&self, tally: Tally, change: Counts) {
        // Most writes change none of these, and an atomic update costs more than the test.
        if change != Counts::default() {
            self.keys.fetch_add(change.keys, Relaxed);
            self.with_deadline.fetch_add(change.with_deadline, Relaxed);
        }
        if tally.expired != 0 {
            self.expired.fetch_add(tally.expired, Relaxed);
        }
        if tally.expired_fields != 0 || tally.evicted != 0 {
            self.expired_fields.fetch_add(tally.expired_fields, Relaxed);
            self.evicted.fetch_add(tally.evicted.into(), Relaxed);
        }
        if let Some(change) = &tally.size_change {
            self.data_size.apply(change);
        }
        if let Some(change) = &tally.count_change {
            self.expiring_hashes.apply(change);
        }
        if tally.due_ms != u64::MAX {
            self.note_deadline(tally.due_ms);
        }
        if tally.messages != 0 {
            self.has_messages.store(true, Relaxed);
        }
    }

    fn has_listeners(&self) -> bool {
        self.watchers()
            .any(|watcher| watcher.is_on() || watcher.wants_messages())
    }

    fn notify_listeners(&self, events: &[u8]) {
        let has_messages = self.has_messages.load(Relaxed);
        self.has_messages.store(false, Relaxed);
        for watcher in self.watchers() {
            let (is_on, listens) = (watcher.is_on(), has_messages && watcher.wants_messages());
            if !is_on && !listens {
                continue;
            }
            let mut is_flushed = false;
            for (range, recorded) in events::decode(events) {
                match recorded {
                    Recorded::Change(event) if is_on => watcher.saw(range, event),
                    Recorded::Flush if is_on && !is_flushed => {
                        is_flushed = watcher.saw_flush(range)
                    }
                    Recorded::Clear if is_on && !is_flushed => watcher.saw_all(range),
                    Recorded::Message(message) if listens => watcher.saw_message(range, message),
                    _ => {}
                }
            }
        }
    }

    fn on_replaced(&self, range: u32) {
        if let Ok(range) = range.try_into() {
            self.data_size.forget(range);
            self.expiring_hashes.forget(range);
        }
        for watcher in self.watchers() {
            if watcher.is_on() {
                watcher.saw_all(range);
            }
            if range < u32::from(RANGE_COUNT) && watcher.wants_messages() {
                watcher.missed_messages();
            }
        }
    }

    fn is_sole_voter(
        &self,
        range: u32,
        node: u64,
        incarnation: u128,
        configuration: &[u8],
    ) -> bool {
        // Entries outside the ranges are not applied by this machine.
        let votes_alone = self.votes_alone.filter(|_| range < u32::from(RANGE_COUNT));
        votes_alone.is_some_and(|votes_alone| votes_alone(node, incarnation, configuration))
    }

    fn range_of(place: &[u8]) -> u32 {
        let range = place.first_chunk::<2>();
        range.map_or(u32::MAX, |range| u16::from_be_bytes(*range).into())
    }

    #[inline]
    fn is_key(place: &[u8]) -> bool {
        split_key(place).is_some()
    }

    fn adjust_counts(&self, change: Counts) {
        self.keys.fetch_add(change.keys, Relaxed);
        self.with_deadline.fetch_add(change.with_deadline, Relaxed);
        // The new keys may expire at any time.
        self.note_deadline(0);
    }
}

/// Runs a payload that the leader logs on its own account, only to load what applying it will read.
///
/// # Errors
/// Those of the state.
pub fn read_ahead_of_upkeep(payload: &Bytes, state: &mut State<'_>) -> Result<(), Abort> {
    let range = state.scope.ranges.start;
    run(&Payload::decode_known(payload, None)?, range, state).map(drop)
}

/// Runs a payload that depends on the state. Upkeep answers how much it has removed.
#[inline]
fn run(payload: &Payload<'_>, range: u16, state: &mut State<'_>) -> Result<Reply, Abort> {
    let mut removed = 0;
    match payload {
        Payload::Command { command, .. } => return apply(command, state),
        Payload::Expire(database, keys) => {
            state.select(*database);
            removed = state.expire_all(keys)?;
        }
        Payload::ExpireFields { database, keys, .. } => {
            state.select(*database);
            if let Err(Stop::Halt(halt)) = state.expire_fields(keys) {
                return Err(halt);
            }
        }
        Payload::Evict { database, keys } => {
            state.select(*database);
            state.evict(keys)?;
        }
        Payload::Sweep(sweeps) => {
            for sweep in sweeps {
                state.sweep(range, sweep)?;
                removed += 1;
            }
        }
        Payload::Prune { database, key, .. } => {
            state.select(*database);
            state.prune(key)?;
        }
        Payload::BuildStep(step) => {
            return Ok(Reply::Int(state.apply_build_step(range, step)? as i64));
        }
        Payload::Effects(..) => {}
    }
    Ok(Reply::Int(removed))
}
