//! A sparse index of a range's entries in the WAL, for reading them back.

use std::collections::VecDeque;

use crate::db::Entry;
use crate::ranges::EntryMeta;
use crate::ranges::retained::ENTRY_OVERHEAD_BYTES;

/// The bytes of a range's entries between two index points.
const INDEX_INTERVAL_BYTES: usize = 32 << 10;

/// Maps a consecutive sequence of entries to WAL positions and terms.
#[derive(Clone, Default)]
pub(super) struct LogIndex {
    /// Pairs of an entry's index and a WAL record boundary, after which that entry and all later ones appear in order.
    points: VecDeque<(u64, u64)>,
    terms: TermStarts,
    next_index: u64,
    bytes_since_point: usize,
}

/// The first known index of each term, in order.
#[derive(Clone, Default)]
pub(in crate::ranges) struct TermStarts(Vec<(u64, u64)>);

impl TermStarts {
    /// The term of the entry at an index, if it is known.
    pub(in crate::ranges) fn at(&self, index: u64) -> Option<u64> {
        let count = self.0.partition_point(|&(first, _)| first <= index);
        Some(self.0[count.checked_sub(1)?].1)
    }
}

impl LogIndex {
    /// Adds an entry whose record starts at `position`, in the segment that starts at `segment_start`. A duplicate of an
    /// earlier entry is ignored, and a gap resets the index.
    #[inline]
    pub fn add(&mut self, entry: &Entry, position: u64, segment_start: u64, applied: EntryMeta) {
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
        // Each segment needs an index point of its own, because the previous segment is removed first.
        let has_point = (self.points.back()).is_some_and(|&(_, at)| at >= segment_start);
        if !has_point || self.bytes_since_point >= INDEX_INTERVAL_BYTES {
            self.points.push_back((entry.index, position));
            self.bytes_since_point = 0;
        }
        self.bytes_since_point += entry.payload().len() + ENTRY_OVERHEAD_BYTES;
        self.next_index = entry.index + 1;
    }

    /// Removes the entries at or after index `from`.
    pub fn truncate(&mut self, from: u64) {
        self.points.retain(|&(index, _)| index < from);
        self.terms.0.retain(|&(index, _)| index < from);
        self.next_index = self.next_index.min(from);
    }

    /// Removes the entries before a WAL position.
    pub fn trim(&mut self, position: u64) {
        while self.points.pop_front_if(|(_, at)| *at < position).is_some() {}
        let first = (self.points.front()).map_or(self.next_index, |&(index, _)| index);
        let earlier = self.terms.0.partition_point(|&(index, _)| index < first);
        self.terms.0.drain(..earlier.saturating_sub(1));
    }

    /// Returns the WAL position from which to search for an entry, and the terms that distinguish it from truncated ones.
    pub fn locate(&self, index: u64) -> Option<(u64, TermStarts)> {
        let count = self.points.partition_point(|&(first, _)| first <= index);
        let (_, position) = self.points[count.checked_sub(1)?];
        (index < self.next_index).then(|| (position, self.terms.clone()))
    }
}
