//! What an entry does, gathered before any of it takes effect: its writes, its commands for the archive, its events.
//!
//! The applier keeps one of these and clears it for each entry, so that an entry allocates nothing here. A key that is
//! written again keeps one write, so a transaction holds each record once.

use std::ops::Range;

use bytes::Bytes;
use hashbrown::HashTable;

use super::machine::Counts;
use crate::db::Meta;
use crate::record::hash_key;

/// From so many writes on they are looked up in a hash table.
const MANY: usize = 32;
/// Buffers that have grown beyond this are freed.
const KEPT_BYTES: usize = 256 << 10;

/// What a write takes in memory besides its key and value, here and later in the memtable.
const WRITE_BYTES: u64 = 128;

/// What a write does at its key.
#[derive(Clone, Debug)]
pub enum Action {
    Put(Bytes, Meta),
    Delete,
    /// Removes the keys from there on and before this one.
    DeleteUpto(Bytes),
}

impl Action {
    fn value_len(&self) -> u64 {
        match self {
            Self::Put(value, _) | Self::DeleteUpto(value) => value.len() as u64,
            Self::Delete => 0,
        }
    }
}

#[derive(Debug)]
struct Write {
    key: Range<usize>,
    action: Action,
}

/// A run of changes to one database of one range.
#[derive(Clone, Copy, Debug)]
pub struct Part {
    pub range: u16,
    pub database: u8,
    /// What it does to the counts of the range.
    pub counts: Counts,
    /// Where its commands begin in the journal.
    journal_from: usize,
}

/// A point to which changes can be undone.
#[derive(Clone, Copy)]
pub struct Savepoint {
    writes: usize,
    write_bytes: u64,
    journal: usize,
    events: usize,
    parts: usize,
    last_counts: Counts,
}

/// See the module.
#[derive(Debug, Default)]
pub struct Changes {
    /// The keys of all writes.
    keys: Vec<u8>,
    writes: Vec<Write>,
    /// What the writes take in memory.
    write_bytes: u64,
    /// The first so many writes are never replaced.
    sealed: usize,
    /// The number of writes at the last savepoint.
    saved: usize,
    /// The writes from before that savepoint that were replaced since, with their numbers.
    replaced: Vec<(usize, Action)>,
    /// The hash of each key and the number of the last write to it, once the writes are many.
    index: HashTable<(u64, usize)>,
    /// The [`filter_bit`]s of the keys that may have been written. Most look-ups are for other keys.
    filter: u64,
    /// The numbers of the writes that delete ranges of keys.
    range_deletes: Vec<usize>,
    /// The numbers of the writes that did not look up what they replace.
    blind: Vec<usize>,
    parts: Vec<Part>,
    /// Commands for the AOF. They follow the range deletes, and belong to the last [`Self::part`].
    pub journal: Vec<u8>,
    /// Whether the journal refers to records, which the hook has to read from the state before these changes.
    pub has_placeholders: bool,
    /// What the machine's watchers are told, in an encoding of the machine's.
    pub events: Vec<u8>,
}

/// The keys of one collection mostly differ in their last byte.
#[inline]
fn filter_bit(key: &[u8]) -> u64 {
    1 << key.last().map_or(0, |byte| byte % 64)
}

impl Changes {
    /// Drops everything.
    pub fn clear(&mut self) {
        if self.keys.len() + self.journal.len() + self.events.len() > KEPT_BYTES {
            *self = Self::default();
            return;
        }
        self.keys.clear();
        self.writes.clear();
        (self.write_bytes, self.sealed, self.saved) = (0, 0, 0);
        self.replaced.clear();
        self.index.clear();
        self.filter = 0;
        self.range_deletes.clear();
        self.blind.clear();
        self.parts.clear();
        self.journal.clear();
        self.has_placeholders = false;
        self.events.clear();
    }

    /// The writes with their keys, in order.
    pub fn writes(&self) -> impl ExactSizeIterator<Item = (&[u8], &Action)> {
        let writes = self.writes.iter();
        writes.map(|write| (&self.keys[write.key.clone()], &write.action))
    }

    /// Takes the writes out, in order, each with whether it is blind. [`Self::clear`] has to follow.
    #[inline]
    pub(super) fn drain(&mut self, mut take: impl FnMut(&[u8], Action, bool)) {
        for (number, write) in self.writes.drain(..).enumerate() {
            let is_blind = self.blind.binary_search(&number).is_ok();
            take(&self.keys[write.key], write.action, is_blind);
        }
    }

    /// The writes without those that a later one has replaced.
    pub fn last_writes(&self) -> impl Iterator<Item = (&[u8], &Action)> {
        let counts = |(number, (key, action)): &(usize, (&[u8], &Action))| {
            matches!(action, Action::DeleteUpto(_)) || self.last_write(key) == Some(*number)
        };
        self.writes()
            .enumerate()
            .filter(counts)
            .map(|(_, write)| write)
    }

