//! Fills a new stream from the pieces of an RDB value, or from another stream.

use super::super::{Collection, Damaged, Nodes};
use super::{Stream, commands};
use crate::archive::rdb::stream::Piece;
use trilith_store::halt::Halt;

impl Stream {
    /// Adds the next piece to a new stream.
    pub fn restore(&mut self, nodes: &dyn Nodes, piece: Piece) -> Result<(), Halt> {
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
                seen_ms,
                pending,
            } => {
                let mut group = self.group(nodes, &group)?.ok_or(Damaged)?;
                self.deliver(nodes, &mut group, &name, seen_ms, &pending)?;
            }
        }
        Ok(())
    }

    /// Makes the new stream `copy` equal to this one.
    pub(in super::super) fn copy_to(&self, nodes: &dyn Nodes, copy: &mut Self) -> Result<(), Halt> {
        // All is read before anything is built, so that a halt wastes little.
        let mut pieces = vec![
            Piece::Entries(self.range(nodes, 0..self.len())?),
            Piece::Counters {
                counters: self.counters,
                is_empty: self.is_empty(),
            },
        ];
        for group in self.groups(nodes, 0..self.groups_len())? {
            pieces.push(Piece::Group {
                name: group.name.clone(),
                position: group.position,
            });
            for consumer in self.consumers(nodes, &group, 0..group.consumers_len())? {
                let owned =
                    self.pending_range(nodes, &group, Some(&consumer), 0..consumer.pending_len())?;
                pieces.push(Piece::Consumer {
                    group: group.name.clone(),
                    name: consumer.name,
                    seen_ms: consumer.seen_ms,
                    pending: owned.iter().map(|pending| pending.delivery).collect(),
                });
            }
        }
        pieces
            .into_iter()
            .try_for_each(|piece| copy.restore(nodes, piece))
    }
}
