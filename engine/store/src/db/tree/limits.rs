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
    pub(crate) fn check_size(&self, payload_bytes: usize, entry: &EntryFootprint) -> Result<()> {
        let (records, bytes, largest_bytes) = (entry.records, entry.bytes, entry.largest_bytes);
        let (max_records, max_bytes) = (self.memory.slots() / 5, self.max_entry_bytes());
        let chunk_bytes = self.memory.chunk_bytes();
        let detail = if payload_bytes > crate::log::MAX_PAYLOAD_BYTES {
            format!("batch of {payload_bytes} bytes is too large; split it")
        } else if bytes > max_bytes || records > max_records {
            format!(
                "batch is too large ({records} records, {bytes} bytes): the memory budget allows {max_records} records, \
                 {max_bytes} bytes; split it"
            )
        } else if largest_bytes > chunk_bytes {
            format!(
                "record is too large ({largest_bytes} bytes): the memory budget allows {chunk_bytes}"
            )
        } else {
            return Ok(());
        };
        Err(Error::new(ErrorKind::Invalid, "writing a batch", detail))
    }
}
