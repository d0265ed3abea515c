//! Decides whether a record of a table is still the version that new readers see.

use super::{Listed, Search, Visible};
use crate::Result;
use crate::db::tree::Tree;
use crate::lsm::sstable::sample::Sample;
use crate::record::{Kind, SEQ_MAX, hash_key};
use crate::{Runtime, Storage};

/// What has become of a record.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::db::tree) enum Liveness {
    Live,
    Overwritten,
    Deleted,
    Tombstone,
}

impl<S: Storage, R: Runtime> Tree<S, R> {
    /// A short value that only a memtable has overwritten counts as live: the hash table does not tell that from a cached
    /// copy.
    pub(in crate::db::tree) async fn liveness(
        &self,
        table_id: u64,
        sample: &Sample,
    ) -> Result<Liveness> {
        let (hash, key) = (hash_key(&sample.key), &sample.key[..]);
        match self.probe_visible(hash, key, SEQ_MAX, &mut ()) {
            _ if sample.kind == Kind::Delete => return Ok(Liveness::Tombstone),
            Visible::Hidden
            | Visible::Hit {
                kind: Kind::Delete, ..
            } => return Ok(Liveness::Deleted),
            Visible::Hit { kind, .. } if kind != sample.kind => return Ok(Liveness::Overwritten),
            _ => {}
        }
        let (mut search, view) = (Search::begin(self, hash, key, SEQ_MAX), self.view());
        search.ask_memtables(&view, false, &mut ())?;
        for Listed {
            level, meta, table, ..
        } in view.tables.directory.holding(hash, key)
        {
            if !search.enter(table, meta, *level, &mut ()) {
                break;
            }
            match table.get(hash, key, SEQ_MAX, &mut ()).await? {
                Some(found) if found.kind == Kind::Delete || found.seq < search.hidden_below => {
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
