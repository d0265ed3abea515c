//! The filter and index blocks that an open table pins in memory.
//!
//! Nearly every read of a table needs these blocks, and a block cache lookup costs more than using them. A block is pinned
//! on first use, if the block cache can reserve the memory; later accesses need no lock, hash or reference count. Unpinned
//! blocks go through the cache as usual.
//!
//! All pinned memory must be charged to the cache, and is released with the table.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;

use super::block::Block;
use super::footer::Footer;
use super::index::BlockHandle;
use crate::lsm::cache::{BlockCache, CachedBlock};

/// Memory overhead per block: the allocation header and the reference count.
const OVERHEAD_BYTES: usize = 64;

/// One slot for each of a table's filter and index blocks, filled when the block is pinned.
pub(crate) struct PinnedBlocks {
    cache: Arc<BlockCache>,
    filters: Box<[OnceLock<Bytes>]>,
    filter_offset: u64,
    stored_filter_bytes: u64,
    /// The sorted offsets of the index blocks, parallel to `indexes`.
    index_offsets: Box<[u64]>,
    indexes: Box<[OnceLock<Block>]>,
    /// The table's fixed memory overhead: the slots, plus the bytes passed to `new`.
    resident_bytes: u64,
}

impl PinnedBlocks {
    /// Creates empty slots for a table whose index blocks start at `index_offsets`, and charges the slots and
    /// `resident_bytes` to the cache.
    pub(crate) fn new(
        cache: Arc<BlockCache>,
        footer: &Footer,
        index_offsets: Vec<u64>,
        resident_bytes: u64,
    ) -> Self {
        let slot_bytes = index_offsets.len() * (size_of::<OnceLock<Block>>() + size_of::<u64>())
            + footer.filter.blocks as usize * size_of::<OnceLock<Bytes>>();
        let resident_bytes = resident_bytes + slot_bytes as u64;
        cache.charge(resident_bytes);
        Self {
            cache,
            filters: (0..footer.filter.blocks).map(|_| OnceLock::new()).collect(),
            filter_offset: footer.filter_offset,
            stored_filter_bytes: u64::from(footer.filter_block(0).len),
            indexes: index_offsets.iter().map(|_| OnceLock::new()).collect(),
            index_offsets: index_offsets.into(),
            resident_bytes,
        }
    }

    /// Returns filter block `number`, if it is pinned.
    #[inline]
    pub(crate) fn filter(&self, number: u32) -> Option<&Bytes> {
        self.filters.get(number as usize)?.get()
    }

    /// Returns the index block at `offset`, if it is pinned.
    #[inline]
    pub(crate) fn index(&self, offset: u64) -> Option<&Block> {
        self.indexes.get(self.index_number(offset)?)?.get()
    }

    #[inline]
    fn index_number(&self, offset: u64) -> Option<usize> {
        self.index_offsets.binary_search(&offset).ok()
    }

    /// Pins a filter or index block that was just used, if the cache can reserve the memory. Returns whether the block is
    /// pinned, in which case it need not be cached as well.
    pub(crate) fn try_pin(&self, handle: BlockHandle, block: &CachedBlock) -> bool {
        match block {
            CachedBlock::Filter(bytes) => {
                let at = handle.offset.checked_sub(self.filter_offset);
                let number = at.and_then(|at| at.checked_div(self.stored_filter_bytes));
                let slot = number.and_then(|number| self.filters.get(number as usize));
                self.fill(slot, bytes, bytes)
            }
            CachedBlock::Entries(block) => {
                let number = self.index_number(handle.offset);
                let slot = number.and_then(|number| self.indexes.get(number));
                self.fill(slot, block, block.bytes())
            }
        }
    }

    fn fill<T: Clone>(&self, slot: Option<&OnceLock<T>>, block: &T, bytes: &Bytes) -> bool {
        let Some(slot) = slot else { return false };
        if slot.get().is_some() {
            return true;
        }
        let cost = cost(bytes);
        if !self.cache.pin(cost) {
            return false;
        }
        if slot.set(block.clone()).is_err() {
            // Another thread pinned the block first.
            self.cache.release(cost);
        }
        true
    }
}

impl Drop for PinnedBlocks {
    fn drop(&mut self) {
        let filters = self.filters.iter().filter_map(OnceLock::get).map(cost);
        let indexes = self.indexes.iter().filter_map(OnceLock::get);
        let indexes = indexes.map(|block| cost(block.bytes()));
        let bytes = filters.chain(indexes).sum::<u64>() + self.resident_bytes;
        self.cache.release(bytes);
    }
}

fn cost(bytes: &Bytes) -> u64 {
    (bytes.len() + OVERHEAD_BYTES) as u64
}
