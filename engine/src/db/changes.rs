//! What an entry does, gathered before any of it takes effect: its writes, its commands for the archive, its events.
//!
//! The applier keeps one of these and clears it for each entry, so that an entry allocates nothing here.

use std::ops::Range;

use bytes::Bytes;
use hashbrown::HashTable;

use super::lookups::Meta;
use super::machine::Counts;
use crate::record::hash_key;

/// From so many writes on they are looked up in a hash table.
const MANY: usize = 32;
/// Buffers that have grown beyond this are freed.
const KEPT_BYTES: usize = 256 << 10;

/// What a write does at its key.
#[derive(Clone, Debug)]
pub(crate) enum Action {
    Put(Bytes, Meta),
    Delete,
    /// Removes the keys from there on and before this one.
    DeleteUpto(Bytes),
}

#[derive(Debug)]
struct Write {
    key: Range<usize>,
    action: Action,
}

/// A run of changes to one database of one range.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Part {
    pub range: u16,
    pub database: u8,
    /// What it does to the counts of the range.
    pub counts: Counts,
    /// Where its commands begin in the journal.
    journal_from: usize,
}

/// A point to which changes can be undone.
#[derive(Clone, Copy)]
pub(crate) struct Savepoint {
    writes: usize,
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
    /// The number of the last write to each key, once the writes are many.
    index: HashTable<usize>,
    /// The numbers of the writes that delete ranges of keys.
    range_deletes: Vec<usize>,
    /// The numbers of the writes that did not look up what they replace.
    blind: Vec<usize>,
    parts: Vec<Part>,
    /// Commands for the AOF. They follow the range deletes, and belong to the last [`Self::part`].
    pub(crate) journal: Vec<u8>,
    /// What the machine's watchers are told, in an encoding of the machine's.
    pub(crate) events: Vec<u8>,
}

impl Changes {
    /// Drops everything.
    pub(crate) fn clear(&mut self) {
        if self.keys.len() + self.journal.len() + self.events.len() > KEPT_BYTES {
            *self = Self::default();
            return;
        }
        self.keys.clear();
        self.writes.clear();
        self.index.clear();
        self.range_deletes.clear();
        self.blind.clear();
        self.parts.clear();
        self.journal.clear();
        self.events.clear();
    }

    /// The writes with their keys, in order.
    pub(crate) fn writes(&self) -> impl ExactSizeIterator<Item = (&[u8], &Action)> {
        let writes = self.writes.iter();
        writes.map(|write| (&self.keys[write.key.clone()], &write.action))
    }

    /// The same without those that a later one has replaced.
    pub(crate) fn last_writes(&self) -> impl Iterator<Item = (&[u8], &Action)> {
        let counts = |(number, (key, action)): &(usize, (&[u8], &Action))| {
            matches!(action, Action::DeleteUpto(_)) || self.last_write(key) == Some(*number)
        };
        self.writes()
            .enumerate()
            .filter(counts)
            .map(|(_, write)| write)
    }

