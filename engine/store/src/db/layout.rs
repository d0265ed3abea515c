//! The layout of a store's LSM tree and WAL, for visualisation. For metrics, see [`Stats`](super::Stats).

use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use serde::Serialize;

use super::Db;
use super::layer::Layer;
use crate::lsm::levels::LEVELS;
use crate::lsm::memtable::Memtable;
use crate::{Runtime, Storage};

/// The memtables, SSTables and WAL segments of a store, returned by [`Db::layout`].
#[derive(Clone, Debug, Serialize)]
pub struct LsmLayout {
    /// The memtable that receives writes.
    pub active: MemtableInfo,
    /// Immutable memtables waiting to be flushed, newest first.
    pub frozen: Vec<MemtableInfo>,
    /// The SSTables of each level, starting at level 0. Level 0 is ordered newest first, the others by key.
    pub levels: Vec<Vec<TableInfo>>,
    /// IDs of the live WAL segments, oldest first.
    pub segments: Vec<u64>,
}

/// The size of a memtable, as part of an [`LsmLayout`].
#[derive(Clone, Debug, Serialize)]
pub struct MemtableInfo {
    /// The memtable's ID.
    pub id: u64,
    /// The memory used, including large values.
    pub bytes: usize,
    /// The number of key versions.
    pub entries: u64,
}

/// The metadata of an SSTable, as part of an [`LsmLayout`].
#[derive(Clone, Debug, Serialize)]
pub struct TableInfo {
    /// The file number.
    pub id: u64,
    /// The file size.
    pub bytes: u64,
    /// The number of key versions.
    pub entries: u64,
    /// The number of entries that are tombstones.
    pub deletes: u64,
    /// The lower bound of the table's keys.
    pub smallest: Bytes,
    /// The upper bound of the table's keys; `None` if it is unbounded.
    pub largest: Option<Bytes>,
    /// The size of the filter.
    pub filter_bytes: u64,
    /// The size of the index.
    pub index_bytes: u64,
    /// The number of data blocks.
    pub data_blocks: u64,
    /// The operation that created the table, for display: "flush" or "compaction to level 3".
    pub creator: Box<str>,
}

impl<S: Storage, R: Runtime, L: Layer<S, R>> Db<S, R, L> {
    /// Lists the store's current memtables, SSTables and WAL segments, for debugging and visualization.
    pub fn layout(&self) -> LsmLayout {
        let view = self.core().tree.view();
        let describe = |memtable: &Arc<Memtable>| MemtableInfo {
            id: memtable.id,
            bytes: memtable.bytes(),
            entries: memtable.entries(),
        };
        let tables = |level| {
            let tables = view.levels.tables(level).iter().map(|meta| {
                let table = view.tables.get(meta.id).ok();
                let properties = table.map(|table| table.properties());
                TableInfo {
                    id: meta.id,
                    bytes: meta.bytes,
                    entries: meta.entries,
                    deletes: meta.deletes,
                    smallest: Bytes::copy_from_slice(&meta.smallest),
                    largest: match &meta.largest {
                        Bound::Included(key) | Bound::Excluded(key) => {
                            Some(Bytes::copy_from_slice(key))
                        }
                        Bound::Unbounded => None,
                    },
                    filter_bytes: properties.map_or(0, |properties| properties.filter_bytes),
                    index_bytes: properties.map_or(0, |properties| properties.index_bytes),
                    data_blocks: properties.map_or(0, |properties| properties.data_blocks),
                    creator: properties.map_or("".into(), |properties| properties.creator.clone()),
                }
            });
            tables.collect()
        };
        LsmLayout {
            active: describe(&view.active),
            frozen: view.frozen.iter().map(describe).collect(),
            levels: (0..LEVELS).map(tables).collect(),
            segments: (self.core().wal.lock().segments().iter())
                .map(|segment| segment.id)
                .collect(),
        }
    }
}