    /// What the writes and events take in memory, counted alike on every replica.
    #[inline]
    pub fn logical_bytes(&self) -> u64 {
        self.write_bytes + self.events.len() as u64
    }

    pub fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    /// The start and the end of each range of keys that is deleted.
    pub fn cleared(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        let numbers = self.range_deletes.iter();
        numbers.filter_map(|&number| match &self.writes[number].action {
            Action::DeleteUpto(end) => Some((self.key(number), &end[..])),
            _ => None,
        })
    }

    /// Whether any range of keys is deleted.
    pub fn clears(&self) -> bool {
        !self.range_deletes.is_empty()
    }

    fn key(&self, number: usize) -> &[u8] {
        &self.keys[self.writes[number].key.clone()]
    }

    /// What the writes leave of `key`; `None` if they do not concern it.
    #[inline]
    pub fn written(&self, key: &[u8]) -> Option<Option<(&Bytes, Meta)>> {
        if self.writes.is_empty() {
            return None;
        }
        Some(match &self.writes[self.last_write(key)?].action {
            Action::Put(value, meta) => Some((value, *meta)),
            Action::Delete | Action::DeleteUpto(_) => None,
        })
    }

    /// The number of the last write that concerns `key`.
    #[inline]
    fn last_write(&self, key: &[u8]) -> Option<usize> {
        if self.filter & filter_bit(key) == 0 {
            return None;
        }
        self.search(key)
    }

    fn search(&self, key: &[u8]) -> Option<usize> {
        let concerns = |&number: &usize| match &self.writes[number].action {
            Action::DeleteUpto(end) => self.key(number) <= key && key < &end[..],
            _ => self.key(number).last() == key.last() && self.key(number) == key,
        };
        if self.index.is_empty() {
            (0..self.writes.len()).rfind(concerns)
        } else {
            let hash = hash_key(key);
            let is_it = |(other, number): &(u64, usize)| *other == hash && concerns(number);
            let named = self.index.find(hash, is_it).map(|&(_, number)| number);
            named.max(self.range_deletes.iter().copied().rfind(concerns))
        }
    }

    /// Adds a write that no later look-up has to see.
    #[inline]
    pub fn push(&mut self, key: &[u8], action: Action) {
        if let Action::DeleteUpto(_) = action {
            self.range_deletes.push(self.writes.len());
            self.filter = u64::MAX;
        }
        self.filter |= filter_bit(key);
        self.write_bytes += WRITE_BYTES + key.len() as u64 + action.value_len();
        let start = self.keys.len();
        self.keys.extend_from_slice(key);
        let key = start..self.keys.len();
        self.writes.push(Write { key, action });
    }

    /// The number of the write to `key` that a new one may replace.
    #[inline]
    fn replaceable(&self, key: &[u8], action: &Action) -> Option<usize> {
        let is_point = |action: &Action| !matches!(action, Action::DeleteUpto(_));
        // A blind write is counted later by what it was, and its mark is for the number that comes next.
        if self.writes.len() == self.sealed
            || !is_point(action)
            || self.blind.last() == Some(&self.writes.len())
        {
            return None;
        }
        self.last_write(key).filter(|&number| {
            number >= self.sealed
                && is_point(&self.writes[number].action)
                && self.blind.binary_search(&number).is_err()
        })
    }

    /// Adds a write, or replaces an earlier one to the same key.
    #[inline]
    pub fn write(&mut self, key: &[u8], action: Action) {
        if let Some(number) = self.replaceable(key, &action) {
            self.write_bytes += action.value_len();
            let old = std::mem::replace(&mut self.writes[number].action, action);
            self.write_bytes -= old.value_len();
            if number < self.saved {
                self.replaced.push((number, old));
            }
            return;
        }
        self.push(key, action);
        if self.writes.len() >= MANY {
            self.index_last();
        }
    }

    /// Indexes the last write, and the others if they are not indexed yet.
    fn index_last(&mut self) {
        let (keys, writes) = (&self.keys, &self.writes);
        let key = |number: usize| &keys[writes[number].key.clone()];
        let first = match self.index.is_empty() {
            true => 0,
            false => writes.len() - 1,
        };
        for (number, write) in (first..).zip(&writes[first..]) {
            if !matches!(write.action, Action::DeleteUpto(_)) {
                let hash = hash_key(key(number));
                let is_same = |&(_, other): &(u64, usize)| key(other) == key(number);
                let entry = self.index.entry(hash, is_same, |&(hash, _)| hash);
                entry.insert((hash, number));
            }
        }
    }

    /// Marks the next write as one that has assumed its key to be absent.
    pub fn mark_blind(&mut self) {
        self.blind.push(self.writes.len());
    }

    /// The numbers of the marked writes.
    pub(super) fn blind(&self) -> &[usize] {
        &self.blind
    }

