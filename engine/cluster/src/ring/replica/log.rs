//! The part of a range's log that is held in memory: all entries that are not applied, and some applied ones for
//! followers that lag.
//!
//! It holds the same entries as the store's log, in the same order; it forgets from the front only.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::ring::entry::{Entry, EntryExt as _};
use crate::ring::ids::{Index, LogId, Term};
use crate::ring::membership::Configuration;

/// The most terms whose beginnings are remembered.
const TERMS_MOST: usize = 64;

/// See the module.
#[derive(Clone, Debug)]
pub(super) struct RangeLog {
    /// The entry before the first that is held.
    before: LogId,
    /// Its time, or that of a later entry which is applied.
    before_time_ms: u64,
    entries: VecDeque<Arc<Entry>>,
    bytes: usize,
    /// Configurations and the indexes from which on they are in force, the oldest first; never empty.
    configurations: Vec<(Index, Configuration)>,
    /// Where terms began, the oldest first, as far back as is known.
    terms: Vec<LogId>,
}

impl RangeLog {
    pub(super) fn new(
        before: LogId,
        time_ms: u64,
        configurations: Vec<(Index, Configuration)>,
    ) -> Self {
        let mut log = Self {
            before,
            before_time_ms: time_ms,
            entries: VecDeque::new(),
            bytes: 0,
            configurations,
            terms: Vec::new(),
        };
        if log.configurations.is_empty() {
            log.configurations.push((0, Configuration::unknown()));
        }
        log.note_term(before);
        log
    }

    fn note_term(&mut self, id: LogId) {
        if self.terms.last().is_none_or(|last| last.term < id.term) {
            self.terms.push(id);
            if self.terms.len() > TERMS_MOST {
                self.terms.remove(0);
            }
        }
    }

    /// The last entry.
    pub(super) fn last(&self) -> LogId {
        self.entries.back().map_or(self.before, |entry| entry.id())
    }

    /// The entry before the first that is held.
    pub(super) fn before(&self) -> LogId {
        self.before
    }

    /// The time of the last entry.
    pub(super) fn last_time_ms(&self) -> u64 {
        let last = self.entries.back();
        last.map_or(self.before_time_ms, |entry| entry.time_ms)
    }

    /// Bytes held, about.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    fn place(&self, index: Index) -> Option<usize> {
        usize::try_from(index.checked_sub(self.before.index + 1)?).ok()
    }

    /// The entry at an index, if it is held.
    pub(super) fn entry(&self, index: Index) -> Option<&Arc<Entry>> {
        self.entries.get(self.place(index)?)
    }

    /// The term of the entry at an index, if it is known.
    pub(super) fn term_at(&self, index: Index) -> Option<Term> {
        if index == self.before.index {
            return Some(self.before.term);
        }
        self.entry(index).map(|entry| entry.term)
    }

    /// The identity of the entry at an index, if it is known.
    pub(super) fn id_at(&self, index: Index) -> Option<LogId> {
        let term = self.term_at(index)?;
        Some(LogId { term, index })
    }

    /// Entries from `from` on, up to `upto` and to about `bytes_most` bytes, but at least one.
    pub(super) fn slice(&self, from: Index, upto: Index, bytes_most: usize) -> Vec<Arc<Entry>> {
        let (Some(place), Some(end)) = (self.place(from), self.place(upto + 1)) else {
            return Vec::new();
        };
        let mut bytes = 0;
        let within = self
            .entries
            .range(place.min(self.entries.len())..end.min(self.entries.len()));
        within
            .take_while(|entry| {
                let first = bytes == 0;
                bytes += entry.bytes();
                first || bytes <= bytes_most
            })
            .cloned()
            .collect()
    }

    /// Appends an entry, whose index follows the last one's.
    pub(super) fn push(&mut self, entry: Arc<Entry>) {
        debug_assert_eq!(entry.index, self.last().index + 1);
        self.note_term(entry.id());
        self.bytes += entry.bytes();
        if let Some(configuration) = entry.configuration() {
            self.configurations.push((entry.index, configuration));
        }
        self.entries.push_back(entry);
    }

    /// Cuts off everything from `from` on and returns it; configurations among it are no longer in force.
    pub(super) fn truncate(&mut self, from: Index) -> Vec<Arc<Entry>> {
        let place = self.place(from).unwrap_or(0).min(self.entries.len());
        let cut: Vec<_> = self.entries.drain(place..).collect();
        self.bytes -= cut.iter().map(|entry| entry.bytes()).sum::<usize>();
        self.configurations
            .retain(|&(index, _)| index < from || index == 0);
        self.terms.retain(|began| began.index < from);
        self.note_term(self.last());
        cut
    }

    /// Forgets entries before `first`, but not the configuration that is in force there.
    pub(super) fn forget_before(&mut self, first: Index) {
        while self.before.index + 1 < first
            && let Some(entry) = self.entries.pop_front()
        {
            self.bytes -= entry.bytes();
            (self.before, self.before_time_ms) = (entry.id(), entry.time_ms);
        }
        let acting = self
            .configurations
            .partition_point(|&(index, _)| index <= self.before.index);
        self.configurations.drain(..acting.saturating_sub(1));
    }

    /// Forgets the first entries until at most `max_bytes` are held, but none after `upto`.
    pub(super) fn shrink(&mut self, max_bytes: usize, upto: Index) {
        let mut left = self.bytes;
        let is_excess = |entry: &&Arc<Entry>| {
            let is_excess = left > max_bytes && entry.index <= upto;
            left -= entry.bytes();
            is_excess
        };
        let count = self.entries.iter().take_while(is_excess).count();
        self.forget_before(self.before.index + 1 + count as u64);
    }

    /// The size of the entries that are held after `after` and up to `upto`.
    pub(super) fn bytes_between(&self, after: Index, upto: Index) -> usize {
        let entries = (after + 1..=upto).filter_map(|index| self.entry(index));
        entries.map(|entry| entry.bytes()).sum()
    }

    /// Forgets all entries, and continues after `last`, which is not held.
    pub(super) fn go_on_after(&mut self, last: LogId, time_ms: u64) {
        self.forget_before(Index::MAX);
        self.before = last;
        self.note_term(last);
        self.before_time_ms = time_ms;
    }

    /// The configuration in force: the newest, committed or not (rule 8).
    pub(super) fn configuration(&self) -> &Configuration {
        &self.newest().1
    }

    /// The index of that configuration's entry.
    pub(super) fn configured_at(&self) -> Index {
        self.newest().0
    }

    fn newest(&self) -> &(Index, Configuration) {
        self.configurations
            .last()
            .expect("there is always a configuration")
    }

    /// The configuration in force at an index, and the index of its entry.
    pub(super) fn configuration_at(&self, index: Index) -> &(Index, Configuration) {
        let upto = self.configurations.partition_point(|&(at, _)| at <= index);
        &self.configurations[upto.saturating_sub(1)]
    }

    /// Where terms began.
    pub(super) fn terms(&self) -> &[LogId] {
        &self.terms
    }

    /// The last entry that this log has in common with another one, given where the other one's terms began; `None` if
    /// that cannot be told.
    pub(super) fn common_with(&self, terms: &[LogId], last: Index) -> Option<LogId> {
        let mut index = self.last().index.min(last);
        loop {
            let ours = self.id_at(index)?;
            if term_by(terms, index)? == ours.term {
                return Some(ours);
            }
            index = index.checked_sub(1)?;
        }
    }
}

