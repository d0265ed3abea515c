//! Nodes that no value uses any more, which a range's leader removes by entries of its own.

use bytes::Bytes;

use super::write::Replaced;
use super::{State, Value};
use crate::collection;
use crate::collection::Home;
use crate::command::keyspace::{garbage_key, internal_key, pruning_key};
use crate::command::payload::Sweep;
use trilith_store::abort::Abort;
use trilith_store::ranges::WriteOp;

impl State<'_> {
    /// Notes that the nodes of a record that was replaced are garbage, if it had any.
    #[inline]
    pub(super) fn discard(&mut self, home: Home, replaced: Option<Replaced>) -> Result<(), Abort> {
        match replaced.and_then(|replaced| replaced.collection) {
            Some(collection) => self.add_garbage(home, collection),
            None => Ok(()),
        }
    }

    pub(super) fn add_garbage(&mut self, home: Home, collection: u64) -> Result<(), Abort> {
        self.note_garbage(home, collection, 0);
        self.change_census(home.range, |census| census.garbage += 1)
            .map(drop)
    }

    /// Removes a note of garbage, or of a key to prune.
    pub(super) fn remove_note(&mut self, range: u16, note: &[u8]) -> Result<(), Abort> {
        self.changes.write(note, WriteOp::Delete);
        self.change_census(range, |census| {
            census.garbage = census.garbage.saturating_sub(1)
        })
        .map(drop)
    }

    fn note_garbage(&mut self, home: Home, collection: u64, next_node: u64) {
        let next = Bytes::copy_from_slice(&next_node.to_be_bytes());
        self.put_plain(&garbage_key(home, collection), next);
        self.tally.note_due(0);
    }

    /// Removes nodes of a collection, if that is garbage.
    pub(in crate::command) fn sweep(&mut self, range: u16, sweep: &Sweep) -> Result<(), Abort> {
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
        self.put_nodes(
            home,
            collection,
            sweep.nodes.iter().map(|&node| (node, None)),
        );
        match sweep.next_node {
            Some(next_node) => self.note_garbage(home, collection, next_node),
            None => self.remove_note(range, &note)?,
        }
        Ok(())
    }

    #[cold]
    pub(super) fn schedule_pruning(&mut self, home: Home, key: &[u8]) -> Result<(), Abort> {
        let note = pruning_key(home, key);
        if self.record_meta(&note)?.is_none() {
            self.put_plain(&note, Bytes::new());
            self.change_census(home.range, |census| census.garbage += 1)?;
            self.tally.note_due(self.scope.now_ms);
        }
        Ok(())
    }

    /// Prunes a key by one step. It may have been renamed or replaced since it was scheduled.
    pub(in crate::command) fn prune(&mut self, key: &[u8]) -> Result<(), Abort> {
        let home = self.home(key);
        let (record_key, note) = (internal_key(home, key), pruning_key(home, key));
        if let Some((bytes, meta)) = self.record(&record_key)?
            && let value = Value::stored(bytes, meta)?
            && let Some(id) = value.id().filter(|_| value.needs_pruning())
        {
            let saved = collection::prune(
                value.of,
                self,
                self.unseeded_context(home),
                value.into_collection(),
            )?;
            self.put_nodes(home, id, saved.nodes);
            if let Some(header) = saved.record {
                self.changes
                    .write(&record_key, WriteOp::Put(header.bytes, meta));
            }
        } else if self.record_meta(&note)?.is_some() {
            self.remove_note(home.range, &note)?;
        }
        Ok(())
    }
}
