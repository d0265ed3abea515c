//! Preserves the pending entries of deleted messages when a stream is recreated by commands.
//!
//! Redis can make an entry pending only while it exists. So a temporary *dummy entry* is added for each such message in ID
//! order, and removed after the last consumer.

use std::collections::VecDeque;

use trilith_store::sorted::sort_long;

use super::super::piece::MAX_PIECE_ELEMENTS;
use super::{Counters, Entry, Id, Piece};

/// Inserts temporary entries for deleted but pending messages into a stream's pieces. [`push`](Self::push) each piece, and
/// then [`pop`](Self::pop) all results.
#[derive(Debug, Default)]
pub struct DummyEntries {
    /// The pending IDs above the entries returned so far, in ascending order.
    pending: VecDeque<Id>,
    /// Entries that were pushed but not yet popped, and the pieces that follow them.
    entries: VecDeque<Entry>,
    pieces: VecDeque<Piece>,
    /// The number of real entries.
    len: u64,
    /// The number of dummy entries, and their highest ID.
    dummy_count: u64,
    max_id: Id,
    /// The IDs of the dummy entries after the first real entry. Earlier ones are trimmed, which does not count as a deletion.
    to_delete: Vec<Id>,
    /// The stream's real counters, kept until the dummy entries have been removed.
    counters: Option<Counters>,
    is_finished: bool,
}

impl DummyEntries {
    /// `pending` must include the IDs of all deleted messages that are pending in any group, in any order.
    pub fn new(mut pending: Vec<Id>) -> Self {
        // No entry can have this ID.
        pending.retain(|&id| id != Id::MIN);
        sort_long(&mut pending, Id::cmp);
        pending.dedup();
        Self {
            pending: pending.into(),
            ..Self::default()
        }
    }

    /// Queues the stream's next piece.
    pub fn push(&mut self, piece: Piece) {
        match piece {
            Piece::Entries(entries) => self.entries.extend(entries),
            piece => self.pieces.push_back(piece),
        }
    }

    /// Marks the end of the stream's pieces.
    pub fn finish(&mut self) {
        self.is_finished = true;
    }

    /// Returns the next piece to write, if one is ready.
    pub fn pop(&mut self) -> Option<Piece> {
        let entries = std::iter::from_fn(|| self.next_entry());
        let entries = Vec::from_iter(entries.take(MAX_PIECE_ELEMENTS));
        if !entries.is_empty() {
            return Some(Piece::Entries(entries));
        }
        match self.pieces.pop_front() {
            Some(Piece::Counters { counters, .. }) if self.dummy_count > 0 => {
                self.counters = Some(counters);
                Some(Piece::Counters {
                    counters: self.with_dummies(counters),
                    is_empty: false,
                })
            }
            None if self.is_finished => self.next_removal(),
            piece => piece,
        }
    }

    fn next_entry(&mut self) -> Option<Entry> {
        let next_id = self.entries.front().map(|entry| entry.id);
        let has_ended = !self.pieces.is_empty();
        match self.pending.front().copied() {
            Some(id) if next_id == Some(id) => drop(self.pending.pop_front()),
            Some(id) if next_id.map_or(has_ended, |next_id| id < next_id) => {
                self.pending.pop_front();
                (self.dummy_count, self.max_id) = (self.dummy_count + 1, id);
                self.to_delete.extend((self.len > 0).then_some(id));
                let fields = vec!["deleted".into(), "1".into()];
                return Some(Entry { id, fields });
            }
            _ => {}
        }
        self.entries.pop_front().inspect(|_| self.len += 1)
    }

    /// Adjusts the counters so that they are valid while the dummy entries exist.
    fn with_dummies(&self, counters: Counters) -> Counters {
        Counters {
            last_id: counters.last_id.max(self.max_id),
            entries_added: counters
                .entries_added
                .max((self.len + self.dummy_count) as i64),
            ..counters
        }
    }

    fn next_removal(&mut self) -> Option<Piece> {
        let counters = self.counters?;
        if !self.to_delete.is_empty() {
            let kept = self.to_delete.len().saturating_sub(MAX_PIECE_ELEMENTS);
            return Some(Piece::Delete {
                ids: self.to_delete.split_off(kept),
                counters: self.with_dummies(counters),
            });
        }
        self.counters = None;
        Some(Piece::Trim {
            len: self.len,
            counters,
        })
    }
}

impl Piece {
    /// The IDs of the pending entries in this piece.
    pub fn pending_ids(&self) -> impl Iterator<Item = Id> {
        let pending = match self {
            Self::Consumer { pending, .. } => &pending[..],
            _ => &[],
        };
        pending.iter().map(|delivery| delivery.id)
    }
}
