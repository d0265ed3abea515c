//! Fills a new stream from the pieces of an RDB value, or from another stream.

use super::{Group, Stream, commands};
use crate::archive::rdb::stream::{DummyEntries, Id, Piece};
use crate::collection::{Chunks, Collection, Corrupt, End};
use trilith_store::abort::Abort;

/// The number of pending entries to look up at a time.
const PENDING_PER_PAGE: u64 = 256;

/// A cursor for reading a stream piece by piece. The numbers are ranks.
#[derive(Clone, Copy)]
pub(in crate::collection) enum NextPiece {
    Entries(u64),
    Group(u64),
    Consumer {
        group: u64,
        consumer: u64,
        pending: u64,
    },
}

impl Default for NextPiece {
    fn default() -> Self {
        Self::Entries(0)
    }
}

impl Stream {
    /// Adds the next piece to a new stream.
    pub fn restore(&mut self, chunks: &dyn Chunks, piece: Piece) -> Result<(), Abort> {
        match piece {
            Piece::Entries(entries) => {
                for entry in entries {
                    self.append(chunks, entry.id, &entry.fields)?;
                }
            }
            Piece::Counters { counters, is_empty } => {
                if is_empty {
                    self.journal(chunks, |key| [commands::create_empty(key)])?;
                }
                self.set_counters(chunks, counters)?;
            }
            Piece::Group { name, position } => {
                self.create_group(chunks, &name, position)?;
            }
            Piece::Consumer {
                group,
                name,
                activity,
                pending,
            } => {
                let mut group = self.group(chunks, &group)?.ok_or(Corrupt)?;
                self.deliver(chunks, &mut group, &name, activity, &pending)?;
            }
            Piece::Delete { ids, counters } => {
                for id in ids {
                    self.remove(chunks, id)?;
                }
                self.counters = counters;
                self.journal(chunks, |key| commands::reset_max_deleted_id(key, counters))?;
            }
            Piece::Trim { len, counters } => {
                self.trim(chunks, self.len().saturating_sub(len))?;
                self.set_counters(chunks, counters)?;
            }
        }
        Ok(())
    }

    /// Copies this stream into `copy`, which must be new.
    pub(in super::super) fn copy_to(
        &self,
        chunks: &dyn Chunks,
        copy: &mut Self,
    ) -> Result<(), Abort> {
        // Read everything before building anything, so that a cache miss wastes little work.
        let (mut pieces, mut next) = (Vec::new(), NextPiece::default());
        while let Some(piece) = self.read_piece(chunks, &mut next, u32::MAX.into())? {
            pieces.push(piece);
        }
        if copy.buffer.has_dummy_entries() {
            let mut stand_ins =
                DummyEntries::new(pieces.iter().flat_map(Piece::pending_ids).collect());
            pieces.drain(..).for_each(|piece| stand_ins.push(piece));
            stand_ins.finish();
            pieces.extend(std::iter::from_fn(|| stand_ins.pop()));
        }
        let mut pieces = pieces.into_iter();
        pieces.try_for_each(|piece| copy.restore(chunks, piece))
    }

    /// Returns a paged reader of the pending IDs whose entries have been deleted. After an abort, it reads the same page
    /// again.
    pub(crate) fn deleted_pending(
        self,
    ) -> impl FnMut(&dyn Chunks) -> Result<Option<Vec<Id>>, Abort> + Send + Sync {
        let mut position = NextPiece::Group(0);
        move |chunks| {
            let mut next = position;
            let Some(piece) = self.read_piece(chunks, &mut next, PENDING_PER_PAGE)? else {
                return Ok(None);
            };
            let (pending, mut deleted) = (Vec::from_iter(piece.pending_ids()), Vec::new());
            self.prefetch(chunks, &pending)?;
            for id in pending {
                if !self.contains(chunks, id)? {
                    deleted.push(id);
                }
            }
            position = next;
            Ok(Some(deleted))
        }
    }

    /// Reads a piece of up to `len` elements. `next` advances only on success.
    pub(in crate::collection) fn read_piece(
        &self,
        chunks: &dyn Chunks,
        next: &mut NextPiece,
        len: u64,
    ) -> Result<Option<Piece>, Abort> {
        let piece;
        (piece, *next) = match *next {
            NextPiece::Entries(rank) if rank < self.len() => {
                let mut remaining = rank..self.len().min(rank + len);
                let entries = self.page(chunks, &mut remaining, End::Front)?;
                (Piece::Entries(entries), NextPiece::Entries(remaining.start))
            }
            NextPiece::Entries(_) => {
                let (counters, is_empty) = (self.counters, self.is_empty());
                (Piece::Counters { counters, is_empty }, NextPiece::Group(0))
            }
            NextPiece::Group(rank) => {
                let Some(group) = self.groups(chunks, rank..rank + 1)?.pop() else {
                    return Ok(None);
                };
                let next = NextPiece::in_group(&group, rank, 0, 0);
                let (name, position) = (group.name, group.position);
                (Piece::Group { name, position }, next)
            }
            NextPiece::Consumer {
                group: rank,
                consumer,
                pending,
            } => {
                let group = self.groups(chunks, rank..rank + 1)?.pop().ok_or(Corrupt)?;
                let mut found = self.consumers(chunks, &group, consumer..consumer + 1)?;
                let owner = found.pop().ok_or(Corrupt)?;
                let end = pending + len;
                let owned = self.pending_range(chunks, &group, Some(&owner), pending..end)?;
                let next = match end < owner.pending_len() {
                    true => NextPiece::in_group(&group, rank, consumer, end),
                    false => NextPiece::in_group(&group, rank, consumer + 1, 0),
                };
                let piece = Piece::Consumer {
                    group: group.name,
                    name: owner.name,
                    activity: owner.activity,
                    pending: owned.iter().map(|pending| pending.delivery).collect(),
                };
                (piece, next)
            }
        };
        Ok(Some(piece))
    }
}

impl NextPiece {
    /// A position in the group at `rank`, or the next group if there is no such consumer.
    fn in_group(group: &Group, rank: u64, consumer: u64, pending: u64) -> Self {
        match consumer < group.consumers_len() {
            true => Self::Consumer {
                group: rank,
                consumer,
                pending,
            },
            false => Self::Group(rank + 1),
        }
    }
}
