//! The state machine of a node's store, which applies the [payloads](super::payload) of log entries.

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use parking_lot::Mutex;

use super::encoding::likely_key;
use super::payload::{ApplyParams, Payload, Quota, encoded_command, malformed};
use super::{author, effects};
use crate::collection::Namespace;
use crate::command::keyspace::data_size::{DataSize, SizeChange};
use crate::command::keyspace::events::{self, KeyspaceListener, RecordedEvent};
use crate::command::keyspace::expiring_hashes::{CountChange, ExpiringHashes};
use crate::command::keyspace::{DATABASES, prefetch_hash, range_meta_key, split_key};
use crate::command::{
    Command, METERED_SINCE, Pipeline, RangeMeta, Reply, Scope, State, Stop, apply,
    is_read_set_valid,
};
use crate::slot::RANGE_COUNT;
use trilith_store::abort::Abort;
use trilith_store::db::Entry;
use trilith_store::ranges::{ApplyInput, Changes, Counts, Machine, Records};
use trilith_store::sorted::SortedSet;

/// Applies commands, and maintains key counts. The counts are exact, because every write checks the value it replaces.
#[derive(Debug, Default)]
pub struct CommandMachine {
    keys: AtomicI64,
    keys_with_deadline: AtomicI64,
    expired_keys: AtomicU64,
    expired_fields: AtomicU64,
    evicted_keys: AtomicU64,
    data_size: DataSize,
    expiring_hashes: ExpiringHashes,
    /// A lower bound on the next key expiry. There is no garbage to collect until this time has passed.
    due_ms: AtomicU64,
    /// The keyspace listeners: the driver's (for blocked clients, watches and scans) and the host's.
    listeners: [OnceLock<Arc<dyn KeyspaceListener>>; 4],
    /// Whether the next events for the listeners include Pub/Sub messages. Written only by the applying task.
    has_messages: AtomicBool,
    /// The ranges known during log replay to have [no chunks or field deadlines](RangeMeta::has_only_plain_values).
    plain_ranges: Mutex<SortedSet<u16>>,
    /// Checks whether this incarnation of this node is the only voter in a configuration.
    is_sole_voter: Option<SoleVoterCheck>,
}

/// Checks whether an incarnation of a node is the only voter in an encoded range configuration.
pub(crate) type SoleVoterCheck = fn(node: u64, incarnation: u128, configuration: &[u8]) -> bool;

/// An entry's changes to the machine's counters and in-memory state.
#[derive(Clone, Debug)]
pub struct EntrySummary {
    /// The number of expired keys that the entry removed.
    pub(crate) expired_keys: u64,
    pub(crate) expired_fields: u64,
    pub(crate) evicted_keys: u32,
    /// The earliest time at which something that the entry wrote is due for removal.
    pub(crate) due_ms: u64,
    /// The number of Pub/Sub messages among the entry's events.
    pub(crate) message_count: usize,
    /// Present while the data size is tracked.
    size_change: Option<Box<SizeChange>>,
    /// Present if expiring hashes are counted, and their number may have changed.
    count_change: Option<Box<CountChange>>,
}

impl Default for EntrySummary {
    fn default() -> Self {
        Self {
            expired_keys: 0,
            expired_fields: 0,
            evicted_keys: 0,
            due_ms: u64::MAX,
            message_count: 0,
            size_change: None,
            count_change: None,
        }
    }
}

impl EntrySummary {
    pub(crate) fn record_due(&mut self, due_ms: u64) {
        self.due_ms = self.due_ms.min(due_ms);
    }
}

impl CommandMachine {
    /// Creates the machine for a store of ranges. `is_sole_voter` interprets their configurations.
    pub fn for_ranges(is_sole_voter: SoleVoterCheck) -> Self {
        Self {
            is_sole_voter: Some(is_sole_voter),
            ..Self::default()
        }
    }

    /// Registers a keyspace listener. The capacity is four; further listeners are ignored.
    pub fn add_listener(&self, listener: Arc<dyn KeyspaceListener>) {
        for slot in &self.listeners {
            if slot.set(Arc::clone(&listener)).is_ok() {
                return;
            }
        }
    }

    fn listeners(&self) -> impl Iterator<Item = &Arc<dyn KeyspaceListener>> {
        self.listeners.iter().filter_map(OnceLock::get)
    }

    /// The number of keys, including expired keys that have not been removed yet.
    pub fn keys(&self) -> u64 {
        self.keys.load(Relaxed).try_into().unwrap_or(0)
    }

    /// The number of keys with a deadline.
    pub fn keys_with_deadline(&self) -> u64 {
        self.keys_with_deadline
            .load(Relaxed)
            .try_into()
            .unwrap_or(0)
    }

    /// The number of expired keys that were removed.
    pub fn expired_keys(&self) -> u64 {
        self.expired_keys.load(Relaxed)
    }

