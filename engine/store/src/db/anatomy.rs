//! The parts of a store at one moment, for tools that draw it. Numbers about it are in [`Stats`](super::Stats).

use std::ops::Bound;

use bytes::Bytes;
use serde::Serialize;

use super::Db;
use super::layer::Layer;
use crate::lsm::levels::LEVELS;
use crate::{Runtime, Storage};

/// The memtables, SSTables and WAL segments of a store, returned by [`Db::anatomy`].
#[derive(Clone, Debug, Serialize)]
pub struct Anatomy {
    /// The memtable that receives writes.
    pub active: MemtableAnatomy,
    /// Immutable memtables waiting to be flushed, newest first.
    pub frozen: Vec<MemtableAnatomy>,
    /// The SSTables of each level, starting at level 0. Level 0 is ordered newest first, the others by key.
    pub levels: Vec<Vec<TableAnatomy>>,
    /// IDs of the live WAL segments, oldest first.
    pub segments: Vec<u64>,
}

/// A memtable.
#[derive(Clone, Debug, Serialize)]
pub struct MemtableAnatomy {
    /// Its number.
    pub id: u64,
    /// Bytes that it takes, those of its large values included.
    pub bytes: usize,
    /// Versions of keys in it.
    pub entries: u64,
}

/// A sorted table.
#[derive(Clone, Debug, Serialize)]
pub struct TableAnatomy {
    /// Its number.
    pub id: u64,
    /// Bytes of its file.
    pub bytes: u64,
    /// Versions of keys in it.
    pub entries: u64,
    /// Tombstones among them.
    pub deletes: u64,
    /// The first key that it may hold.
    pub smallest: Bytes,
    /// The last key that it may hold; `None` if it covers everything from the first one on.
    pub largest: Option<Bytes>,
    /// Bytes of its filter.
    pub filter_bytes: u64,
    /// Bytes of its index.
    pub index_bytes: u64,
    /// Its data blocks.
    pub data_blocks: u64,
    /// What made it, for people: "flush", "compaction to level 3".
    pub creator: Box<str>,
}

impl<S: Storage, R: Runtime, L: Layer<S, R>> Db<S, R, L> {
    /// Lists the store's current memtables, SSTables and WAL segments, for debugging and visualization.
    pub fn anatomy(&self) -> Anatomy {
        let view = self.core().tree.view();
        let mut memtables = view.memtables().map(|memtable| MemtableAnatomy {
            id: memtable.id,
            bytes: memtable.bytes(),
            entries: memtable.entries(),
        });
        let empty = MemtableAnatomy {
            id: 0,
            bytes: 0,
            entries: 0,
        };
        let tables = |level| {
            let tables = view.levels.tables(level).iter().map(|meta| {
                let properties = view
                    .tables
                    .get(meta.id)
                    .ok()
                    .map(|table| table.properties());
                TableAnatomy {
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
        Anatomy {
            active: memtables.next().unwrap_or(empty),
            frozen: memtables.collect(),
            levels: (0..LEVELS).map(tables).collect(),
            segments: (self.core().wal.lock().segments().iter())
                .map(|segment| segment.id)
                .collect(),
        }
    }
}