    /// The lengths of the keys and values of the writes from this one on.
    pub(crate) fn lengths_from(&self, first: usize) -> impl Iterator<Item = (usize, usize)> {
        self.writes[first..]
            .iter()
            .map(|write| match &write.action {
                Action::Put(value, _) => (write.key.len(), value.len()),
                _ => (write.key.len(), 0),
            })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    /// The start and the end of each range of keys that is deleted.
    pub(crate) fn cleared(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        let numbers = self.range_deletes.iter();
        numbers.filter_map(|&number| match &self.writes[number].action {
            Action::DeleteUpto(end) => Some((self.key(number), &end[..])),
            _ => None,
        })
    }

    /// Whether any range of keys is deleted.
    pub(crate) fn clears(&self) -> bool {
        !self.range_deletes.is_empty()
    }

    fn key(&self, number: usize) -> &[u8] {
        &self.keys[self.writes[number].key.clone()]
    }

    /// What the writes leave of `key`; `None` if they do not concern it.
    #[inline]
    pub(crate) fn written(&self, key: &[u8]) -> Option<Option<(&Bytes, Meta)>> {
        if self.writes.is_empty() {
            return None;
        }
        Some(match &self.writes[self.last_write(key)?].action {
            Action::Put(value, meta) => Some((value, *meta)),
            Action::Delete | Action::DeleteUpto(_) => None,
        })
    }

    /// The number of the last write that concerns `key`.
    fn last_write(&self, key: &[u8]) -> Option<usize> {
        let concerns = |&number: &usize| match &self.writes[number].action {
            Action::DeleteUpto(end) => self.key(number) <= key && key < &end[..],
            _ => self.key(number) == key,
        };
        if self.index.is_empty() {
            (0..self.writes.len()).rfind(concerns)
        } else {
            let named = self.index.find(hash_key(key), concerns).copied();
            named.max(self.range_deletes.iter().copied().rfind(concerns))
        }
    }

    /// Adds a write that no later look-up has to see.
    #[inline]
    pub(crate) fn push(&mut self, key: &[u8], action: Action) {
        if let Action::DeleteUpto(_) = action {
            self.range_deletes.push(self.writes.len());
        }
        let start = self.keys.len();
        self.keys.extend_from_slice(key);
        let key = start..self.keys.len();
        self.writes.push(Write { key, action });
    }

    /// Adds a write.
    #[inline]
    pub(crate) fn write(&mut self, key: &[u8], action: Action) {
        self.push(key, action);
        if self.writes.len() >= MANY {
            self.index_last();
        }
    }

    /// Indexes the last write, and the others if they are not indexed yet.
    fn index_last(&mut self) {
        let (keys, writes) = (&self.keys, &self.writes);
        let key = |&number: &usize| &keys[writes[number].key.clone()];
        let hash = |number: &usize| hash_key(key(number));
        let first = match self.index.is_empty() {
            true => 0,
            false => writes.len() - 1,
        };
        for (number, write) in (first..).zip(&writes[first..]) {
            if !matches!(write.action, Action::DeleteUpto(_)) {
                let is_same = |other: &usize| key(other) == key(&number);
                self.index
                    .entry(hash(&number), is_same, hash)
                    .insert(number);
            }
        }
    }

    /// Marks the next write as one that has assumed its key to be absent.
    pub(crate) fn mark_blind(&mut self) {
        self.blind.push(self.writes.len());
    }

    /// The numbers of the marked writes.
    pub(super) fn blind(&self) -> &[usize] {
        &self.blind
    }

    /// The part for what follows, which changes this database of this range.
    #[inline]
    pub(crate) fn part(&mut self, range: u16, database: u8) -> &mut Part {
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
    pub(crate) fn parts(&self) -> impl Iterator<Item = (&Part, &[u8])> {
        let ends = self.parts.iter().skip(1).map(|part| part.journal_from);
        let parts = self.parts.iter().zip(ends.chain([self.journal.len()]));
        parts.map(|(part, end)| (part, &self.journal[part.journal_from..end]))
    }

    /// What the changes do to the counts of a range.
    pub(crate) fn counts(&self, range: u32) -> Counts {
        let parts = self.parts.iter();
        let parts = parts.filter(|part| u32::from(part.range) == range);
        parts.fold(Counts::default(), |sum, part| sum.plus(part.counts))
    }

    /// Drops the commands of the parts that a range delete has made void. Not to be undone.
    pub(crate) fn void_journal(&mut self, is_void: impl Fn(&Part) -> bool) {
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

    #[inline]
    pub(crate) fn savepoint(&self) -> Savepoint {
        let last = self.parts.last();
        Savepoint {
            writes: self.writes.len(),
            journal: self.journal.len(),
            events: self.events.len(),
            parts: self.parts.len(),
            last_counts: last.map(|part| part.counts).unwrap_or_default(),
        }
    }

    /// Undoes everything since a savepoint.
    pub(crate) fn undo(&mut self, to: Savepoint) {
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
        for step in 0..2_000_u32 {
            let key = random.below(200) as u8;
            match random.below(20) {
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
