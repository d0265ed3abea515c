//! The changes that an entry makes, collected before any takes effect: its writes, archive commands and events.
//!
//! The applier reuses one `Changes` for all entries, to avoid allocations. Repeated writes to a key are merged, so a
//! transaction holds each record once.

use std::ops::Range;

use bytes::Bytes;
use hashbrown::HashTable;

use super::machine::Counts;
use crate::db::Meta;
use crate::record::hash_key;

/// With at least this many writes, lookups use a hash index.
const MIN_INDEXED_WRITES: usize = 32;
/// Buffers that have grown beyond this are freed.
const MAX_RETAINED_BYTES: usize = 256 << 10;

/// The memory overhead of a write besides its key and value, here and later in the memtable.
const WRITE_OVERHEAD_BYTES: u64 = 128;

/// The operation that a write performs on its key.
#[derive(Clone, Debug)]
pub enum WriteOp {
    Put(Bytes, Meta),
    Delete,
    /// Deletes the keys from the write's key up to, but excluding, this one.
    DeleteRange(Bytes),
}

impl WriteOp {
    fn value_len(&self) -> u64 {
        match self {
            Self::Put(value, _) | Self::DeleteRange(value) => value.len() as u64,
            Self::Delete => 0,
        }
    }
}

#[derive(Debug)]
struct Write {
    key: Range<usize>,
    op: WriteOp,
}

/// Consecutive changes to one database of one range.
#[derive(Clone, Copy, Debug)]
pub struct ChangeGroup {
    pub range: u16,
    pub database: u8,
    /// The change in the range's key counts.
    pub counts: Counts,
    /// The offset of the group's commands in the journal.
    journal_start: usize,
}

/// A point to which changes can be rolled back.
#[derive(Clone, Copy)]
pub struct Savepoint {
    writes: usize,
    write_bytes: u64,
    journal: usize,
    events: usize,
    groups: usize,
    last_counts: Counts,
}

/// An entry's pending writes, journal and events, with savepoints for rollback.
#[derive(Debug, Default)]
pub struct Changes {
    /// The keys of all writes.
    keys: Vec<u8>,
    writes: Vec<Write>,
    /// The memory charged for the writes.
    write_bytes: u64,
    /// The number of leading writes that are never replaced.
    sealed_len: usize,
    /// The number of writes at the last savepoint.
    savepoint_len: usize,
    /// The index and old operation of each write that predates the last savepoint and has been replaced since.
    undo_log: Vec<(usize, WriteOp)>,
    /// Each key's hash and the index of its last write. Built only once there are many writes.
    index: HashTable<(u64, usize)>,
    /// A filter of the written keys, made of their [`filter_bit`]s. Most lookups are for other keys.
    filter: u64,
    /// The indexes of the range deletes in `writes`.
    range_deletes: Vec<usize>,
    /// The indexes of the blind writes, which did not look up the previous value.
    blind_indexes: Vec<usize>,
    groups: Vec<ChangeGroup>,
    /// Commands for the AOF. They follow the range deletes, and belong to the last [`Self::group`].
    pub journal: Vec<u8>,
    /// Whether the journal refers to records, which the hook must read from the state before these changes.
    pub has_placeholders: bool,
    /// Events for the keyspace listeners, in the state machine's own encoding.
    pub events: Vec<u8>,
}

/// The keys of one collection mostly differ in their last byte.
#[inline]
fn filter_bit(key: &[u8]) -> u64 {
    1 << key.last().map_or(0, |byte| byte % 64)
}

impl Changes {
    /// Discards all changes.
    pub fn clear(&mut self) {
        if self.keys.len() + self.journal.len() + self.events.len() > MAX_RETAINED_BYTES {
            *self = Self::default();
            return;
        }
        self.keys.clear();
        self.writes.clear();
        (self.write_bytes, self.sealed_len, self.savepoint_len) = (0, 0, 0);
        self.undo_log.clear();
        self.index.clear();
        self.filter = 0;
        self.range_deletes.clear();
        self.blind_indexes.clear();
        self.groups.clear();
        self.journal.clear();
        self.has_placeholders = false;
        self.events.clear();
    }

    /// The writes with their keys, in order.
    pub fn writes(&self) -> impl ExactSizeIterator<Item = (&[u8], &WriteOp)> {
        let writes = self.writes.iter();
        writes.map(|write| (&self.keys[write.key.clone()], &write.op))
    }

    /// Passes each write to `visit` in order, with whether it is blind. [`Self::clear`] must be called next.
    #[inline]
    pub(super) fn drain(&mut self, mut visit: impl FnMut(&[u8], WriteOp, bool)) {
        for (index, write) in self.writes.drain(..).enumerate() {
            let is_blind = self.blind_indexes.binary_search(&index).is_ok();
            visit(&self.keys[write.key], write.op, is_blind);
        }
    }

    /// Iterates over the writes that no later write has superseded.
    pub fn last_writes(&self) -> impl Iterator<Item = (&[u8], &WriteOp)> {
        let is_last = |(index, (key, op)): &(usize, (&[u8], &WriteOp))| {
            matches!(op, WriteOp::DeleteRange(_)) || self.last_write(key) == Some(*index)
        };
        let writes = self.writes().enumerate();
        writes.filter(is_last).map(|(_, write)| write)
    }

