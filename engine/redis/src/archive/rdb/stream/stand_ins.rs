//! Keeps the pending entries of deleted messages when a stream is recreated by commands.
//!
//! Redis makes an entry pending only while it exists. So a *stand-in* is added for each such message, in the order of
//! the IDs, and removed after the last consumer.

use std::collections::VecDeque;

use trilith_store::sorted::sort_long;

use super::super::piece::PIECE_ELEMENTS;
use super::{Counters, Entry, Id, Piece};

/// Adds stand-ins to the pieces of a stream: [`push`](Self::push) each piece, and then [`pop`](Self::pop) all results.
#[derive(Debug, Default)]
pub struct StandIns {
    /// The pending IDs above the entries so far, in ascending order.
    pending: VecDeque<Id>,
    /// Entries that were pushed and not popped yet, and the pieces after them.
    entries: VecDeque<Entry>,
    pieces: VecDeque<Piece>,
    /// The number of real entries.
    len: u64,
    /// The number of stand-ins, and the highest ID of one.
    added: u64,
    top_id: Id,
    /// The stand-ins after the first real entry. Those before it are trimmed, which does not count as a deletion.
    inner: Vec<Id>,
    /// The stream's real counters, from when they are pushed until they are popped.
    counters: Option<Counters>,
    is_finished: bool,
}

impl StandIns {
    /// `pending` has at least the IDs of the deleted messages that are pending in any group, in any order.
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

    /// Takes the stream's next piece.
    pub fn push(&mut self, piece: Piece) {
        match piece {
            Piece::Entries(entries) => self.entries.extend(entries),
            piece => self.pieces.push_back(piece),
        }
    }

    /// Notes that the stream has no more pieces.
    pub fn finish(&mut self) {
        self.is_finished = true;
    }

    /// The next piece to write, if there is one yet.
    pub fn pop(&mut self) -> Option<Piece> {
        let entries = Vec::from_iter(std::iter::from_fn(|| self.next_entry()).take(PIECE_ELEMENTS));
        if !entries.is_empty() {
            return Some(Piece::Entries(entries));
        }
        match self.pieces.pop_front() {
            Some(Piece::Counters { counters, .. }) if self.added > 0 => {
                self.counters = Some(counters);
                Some(Piece::Counters {
                    counters: self.with_stand_ins(counters),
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
                (self.added, self.top_id) = (self.added + 1, id);
                self.inner.extend((self.len > 0).then_some(id));
                let fields = vec!["deleted".into(), "1".into()];
                return Some(Entry { id, fields });
            }
            _ => {}
        }
        self.entries.pop_front().inspect(|_| self.len += 1)
    }

    /// The counters that are valid while the stand-ins exist.
    fn with_stand_ins(&self, counters: Counters) -> Counters {
        Counters {
            last_id: counters.last_id.max(self.top_id),
            entries_added: counters.entries_added.max((self.len + self.added) as i64),
            ..counters
        }
    }

    fn next_removal(&mut self) -> Option<Piece> {
        let counters = self.counters?;
        if !self.inner.is_empty() {
            return Some(Piece::Delete {
                ids: self
                    .inner
                    .split_off(self.inner.len().saturating_sub(PIECE_ELEMENTS)),
                counters: self.with_stand_ins(counters),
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
    /// The IDs that it makes pending.
    pub fn pending_ids(&self) -> impl Iterator<Item = Id> {
        let pending = match self {
            Self::Consumer { pending, .. } => &pending[..],
            _ => &[],
        };
        pending.iter().map(|delivery| delivery.id)
    }
}