    /// The number of expired hash fields that were removed.
    pub fn expired_fields(&self) -> u64 {
        self.expired_fields.load(Relaxed)
    }

    /// The number of keys that were evicted.
    pub fn evicted_keys(&self) -> u64 {
        self.evicted_keys.load(Relaxed)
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

    /// Resets the lower bound on deadlines before they are scanned; later writes lower it again. Returns the previous
    /// bound, at which the scan can start.
    pub fn begin_sweep(&self) -> u64 {
        self.due_ms.swap(u64::MAX, Relaxed)
    }

    /// Lowers the bound on the next expiry to `deadline_ms`.
    pub fn record_deadline(&self, deadline_ms: u64) {
        self.due_ms.fetch_min(deadline_ms, Relaxed);
    }

    /// Whether a range has [no chunks or field deadlines](RangeMeta::has_only_plain_values). Only then may a write be
    /// blind: otherwise it could leak the chunks or the field deadline index entry of the value that it replaces.
    fn has_only_plain_values(&self, range: u16, base: &impl Records) -> Result<bool, Abort> {
        if self.plain_ranges.lock().contains(&range) {
            return Ok(true);
        }
        let record = base.get(&range_meta_key(range))?;
        let range_meta = RangeMeta::decode(record.as_ref().map(|(bytes, _)| &bytes[..]))?;
        let is_plain = range_meta.has_only_plain_values();
        if is_plain {
            self.plain_ranges.lock().insert(range);
        }
        Ok(is_plain)
    }
}

impl Machine for CommandMachine {
    type Reply = Reply;
    type Requests = Pipeline;
    type Summary = EntrySummary;

    fn apply(
        &self,
        next: ApplyInput<'_>,
        pipeline: Option<&Pipeline>,
        base: &impl Records,
        changes: &mut Changes,
    ) -> Result<(Reply, EntrySummary), Abort> {
        let entry = next.entry;
        let range = u16::try_from(next.range).map_err(|_| malformed())?;
        let parsed = pipeline.and_then(|pipeline| pipeline.parsed(entry.payload().len()));
        let payload = Payload::decode_with_parsed(entry.payload(), parsed)?;
        let mut scope = Scope {
            has_journal: next.is_archived,
            params: ApplyParams::default(),
            ..Scope::of_ranges(range..range + 1, entry.time_ms, entry.seed)
        };
        match &payload {
            Payload::Command {
                command,
                params,
                has_quota,
            } => {
                // With a quota, only SET may be blind. Other commands may exceed their quota, and that outcome must not
                // depend on whether they read the old value.
                scope.writes_blindly = (!has_quota || matches!(**command, Command::Set(_)))
                    && base.allows_blind_writes()
                    && self.has_only_plain_values(range, base)?;
                scope.params = *params;
            }
            Payload::Prune { chunk_bytes, .. } => scope.params.limits.chunk_bytes = *chunk_bytes,
            Payload::ExpireFields { chunk_bytes, .. } => {
                // The increment size already bounds the memory used.
                scope.params.quota = Quota::Memory(u64::MAX);
                scope.params.semantics = METERED_SINCE;
                scope.params.limits.chunk_bytes = *chunk_bytes;
            }
            Payload::Evict { .. }
            | Payload::BuildIncrement(_)
            | Payload::Expire(..)
            | Payload::Sweep(_) => {}
            Payload::Effects(read_set, effects) => {
                if !is_read_set_valid(read_set, base, entry.time_ms)? {
                    return Ok((Reply::Null, EntrySummary::default()));
                }
                self.plain_ranges.lock().remove(&range);
                let tally = effects::decode(range, entry.payload(), effects, changes);
                let mut tally = tally.ok_or_else(malformed)?;
                if self.data_size.is_enabled() {
                    let change = SizeChange::compute(range, base, changes, &mut changes.writes())?;
                    tally.size_change = Some(change.into());
                }
                if self.expiring_hashes.is_enabled() {
                    tally.count_change = CountChange::compute(range, base, changes)?;
                }
                return Ok((Reply::OK, tally));
            }
        }
        let first_event = changes.events.len();
        let mut state = State::new(base, changes, scope);
        let reply = run(&payload, range, &mut state)?;
        if state.ends_blind_writes {
            self.plain_ranges.lock().remove(&range);
        }
        let mut tally = state.summary;
        if self.data_size.is_enabled() {
            let change = SizeChange::compute(range, base, changes, &mut changes.last_writes())?;
            tally.size_change = Some(change.into());
        }
        if self.expiring_hashes.is_enabled() {
            tally.count_change = CountChange::compute(range, base, changes)?;
        }
        if let (Some(author), _) = author::split(entry.payload()) {
            events::attribute(&mut changes.events, first_event, author);
        }
        Ok((reply, tally))
    }

