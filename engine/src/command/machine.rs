//! Commands as entries of a store's log: their payloads, and how they are applied.
//!
//! ```text
//! payload   2 · command                       a command, as it was parsed
//!           3 · (deadline varint · key)*      keys to be removed, if they still have that deadline
//! ```

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;

use super::causes::{Causes, Part, Seen};
use super::events::{self, Watcher};
use super::keyspace::{
    InternalKeyKind, PREFIX_BYTES, deadline_key, internal_key, internal_key_kind, span_of,
};
use super::{Command, Meta, Reply, State, Value, apply};
use crate::codec::{Decoder, put_bytes, put_varint};
use crate::db::{self as stored, Change, Changes, Counts, Entry, Halt, Machine, RangeSpan};
use crate::slot::RANGE_COUNT;
use crate::sorted::SortedMap;
use crate::{Error, Result, Runtime, Storage};

const COMMAND: u8 = 2;
const EXPIRE: u8 = 3;

/// Runs commands, and counts the keys: exactly, as every write knows what it replaces.
#[derive(Debug, Default)]
pub struct Commands {
    keys: AtomicI64,
    with_deadline: AtomicI64,
    expired: AtomicU64,
    /// No key expires before this time.
    next_deadline_ms: AtomicU64,
    /// The receiver of key changes.
    watcher: OnceLock<Arc<dyn Watcher>>,
    /// The original commands of writes that take several entries.
    causes: Causes,
    /// Tells whether this node, in this incarnation, is the only voter in a configuration.
    votes_alone: Option<VotesAlone>,
}

/// See [`Machine::commits_alone`].
pub(crate) type VotesAlone = fn(node: u64, incarnation: u128, configuration: &[u8]) -> bool;

/// The effect of an entry on the counts.
#[derive(Clone, Copy, Debug, Default)]
pub struct Tally {
    keys: i64,
    with_deadline: i64,
    expired: u64,
    earliest_deadline_ms: Option<u64>,
}

impl Commands {
    /// Commands for ranges, with the function that reads their configurations.
    pub(crate) fn of_ranges(votes_alone: VotesAlone) -> Self {
        Self {
            votes_alone: Some(votes_alone),
            ..Self::default()
        }
    }

    /// Sets the receiver of key changes. Only the first call has an effect.
    pub fn watch(&self, watcher: Arc<dyn Watcher>) {
        // A second call is ignored, as documented.
        let _ignored = self.watcher.set(watcher);
    }

    /// Registers the payloads of one command, by range, before they are logged. Returns a number to withdraw them by;
    /// `None` if there is no watcher.
    pub(crate) fn announce(
        &self,
        command: &Command,
        payloads: impl Iterator<Item = (u32, Bytes)>,
    ) -> Option<u64> {
        if !self.is_watched() {
            return None;
        }
        self.causes.announce(command, payloads.collect())
    }

    /// Ends an announcement after its entries took effect, or were not logged. Changes that were held back for it are
    /// reported individually.
    pub(crate) fn withdraw(&self, announced: Option<u64>) {
        let (Some(number), Some(watcher)) = (announced, self.watcher.get()) else {
            return;
        };
        for seen in self.causes.withdraw(number) {
            let mut change = std::iter::once(seen.change());
            events::tell(Some(&Command::Clear), &mut change, &mut |event| {
                watcher.saw(seen.range, event);
            });
        }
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

    /// Whether any key may have expired by `now_ms`.
    pub(crate) fn may_have_expired(&self, now_ms: u64) -> bool {
        self.with_deadline.load(Relaxed) > 0 && self.next_deadline_ms.load(Relaxed) <= now_ms
    }

    /// Called before the deadlines are scanned: later writes lower the bound again.
    pub(crate) fn begin_sweep(&self) {
        self.next_deadline_ms.store(u64::MAX, Relaxed);
    }

    /// Records a future deadline.
    pub(crate) fn note_deadline(&self, deadline_ms: u64) {
        self.next_deadline_ms.fetch_min(deadline_ms, Relaxed);
    }
}

/// The payload of the log entry that runs a command.
pub fn command_payload(command: &Command) -> Bytes {
    let mut payload = vec![COMMAND];
    command.encode(&mut payload);
    payload.into()
}

/// The payload that removes expired keys.
pub(crate) fn expire_payload<'a>(expired: impl Iterator<Item = (u64, &'a [u8])>) -> Bytes {
    let mut payload = vec![EXPIRE];
    for (deadline_ms, key) in expired {
        put_varint(&mut payload, deadline_ms);
        put_bytes(&mut payload, key);
    }
    payload.into()
}

