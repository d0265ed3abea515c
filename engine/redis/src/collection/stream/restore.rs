//! Fills a new stream from the pieces of an RDB value, or from another stream.

use super::super::{Collection, Damaged, Nodes};
use super::{Group, Stream, commands};
use crate::archive::rdb::stream::{Id, Piece, StandIns};
use crate::collection::End;
use trilith_store::abort::Abort;

/// How many pending entries are looked up at a time.
const PAGE_PENDING: u64 = 256;

/// The piece of a stream that is read next. The numbers are ranks.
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
    pub fn restore(&mut self, nodes: &dyn Nodes, piece: Piece) -> Result<(), Abort> {
        match piece {
            Piece::Entries(entries) => {
                for entry in entries {
                    self.append(nodes, entry.id, &entry.fields)?;
                }
            }
            Piece::Counters { counters, is_empty } => {
                if is_empty {
                    self.journal(nodes, |key| [commands::create_empty(key)])?;
                }
                self.set_counters(nodes, counters)?;
            }
            Piece::Group { name, position } => {
                self.create_group(nodes, &name, position)?;
            }
            Piece::Consumer {
                group,
                name,
                activity,
                pending,
            } => {
                let mut group = self.group(nodes, &group)?.ok_or(Damaged)?;
                self.deliver(nodes, &mut group, &name, activity, &pending)?;
            }
            Piece::Delete { ids, counters } => {
                for id in ids {
                    self.remove(nodes, id)?;
                }
                self.counters = counters;
                self.journal(nodes, |key| commands::reset_max_deleted_id(key, counters))?;
            }
            Piece::Trim { len, counters } => {
                self.trim(nodes, self.len().saturating_sub(len))?;
                self.set_counters(nodes, counters)?;
            }
        }
        Ok(())
    }

    /// Makes the new stream `copy` equal to this one.
    pub(in super::super) fn copy_to(
        &self,
        nodes: &dyn Nodes,
        copy: &mut Self,
    ) -> Result<(), Abort> {
        // All is read before anything is built, so that a halt wastes little.
        let (mut pieces, mut next) = (Vec::new(), NextPiece::default());
        while let Some(piece) = self.piece(nodes, &mut next, u32::MAX.into())? {
            pieces.push(piece);
        }
        if copy.buffer.has_stand_ins() {
            let mut stand_ins = StandIns::new(pieces.iter().flat_map(Piece::pending_ids).collect());
            pieces.drain(..).for_each(|piece| stand_ins.push(piece));
            stand_ins.finish();
            pieces.extend(std::iter::from_fn(|| stand_ins.pop()));
        }
        pieces
            .into_iter()
            .try_for_each(|piece| copy.restore(nodes, piece))
    }

    /// A reader of the IDs that are pending and whose entries are deleted, some at a time. If it halts, the same are read again.
    pub(crate) fn deleted_pending(
        self,
    ) -> impl FnMut(&dyn Nodes) -> Result<Option<Vec<Id>>, Abort> + Send + Sync {
        let mut position = NextPiece::Group(0);
        move |nodes| {
            let mut next = position;
            let Some(piece) = self.piece(nodes, &mut next, PAGE_PENDING)? else {
                return Ok(None);
            };
            let (pending, mut deleted) = (Vec::from_iter(piece.pending_ids()), Vec::new());
            self.prefetch(nodes, &pending)?;
            for id in pending {
                if !self.contains(nodes, id)? {
                    deleted.push(id);
                }
            }
            position = next;
            Ok(Some(deleted))
        }
    }

    /// Reads a piece of up to `len` elements. `next` advances only on success.
    pub(in crate::collection) fn piece(
        &self,
        nodes: &dyn Nodes,
        next: &mut NextPiece,
        len: u64,
    ) -> Result<Option<Piece>, Abort> {
        let piece;
        (piece, *next) = match *next {
            NextPiece::Entries(rank) if rank < self.len() => {
                let mut left = rank..self.len().min(rank + len);
                (
                    Piece::Entries(self.page(nodes, &mut left, End::Front)?),
                    NextPiece::Entries(left.start),
                )
            }
            NextPiece::Entries(_) => {
                let (counters, is_empty) = (self.counters, self.is_empty());
                (Piece::Counters { counters, is_empty }, NextPiece::Group(0))
            }
            NextPiece::Group(rank) => {
                let Some(group) = self.groups(nodes, rank..rank + 1)?.pop() else {
                    return Ok(None);
                };
                let (name, position) = (group.name.clone(), group.position);
                (
                    Piece::Group { name, position },
                    NextPiece::within(&group, rank, 0, 0),
                )
            }
            NextPiece::Consumer {
                group: rank,
                consumer,
                pending,
            } => {
                let group = self.groups(nodes, rank..rank + 1)?.pop().ok_or(Damaged)?;
                let owner = self
                    .consumers(nodes, &group, consumer..consumer + 1)?
                    .pop()
                    .ok_or(Damaged)?;
                let owned =
                    self.pending_range(nodes, &group, Some(&owner), pending..pending + len)?;
                let next = match pending + len < owner.pending_len() {
                    true => NextPiece::within(&group, rank, consumer, pending + len),
                    false => NextPiece::within(&group, rank, consumer + 1, 0),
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
    /// A position in the group of this rank, or the next group if there is no such consumer.
    fn within(group: &Group, rank: u64, consumer: u64, pending: u64) -> Self {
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