    /// The memory charged for the writes and events, which is the same on every replica.
    #[inline]
    pub fn logical_bytes(&self) -> u64 {
        self.write_bytes + self.events.len() as u64
    }

    pub fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    /// Iterates over the start and end keys of the range deletes.
    pub fn deleted_ranges(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        let indexes = self.range_deletes.iter();
        indexes.filter_map(|&index| match &self.writes[index].op {
            WriteOp::DeleteRange(end) => Some((self.key(index), &end[..])),
            _ => None,
        })
    }

    pub fn has_range_deletes(&self) -> bool {
        !self.range_deletes.is_empty()
    }

    fn key(&self, index: usize) -> &[u8] {
        &self.keys[self.writes[index].key.clone()]
    }

    /// Returns the pending value of `key`: `Some(None)` if it was deleted, and `None` if it was not written.
    #[inline]
    pub fn pending_value(&self, key: &[u8]) -> Option<Option<(&Bytes, Meta)>> {
        if self.writes.is_empty() {
            return None;
        }
        Some(match &self.writes[self.last_write(key)?].op {
            WriteOp::Put(value, meta) => Some((value, *meta)),
            WriteOp::Delete | WriteOp::DeleteRange(_) => None,
        })
    }

    /// Returns the index of the last write that affects `key`.
    #[inline]
    fn last_write(&self, key: &[u8]) -> Option<usize> {
        if self.filter & filter_bit(key) == 0 {
            return None;
        }
        self.search(key)
    }

    fn search(&self, key: &[u8]) -> Option<usize> {
        let affects_key = |&index: &usize| match &self.writes[index].op {
            WriteOp::DeleteRange(end) => self.key(index) <= key && key < &end[..],
            _ => self.key(index).last() == key.last() && self.key(index) == key,
        };
        if self.index.is_empty() {
            (0..self.writes.len()).rfind(affects_key)
        } else {
            let hash = hash_key(key);
            let is_match = |(other, index): &(u64, usize)| *other == hash && affects_key(index);
            let point_write = self.index.find(hash, is_match).map(|&(_, index)| index);
            point_write.max(self.range_deletes.iter().copied().rfind(affects_key))
        }
    }

    /// Appends a write without merging or indexing it, so later lookups may miss it.
    #[inline]
    pub fn push(&mut self, key: &[u8], op: WriteOp) {
        if let WriteOp::DeleteRange(_) = op {
            self.range_deletes.push(self.writes.len());
            self.filter = u64::MAX;
        }
        self.filter |= filter_bit(key);
        self.write_bytes += WRITE_OVERHEAD_BYTES + key.len() as u64 + op.value_len();
        let start = self.keys.len();
        self.keys.extend_from_slice(key);
        let key = start..self.keys.len();
        self.writes.push(Write { key, op });
    }

    /// Returns the index of an earlier write to `key` that `op` may replace.
    #[inline]
    fn find_replaceable(&self, key: &[u8], op: &WriteOp) -> Option<usize> {
        let is_point = |op: &WriteOp| !matches!(op, WriteOp::DeleteRange(_));
        // Never merge a blind write: the recount needs it unchanged, and `mark_blind` has already recorded its index.
        if self.writes.len() == self.sealed_len
            || !is_point(op)
            || self.blind_indexes.last() == Some(&self.writes.len())
        {
            return None;
        }
        self.last_write(key).filter(|&index| {
            index >= self.sealed_len
                && is_point(&self.writes[index].op)
                && self.blind_indexes.binary_search(&index).is_err()
        })
    }

    /// Adds a write, or replaces an earlier one to the same key.
    #[inline]
    pub fn write(&mut self, key: &[u8], op: WriteOp) {
        if let Some(index) = self.find_replaceable(key, &op) {
            self.write_bytes += op.value_len();
            let old = std::mem::replace(&mut self.writes[index].op, op);
            self.write_bytes -= old.value_len();
            if index < self.savepoint_len {
                self.undo_log.push((index, old));
            }
            return;
        }
        self.push(key, op);
        if self.writes.len() >= MIN_INDEXED_WRITES {
            self.index_last();
        }
    }

    /// Indexes the last write, and the others if they are not indexed yet.
    fn index_last(&mut self) {
        let (keys, writes) = (&self.keys, &self.writes);
        let key = |index: usize| &keys[writes[index].key.clone()];
        let first = match self.index.is_empty() {
            true => 0,
            false => writes.len() - 1,
        };
        for (index, write) in (first..).zip(&writes[first..]) {
            if !matches!(write.op, WriteOp::DeleteRange(_)) {
                let hash = hash_key(key(index));
                let is_same = |&(_, other): &(u64, usize)| key(other) == key(index);
                let entry = self.index.entry(hash, is_same, |&(hash, _)| hash);
                entry.insert((hash, index));
            }
        }
    }

    /// Marks the next write as blind: it assumes that its key is absent.
    pub fn mark_blind(&mut self) {
        self.blind_indexes.push(self.writes.len());
    }

