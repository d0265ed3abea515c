//! Runs commands on the state of all ranges at one moment without changing it, and collects their replies and writes.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::RangeStore;
use super::read::is_alive;
use crate::command::{
    Command, Commands, Deadline, Expiry, Meta, Restore, State, Transaction, Type, Value, apply,
    command_payload, internal_key, pattern,
};
use crate::command::{Reply, is_unchanged};
use crate::db::{Brief, Db, Halt, Lookups};
use crate::ring::ids::RangeId;
use crate::slot::{range_of_slot, slot_of};
use crate::sorted::SortedMap;
use crate::{Result, Runtime, Storage};

/// See the module.
pub struct Overlay<'a, S: Storage, R: Runtime> {
    /// Pins the state that is read.
    _held: Brief<'a, S, R, Commands>,
    below: Lookups<'a, S, R, Commands>,
    now_ms: u64,
    /// The time by the other clock, which may be later.
    later_ms: u64,
    seed: u64,
    /// What the commands before have done.
    done: Layer,
    /// What the present command has done so far. It is dropped if the command has to run again.
    doing: Layer,
}

/// Writes over a state, and what was found in it.
#[derive(Default)]
struct Layer {
    written: BTreeMap<Bytes, Option<Value>>,
    /// All keys of the state below are removed.
    is_cleared: bool,
    /// The change in the number of keys.
    change: i64,
    /// Some key that was read is alive now and not later.
    elapses: bool,
    hits: u64,
    misses: u64,
}

impl Layer {
    /// What this layer has of a key: `None` if the state below has to be asked.
    fn get(&self, key: &[u8]) -> Option<&Option<Value>> {
        const NONE: &Option<Value> = &None;
        let written = self.written.get(key);
        written.or(self.is_cleared.then_some(NONE))
    }

    /// Puts another layer on top of this one.
    fn add(&mut self, above: Self) {
        if above.is_cleared {
            self.written.clear();
            self.is_cleared = true;
            self.change = 0;
        }
        self.written.extend(above.written);
        self.change += above.change;
        self.elapses |= above.elapses;
        self.hits += above.hits;
        self.misses += above.misses;
    }
}

impl<S: Storage, R: Runtime> RangeStore<S, R> {
    /// Begins an overlay over the present state, at the time `now_ms`.
    pub fn overlay(&self, now_ms: u64, seed: u64) -> Overlay<'_, S, R> {
        let held = Brief::hold(self.db().core());
        let overlay = Overlay::new(self.db(), held, now_ms, now_ms);
        Overlay { seed, ..overlay }
    }
}

impl<'a, S: Storage, R: Runtime> Overlay<'a, S, R> {
    pub(super) fn new(
        db: &'a Db<S, R, Commands>,
        held: Brief<'a, S, R, Commands>,
        now_ms: u64,
        later_ms: u64,
    ) -> Self {
        Self {
            below: Lookups::new(db.core(), held.seq()),
            _held: held,
            now_ms,
            later_ms,
            seed: 0,
            done: Layer::default(),
            doing: Layer::default(),
        }
    }

    /// A new overlay over the same state, at the later time.
    pub(super) fn later(self) -> Self {
        Self {
            now_ms: self.later_ms,
            done: Layer::default(),
            doing: Layer::default(),
            ..self
        }
    }

    /// Runs a command.
    ///
    /// # Errors
    /// Those of storage.
    pub async fn run(&mut self, command: &Command) -> Result<Reply> {
        loop {
            let ran = apply(command, self);
            if let Some(reply) = self.settle(ran).await? {
                return Ok(reply);
            }
        }
    }

    /// Whether a transaction's watched keys have not changed.
    ///
    /// # Errors
    /// Those of storage.
    pub async fn is_unchanged(&mut self, transaction: &Transaction) -> Result<bool> {
        loop {
            let ran = is_unchanged(transaction, self);
            if let Some(is_unchanged) = self.settle(ran).await? {
                return Ok(is_unchanged);
            }
        }
    }

    /// Keeps what has run to its end. `None` if it has to run again: what it wanted has been loaded.
    async fn settle<T>(&mut self, ran: Result<T, Halt>) -> Result<Option<T>> {
        let doing = std::mem::take(&mut self.doing);
        match ran {
            Ok(done) => {
                self.done.add(doing);
                Ok(Some(done))
            }
            Err(Halt::Cold(cold)) => {
                self.below.load(cold).await?;
                Ok(None)
            }
            Err(Halt::Uncounted) => {
                self.below.core().await_counts().await?;
                Ok(None)
            }
            Err(Halt::Failed(error)) => Err(error),
        }
    }

    /// Whether some key that was read is alive now and not later.
    pub(super) fn elapses(&self) -> bool {
        self.done.elapses
    }

    fn sees(&mut self, deadline_ms: Option<u64>) -> bool {
        let alive = deadline_ms.filter(|&deadline_ms| is_alive(deadline_ms, self.now_ms));
        match alive {
            Some(deadline_ms) => {
                self.doing.hits += 1;
                self.doing.elapses |= !is_alive(deadline_ms, self.later_ms);
            }
            None => self.doing.misses += 1,
        }
        alive.is_some()
    }