/// The term that a log has at an index, given where its last terms began; `None` before those.
pub(super) fn term_by(terms: &[LogId], index: Index) -> Option<Term> {
    let upto = terms.partition_point(|began| began.index <= index);
    Some(terms.get(upto.checked_sub(1)?)?.term)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ring::entry::Content;
    use crate::ring::ids::NodeId;
    use crate::ring::quorum::Quorum;

    fn entry(term: Term, index: Index) -> Arc<Entry> {
        Arc::new(Entry {
            term,
            index,
            time_ms: index * 10,
            seed: 0,
            content: Content::Empty,
        })
    }

    fn log(terms: &[Term]) -> RangeLog {
        let founding = Configuration::founding(&[NodeId(1)], Quorum::ALONE);
        let mut log = RangeLog::new(LogId::default(), 0, vec![(0, founding)]);
        for (place, &term) in terms.iter().enumerate() {
            log.push(entry(term, place as u64 + 1));
        }
        log
    }

    #[test]
    fn what_is_forgotten_in_front_leaves_its_identity() {
        let mut log = log(&[1, 1, 2, 2]);
        log.forget_before(3);
        assert_eq!(log.before(), LogId { term: 1, index: 2 });
        assert_eq!(log.term_at(2), Some(1));
        assert_eq!(log.term_at(1), None);
        assert_eq!(log.slice(3, 9, 1).len(), 1);
        assert_eq!(log.slice(2, 9, 1000).len(), 0);
    }

    #[test]
    fn a_configuration_that_is_cut_off_acts_no_more() {
        let mut log = log(&[1, 1]);
        let next = Configuration::founding(&[NodeId(1), NodeId(2)], Quorum::ALONE);
        let content = Content::from(&next);
        log.push(Arc::new(Entry {
            content,
            ..Entry::clone(&entry(1, 3))
        }));
        assert_eq!(log.configuration(), &next);
        assert_eq!(log.configured_at(), 3);
        log.truncate(3);
        assert_eq!(log.configured_at(), 0);
        assert_eq!(log.last().index, 2);
        assert_eq!(log.last_time_ms(), 20);
    }

    #[test]
    fn a_step_back_that_is_cut_off_leaves_the_time_before_it() {
        let mut log = log(&[1, 1]);
        log.forget_before(3);
        log.push(Arc::new(Entry {
            time_ms: 5,
            ..Entry::clone(&entry(1, 3))
        }));
        assert_eq!(log.last_time_ms(), 5);
        log.truncate(3);
        assert_eq!(log.last_time_ms(), 20);
    }

    #[test]
    fn two_logs_meet_where_their_terms_do() {
        let (ours, theirs) = (log(&[1, 1, 2, 2, 2]), log(&[1, 1, 2, 3]));
        let met = ours.common_with(theirs.terms(), theirs.last().index);
        assert_eq!(met, Some(LogId { term: 2, index: 3 }));
        let mut cut = log(&[1, 1, 2, 2, 2]);
        cut.forget_before(5);
        assert_eq!(cut.common_with(&[LogId { term: 9, index: 1 }], 9), None);
    }
}
