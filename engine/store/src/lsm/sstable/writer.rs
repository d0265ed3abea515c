//! Writes an SSTable sequentially, block by block, without allocating per record.
//!
//! A table is complete and synced only once [`TableWriter::finish`] has returned; nothing may reference it before then.

use super::block::{BlockBuilder, BlockSize, MAX_ENTRY_HEADER_BYTES, common_prefix};
use super::block_cursor::MAX_RESTART_INTERVAL;
use super::filter::FilterBuilder;
use super::footer::Footer;
use super::frame::{BlockFramer, Compression};
use super::index::{BlockHandle, IndexBlockBuilder, IndexBuilder, shorten_separator};
use super::properties::{Properties, PropertiesBuilder, RangeDeleteSpan};
use super::{MAX_INLINE_VALUE_BYTES, range_deletes};
use crate::record::{MAX_KEY_BYTES, MAX_SEQ, RangeDelete, Record, hash_key};
use crate::storage::{Durability, MaybeSend, Object, Writer};
use crate::{Error, ErrorKind, Result};

const WRITE_CONTEXT: &str = "writing an SSTable";

/// The minimum number of entries in a small block. Large values compress well only together, and long separators would
/// inflate the top index, which stays in memory.
const MIN_DATA_ENTRIES: usize = 5;
const MIN_INDEX_ENTRIES: usize = 64;

/// Options for writing an SSTable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableOptions {
    /// The target size of data and index blocks, before compression.
    pub block_bytes: usize,
    /// Whether blocks of small entries use half of `block_bytes`. Point reads then copy and decompress less, at the cost of
    /// a larger index and worse compression. Nodes enable this, for 2 KiB blocks instead of 4 KiB, because every write to a
    /// cold key reads a block.
    pub small_blocks: bool,
    /// The compression of data and index blocks.
    pub compression: Compression,
    /// Bloom filter bits per key; 0 disables the filter.
    pub filter_bits_per_key: u32,
    /// The number of entries between restart points in data blocks: 1 to 64.
    pub restart_interval: u32,
    /// The wall-clock creation time to record in the properties.
    pub created_ms: u64,
    /// The table's origin, to record in the properties.
    pub creator: Box<str>,
}

impl Default for TableOptions {
    fn default() -> Self {
        Self {
            block_bytes: 4096,
            small_blocks: false,
            compression: Compression::default(),
            filter_bits_per_key: 10,
            restart_interval: 16,
            created_ms: 0,
            creator: "".into(),
        }
    }
}

impl TableOptions {
    fn block_size(&self, min_entries: usize) -> BlockSize {
        BlockSize {
            bytes: self.block_bytes,
            halve_at_entries: self.small_blocks.then_some(min_entries),
        }
    }
}

/// Describes a finished table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableSummary {
    /// The table's id.
    pub table: u64,
    /// The size of the table's file.
    pub file_bytes: u64,
    /// The properties stored in the table.
    pub properties: Properties,
    /// The span of the table's range deletes, which the key bounds in `properties` exclude.
    pub range_delete_span: Option<RangeDeleteSpan>,
}

/// Writes one SSTable from records in sorted order.
pub struct TableWriter<W> {
    writer: W,
    id: u64,
    options: TableOptions,
    /// The bytes appended so far, which is the offset of the next block.
    offset: u64,
    framer: BlockFramer,
    data: BlockBuilder,
    last_seq: u64,
    /// The last data block's handle and final sequence number. Its index entry is deferred until the next key is known.
    pending: Option<(BlockHandle, u64)>,
    separator: Vec<u8>,
    index: IndexBuilder,
    filter: FilterBuilder,
    stats: PropertiesBuilder,
    range_deletes: Vec<RangeDelete>,
}

impl<W: Writer> TableWriter<W> {
    /// Creates a writer for table `id`. The object behind `writer` must be empty.
    pub fn new(writer: W, id: u64, mut options: TableOptions) -> Self {
        options.block_bytes = options.block_bytes.min(MAX_INLINE_VALUE_BYTES);
        Self {
            writer,
            id,
            offset: 0,
            framer: BlockFramer::new(options.compression),
            data: BlockBuilder::new(options.restart_interval.clamp(1, MAX_RESTART_INTERVAL)),
            last_seq: 0,
            pending: None,
            separator: Vec::new(),
            index: IndexBuilder::new(options.block_size(MIN_INDEX_ENTRIES)),
            filter: FilterBuilder::new(options.filter_bits_per_key),
            stats: PropertiesBuilder::default(),
            range_deletes: Vec::new(),
            options,
        }
    }

