//! Records the steps of a read, so that it can be explained.
//!
//! A read takes a tracer by type: with `()` every event compiles to nothing, so tracing costs nothing unless it is
//! used. A tracer must not influence the read.

use crate::storage::MaybeSend;

/// What a block holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum BlockKind {
    /// Records.
    Data,
    /// Separators between data blocks.
    Index,
    /// A piece of the bloom filter.
    Filter,
}

/// Where a block was found.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum BlockSource {
    /// Kept in memory by the open table.
    Pinned,
    /// In the block cache.
    Cache,
    /// In storage.
    Storage,
}

/// One block that a read used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlockRead {
    /// The table.
    pub table: u64,
    /// What the block holds.
    pub kind: BlockKind,
    /// Where it lies in the table.
    pub offset: u64,
    /// Bytes it takes there.
    pub bytes: u32,
    /// Where it was found.
    pub source: BlockSource,
}

/// Gets the events of a read. Every method does nothing unless implemented.
pub trait Trace: MaybeSend {
    /// A table's filter was asked about the key: it `may_hold` it or surely does not.
    #[inline(always)]
    fn filter_asked(&mut self, table: u64, may_hold: bool) {
        let _ = (table, may_hold);
    }

    /// A block was read.
    #[inline(always)]
    fn block_read(&mut self, read: BlockRead) {
        let _ = read;
    }
}

impl Trace for () {}
