//! Verifies a whole table and reports all corruption in it.
//!
//! The purpose is to check the disk, so all reads bypass the block cache.

use std::cmp::Reverse;
use std::ops::Range;

use bytes::Bytes;

use super::FormatError;
use super::block::Block;
use super::block_cursor::BlockCursor;
use super::filter::may_contain;
use super::frame::unframe;
use super::index::BlockHandle;
use super::properties::{Properties, PropertiesBuilder};
use super::read_ahead::ReadAhead;
use super::reader::{Table, TableInner, with_location};
use super::resident::ResidentBlocks;
use crate::lsm::cursor::Direction;
use crate::lsm::trace::BlockKind;
use crate::record::{Record, hash_key};
use crate::sorted::SortedSet;
use crate::storage::Reader;
use crate::{Error, Result};

const VERIFY_CONTEXT: &str = "verifying";
const READ_AHEAD_BYTES: u64 = 256 << 10;

impl<R: Reader> Table<R> {
    /// Reads the whole table and checks every checksum, the record order, the index separators, that the filter contains
    /// every key, and that the properties match. Returns all errors found, including storage errors, each with its table
    /// and offset; none if the table is intact.
    pub async fn verify(&self) -> Vec<Error> {
        let mut verifier = Verifier::new(self.inner());
        verifier.check_resident().await;
        verifier.load_filter().await;
        verifier.walk_index().await;
        verifier.check_properties();
        verifier.errors
    }
}

/// A position in record order: key ascending, then sequence number descending.
type SortKey = (Vec<u8>, Reverse<u64>);

struct Verifier<'a, R> {
    table: &'a TableInner<R>,
    errors: Vec<Error>,
    /// Whether every data block was readable. If not, the counts cannot match the properties.
    all_blocks_read: bool,
    filter: Vec<Option<Bytes>>,
    /// The filter blocks for which a missing key has already been reported.
    reported_filters: SortedSet<u32>,
    stats: PropertiesBuilder,
    read_ahead: ReadAhead,
    data_end: u64,
    index_end: u64,
    last: Option<SortKey>,
    smallest_key: Vec<u8>,
}

impl<'a, R: Reader> Verifier<'a, R> {
    fn new(table: &'a TableInner<R>) -> Self {
        Self {
            table,
            errors: Vec::new(),
            all_blocks_read: true,
            filter: Vec::new(),
            reported_filters: SortedSet::new(),
            stats: PropertiesBuilder::default(),
            read_ahead: ReadAhead::new(Direction::Forward, READ_AHEAD_BYTES),
            data_end: 0,
            index_end: table.footer.index_offset,
            last: None,
            smallest_key: Vec::new(),
        }
    }

    fn report(&mut self, offset: u64, detail: impl Into<String>) {
        let error = Error::corrupt(VERIFY_CONTEXT, detail);
        let error = with_location(error, self.table.id, offset);
        self.errors.push(error);
    }

    /// Rereads the footer, properties, range deletes and top index, and compares them with those in memory.
    async fn check_resident(&mut self) {
        let mut range_deletes = self.table.range_deletes.clone();
        for delete in &mut range_deletes {
            delete.seq -= self.table.seq_offset;
        }
        match ResidentBlocks::read(&self.table.reader, self.table.id).await {
            Err(error) => self.errors.push(error),
            Ok(on_disk) => {
                let unchanged = on_disk.footer == self.table.footer
                    && on_disk.properties == self.table.properties
                    && on_disk.range_deletes == range_deletes
                    && on_disk.top_index.bytes() == self.table.top_index.bytes();
                if !unchanged {
                    let offset = self.table.footer.top_index.offset;
                    self.report(offset, "file changed since it was opened");
                }
            }
        }
        for delete in &range_deletes {
            self.stats.add_range_delete(delete);
        }
    }

    async fn load_filter(&mut self) {
        let footer = &self.table.footer;
        let within = footer.filter_offset..footer.index_offset;
        for index in 0..footer.filter.blocks {
            let handle = footer.filter_block(index);
            let block = match self.read(handle, within.clone()).await {
                Ok(block) if block.len() == footer.filter.block_bytes() => Some(block),
                Ok(_) => {
                    self.report(handle.offset, "wrong filter block length");
                    None
                }
                Err(error) => {
                    self.errors.push(error);
                    None
                }
            };
            self.filter.push(block);
        }
    }

