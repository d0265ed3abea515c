//! The SSTable reader: point lookups and cursor creation.
//!
//! A get reads a filter, an index and a data block. Each stage takes a block and returns the next block that it needs, so
//! asynchronous and non-blocking callers share the same code.

use std::sync::Arc;

use bytes::Bytes;

use super::FormatError;
use super::block::Block;
use super::cursor::{CursorOptions, TableCursor};
use super::filter::{LINE_BYTES, may_contain};
use super::footer::Footer;
use super::frame::unframe;
use super::index::BlockHandle;
use super::pins::PinnedBlocks;
use super::properties::Properties;
use super::resident::ResidentBlocks;
use crate::lsm::cache::{BlockCache, CachedBlock};
use crate::lsm::corruption::CorruptReads;
use crate::lsm::cursor::Direction;
use crate::lsm::trace::{BlockKind, BlockRead, BlockSource, Trace};
use crate::record::{Kind, RangeDelete};
use crate::storage::{Object, Reader};
use crate::{Error, Result};

pub(crate) const READ_CONTEXT: &str = "reading a block";
pub(super) const OPEN_CONTEXT: &str = "opening an SSTable";

/// A version of a key, as returned by [`Table::get`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableRecord {
    /// The version's sequence number.
    pub seq: u64,
    /// Whether the version is a put, a separated put or a tombstone.
    pub kind: Kind,
    /// The expiry time; 0 if the version never expires.
    pub deadline_ms: u64,
    /// The value or value reference, as a zero-copy slice of its block.
    pub value: Bytes,
}

/// An open SSTable. Clones share the same state.
pub struct Table<R>(Arc<TableInner<R>>);

impl<R> Clone for Table<R> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<R> std::fmt::Debug for Table<R> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Table")
            .field("id", &self.0.id)
            .finish_non_exhaustive()
    }
}

pub(crate) struct TableInner<R> {
    pub(crate) id: u64,
    pub(crate) reader: R,
    pub(crate) cache: Arc<BlockCache>,
    corrupt_reads: Arc<CorruptReads>,
    pub(crate) footer: Footer,
    pub(crate) top_index: Block,
    pub(crate) properties: Properties,
    pub(crate) range_deletes: Vec<RangeDelete>,
    pub(crate) pins: PinnedBlocks,
    /// The offset added to the file's sequence numbers. Already applied to `range_deletes`, but not to `properties`.
    pub(crate) seq_offset: u64,
}

struct Lookup<'a> {
    hash: u64,
    key: &'a [u8],
    max_seq: u64,
}

/// The next block that a get needs, and its kind.
#[derive(Clone, Copy)]
struct BlockRequest {
    kind: BlockKind,
    handle: BlockHandle,
    /// The line in a filter block.
    line: usize,
}

enum LookupState {
    NeedsBlock(BlockRequest),
    Done(Option<TableRecord>),
}

impl<R: Reader> Table<R> {
    /// Opens table `id`, reading and verifying its footer, properties, range deletes and top index.
    pub async fn open(reader: R, id: u64, cache: Arc<BlockCache>) -> Result<Self> {
        Self::open_shifted(reader, id, cache, Arc::default(), 0).await
    }

    /// Like [`Self::open`], but shifts the sequence numbers up so that the largest is `largest_seq`. An ingested table is
    /// written before its sequence numbers are known.
    pub(crate) async fn open_shifted(
        reader: R,
        id: u64,
        cache: Arc<BlockCache>,
        corrupt_reads: Arc<CorruptReads>,
        largest_seq: u64,
    ) -> Result<Self> {
        let mut blocks = ResidentBlocks::read(&reader, id).await?;
        let seq_offset = largest_seq.saturating_sub(blocks.properties.largest_seq);
        for delete in &mut blocks.range_deletes {
            delete.seq += seq_offset;
        }
        let offsets = blocks.index_offsets();
        let resident_bytes = blocks.resident_bytes() + size_of::<TableInner<R>>() as u64;
        Ok(Self(Arc::new(TableInner {
            id,
            reader,
            pins: PinnedBlocks::new(Arc::clone(&cache), &blocks.footer, offsets, resident_bytes),
            cache,
            corrupt_reads,
            footer: blocks.footer,
            top_index: blocks.top_index,
            properties: blocks.properties,
            range_deletes: blocks.range_deletes,
            seq_offset,
        })))
    }

