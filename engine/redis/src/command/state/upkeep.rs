//! The nodes of collections that are gone, which a range's leader removes by entries of its own.

use bytes::Bytes;

use super::State;
use super::write::Replaced;
use crate::collection::{Home, NodeKey};
use crate::command::keyspace::garbage_key;
use crate::command::payload::Sweep;
use trilith_store::halt::Halt;
use trilith_store::ranges::Action;

impl State<'_> {
    /// Notes that the nodes of a record that was replaced are garbage, if it had any.
    #[inline]
    pub(super) fn discard(&mut self, home: Home, replaced: Option<Replaced>) -> Result<(), Halt> {
        if let Some(collection) = replaced.and_then(|replaced| replaced.collection) {
            self.note_garbage(home, collection, 0);
            self.change_census(home.range, |census| census.garbage += 1)?;
        }
        Ok(())
    }

    fn note_garbage(&mut self, home: Home, collection: u64, next_node: u64) {
        let next = Bytes::copy_from_slice(&next_node.to_be_bytes());
        self.put_plain(&garbage_key(home, collection), next);
        self.tally.note_due(0);
    }

    /// Removes nodes of a collection, if that is garbage.
    pub(in crate::command) fn sweep(&mut self, range: u16, sweep: &Sweep) -> Result<(), Halt> {
        let (home, collection) = (
            Home {
                range,
                database: sweep.database,
            },
            sweep.collection,
        );
        let note = garbage_key(home, collection);
        if self.record_meta(&note)?.is_none() {
            return Ok(());
        }
        for &node in &sweep.nodes {
            let place = NodeKey {
                home,
                collection,
                node,
            }
            .internal_key();
            self.changes.write(&place, Action::Delete);
        }
        match sweep.next_node {
            Some(next_node) => self.note_garbage(home, collection, next_node),
            None => {
                self.changes.write(&note, Action::Delete);
                self.change_census(range, |census| {
                    census.garbage = census.garbage.saturating_sub(1)
                })?;
            }
        }
        Ok(())
    }
}
