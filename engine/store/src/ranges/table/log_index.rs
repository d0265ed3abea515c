//! A sparse index of a range's entries in the log, for reading them back.

use std::collections::VecDeque;

use crate::db::Entry;
use crate::ranges::Applied;
use crate::ranges::retained::ENTRY_BYTES;

/// A range gets another mark after this many bytes of its entries.
const MARK_BYTES: usize = 32 << 10;

/// See the module. It covers consecutive entries.
#[derive(Clone, Default)]
pub(super) struct LogIndex {
    /// Indexes, each with a record boundary from which on its entry and all later ones are found in order.
    marks: VecDeque<(u64, u64)>,
    terms: Terms,
    next_index: u64,
    bytes_since_mark: usize,
}

/// The first known index of each term, in order.
#[derive(Clone, Default)]
pub(in crate::ranges) struct Terms(Vec<(u64, u64)>);

impl Terms {
    /// The term of the entry at an index, if it is known.
    pub(in crate::ranges) fn at(&self, index: u64) -> Option<u64> {
        let count = self.0.partition_point(|&(first, _)| first <= index);
        Some(self.0[count.checked_sub(1)?].1)
    }
}

impl LogIndex {
    /// Adds an entry whose record starts at `position`, in a segment that starts at `segment`. A copy of an earlier entry
    /// is ignored, and a gap restarts the index.
    #[inline]
    pub fn add(&mut self, entry: &Entry, position: u64, segment: u64, applied: Applied) {
        if entry.index < self.next_index {
            if (self.terms.at(entry.index)).is_none_or(|term| term == entry.term) {
                return;
            }
            self.truncate(entry.index);
        }
        if entry.index != self.next_index {
            *self = Self::default();
            if entry.index == applied.index + 1 {
                self.terms.0.push((applied.index, applied.term));
            }
        }
        if (self.terms.0.last()).is_none_or(|&(_, term)| term != entry.term) {
            self.terms.0.push((entry.index, entry.term));
        }
        // Each segment has a mark, as the one before it is removed earlier.
        let is_marked = self.marks.back().is_some_and(|&(_, at)| at >= segment);
        if !is_marked || self.bytes_since_mark >= MARK_BYTES {
            self.marks.push_back((entry.index, position));
            self.bytes_since_mark = 0;
        }
        self.bytes_since_mark += entry.payload().len() + ENTRY_BYTES;
        self.next_index = entry.index + 1;
    }

    /// Forgets the entries from an index on.
    pub fn truncate(&mut self, from: u64) {
        self.marks.retain(|&(index, _)| index < from);
        self.terms.0.retain(|&(index, _)| index < from);
        self.next_index = self.next_index.min(from);
    }

    /// Forgets the entries before a position.
    pub fn trim(&mut self, position: u64) {
        while self.marks.pop_front_if(|(_, at)| *at < position).is_some() {}
        let first = (self.marks.front()).map_or(self.next_index, |&(index, _)| index);
        let earlier = self.terms.0.partition_point(|&(index, _)| index < first);
        self.terms.0.drain(..earlier.saturating_sub(1));
    }

    /// Where to look for the entry at an index, and the terms that tell it from truncated ones.
    pub fn locate(&self, index: u64) -> Option<(u64, Terms)> {
        let count = self.marks.partition_point(|&(first, _)| first <= index);
        let (_, position) = self.marks[count.checked_sub(1)?];
        (index < self.next_index).then(|| (position, self.terms.clone()))
    }
}
