//! Determines whether an SSTable record is still the version that new readers see.

use super::{Search, VisibleProbe};
use crate::db::tree::Tree;
use crate::lsm::sstable::sample::Sample;
use crate::record::{Kind, MAX_SEQ, hash_key};
use crate::{Result, Runtime, Storage};

/// The state of a sampled record, as seen by a new reader.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::db::tree) enum Liveness {
    Live,
    Overwritten,
    Deleted,
    Tombstone,
}

impl<S: Storage, R: Runtime> Tree<S, R> {
    /// Classifies a sampled record. An inline value that is overwritten only in a memtable counts as live, because the hash
    /// table cannot distinguish the new version from a cached copy.
    pub(in crate::db::tree) async fn liveness(
        &self,
        table_id: u64,
        sample: &Sample,
    ) -> Result<Liveness> {
        let (hash, key) = (hash_key(&sample.key), &sample.key[..]);
        match self.probe_visible(hash, key, MAX_SEQ, &mut ()) {
            _ if sample.kind == Kind::Delete => return Ok(Liveness::Tombstone),
            VisibleProbe::RangeDeleted
            | VisibleProbe::Hit {
                kind: Kind::Delete, ..
            } => return Ok(Liveness::Deleted),
            VisibleProbe::Hit { kind, .. } if kind != sample.kind => {
                return Ok(Liveness::Overwritten);
            }
            _ => {}
        }
        let (mut search, view) = (Search::begin(self, hash, key, MAX_SEQ), self.view());
        search.search_memtables(&view, false, &mut ())?;
        for entry in view.tables.directory.covering(hash, key) {
            if !search.enter_table(entry, &mut ()) {
                break;
            }
            let Some(found) = entry.table.get(hash, key, MAX_SEQ, &mut ()).await? else {
                continue;
            };
            if found.kind == Kind::Delete || found.seq < search.range_delete_seq {
                break;
            }
            return Ok(match (entry.meta.id, found.seq) == (table_id, sample.seq) {
                true => Liveness::Live,
                false => Liveness::Overwritten,
            });
        }
        Ok(Liveness::Deleted)
    }
}