impl Machine for Commands {
    type Reply = Reply;
    type Summary = Tally;

    fn apply<S: Storage, R: Runtime>(
        &self,
        entry: &Entry,
        changes: &mut Changes<'_, S, R, Self>,
    ) -> Result<Reply, Halt> {
        let mut state = Keyspace {
            seed: entry.seed,
            changes,
        };
        match entry.payload().split_first() {
            Some((&COMMAND, command)) => {
                let command = Command::decode_shared(&entry.payload().slice_ref(command))?;
                apply(&command, &mut state)
            }
            Some((&EXPIRE, list)) => state.expire(list),
            _ => Err(Halt::Failed(Error::corrupt(
                "applying an entry",
                format!("entry {} is neither a command nor a batch", entry.index),
            ))),
        }
    }

    fn applied(&self, tally: Tally) {
        self.keys.fetch_add(tally.keys, Relaxed);
        self.with_deadline.fetch_add(tally.with_deadline, Relaxed);
        self.expired.fetch_add(tally.expired, Relaxed);
        if let Some(deadline_ms) = tally.earliest_deadline_ms {
            self.note_deadline(deadline_ms);
        }
    }

    fn is_watched(&self) -> bool {
        let watcher = self.watcher.get();
        watcher.is_some_and(|watcher| watcher.is_on())
    }

    fn watched(&self, range: u32, entry: &Entry, changes: &mut dyn Iterator<Item = Change<'_>>) {
        let Some(watcher) = self.watcher.get() else {
            return;
        };
        match self.causes.take(range, entry.payload(), changes) {
            Part::None => {}
            Part::Early => return,
            Part::Last(command, changes) => {
                let ranges: SortedMap<_, _> = changes
                    .iter()
                    .map(|seen| (seen.change().key, seen.range))
                    .collect();
                let mut changes = changes.iter().map(Seen::change);
                return events::tell(Some(&command), &mut changes, &mut |event| {
                    watcher.saw(ranges.get(event.key).copied().unwrap_or(range), event);
                });
            }
        }
        let command = match entry.payload().split_first() {
            Some((&COMMAND, command)) => Command::decode(command).ok(),
            _ => None,
        };
        events::tell(command.as_ref(), changes, &mut |event| {
            watcher.saw(range, event);
        });
    }

    fn watched_all(&self, range: u32) {
        if let Some(watcher) = self.watcher.get() {
            watcher.saw_all(range);
        }
    }

    fn commits_alone(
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

    fn span(range: u32) -> RangeSpan {
        span_of(range)
    }

    fn range_of(place: &[u8]) -> u32 {
        let arc = place.first_chunk::<2>();
        arc.map_or(u32::MAX, |arc| u16::from_be_bytes(*arc).into())
    }

    fn counted(tally: &Tally) -> Counts {
        Counts {
            keys: tally.keys,
            with_deadline: tally.with_deadline,
        }
    }

    fn recount(&self, change: Counts) {
        self.keys.fetch_add(change.keys, Relaxed);
        self.with_deadline.fetch_add(change.with_deadline, Relaxed);
        // The new keys may expire at any time.
        self.note_deadline(0);
    }

    fn is_archived(&self, range: u32) -> bool {
        range < u32::from(RANGE_COUNT)
    }

    fn key_of<'a>(&self, place: &'a [u8]) -> Option<&'a [u8]> {
        match internal_key_kind(place) {
            Some(InternalKeyKind::Key) => place.get(PREFIX_BYTES..),
            Some(InternalKeyKind::Deadline) | None => None,
        }
    }

    fn expires_in_compaction(&self) -> bool {
        // Keys are removed by entries only, or the counts would be wrong.
        false
    }
}

/// The state as a command sees it, over the store's keys and deadlines.
struct Keyspace<'a, 'b, S: Storage, R: Runtime> {
    seed: u64,
    changes: &'a mut Changes<'b, S, R, Commands>,
}

impl<S: Storage, R: Runtime> Keyspace<'_, '_, S, R> {
    fn is_alive(&self, deadline_ms: u64) -> bool {
        deadline_ms == 0 || deadline_ms > self.changes.now_ms()
    }