    /// The part for what follows, which changes this database of this range.
    #[inline]
    pub fn part(&mut self, range: u16, database: u8) -> &mut Part {
        let is_it = |part: &Part| (part.range, part.database) == (range, database);
        if !self.parts.last().is_some_and(is_it) {
            self.parts.push(Part {
                range,
                database,
                counts: Counts::default(),
                journal_from: self.journal.len(),
            });
        }
        let last = self.parts.len() - 1;
        &mut self.parts[last]
    }

    /// The parts, each with its commands.
    pub fn parts(&self) -> impl Iterator<Item = (&Part, &[u8])> {
        let ends = self.parts.iter().skip(1).map(|part| part.journal_from);
        let parts = self.parts.iter().zip(ends.chain([self.journal.len()]));
        parts.map(|(part, end)| (part, &self.journal[part.journal_from..end]))
    }

    /// What the changes do to the counts of a range.
    pub fn counts(&self, range: u32) -> Counts {
        let parts = self.parts.iter();
        let parts = parts.filter(|part| u32::from(part.range) == range);
        parts.fold(Counts::default(), |sum, part| sum.plus(part.counts))
    }

    /// Drops the commands of the parts that a range delete has made void. Not to be undone.
    pub fn void_journal(&mut self, is_void: impl Fn(&Part) -> bool) {
        let (mut journal, mut parts) = (Vec::new(), Vec::new());
        for (part, commands) in self.parts() {
            parts.push(Part {
                journal_from: journal.len(),
                ..*part
            });
            if !is_void(part) {
                journal.extend_from_slice(commands);
            }
        }
        (self.journal, self.parts) = (journal, parts);
    }

    /// Keeps the writes so far as they are, so that the next savepoint stays valid after later ones are taken.
    #[inline]
    pub fn seal(&mut self) {
        self.sealed = self.writes.len();
    }

    /// Takes a savepoint. Earlier ones become invalid, except the one that directly followed [`Self::seal`].
    #[inline]
    pub fn savepoint(&mut self) -> Savepoint {
        self.saved = self.writes.len();
        self.replaced.clear();
        let last = self.parts.last();
        Savepoint {
            writes: self.writes.len(),
            write_bytes: self.write_bytes,
            journal: self.journal.len(),
            events: self.events.len(),
            parts: self.parts.len(),
            last_counts: last.map(|part| part.counts).unwrap_or_default(),
        }
    }

    /// Undoes everything since a savepoint.
    pub fn undo(&mut self, to: Savepoint) {
        while let Some((number, action)) = self.replaced.pop() {
            self.writes[number].action = action;
        }
        (self.saved, self.write_bytes) = (to.writes, to.write_bytes);
        if let Some(first) = self.writes.get(to.writes) {
            self.keys.truncate(first.key.start);
            self.writes.truncate(to.writes);
            self.index.clear();
            if self.writes.len() >= MANY {
                self.index_last();
            }
            self.range_deletes.retain(|&number| number < to.writes);
            self.blind.retain(|&number| number < to.writes);
        }
        self.journal.truncate(to.journal);
        self.events.truncate(to.events);
        self.parts.truncate(to.parts);
        if let Some(last) = self.parts.last_mut() {
            last.counts = to.last_counts;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::random::Random;

    #[test]
    fn the_last_write_decides_however_many_there_are_and_whatever_was_undone() {
        let mut random = Random::new(1);
        let (mut changes, mut model) = (Changes::default(), BTreeMap::new());
        let mut saved = (changes.savepoint(), model.clone());
        let mut sealed = saved.clone();
        for step in 0..2_000_u32 {
            let key = random.below(200) as u8;
            match random.below(20) {
                _ if step % 100 == 0 => {
                    changes.seal();
                    saved = (changes.savepoint(), model.clone());
                    sealed = saved.clone();
                }
                _ if step % 300 == 99 => {
                    changes.undo(sealed.0);
                    model = sealed.1.clone();
                }
                0 => saved = (changes.savepoint(), model.clone()),
                1 => {
                    changes.undo(saved.0);
                    model = saved.1.clone();
                }
                2 => {
                    changes.write(&[key], Action::DeleteUpto(vec![key + 9].into()));
                    model.extend((key..key + 9).map(|key| (key, None)));
                }
                3..6 => {
                    changes.write(&[key], Action::Delete);
                    model.insert(key, None);
                }
                _ => {
                    let value = Bytes::from(step.to_string());
                    changes.write(&[key], Action::Put(value.clone(), Meta::default()));
                    model.insert(key, Some(value));
                }
            }
            let key = random.below(200) as u8;
            let found = changes.written(&[key]);
            let found = found.map(|found| found.map(|(value, _)| value.clone()));
            assert_eq!(found.as_ref(), model.get(&key), "step {step}");
        }
    }
}
