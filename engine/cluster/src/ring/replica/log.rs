//! The in-memory tail of a range's log: all unapplied entries, and some applied ones for lagging followers.
//!
//! The tail has the same entries as the WAL, in the same order. Entries are evicted only from the front.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::ring::entry::{Entry, EntryExt as _};
use crate::ring::ids::{Index, LogId, Term};
use crate::ring::membership::Configuration;

/// The maximum number of terms whose first entries are tracked.
const MAX_TRACKED_TERMS: usize = 64;

/// The in-memory tail of a range's log, with its configurations and term boundaries.
#[derive(Clone, Debug)]
pub(super) struct MemoryLog {
    /// The entry that precedes the first one in memory.
    base: LogId,
    /// The timestamp of `base`, or of a later applied entry.
    base_time_ms: u64,
    entries: VecDeque<Arc<Entry>>,
    /// The last entry's id and timestamp. Nearly every step needs them, and with many ranges the entry itself is seldom in
    /// the CPU cache.
    last: LogId,
    last_time_ms: u64,
    bytes: usize,
    /// The configurations, oldest first, each with the index at which it takes effect. Never empty.
    configurations: Vec<(Index, Configuration)>,
    /// The first known entry of each recent term, oldest first.
    terms: Vec<LogId>,
}

impl MemoryLog {
    pub(super) fn new(
        base: LogId,
        time_ms: u64,
        configurations: Vec<(Index, Configuration)>,
    ) -> Self {
        let mut log = Self {
            base,
            base_time_ms: time_ms,
            entries: VecDeque::new(),
            last: base,
            last_time_ms: time_ms,
            bytes: 0,
            configurations,
            terms: Vec::new(),
        };
        if log.configurations.is_empty() {
            log.configurations.push((0, Configuration::unknown()));
        }
        log.record_term(base);
        log
    }

    fn record_term(&mut self, id: LogId) {
        if self.terms.last().is_none_or(|last| last.term < id.term) {
            self.terms.push(id);
            if self.terms.len() > MAX_TRACKED_TERMS {
                self.terms.remove(0);
            }
        }
    }

    pub(super) fn last(&self) -> LogId {
        self.last
    }

    pub(super) fn base(&self) -> LogId {
        self.base
    }

    /// The timestamp of the last entry.
    pub(super) fn last_time_ms(&self) -> u64 {
        self.last_time_ms
    }

    /// The approximate size of the entries in memory.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    fn position(&self, index: Index) -> Option<usize> {
        usize::try_from(index.checked_sub(self.base.index + 1)?).ok()
    }

    /// The entry at an index, if it is in memory.
    pub(super) fn entry(&self, index: Index) -> Option<&Arc<Entry>> {
        self.entries.get(self.position(index)?)
    }

    /// The entries in memory that follow an index.
    #[cfg(not(target_os = "unknown"))] // Only the invariant checks need it.
    pub(super) fn entries_after(&self, index: Index) -> impl Iterator<Item = &Arc<Entry>> {
        let position = self.position(index + 1).unwrap_or(0);
        self.entries.range(position.min(self.entries.len())..)
    }

    /// The term of the entry at an index, if it is known.
    pub(super) fn term_at(&self, index: Index) -> Option<Term> {
        if index == self.last.index {
            return Some(self.last.term);
        } else if index == self.base.index {
            return Some(self.base.term);
        }
        self.entry(index).map(|entry| entry.term)
    }

    /// The id of the entry at an index, if it is known.
    pub(super) fn id_at(&self, index: Index) -> Option<LogId> {
        let term = self.term_at(index)?;
        Some(LogId { term, index })
    }

    /// Returns the entries from `from` to `upto`, limited to about `max_bytes`. The first entry is exempt from the limit.
    pub(super) fn slice(&self, from: Index, upto: Index, max_bytes: usize) -> Vec<Arc<Entry>> {
        let (Some(position), Some(end)) = (self.position(from), self.position(upto + 1)) else {
            return Vec::new();
        };
        let mut bytes = 0;
        let len = self.entries.len();
        self.entries
            .range(position.min(len)..end.min(len))
            .take_while(|entry| {
                let first = bytes == 0;
                bytes += entry.bytes();
                first || bytes <= max_bytes
            })
            .cloned()
            .collect()
    }

    /// Appends an entry, which must have the next index.
    pub(super) fn push(&mut self, entry: Arc<Entry>) {
        debug_assert_eq!(entry.index, self.last().index + 1);
        self.record_term(entry.id());
        self.bytes += entry.bytes();
        if let Some(configuration) = entry.configuration() {
            self.configurations.push((entry.index, configuration));
        }
        (self.last, self.last_time_ms) = (entry.id(), entry.time_ms);
        self.entries.push_back(entry);
    }

    /// Removes and returns the entries from `from` on, reverting any configurations among them.
    pub(super) fn truncate(&mut self, from: Index) -> Vec<Arc<Entry>> {
        let position = self.position(from).unwrap_or(0).min(self.entries.len());
        let removed: Vec<_> = self.entries.drain(position..).collect();
        self.bytes -= removed.iter().map(|entry| entry.bytes()).sum::<usize>();
        self.configurations
            .retain(|&(index, _)| index < from || index == 0);
        self.terms.retain(|term_start| term_start.index < from);
        (self.last, self.last_time_ms) = match self.entries.back() {
            Some(entry) => (entry.id(), entry.time_ms),
            None => (self.base, self.base_time_ms),
        };
        self.record_term(self.last);
        removed
    }

    /// Evicts the entries before `first`, but keeps the configuration that is in effect there.
    pub(super) fn evict_before(&mut self, first: Index) {
        while self.base.index + 1 < first
            && let Some(entry) = self.entries.pop_front()
        {
            self.bytes -= entry.bytes();
            (self.base, self.base_time_ms) = (entry.id(), entry.time_ms);
        }
        let base = self.base.index;
        let in_effect = self.configurations.partition_point(|&(at, _)| at <= base);
        self.configurations.drain(..in_effect.saturating_sub(1));
    }

    /// Evicts the oldest entries until at most `max_bytes` remain, but none after `upto`.
    pub(super) fn shrink(&mut self, max_bytes: usize, upto: Index) {
        let mut remaining = self.bytes;
        let is_excess = |entry: &&Arc<Entry>| {
            let is_excess = remaining > max_bytes && entry.index <= upto;
            remaining -= entry.bytes();
            is_excess
        };
        let count = self.entries.iter().take_while(is_excess).count();
        self.evict_before(self.base.index + 1 + count as u64);
    }

    /// The size of the in-memory entries with indexes in `(after, upto]`.
    pub(super) fn bytes_between(&self, after: Index, upto: Index) -> usize {
        let entries = (after + 1..=upto).filter_map(|index| self.entry(index));
        entries.map(|entry| entry.bytes()).sum()
    }

    /// Evicts all entries, and continues the log after `last`.
    pub(super) fn reset_to(&mut self, last: LogId, time_ms: u64) {
        self.evict_before(Index::MAX);
        (self.base, self.base_time_ms) = (last, time_ms);
        (self.last, self.last_time_ms) = (last, time_ms);
        self.record_term(last);
    }

    /// The configuration in effect: the newest, committed or not (rule 8).
    pub(super) fn configuration(&self) -> &Configuration {
        &self.newest().1
    }

    /// The index of the newest configuration's entry.
    pub(super) fn config_index(&self) -> Index {
        self.newest().0
    }

    fn newest(&self) -> &(Index, Configuration) {
        let newest = self.configurations.last();
        newest.expect("there is always a configuration")
    }

    /// The configuration in effect at an index, and the index of its entry.
    pub(super) fn configuration_at(&self, index: Index) -> &(Index, Configuration) {
        let upto = self.configurations.partition_point(|&(at, _)| at <= index);
        &self.configurations[upto.saturating_sub(1)]
    }

    /// The first known entry of each recent term, oldest first.
    pub(super) fn terms(&self) -> &[LogId] {
        &self.terms
    }

    /// Returns the last entry, up to `last`, that this log shares with another log whose terms start at `terms`; `None` if
    /// that cannot be determined.
    pub(super) fn last_common(&self, terms: &[LogId], last: Index) -> Option<LogId> {
        let mut index = self.last().index.min(last);
        loop {
            let local = self.id_at(index)?;
            if term_at_index(terms, index)? == local.term {
                return Some(local);
            }
            index = index.checked_sub(1)?;
        }
    }
}