    /// What the commands have done to a key; `None` if the state below has to be asked.
    fn written(&self, key: &[u8]) -> Option<&Option<Value>> {
        self.doing.get(key).or_else(|| self.done.get(key))
    }

    /// How many keys were found in the state below, and how many were not.
    pub fn hits_and_misses(&self) -> (u64, u64) {
        (self.done.hits, self.done.misses)
    }

    /// How many keys there are, if the state below has `before`.
    pub fn keys(&self, before: u64) -> i64 {
        let before = if self.done.is_cleared { 0 } else { before };
        i64::try_from(before).unwrap_or(i64::MAX) + self.done.change
    }

    /// The keys that match a pattern, if `before` are those of the state below.
    pub fn matching(&self, glob: &[u8], before: Vec<Bytes>) -> Vec<Bytes> {
        let stays = |key: &Bytes| self.done.get(key).is_none();
        let written = self
            .done
            .written
            .iter()
            .filter(|(_, value)| value.is_some());
        let new = written
            .map(|(key, _)| key)
            .filter(|key| pattern::matches(glob, key));
        before
            .into_iter()
            .filter(stays)
            .chain(new.cloned())
            .collect()
    }

    /// The command to log for each range, so that the writes take effect. `all` gives the ranges to clear, if all keys
    /// are removed.
    pub fn into_payloads(self, all: impl FnOnce() -> Vec<RangeId>) -> SortedMap<RangeId, Bytes> {
        let mut commands: SortedMap<RangeId, Vec<Command>> = SortedMap::new();
        let Layer {
            written,
            is_cleared,
            ..
        } = self.done;
        if is_cleared {
            commands.extend(all().into_iter().map(|range| (range, vec![Command::Clear])));
        }
        for (key, value) in written {
            let range = RangeId::from(range_of_slot(slot_of(&key)));
            let command = match value {
                Some(value) => sets(key, value),
                None if is_cleared => continue,
                None => Command::Del(vec![key]),
            };
            commands.entry(range).or_default().push(command);
        }
        let payloads = commands.into_iter().map(|(range, mut commands)| {
            let command = match commands.pop() {
                Some(only) if commands.is_empty() => only,
                last => {
                    commands.extend(last);
                    Command::Exec(Box::new(Transaction::new(Vec::new(), commands)))
                }
            };
            (range, command_payload(&command))
        });
        payloads.collect()
    }
}

/// The command that gives a key this value.
fn sets(key: Bytes, value: Value) -> Command {
    let at_ms = i64::try_from(value.deadline_ms).unwrap_or(i64::MAX);
    let expiry = match at_ms {
        0 => Expiry::Clear,
        at_ms => Expiry::Set(Deadline::At(at_ms)),
    };
    match value.of {
        Type::String => Command::set(key, value.bytes, expiry),
        of => Command::Restore(Box::new(Restore {
            key,
            value: value.bytes,
            of,
            expiry,
            replace: true,
        })),
    }
}

impl<S: Storage, R: Runtime> State for Overlay<'_, S, R> {
    fn now_ms(&self) -> u64 {
        self.now_ms
    }

    fn seed(&self) -> u64 {
        self.seed
    }

    fn get(&mut self, key: &[u8]) -> Result<Option<Value>, Halt> {
        if let Some(written) = self.written(key) {
            return Ok(written.clone());
        }
        let found = self.below.get(&internal_key(key))?;
        let is_seen = self.sees(found.as_ref().map(|(_, meta)| meta.deadline_ms));
        let alive = found.filter(|_| is_seen);
        alive
            .map(|(bytes, meta)| Value::stored(bytes, meta))
            .transpose()
    }

    fn meta(&mut self, key: &[u8]) -> Result<Option<Meta>, Halt> {
        if let Some(written) = self.written(key) {
            return Ok(written.as_ref().map(Value::meta));
        }
        let found = self.below.meta(&internal_key(key))?;
        let is_seen = self.sees(found.map(|meta| meta.deadline_ms));
        let alive = found.filter(|_| is_seen);
        alive.map(Meta::stored).transpose()
    }

    fn put(&mut self, key: &[u8], value: Value) -> Result<(), Halt> {
        self.doing.change += i64::from(self.meta(key)?.is_none());
        let key = Bytes::copy_from_slice(key);
        self.doing.written.insert(key, Some(value));
        Ok(())
    }

    fn delete(&mut self, key: &[u8]) -> Result<(), Halt> {
        if self.meta(key)?.is_some() {
            self.doing.change -= 1;
            self.doing.written.insert(Bytes::copy_from_slice(key), None);
        }
        Ok(())
    }

    fn clear(&mut self) -> Result<(), Halt> {
        self.doing.written.clear();
        self.doing.is_cleared = true;
        self.doing.change = 0;
        Ok(())
    }
}