    /// Reads, verifies and decompresses a block, reading ahead inside the file section `within`.
    async fn read(&mut self, handle: BlockHandle, within: Range<u64>) -> Result<Bytes> {
        let id = self.table.id;
        let corrupt = |error: FormatError| error.into_error(VERIFY_CONTEXT, id, handle.offset);
        let stored = match self.read_ahead.get(handle) {
            Some(stored) => stored,
            None => {
                let plan = self.read_ahead.plan(handle, &within);
                let read = self.table.reader.read_at(plan.offset, plan.len).await;
                match read.map_err(|error| with_location(error, id, plan.offset)) {
                    Ok(bytes) => self.read_ahead.fill(plan, bytes),
                    // A bad sector must not hide the blocks around it.
                    Err(error) if plan == handle => return Err(error),
                    Err(_) => {
                        let read = self.table.reader.read_at(handle.offset, handle.len).await;
                        let read = read.map_err(|error| with_location(error, id, handle.offset));
                        self.read_ahead.fill(handle, read?);
                    }
                }
                let stored = self.read_ahead.get(handle);
                stored.ok_or_else(|| corrupt(FormatError("short read")))?
            }
        };
        unframe(&stored, id, handle.offset).map_err(corrupt)
    }

    async fn read_block(&mut self, handle: BlockHandle, within: Range<u64>) -> Result<Block> {
        let block = Block::new(self.read(handle, within).await?);
        block.map_err(|error| error.into_error(VERIFY_CONTEXT, self.table.id, handle.offset))
    }

    async fn walk_index(&mut self) {
        let table = self.table;
        let offset = table.footer.top_index.offset;
        let top = self.separators(&table.top_index, offset, BlockKind::Index);
        for (separator, handle) in top {
            if handle.offset != self.index_end {
                self.report(handle.offset, "index blocks are not contiguous");
            }
            self.index_end = handle.end();
            match self.read_block(handle, table.footer.index()).await {
                Ok(block) => {
                    self.walk_index_block(&block, handle.offset, &separator)
                        .await
                }
                Err(error) => {
                    self.all_blocks_read = false;
                    // The start of the next index block's data is now unknown.
                    self.data_end = u64::MAX;
                    self.errors.push(error);
                }
            }
        }
        if self.all_blocks_read {
            if self.index_end != self.table.footer.top_index.offset {
                self.report(self.index_end, "bytes not covered by the index");
            }
            if self.data_end != self.table.footer.filter_offset {
                self.report(self.data_end, "bytes not covered by the index");
            }
        }
    }

    async fn walk_index_block(&mut self, block: &Block, offset: u64, separator: &SortKey) {
        let entries = self.separators(block, offset, BlockKind::Data);
        if entries.last().is_some_and(|(last, _)| last != separator) {
            self.report(offset, "separator does not match the top-level index");
        }
        for (separator, handle) in entries {
            if self.data_end != u64::MAX && handle.offset != self.data_end {
                self.report(handle.offset, "data blocks are not contiguous");
            }
            self.data_end = handle.end();
            match self.read_block(handle, self.table.footer.data()).await {
                Ok(block) => self.check_data_block(&block, handle.offset, &separator),
                Err(error) => {
                    self.all_blocks_read = false;
                    self.errors.push(error);
                }
            }
            // Regardless of the block's contents, all later records must sort after its separator.
            self.last = Some(separator);
        }
    }

    /// Decodes the separators and block handles of the index block at `offset`.
    fn separators(
        &mut self,
        block: &Block,
        offset: u64,
        kind: BlockKind,
    ) -> Vec<(SortKey, BlockHandle)> {
        let mut entries: Vec<(SortKey, BlockHandle)> = Vec::new();
        let mut violations = Vec::new();
        let result = for_each_record(block, |record| {
            let sort_key = (record.key.to_vec(), Reverse(record.seq));
            if entries.last().is_some_and(|(last, _)| *last >= sort_key) {
                violations.push("separators out of order");
            }
            match self.table.decode_handle(record.value, kind, offset) {
                Ok(handle) => entries.push((sort_key, handle)),
                Err(_) => violations.push("malformed block handle"),
            }
        });
        if let Err(error) = result {
            violations.push(error.0);
        }
        for detail in violations {
            self.all_blocks_read = false;
            self.report(offset, detail);
        }
        entries
    }

