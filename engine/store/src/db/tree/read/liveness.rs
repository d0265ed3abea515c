//! Determines whether an SSTable record is still the version that new readers see.

use super::{DirectoryEntry, Search, VisibleProbe};
use crate::Result;
use crate::db::tree::Tree;
use crate::lsm::sstable::sample::Sample;
use crate::record::{Kind, MAX_SEQ, hash_key};
use crate::{Runtime, Storage};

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
            VisibleProbe::Hidden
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
        for DirectoryEntry {
            level, meta, table, ..
        } in view.tables.directory.covering(hash, key)
        {
            if !search.enter_table(table, meta, *level, &mut ()) {
                break;
            }
            match table.get(hash, key, MAX_SEQ, &mut ()).await? {
                Some(found)
                    if found.kind == Kind::Delete || found.seq < search.range_delete_seq =>
                {
                    break;
                }
                Some(found) if (meta.id, found.seq) == (table_id, sample.seq) => {
                    return Ok(Liveness::Live);
                }
                Some(_) => return Ok(Liveness::Overwritten),
                None => {}
            }
        }
        Ok(Liveness::Deleted)
    }
}
