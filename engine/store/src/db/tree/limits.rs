//! Limits on the size of an entry, derived from the memory budget.

use super::Tree;
use crate::{Error, ErrorKind, Result, Runtime, Storage};

/// The lower bound on a command's memory limit, however small the budget is.
pub const MIN_COMMAND_BYTES: usize = 32 << 20;
/// Entries shorter than this need no size check before they are appended.
pub const SIZE_CHECK_THRESHOLD_BYTES: usize = 1024;
/// An upper bound on a record's overhead in the arena and the memtable.
const RECORD_OVERHEAD_BYTES: usize = 64;

/// The memory that an entry requires when it is applied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EntryFootprint {
    records: usize,
    bytes: usize,
    largest_bytes: usize,
}

impl EntryFootprint {
    /// Adds one record whose key and value total `bytes`.
    pub fn add(&mut self, bytes: usize) {
        let bytes = bytes.saturating_add(RECORD_OVERHEAD_BYTES);
        self.records += 1;
        self.bytes = self.bytes.saturating_add(bytes);
        self.largest_bytes = self.largest_bytes.max(bytes);
    }
}

impl<S: Storage, R: Runtime> Tree<S, R> {
    /// The memory limit for the records of one entry.
    pub(crate) fn max_entry_bytes(&self) -> usize {
        // With small memtables, the arena has space for an entry larger than one memtable.
        let budget = &self.context.budget;
        budget.memtable_bytes().max(budget.arena_bytes() / 8)
    }

    /// The memory limit for one command, transaction or script: half of the budget.
    pub(crate) fn max_command_bytes(&self) -> usize {
        (self.context.budget.arena_bytes() / 9 * 8).max(MIN_COMMAND_BYTES)
    }

    /// Rejects an entry that could not be applied within the memory budget.
    pub(crate) fn check_size(
        &self,
        payload_bytes: usize,
        footprint: &EntryFootprint,
    ) -> Result<()> {
        let invalid = |detail| Err(Error::new(ErrorKind::Invalid, "writing a batch", detail));
        if payload_bytes > crate::log::MAX_PAYLOAD_BYTES {
            return invalid(format!(
                "batch of {payload_bytes} bytes is too large; split it"
            ));
        }
        let (chunk, slots) = (self.memory.chunk_bytes(), self.memory.slots());
        let max_bytes = self.max_entry_bytes();
        if footprint.bytes > max_bytes || footprint.records > slots / 5 {
            return invalid(format!(
                "batch is too large ({} records, {} bytes): the memory budget allows {} records, {max_bytes} bytes; \
                 split it",
                footprint.records,
                footprint.bytes,
                slots / 5
            ));
        }
        if footprint.largest_bytes > chunk {
            return invalid(format!(
                "record is too large ({} bytes): the memory budget allows {chunk}",
                footprint.largest_bytes
            ));
        }
        Ok(())
    }
}
