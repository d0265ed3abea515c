//! What a range's leader logs by itself: the removal of expired keys, and of the nodes of collections that are gone.

use bytes::Bytes;

use super::write::Replaced;
use super::{State, is_alive};
use crate::collection::{Home, NodeKey};
use crate::command::keyspace::{deadline_key, garbage_key, internal_key};
use crate::command::payload::Sweep;
use trilith_store::halt::Halt;
use trilith_store::ranges::Action;

impl State<'_> {
    /// Handles the entry at `listed_ms` in the index of deadlines: removes the key if it has expired, and lists it again
    /// if its deadline was extended. Returns whether it was removed.
    pub(in crate::command) fn expire(&mut self, key: &[u8], listed_ms: u64) -> Result<bool, Halt> {
        let home = self.home(key);
        let present = self.record_meta(&internal_key(home, key))?;
        let deadline_ms = present.map_or(0, |meta| meta.deadline_ms);
        let is_expired = !is_alive(deadline_ms, self.scope.now_ms);
        if deadline_ms != listed_ms {
            // Otherwise a blind write or a delete has left the entry, and the key has another one if it needs one.
            let is_early = deadline_ms > listed_ms
                && (self.record_meta(&deadline_key(home, key, deadline_ms))?).is_none();
            self.move_deadline(home, key, listed_ms, 0);
            if !is_early {
                return Ok(false);
            }
            if !is_expired {
                self.move_deadline(home, key, 0, deadline_ms);
            }
        }
        if is_expired {
            self.remove(home, key)?;
        }
        Ok(is_expired)
    }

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