    #[inline]
    fn predicted_key_hash(range: u32, entry: &Entry) -> Option<u64> {
        let (database, key) = likely_key(encoded_command(entry.payload())?)?;
        let namespace = Namespace {
            range: u16::try_from(range).ok()?,
            database: database % DATABASES,
        };
        prefetch_hash(namespace, key)
    }

    #[inline]
    fn deliver_reply(
        pipeline: &mut Pipeline,
        reply: Option<Reply>,
        state: Option<&impl Records>,
    ) -> bool {
        pipeline.record_reply(reply, state.map(|state| state as &dyn Records))
    }

    #[inline]
    fn on_applied(&self, tally: EntrySummary, change: Counts) {
        // Most writes change none of these, and an atomic update costs more than the test.
        if change != Counts::default() {
            self.keys.fetch_add(change.keys, Relaxed);
            self.keys_with_deadline
                .fetch_add(change.with_deadline, Relaxed);
        }
        if tally.expired_keys != 0 {
            self.expired_keys.fetch_add(tally.expired_keys, Relaxed);
        }
        if tally.expired_fields != 0 || tally.evicted_keys != 0 {
            self.expired_fields.fetch_add(tally.expired_fields, Relaxed);
            self.evicted_keys
                .fetch_add(tally.evicted_keys.into(), Relaxed);
        }
        if let Some(change) = &tally.size_change {
            self.data_size.apply(change);
        }
        if let Some(change) = &tally.count_change {
            self.expiring_hashes.apply(change);
        }
        if tally.due_ms != u64::MAX {
            self.record_deadline(tally.due_ms);
        }
        if tally.message_count != 0 {
            self.has_messages.store(true, Relaxed);
        }
    }

    fn has_listeners(&self) -> bool {
        self.listeners()
            .any(|listener| listener.is_enabled() || listener.wants_messages())
    }

    fn notify_listeners(&self, events: &[u8]) {
        let has_messages = self.has_messages.load(Relaxed);
        self.has_messages.store(false, Relaxed);
        for listener in self.listeners() {
            let is_enabled = listener.is_enabled();
            let wants_messages = has_messages && listener.wants_messages();
            if !is_enabled && !wants_messages {
                continue;
            }
            let mut is_flushed = false;
            for (range, recorded) in events::decode(events) {
                match recorded {
                    RecordedEvent::Change(event) if is_enabled => listener.on_change(range, event),
                    RecordedEvent::Flush if is_enabled && !is_flushed => {
                        is_flushed = listener.on_flush(range)
                    }
                    RecordedEvent::Clear if is_enabled && !is_flushed => {
                        listener.on_range_reset(range)
                    }
                    RecordedEvent::Message(message) if wants_messages => {
                        listener.on_message(range, message)
                    }
                    _ => {}
                }
            }
        }
    }

    fn on_replaced(&self, range: u32) {
        if let Ok(range) = range.try_into() {
            self.data_size.invalidate(range);
            self.expiring_hashes.invalidate(range);
        }
        for listener in self.listeners() {
            if listener.is_enabled() {
                listener.on_range_reset(range);
            }
            if range < u32::from(RANGE_COUNT) && listener.wants_messages() {
                listener.on_messages_lost();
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
        // This machine applies only the entries of data ranges.
        let is_sole = |check: SoleVoterCheck| check(node, incarnation, configuration);
        range < u32::from(RANGE_COUNT) && self.is_sole_voter.is_some_and(is_sole)
    }

    fn range_of(record_key: &[u8]) -> u32 {
        let range = record_key.first_chunk::<2>();
        range.map_or(u32::MAX, |range| u16::from_be_bytes(*range).into())
    }

    #[inline]
    fn is_key(record_key: &[u8]) -> bool {
        split_key(record_key).is_some()
    }

    fn adjust_counts(&self, change: Counts) {
        self.keys.fetch_add(change.keys, Relaxed);
        self.keys_with_deadline
            .fetch_add(change.with_deadline, Relaxed);
        // The new keys may expire at any time.
        self.record_deadline(0);
    }
}

/// Dry-runs a maintenance payload that the leader logs on its own initiative, to load the records that applying it will
/// read.
///
/// # Errors
/// If reading the state fails or aborts.
pub fn prefetch_for_maintenance(payload: &Bytes, state: &mut State<'_>) -> Result<(), Abort> {
    let range = state.scope.ranges.start;
    run(&Payload::decode_with_parsed(payload, None)?, range, state).map(drop)
}

/// Runs a payload that depends on the state. Expiry and sweep payloads reply with the number of items that they removed.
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
            if let Err(Stop::Abort(abort)) = state.expire_fields(keys) {
                return Err(abort);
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
        Payload::BuildIncrement(increment) => {
            let id = state.apply_build_increment(range, increment)?;
            return Ok(Reply::Int(id as i64));
        }
        Payload::Effects(..) => {}
    }
    Ok(Reply::Int(removed))
}