    /// Removes a key's deadline from the index and the counts.
    fn forget_deadline(&mut self, key: &[u8], deadline_ms: u64) {
        if deadline_ms != 0 {
            self.changes.delete(deadline_key(key, deadline_ms));
            self.changes.summary().with_deadline -= 1;
        }
    }

    fn remove_known(&mut self, key: &[u8], place: Vec<u8>, deadline_ms: u64) {
        self.forget_deadline(key, deadline_ms);
        self.changes.delete(place);
        self.changes.summary().keys -= 1;
    }

    /// Removes the listed keys that still have the listed deadline. For the others, only the listed deadline's entry in
    /// the index is removed.
    fn expire(&mut self, list: &[u8]) -> Result<Reply, Halt> {
        let damaged = || Error::corrupt("applying an entry", "a list of expired keys is damaged");
        let mut list = Decoder::new(list);
        let mut removed = 0;
        while !list.is_empty() {
            let deadline_ms = list.varint().ok_or_else(damaged)?;
            let key = list.bytes().ok_or_else(damaged)?;
            let place = internal_key(key);
            let present = self.changes.meta(&place)?;
            if present.map(|meta| meta.deadline_ms) != Some(deadline_ms) {
                self.changes.delete(deadline_key(key, deadline_ms));
            } else if !self.is_alive(deadline_ms) {
                self.remove_known(key, place, deadline_ms);
                removed += 1;
            }
        }
        self.changes.summary().expired += removed;
        Ok(Reply::Int(removed as i64))
    }
}

impl<S: Storage, R: Runtime> State for Keyspace<'_, '_, S, R> {
    fn now_ms(&self) -> u64 {
        self.changes.now_ms()
    }

    fn seed(&self) -> u64 {
        self.seed
    }

    fn get(&mut self, key: &[u8]) -> Result<Option<Value>, Halt> {
        let found = self.changes.get(&internal_key(key))?;
        let alive = found.filter(|(_, meta)| self.is_alive(meta.deadline_ms));
        alive
            .map(|(bytes, meta)| Value::stored(bytes, meta))
            .transpose()
    }

    fn meta(&mut self, key: &[u8]) -> Result<Option<Meta>, Halt> {
        let found = self.changes.meta(&internal_key(key))?;
        let alive = found.filter(|meta| self.is_alive(meta.deadline_ms));
        alive.map(Meta::stored).transpose()
    }

    fn put(&mut self, key: &[u8], value: Value) -> Result<(), Halt> {
        let place = internal_key(key);
        let stored = value.meta().to_store();
        let deadline_ms = stored.deadline_ms;
        match self.changes.meta_to_count(&place)? {
            None => self.changes.summary().keys += 1,
            Some(before) if before.deadline_ms == deadline_ms => {
                self.changes.put(place, value.bytes, stored);
                return Ok(());
            }
            Some(before) => self.forget_deadline(key, before.deadline_ms),
        }
        if deadline_ms != 0 {
            let place = deadline_key(key, deadline_ms);
            let nothing = stored::Meta::default();
            self.changes.put(place, Bytes::new(), nothing);
            let tally = self.changes.summary();
            tally.with_deadline += 1;
            let earliest_ms = tally.earliest_deadline_ms.unwrap_or(u64::MAX);
            tally.earliest_deadline_ms = Some(earliest_ms.min(deadline_ms));
        }
        self.changes.put(place, value.bytes, stored);
        Ok(())
    }

    fn delete(&mut self, key: &[u8]) -> Result<(), Halt> {
        let place = internal_key(key);
        match self.changes.meta_to_count(&place)? {
            Some(before) => self.remove_known(key, place, before.deadline_ms),
            None if self.changes.is_unseen(&place) => self.changes.delete(place),
            None => {}
        }
        Ok(())
    }

    fn clear(&mut self) -> Result<(), Halt> {
        // The counts must be exact here: a later correction would count the removed keys again.
        self.changes.check_counted()?;
        let Some(scope) = self.changes.scope().cloned() else {
            let detail = "it belongs to no range";
            return Err(Error::corrupt("applying an entry", detail).into());
        };
        let there = scope.counts;
        let tally = self.changes.summary();
        if there.keys + tally.keys == 0 {
            // Most ranges of a small store are empty, and some clients clear the store before each of their tests.
            return Ok(());
        }
        (tally.keys, tally.with_deadline) = (-there.keys, -there.with_deadline);
        self.changes.delete_range(scope.span.start, scope.span.end);
        Ok(())
    }
}
