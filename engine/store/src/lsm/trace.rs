//! Traces the filter checks and block reads of a lookup, so that it can be explained.
//!
//! Reads are generic over the tracer: with `()` every event compiles away, so unused tracing is free. A tracer must not
//! affect the read.

use crate::storage::MaybeSend;

/// The type of an SSTable block.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum BlockKind {
    /// A block of records.
    Data,
    /// A block of separators between data blocks.
    Index,
    /// A partition of the Bloom filter.
    Filter,
}

/// The location from which a block was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum BlockSource {
    /// Pinned in memory by the open table.
    Pinned,
    /// In the block cache.
    Cache,
    /// In storage.
    Storage,
}

/// A trace event for one block access.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlockRead {
    /// The table's id.
    pub table: u64,
    /// The block's type.
    pub kind: BlockKind,
    /// The block's offset in the file.
    pub offset: u64,
    /// The block's stored size.
    pub bytes: u32,
    /// The location from which the block was read.
    pub source: BlockSource,
}

/// Receives the events of a read. All methods default to no-ops.
pub trait Trace: MaybeSend {
    /// Called after a table's filter was checked. If `may_contain` is false, the key is definitely absent.
    #[inline(always)]
    fn on_filter_check(&mut self, table: u64, may_contain: bool) {
        let _ = (table, may_contain);
    }

    /// Called for each block that the read uses.
    #[inline(always)]
    fn on_block_read(&mut self, read: BlockRead) {
        let _ = read;
    }
}

impl Trace for () {}