    /// Adds a record. Records must be strictly ordered by key ascending, then sequence number descending.
    pub fn add(&mut self, record: Record<'_>) -> Result<()> {
        self.check_limits(&record)?;
        let last_key = self.data.last_key();
        let common = common_prefix(last_key, record.key);
        let is_first = self.stats.properties.entries == 0;
        let same_key = !is_first && common == record.key.len() && common == last_key.len();
        if !is_first {
            let is_ordered = if same_key {
                record.seq < self.last_seq
            } else {
                last_key[common..].first() < record.key[common..].first()
            };
            if !is_ordered {
                return Err(self.invalid("records out of order"));
            }
        }
        if let Err(error) = self.stats.add(&record) {
            return Err(self.invalid(error.0));
        }
        let entry_bytes =
            MAX_ENTRY_HEADER_BYTES / 4 + record.key.len() - common + record.value.len();
        let target = self.options.block_size(MIN_DATA_ENTRIES).target(&self.data);
        if !self.data.is_empty() && self.data.len() + entry_bytes > target {
            self.flush_block()?;
        }
        if self.pending.is_some() {
            self.add_separator(Some(record.key));
        }
        if is_first {
            self.stats.properties.smallest_key = record.key.into();
        }
        if !same_key && self.options.filter_bits_per_key > 0 {
            self.filter.add(hash_key(record.key));
        }
        self.data.push(&record, common);
        self.last_seq = record.seq;
        Ok(())
    }

    fn check_limits(&self, record: &Record<'_>) -> Result<()> {
        if record.key.len() > MAX_KEY_BYTES {
            return Err(self.invalid("key too long"));
        }
        if record.seq > MAX_SEQ {
            return Err(self.invalid("sequence number too large"));
        }
        if record.value.len() > MAX_INLINE_VALUE_BYTES {
            return Err(self.invalid("value too large to store inline"));
        }
        Ok(())
    }

    /// Adds a range delete, in any order and at any time.
    pub fn add_range_delete(&mut self, delete: &RangeDelete) -> Result<()> {
        if !range_deletes::is_valid(delete) {
            return Err(self.invalid("range delete is empty or exceeds limits"));
        }
        self.stats.add_range_delete(delete);
        self.range_deletes.push(delete.clone());
        Ok(())
    }

    fn invalid(&self, detail: &str) -> Error {
        Error::new(ErrorKind::Invalid, WRITE_CONTEXT, detail).on(Object::Table(self.id))
    }

    /// Estimates the size that the file would have if it were finished now.
    pub fn estimated_bytes(&self) -> u64 {
        self.offset + (self.data.len() + self.index.bytes()) as u64 + self.filter.bytes()
    }

    /// Number of entries added.
    pub fn entries(&self) -> u64 {
        self.stats.properties.entries
    }

    /// Returns the last key added, or an empty key if there is none.
    pub fn last_key(&self) -> &[u8] {
        self.data.last_key()
    }

    /// Waits until the data appended so far has been written to the host. Await this every few MiB, to keep the storage's
    /// buffers bounded.
    pub fn await_written(&self) -> impl Future<Output = Result<()>> + MaybeSend + use<W> {
        self.writer.settle(self.offset, Durability::Written)
    }

    /// Bytes appended so far.
    pub fn appended_bytes(&self) -> u64 {
        self.offset
    }

    fn flush_block(&mut self) -> Result<()> {
        let handle = write_block(
            &mut self.writer,
            &mut self.framer,
            self.data.finish(),
            self.id,
            &mut self.offset,
        )?;
        self.stats.properties.data_blocks += 1;
        self.separator.clear();
        self.separator.extend_from_slice(self.data.last_key());
        self.pending = Some((handle, self.last_seq));
        self.data.clear();
        Ok(())
    }

    /// Adds the pending data block to the index, now that the following key is known.
    fn add_separator(&mut self, next: Option<&[u8]>) {
        if let Some((handle, last_seq)) = self.pending.take() {
            let same_key = next.is_some_and(|next| shorten_separator(&mut self.separator, next));
            let seq = if same_key { last_seq } else { 0 };
            self.index.add(&self.separator, seq, handle);
        }
    }

