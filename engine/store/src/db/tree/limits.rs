//! How large an entry may be within the memory budget.

use super::Tree;
use crate::{Error, ErrorKind, Result, Runtime, Storage};

/// A command may take this much memory however small the budget is.
pub const MIN_COMMAND_BYTES: usize = 32 << 20;
/// Entries shorter than this need not be looked into before they are appended.
pub const NEEDS_NO_LOOK_BYTES: usize = 1024;
/// What a record takes in the arena and the memtable besides its key and its value, at most.
const RECORD_EXTRA_BYTES: usize = 64;

/// What an entry needs of the memory budget when it is applied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Needs {
    records: usize,
    bytes: usize,
    largest_bytes: usize,
}

impl Needs {
    /// Adds one record with so many bytes of key and value.
    pub fn add(&mut self, bytes: usize) {
        let bytes = bytes.saturating_add(RECORD_EXTRA_BYTES);
        self.records += 1;
        self.bytes = self.bytes.saturating_add(bytes);
        self.largest_bytes = self.largest_bytes.max(bytes);
    }
}

impl<S: Storage, R: Runtime> Tree<S, R> {
    /// The most memory that the records of one entry may take.
    pub(crate) fn entry_bytes_max(&self) -> usize {
        // Where memtables are small there is room for more than one holds.
        let budget = &self.context.budget;
        budget.memtable_bytes().max(budget.arena_bytes() / 8)
    }

    /// The most memory that one command, transaction or script may take: half of the budget.
    pub(crate) fn command_bytes_max(&self) -> usize {
        (self.context.budget.arena_bytes() / 9 * 8).max(MIN_COMMAND_BYTES)
    }

    /// Refuses an entry that could not be applied within the memory budget.
    pub(crate) fn check_size(&self, payload_bytes: usize, needs: &Needs) -> Result<()> {
        let invalid = |detail| Err(Error::new(ErrorKind::Invalid, "writing a batch", detail));
        if payload_bytes > crate::log::PAYLOAD_BYTES_MAX {
            return invalid(format!(
                "batch of {payload_bytes} bytes is too large; split it"
            ));
        }
        let (chunk, slots) = (self.memory.chunk_bytes(), self.memory.slots());
        let most = self.entry_bytes_max();
        if needs.bytes > most || needs.records > slots / 5 {
            return invalid(format!(
                "batch is too large ({} records, {} bytes): the memory budget allows {} records, {most} bytes; \
                 split it",
                needs.records,
                needs.bytes,
                slots / 5
            ));
        }
        if needs.largest_bytes > chunk {
            return invalid(format!(
                "record is too large ({} bytes): the memory budget allows {chunk}",
                needs.largest_bytes
            ));
        }
        Ok(())
    }
}
