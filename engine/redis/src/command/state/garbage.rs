//! Garbage collection of chunks that no value uses any more. A range's leader removes them with dedicated log entries.

use bytes::Bytes;

use super::write::OldRecord;
use super::{State, Value};
use crate::collection::{self, Namespace};
use crate::command::entry::payload::Sweep;
use crate::command::keyspace::{garbage_key, internal_key, pruning_key};
use trilith_store::abort::Abort;
use trilith_store::ranges::WriteOp;

impl State<'_> {
    /// Marks the chunks of a replaced record as garbage, if it had any.
    #[inline]
    pub(super) fn discard(
        &mut self,
        namespace: Namespace,
        replaced: Option<OldRecord>,
    ) -> Result<(), Abort> {
        match replaced.and_then(|replaced| replaced.collection) {
            Some(collection) => self.add_garbage(namespace, collection),
            None => Ok(()),
        }
    }

    pub(super) fn add_garbage(&mut self, namespace: Namespace, id: u64) -> Result<(), Abort> {
        self.put_garbage_marker(namespace, id, 0);
        self.update_range_meta(namespace.range, |range_meta| range_meta.garbage_count += 1)
            .map(drop)
    }

    /// Removes a garbage marker or a pruning marker.
    pub(super) fn remove_marker(&mut self, range: u16, marker: &[u8]) -> Result<(), Abort> {
        self.changes.write(marker, WriteOp::Delete);
        self.update_range_meta(range, |range_meta| {
            range_meta.garbage_count = range_meta.garbage_count.saturating_sub(1)
        })
        .map(drop)
    }

    fn put_garbage_marker(&mut self, namespace: Namespace, collection: u64, next_chunk: u64) {
        let next = Bytes::copy_from_slice(&next_chunk.to_be_bytes());
        self.put_plain(&garbage_key(namespace, collection), next);
        self.summary.record_due(0);
    }

    /// Removes chunks of a collection, if it is marked as garbage.
    pub(in crate::command) fn sweep(&mut self, range: u16, sweep: &Sweep) -> Result<(), Abort> {
        let (database, id) = (sweep.database, sweep.collection);
        let namespace = Namespace { range, database };
        let marker = garbage_key(namespace, id);
        if self.record_meta(&marker)?.is_none() {
            return Ok(());
        }
        let deletes = sweep.chunks.iter().map(|&chunk| (chunk, None));
        self.put_chunks(namespace, id, deletes);
        match sweep.next_chunk {
            Some(next_chunk) => self.put_garbage_marker(namespace, id, next_chunk),
            None => self.remove_marker(range, &marker)?,
        }
        Ok(())
    }

    #[cold]
    pub(super) fn schedule_pruning(
        &mut self,
        namespace: Namespace,
        key: &[u8],
    ) -> Result<(), Abort> {
        let marker = pruning_key(namespace, key);
        if self.record_meta(&marker)?.is_none() {
            self.put_plain(&marker, Bytes::new());
            self.update_range_meta(namespace.range, |range_meta| range_meta.garbage_count += 1)?;
            self.summary.record_due(self.scope.now_ms);
        }
        Ok(())
    }

    /// Performs one round of pruning on a key, which may have been renamed or replaced since it was scheduled.
    pub(in crate::command) fn prune(&mut self, key: &[u8]) -> Result<(), Abort> {
        let namespace = self.namespace(key);
        let (record_key, marker) = (internal_key(namespace, key), pruning_key(namespace, key));
        if let Some((bytes, meta)) = self.record(&record_key)?
            && let value = Value::from_stored(bytes, meta)?
            && let Some(id) = value.id().filter(|_| value.needs_pruning())
        {
            let context = self.unseeded_context(namespace);
            let saved = collection::prune(value.kind, self, context, value.into_stored())?;
            self.put_chunks(namespace, id, saved.chunks);
            if let Some(header) = saved.record {
                self.changes
                    .write(&record_key, WriteOp::Put(header.bytes, meta));
            }
        } else if self.record_meta(&marker)?.is_some() {
            self.remove_marker(namespace.range, &marker)?;
        }
        Ok(())
    }
}