    /// Discards the keys added to the filter so far, to inject a fault for `verify` to find.
    #[cfg(test)]
    pub(crate) fn clear_filter_for_tests(&mut self) {
        self.filter = FilterBuilder::new(self.options.filter_bits_per_key);
        self.filter.add(0);
    }

    /// Writes the remaining blocks and the footer, and syncs the file.
    pub async fn finish(mut self) -> Result<TableSummary> {
        if !self.data.is_empty() {
            self.flush_block()?;
        }
        if self.entries() > 0 {
            self.stats.properties.largest_key = self.data.last_key().into();
        }
        self.add_separator(None);
        let properties = &mut self.stats.properties;
        properties.data_bytes = self.offset;
        properties.created_ms = self.options.created_ms;
        properties.creator = self.options.creator.clone();
        let filter_offset = self.offset;
        let mut tail = TailWriter {
            writer: &mut self.writer,
            framer: &mut self.framer,
            id: self.id,
            offset: &mut self.offset,
        };
        let filter = tail.write_filter(self.filter)?;
        let index_offset = *tail.offset;
        let top_index = tail.write_index(self.index)?;
        properties.filter_bytes = index_offset - filter_offset;
        properties.index_bytes = *tail.offset - index_offset;
        let range_deletes = tail.write_range_deletes(&self.range_deletes)?;
        let mut properties = self.stats.finish();
        let handle = tail.write(&mut properties.encode())?;
        let footer = Footer {
            table: self.id,
            filter_offset,
            filter,
            index_offset,
            top_index,
            range_deletes,
            properties: handle,
        };
        let file_bytes = self.writer.append(&footer.encode())?;
        self.writer.settle(file_bytes, Durability::Synced).await?;
        Ok(TableSummary {
            table: self.id,
            file_bytes,
            properties,
            range_delete_span: RangeDeleteSpan::of(&self.range_deletes),
        })
    }
}

/// Frames and appends one block, and advances `offset` past it.
fn write_block(
    writer: &mut impl Writer,
    framer: &mut BlockFramer,
    block: &mut Vec<u8>,
    id: u64,
    offset: &mut u64,
) -> Result<BlockHandle> {
    let stored = framer.frame(block, id, *offset);
    let len = u32::try_from(stored.len())
        .map_err(|_| Error::new(ErrorKind::Invalid, WRITE_CONTEXT, "block exceeds 4 GiB"))?;
    writer.append(stored)?;
    let handle = BlockHandle::new(*offset, len);
    *offset = handle.end();
    Ok(handle)
}

/// Writes the filter, index and metadata blocks that follow the data blocks.
struct TailWriter<'a, W> {
    writer: &'a mut W,
    framer: &'a mut BlockFramer,
    id: u64,
    offset: &'a mut u64,
}

impl<W: Writer> TailWriter<'_, W> {
    fn write(&mut self, block: &mut Vec<u8>) -> Result<BlockHandle> {
        write_block(self.writer, self.framer, block, self.id, self.offset)
    }

    fn write_filter(&mut self, filter: FilterBuilder) -> Result<super::filter::FilterShape> {
        let (shape, bytes) = filter.build();
        // Filters are incompressible, and their blocks must all have the same size.
        let mut plain = BlockFramer::new(Compression::None);
        let mut block = Vec::new();
        for lines in bytes.chunks(shape.block_bytes().max(1)) {
            block.clear();
            block.extend_from_slice(lines);
            write_block(self.writer, &mut plain, &mut block, self.id, self.offset)?;
        }
        Ok(shape)
    }

    fn write_index(&mut self, index: IndexBuilder) -> Result<BlockHandle> {
        let mut top = IndexBlockBuilder::new();
        for mut block in index.finish() {
            let handle = self.write(&mut block.bytes)?;
            top.add(&block.separator, block.seq, handle);
        }
        self.write(top.finish())
    }

    fn write_range_deletes(&mut self, range_deletes: &[RangeDelete]) -> Result<BlockHandle> {
        if range_deletes.is_empty() {
            return Ok(BlockHandle::new(*self.offset, 0));
        }
        self.write(&mut range_deletes::encode(range_deletes))
    }
}