    /// The indexes of the blind writes.
    pub(super) fn blind_indexes(&self) -> &[usize] {
        &self.blind_indexes
    }

    /// Returns the group for the following changes to `database` of `range`, starting a new group if necessary.
    #[inline]
    pub fn group(&mut self, range: u16, database: u8) -> &mut ChangeGroup {
        let is_match = |part: &ChangeGroup| (part.range, part.database) == (range, database);
        if !self.groups.last().is_some_and(is_match) {
            self.groups.push(ChangeGroup {
                range,
                database,
                counts: Counts::default(),
                journal_start: self.journal.len(),
            });
        }
        let last = self.groups.len() - 1;
        &mut self.groups[last]
    }

    /// The change groups, each with its commands.
    pub fn groups(&self) -> impl Iterator<Item = (&ChangeGroup, &[u8])> {
        let ends = self.groups.iter().skip(1).map(|part| part.journal_start);
        let parts = self.groups.iter().zip(ends.chain([self.journal.len()]));
        parts.map(|(part, end)| (part, &self.journal[part.journal_start..end]))
    }

    /// Returns the net change in a range's key counts.
    pub fn counts(&self, range: u32) -> Counts {
        let parts = self.groups.iter();
        let parts = parts.filter(|part| u32::from(part.range) == range);
        parts.fold(Counts::default(), |sum, part| sum.plus(part.counts))
    }

    /// Discards the commands of the groups that a range delete has made obsolete. Cannot be rolled back.
    pub fn discard_journal(&mut self, is_obsolete: impl Fn(&ChangeGroup) -> bool) {
        let (mut journal, mut parts) = (Vec::new(), Vec::new());
        for (part, commands) in self.groups() {
            parts.push(ChangeGroup {
                journal_start: journal.len(),
                ..*part
            });
            if !is_obsolete(part) {
                journal.extend_from_slice(commands);
            }
        }
        (self.journal, self.groups) = (journal, parts);
    }

    /// Makes the existing writes immutable, so that the next savepoint stays valid after later ones are taken.
    #[inline]
    pub fn seal(&mut self) {
        self.sealed_len = self.writes.len();
    }

    /// Takes a savepoint. Earlier ones become invalid, except the one that directly followed [`Self::seal`].
    #[inline]
    pub fn savepoint(&mut self) -> Savepoint {
        self.savepoint_len = self.writes.len();
        self.undo_log.clear();
        let last = self.groups.last();
        Savepoint {
            writes: self.writes.len(),
            write_bytes: self.write_bytes,
            journal: self.journal.len(),
            events: self.events.len(),
            groups: self.groups.len(),
            last_counts: last.map(|part| part.counts).unwrap_or_default(),
        }
    }

    /// Rolls back to a savepoint.
    pub fn roll_back(&mut self, to: Savepoint) {
        while let Some((index, op)) = self.undo_log.pop() {
            self.writes[index].op = op;
        }
        (self.savepoint_len, self.write_bytes) = (to.writes, to.write_bytes);
        if let Some(first) = self.writes.get(to.writes) {
            self.keys.truncate(first.key.start);
            self.writes.truncate(to.writes);
            self.index.clear();
            if self.writes.len() >= MIN_INDEXED_WRITES {
                self.index_last();
            }
            self.range_deletes.retain(|&index| index < to.writes);
            self.blind_indexes.retain(|&index| index < to.writes);
        }
        self.journal.truncate(to.journal);
        self.events.truncate(to.events);
        self.groups.truncate(to.groups);
        if let Some(last) = self.groups.last_mut() {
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
    fn lookups_return_the_last_write_across_indexing_and_rollbacks() {
        let mut random = Random::new(1);
        let (mut changes, mut model) = (Changes::default(), BTreeMap::new());
        let mut saved = (changes.savepoint(), model.clone());
        let mut sealed = saved.clone();
        for iteration in 0..2_000_u32 {
            let key = random.below(200) as u8;
            match random.below(20) {
                _ if iteration % 100 == 0 => {
                    changes.seal();
                    saved = (changes.savepoint(), model.clone());
                    sealed = saved.clone();
                }
                _ if iteration % 300 == 99 => {
                    changes.roll_back(sealed.0);
                    model = sealed.1.clone();
                }
                0 => saved = (changes.savepoint(), model.clone()),
                1 => {
                    changes.roll_back(saved.0);
                    model = saved.1.clone();
                }
                2 => {
                    changes.write(&[key], WriteOp::DeleteRange(vec![key + 9].into()));
                    model.extend((key..key + 9).map(|key| (key, None)));
                }
                3..6 => {
                    changes.write(&[key], WriteOp::Delete);
                    model.insert(key, None);
                }
                _ => {
                    let value = Bytes::from(iteration.to_string());
                    changes.write(&[key], WriteOp::Put(value.clone(), Meta::default()));
                    model.insert(key, Some(value));
                }
            }
            let key = random.below(200) as u8;
            let found = changes.pending_value(&[key]);
            let found = found.map(|found| found.map(|(value, _)| value.clone()));
            assert_eq!(found.as_ref(), model.get(&key), "step {iteration}");
        }
    }
}