/// Returns the term at `index` of a log whose recent terms start at `terms`; `None` before the first of them.
pub(super) fn term_at_index(terms: &[LogId], index: Index) -> Option<Term> {
    let upto = terms.partition_point(|term_start| term_start.index <= index);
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
            content: Content::NoOp,
        })
    }

    fn log(terms: &[Term]) -> MemoryLog {
        let initial = Configuration::initial(&[NodeId(1)], Quorum::SINGLE);
        let mut log = MemoryLog::new(LogId::default(), 0, vec![(0, initial)]);
        for (index, &term) in (1..).zip(terms) {
            log.push(entry(term, index));
        }
        log
    }

    #[test]
    fn eviction_keeps_the_id_of_the_last_evicted_entry() {
        let mut log = log(&[1, 1, 2, 2]);
        log.evict_before(3);
        assert_eq!(log.base(), LogId { term: 1, index: 2 });
        assert_eq!(log.term_at(2), Some(1));
        assert_eq!(log.term_at(1), None);
        assert_eq!(log.slice(3, 9, 1).len(), 1);
        assert_eq!(log.slice(2, 9, 1000).len(), 0);
    }

    #[test]
    fn truncation_reverts_a_configuration() {
        let mut log = log(&[1, 1]);
        let next = Configuration::initial(&[NodeId(1), NodeId(2)], Quorum::SINGLE);
        let content = Content::from(&next);
        log.push(Arc::new(Entry {
            content,
            ..Entry::clone(&entry(1, 3))
        }));
        assert_eq!(log.configuration(), &next);
        assert_eq!(log.config_index(), 3);
        log.truncate(3);
        assert_eq!(log.config_index(), 0);
        assert_eq!(log.last().index, 2);
        assert_eq!(log.last_time_ms(), 20);
    }

    #[test]
    fn truncating_a_clock_step_back_restores_the_previous_time() {
        let mut log = log(&[1, 1]);
        log.evict_before(3);
        log.push(Arc::new(Entry {
            time_ms: 5,
            ..Entry::clone(&entry(1, 3))
        }));
        assert_eq!(log.last_time_ms(), 5);
        log.truncate(3);
        assert_eq!(log.last_time_ms(), 20);
    }

    #[test]
    fn last_common_entry_is_found_from_term_boundaries() {
        let (local, remote) = (log(&[1, 1, 2, 2, 2]), log(&[1, 1, 2, 3]));
        let common = local.last_common(remote.terms(), remote.last().index);
        assert_eq!(common, Some(LogId { term: 2, index: 3 }));
        let mut evicted = log(&[1, 1, 2, 2, 2]);
        evicted.evict_before(5);
        assert_eq!(evicted.last_common(&[LogId { term: 9, index: 1 }], 9), None);
    }
}