    fn check_data_block(&mut self, block: &Block, offset: u64, separator: &SortKey) {
        let mut violations = SortedSet::new();
        let result = for_each_record(block, |record| {
            let sort_key = (record.key, Reverse(record.seq));
            let last = self.last.as_ref();
            let after_last = last.is_none_or(|(key, seq)| (key.as_slice(), *seq) < sort_key);
            if !after_last {
                violations.insert("record out of order or before the previous separator");
            }
            if sort_key > (separator.0.as_slice(), separator.1) {
                violations.insert("record after its block's separator");
            }
            let new_key = self.last.as_ref().is_none_or(|(key, _)| key != record.key);
            if new_key && !self.check_filter(record.key) {
                violations.insert("key missing from the Bloom filter");
            }
            if self.stats.properties.entries == 0 {
                self.smallest_key = record.key.to_vec();
            }
            if let Err(error) = self.stats.add(&record) {
                violations.insert(error.0);
            }
            let (key, seq) = self.last.get_or_insert_default();
            key.clear();
            key.extend_from_slice(record.key);
            *seq = Reverse(record.seq);
        });
        if let Err(error) = result {
            self.all_blocks_read = false;
            violations.insert(error.0);
        }
        if let Some((key, _)) = &self.last {
            self.stats.properties.largest_key = key.as_slice().into();
        }
        self.stats.properties.data_blocks += 1;
        for detail in violations {
            self.report(offset, detail);
        }
    }

    /// Whether `key` passes the filter check. Unreadable filter blocks, and those already reported, always pass.
    fn check_filter(&mut self, key: &[u8]) -> bool {
        let shape = self.table.footer.filter;
        if shape.blocks == 0 {
            return true;
        }
        let hash = hash_key(key);
        let (index, line) = shape.locate(hash);
        match self.filter.get(index as usize) {
            Some(Some(block)) => {
                may_contain(block, line, hash) == Ok(true) || !self.reported_filters.insert(index)
            }
            _ => true,
        }
    }

    fn check_properties(&mut self) {
        if !self.all_blocks_read {
            return;
        }
        let footer = &self.table.footer;
        let stored = &self.table.properties;
        let computed = std::mem::take(&mut self.stats).finish();
        let computed = Properties {
            smallest_key: self.smallest_key.as_slice().into(),
            data_bytes: footer.filter_offset,
            filter_bytes: footer.index_offset - footer.filter_offset,
            index_bytes: footer.top_index.end() - footer.index_offset,
            created_ms: stored.created_ms,
            creator: stored.creator.clone(),
            ..computed
        };
        if computed != *stored {
            let detail = format!("properties mismatch: stored {stored:?}, computed {computed:?}");
            self.report(footer.properties.offset, detail);
        }
    }
}

/// Validates a block's restart points, then visits each of its records.
fn for_each_record(block: &Block, mut visit: impl FnMut(Record<'_>)) -> Result<(), FormatError> {
    let mut at = 0;
    let mut restart = 0;
    while at < block.entries_end() {
        let entry = block.entry(at)?;
        if restart < block.restart_count() && block.restart(restart)? == at {
            if entry.shared != 0 {
                return Err(FormatError("restart point without a full key"));
            }
            restart += 1;
        }
        at = entry.next_offset();
    }
    if restart != block.restart_count() {
        return Err(FormatError("misaligned restart point"));
    }
    let mut cursor = BlockCursor::new(Direction::Forward);
    cursor.reset(block.clone());
    let mut found = cursor.first()?;
    while let Some(record) = cursor.record().filter(|_| found) {
        visit(record);
        found = cursor.advance()?;
    }
    Ok(())
}