    /// Returns the table's id.
    pub fn id(&self) -> u64 {
        self.0.id
    }

    /// Returns the statistics stored in the table.
    pub fn properties(&self) -> &Properties {
        &self.0.properties
    }

    /// Returns the table's range deletes, in the order in which they were added.
    pub fn range_deletes(&self) -> &[RangeDelete] {
        &self.0.range_deletes
    }

    /// Returns the newest version of `key` up to `max_seq`, ignoring range deletes. `hash` is the key's
    /// [`hash_key`](crate::record::hash_key). Completes immediately if the blocks are cached or in the storage's memory.
    pub async fn get<T: Trace>(
        &self,
        hash: u64,
        key: &[u8],
        max_seq: u64,
        trace: &mut T,
    ) -> Result<Option<TableRecord>> {
        let table = &*self.0;
        let lookup = table.new_lookup(hash, key, max_seq);
        let mut next = table.begin(&lookup, trace)?;
        loop {
            let request = match next {
                LookupState::Done(found) => return Ok(found),
                LookupState::NeedsBlock(request) => request,
            };
            let block = match table.try_read_block(request.kind, request.handle, trace) {
                Some(block) => block?,
                None => table.read_block(request, trace).await?,
            };
            next = table.process_block(&lookup, request, &block, trace)?;
        }
    }

    /// A non-blocking [`Self::get`]. Returns `None` if a block would have to be read from disk.
    pub fn try_get<T: Trace>(
        &self,
        hash: u64,
        key: &[u8],
        max_seq: u64,
        trace: &mut T,
    ) -> Option<Result<Option<TableRecord>>> {
        let table = &*self.0;
        let lookup = table.new_lookup(hash, key, max_seq);
        let mut next = table.begin(&lookup, trace);
        loop {
            let request = match next {
                Err(error) => return Some(Err(error)),
                Ok(LookupState::Done(found)) => return Some(Ok(found)),
                Ok(LookupState::NeedsBlock(request)) => request,
            };
            next = table
                .try_read_block(request.kind, request.handle, trace)?
                .and_then(|block| table.process_block(&lookup, request, &block, trace));
        }
    }

    /// Whether the table has no range deletes, and a pinned filter block proves that it has no key with this hash.
    #[inline]
    pub(crate) fn rules_out(&self, hash: u64) -> bool {
        let (number, line) = self.0.footer.filter.locate(hash);
        let block = self.0.pins.filter(number);
        self.0.range_deletes.is_empty()
            && block.is_some_and(|block| matches!(may_contain(block, line, hash), Ok(false)))
    }

    /// Prefetches the filter line that a get will probe, if its block is pinned.
    #[inline]
    pub(crate) fn prefetch_filter(&self, hash: u64) {
        let (number, line) = self.0.footer.filter.locate(hash);
        let block = self.0.pins.filter(number);
        if let Some(line) = block.and_then(|block| block.as_chunks::<LINE_BYTES>().0.get(line)) {
            // Blocks are not aligned, so the filter line may span two cache lines.
            crate::prefetch::prefetch(&line[0]);
            crate::prefetch::prefetch(&line[LINE_BYTES - 1]);
        }
    }

    /// Creates a cursor over the table's records.
    pub fn cursor(&self, direction: Direction, options: CursorOptions) -> TableCursor<R> {
        TableCursor::new(self.clone(), direction, options)
    }

    pub(crate) fn inner(&self) -> &TableInner<R> {
        &self.0
    }
}

impl<R> TableInner<R> {
    /// Records that the block at `offset` is corrupt, and returns the error.
    #[cold]
    pub(super) fn corrupt(&self, cause: FormatError, offset: u64) -> Error {
        self.read_error(cause.into_error(READ_CONTEXT, self.id, offset), offset)
    }

    /// Records a failed read at `offset`, and returns the error with its location added.
    #[cold]
    pub(super) fn read_error(&self, error: Error, offset: u64) -> Error {
        (self.corrupt_reads).record(self.id, with_location(error, self.id, offset))
    }
}

impl<R: Reader> TableInner<R> {
    /// Subtracts the table's sequence offset from `max_seq`. A shifted table has no record at 0, so a lookup from before
    /// the offset finds nothing.
    #[inline]
    fn new_lookup<'a>(&self, hash: u64, key: &'a [u8], max_seq: u64) -> Lookup<'a> {
        let max_seq = max_seq.saturating_sub(self.seq_offset);
        Lookup { hash, key, max_seq }
    }

    #[inline]
    fn begin<T: Trace>(&self, lookup: &Lookup<'_>, trace: &mut T) -> Result<LookupState> {
        if self.footer.filter.blocks == 0 {
            return self.search_index(lookup, trace);
        }
        let (number, line) = self.footer.filter.locate(lookup.hash);
        let (kind, handle) = (BlockKind::Filter, self.footer.filter_block(number));
        let request = BlockRequest { kind, handle, line };
        match self.pins.filter(number) {
            Some(block) => {
                trace.on_block_read(self.read_event(kind, handle, BlockSource::Pinned));
                self.check_filter(lookup, request, block, trace)
            }
            None => Ok(LookupState::NeedsBlock(request)),
        }
    }

    fn process_block<T: Trace>(
        &self,
        lookup: &Lookup<'_>,
        request: BlockRequest,
        block: &CachedBlock,
        trace: &mut T,
    ) -> Result<LookupState> {
        let offset = request.handle.offset;
        match (request.kind, block) {
            (BlockKind::Filter, CachedBlock::Filter(bytes)) => {
                self.check_filter(lookup, request, bytes, trace)
            }
            (BlockKind::Index, CachedBlock::Entries(block)) => {
                self.follow_index(lookup, block, offset, BlockKind::Data)
            }
            (BlockKind::Data, CachedBlock::Entries(block)) => self
                .search_data(lookup, block)
                .map(LookupState::Done)
                .map_err(|error| self.corrupt(error, offset)),
            _ => Err(self.corrupt(FormatError("unexpected block type"), offset)),
        }
    }

    #[inline]
    fn check_filter<T: Trace>(
        &self,
        lookup: &Lookup<'_>,
        request: BlockRequest,
        block: &[u8],
        trace: &mut T,
    ) -> Result<LookupState> {
        let may_match = may_contain(block, request.line, lookup.hash)
            .map_err(|error| self.corrupt(error, request.handle.offset))?;
        trace.on_filter_check(self.id, may_match);
        if may_match {
            self.search_index(lookup, trace)
        } else {
            Ok(LookupState::Done(None))
        }
    }

    fn search_index<T: Trace>(&self, lookup: &Lookup<'_>, trace: &mut T) -> Result<LookupState> {
        let offset = self.footer.top_index.offset;
        let next = self.follow_index(lookup, &self.top_index, offset, BlockKind::Index)?;
        if let LookupState::NeedsBlock(BlockRequest { kind, handle, .. }) = next
            && let Some(block) = self.pins.index(handle.offset)
        {
            trace.on_block_read(self.read_event(kind, handle, BlockSource::Pinned));
            return self.follow_index(lookup, block, handle.offset, BlockKind::Data);
        }
        Ok(next)
    }

    /// Searches the index block at `offset`, and requests the block of type `kind` that it points to.
    fn follow_index(
        &self,
        lookup: &Lookup<'_>,
        block: &Block,
        offset: u64,
        kind: BlockKind,
    ) -> Result<LookupState> {
        block.prefetch();
        let hit = block.search(lookup.key, lookup.max_seq);
        let Some(hit) = hit.map_err(|error| self.corrupt(error, offset))? else {
            return Ok(LookupState::Done(None));
        };
        let handle = self.decode_handle(&block.bytes()[hit.entry.value()], kind, offset)?;
        Ok(LookupState::NeedsBlock(BlockRequest {
            kind,
            handle,
            line: 0,
        }))
    }

    fn search_data(
        &self,
        lookup: &Lookup<'_>,
        block: &Block,
    ) -> Result<Option<TableRecord>, FormatError> {
        block.prefetch();
        let hit = block.search(lookup.key, lookup.max_seq)?;
        Ok(hit.filter(|hit| hit.same_key).map(|hit| TableRecord {
            seq: hit.entry.seq + self.seq_offset,
            kind: hit.entry.kind,
            deadline_ms: hit.entry.deadline_ms,
            value: block.bytes().slice(hit.entry.value()),
        }))
    }

    /// Decodes the handle of a block of type `kind` from an entry of the index block at `offset`.
    pub(crate) fn decode_handle(
        &self,
        value: &[u8],
        kind: BlockKind,
        offset: u64,
    ) -> Result<BlockHandle> {
        let within = match kind {
            BlockKind::Data => self.footer.data(),
            BlockKind::Index | BlockKind::Filter => self.footer.index(),
        };
        BlockHandle::decode(value, &within).map_err(|error| self.corrupt(error, offset))
    }

    /// Returns a block from the cache or the storage's memory, or `None` if reading it would block.
    #[inline]
    fn try_read_block<T: Trace>(
        &self,
        kind: BlockKind,
        handle: BlockHandle,
        trace: &mut T,
    ) -> Option<Result<CachedBlock>> {
        let mut trace_read = |source| trace.on_block_read(self.read_event(kind, handle, source));
        if let Some(block) = self.cache.get(self.id, handle.offset) {
            trace_read(BlockSource::Cache);
            if kind != BlockKind::Data && self.pins.try_pin(handle, &block) {
                self.cache.remove(self.id, handle.offset);
            }
            return Some(Ok(block));
        }
        let stored = self.reader.read_now(handle.offset, handle.len)?;
        trace_read(BlockSource::Storage);
        let stored = stored.map_err(|error| self.read_error(error, handle.offset));
        Some(stored.and_then(|stored| {
            if kind != BlockKind::Data {
                return self.open_and_cache(kind, handle, &stored);
            }
            let block = self.open_block(kind, handle, &stored);
            block.inspect(|block| self.cache.offer(self.id, handle.offset, block))
        }))
    }

    async fn read_block<T: Trace>(
        &self,
        BlockRequest { kind, handle, .. }: BlockRequest,
        trace: &mut T,
    ) -> Result<CachedBlock> {
        let stored = self.reader.read_at(handle.offset, handle.len).await;
        let stored = stored.map_err(|error| self.read_error(error, handle.offset))?;
        trace.on_block_read(self.read_event(kind, handle, BlockSource::Storage));
        self.open_and_cache(kind, handle, &stored)
    }

    fn read_event(&self, kind: BlockKind, handle: BlockHandle, source: BlockSource) -> BlockRead {
        let BlockHandle { offset, len: bytes } = handle;
        BlockRead {
            table: self.id,
            kind,
            offset,
            bytes,
            source,
        }
    }

    /// Decodes a stored block that was read individually, and pins or caches it.
    pub(crate) fn open_and_cache(
        &self,
        kind: BlockKind,
        handle: BlockHandle,
        stored: &Bytes,
    ) -> Result<CachedBlock> {
        let block = self.open_block(kind, handle, stored)?;
        if kind == BlockKind::Data || !self.pins.try_pin(handle, &block) {
            self.cache.insert(self.id, handle.offset, block.clone());
        }
        Ok(block)
    }

    /// Verifies and decompresses a stored block.
    pub(crate) fn open_block(
        &self,
        kind: BlockKind,
        handle: BlockHandle,
        stored: &Bytes,
    ) -> Result<CachedBlock> {
        let block = unframe(stored, self.id, handle.offset).and_then(|bytes| match kind {
            BlockKind::Filter => Ok(CachedBlock::Filter(bytes)),
            BlockKind::Data | BlockKind::Index => Block::new(bytes).map(CachedBlock::Entries),
        });
        block.map_err(|error| self.corrupt(error, handle.offset))
    }
}

pub(super) async fn read<R: Reader>(reader: &R, id: u64, offset: u64, len: u32) -> Result<Bytes> {
    let bytes = match reader.read_now(offset, len) {
        Some(bytes) => bytes,
        None => reader.read_at(offset, len).await,
    };
    let bytes = bytes.map_err(|error| with_location(error, id, offset))?;
    if bytes.len() != len as usize {
        return Err(FormatError("short read").into_error(OPEN_CONTEXT, id, offset));
    }
    Ok(bytes)
}

/// Adds the table and offset to a storage error that lacks them.
pub(crate) fn with_location(error: Error, table: u64, offset: u64) -> Error {
    error.on(Object::Table(table)).at(offset)
}
