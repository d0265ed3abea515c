//! A cursor over an SSTable, with one block cursor each for the top index, an index block and a data block.
//!
//! The cursor is a state machine: on a record, at the end, or waiting for a block. `drive` advances it while the required
//! blocks are in memory; `refill` awaits one block and continues. A waiting state is left only once its block is loaded, so
//! a cancelled refill can be retried.

use bytes::Bytes;

use super::FormatError;
use super::block::Block;
use super::block_cursor::BlockCursor;
use super::index::BlockHandle;
use super::read_ahead::ReadAhead;
use super::reader::{Table, TableInner};
use crate::Result;
use crate::lsm::cache::CachedBlock;
use crate::lsm::cursor::{Cursor, Direction, Position};
use crate::lsm::trace::BlockKind;
use crate::record::Record;
use crate::storage::Reader;

/// Caching and read-ahead options for a table cursor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CursorOptions {
    /// Whether to insert the blocks read into the block cache. Compaction reads each block only once, so it leaves the
    /// cache to other reads.
    pub fill_cache: bool,
    /// The initial read-ahead size, for scans known to be long. With 0, the first few blocks are read one at a time. The
    /// size grows to 256 KiB in either case.
    pub read_ahead_bytes: u32,
}

impl Default for CursorOptions {
    fn default() -> Self {
        Self {
            fill_cache: true,
            read_ahead_bytes: 0,
        }
    }
}

impl CursorOptions {
    /// Returns the options for reading a whole table once.
    pub fn whole_table() -> Self {
        Self {
            fill_cache: false,
            read_ahead_bytes: 256 << 10,
        }
    }
}

#[derive(Clone, Copy)]
enum State {
    /// On a record of the current data block, or before any move.
    Record,
    NeedsIndex(BlockHandle),
    NeedsData(BlockHandle),
    End,
}

/// A cursor over the records of one table.
pub struct TableCursor<R> {
    table: Table<R>,
    seq_offset: u64,
    fill_cache: bool,
    top: BlockCursor,
    index: BlockCursor,
    /// The file offset of the current index block, for error messages.
    index_offset: u64,
    data: BlockCursor,
    data_offset: u64,
    read_ahead: ReadAhead,
    /// The seek target, kept until its data block has been loaded.
    target: Option<Vec<u8>>,
    spare_buffer: Vec<u8>,
    state: State,
}

/// A sequence number above all others, so that a seek reaches every version of a key.
const SEEK_SEQ: u64 = u64::MAX;

impl<R: Reader> TableCursor<R> {
    pub(crate) fn new(table: Table<R>, direction: Direction, options: CursorOptions) -> Self {
        let mut top = BlockCursor::new(direction);
        top.reset(table.inner().top_index.clone());
        Self {
            seq_offset: table.inner().seq_offset,
            table,
            fill_cache: options.fill_cache,
            top,
            index: BlockCursor::new(direction),
            index_offset: 0,
            data: BlockCursor::new(direction),
            data_offset: 0,
            read_ahead: ReadAhead::new(direction, u64::from(options.read_ahead_bytes)),
            target: None,
            spare_buffer: Vec::new(),
            state: State::End,
        }
    }

    /// Returns the current value as a zero-copy slice of its block.
    pub fn value(&self) -> Bytes {
        self.data.value()
    }

    fn set_target(&mut self, key: Option<&[u8]>) {
        let buffer = self.target.take();
        let mut buffer = buffer.unwrap_or_else(|| std::mem::take(&mut self.spare_buffer));
        match key {
            Some(key) => {
                buffer.clear();
                buffer.extend_from_slice(key);
                self.target = Some(buffer);
            }
            None => self.spare_buffer = buffer,
        }
    }

    /// Runs the state machine until the cursor is on a record, is at the end, or needs a block that is not in memory.
    fn drive(&mut self) -> Result<Position> {
        loop {
            let (kind, handle) = match self.state {
                State::Record => return Ok(Position::Record),
                State::End => return Ok(Position::End),
                State::NeedsIndex(handle) => (BlockKind::Index, handle),
                State::NeedsData(handle) => (BlockKind::Data, handle),
            };
            match self.try_load(kind, handle) {
                Some(block) => self.enter_block(block?)?,
                None => return Ok(Position::Refill),
            }
        }
    }

    /// Positions the cursor in the block that it was waiting for, and moves to the next state.
    fn enter_block(&mut self, block: Block) -> Result<()> {
        match self.state {
            State::NeedsIndex(handle) => {
                self.index_offset = handle.offset;
                self.index.reset(block);
                let found = match &self.target {
                    Some(key) => self.index.seek_index(key, SEEK_SEQ),
                    None => self.index.first(),
                };
                let found = self.with_offset(found, handle.offset)?;
                self.request_data(found)
            }
            State::NeedsData(handle) => {
                self.data_offset = handle.offset;
                block.prefetch();
                self.data.reset(block);
                let found = match &self.target {
                    Some(key) => self.data.seek(key, SEEK_SEQ),
                    None => self.data.first(),
                };
                let found = self.with_offset(found, handle.offset)?;
                // If the target is not in this block, the scan continues at the start of the next one.
                self.set_target(None);
                if found {
                    self.state = State::Record;
                    return Ok(());
                }
                self.next_data_block()
            }
            State::Record | State::End => Ok(()),
        }
    }

    fn next_data_block(&mut self) -> Result<()> {
        let found = self.index.advance();
        let found = self.with_offset(found, self.index_offset)?;
        self.request_data(found)
    }

    /// Requests the data block of the current index entry or, if the index block is exhausted, the next index block.
    fn request_data(&mut self, found: bool) -> Result<()> {
        if !found {
            self.set_target(None);
            let found = self.top.advance();
            return self.request_index(found);
        }
        let handle = self.handle(&self.index, BlockKind::Data, self.index_offset)?;
        self.read_ahead.visit(handle);
        self.state = State::NeedsData(handle);
        Ok(())
    }

    fn request_index(&mut self, found: Result<bool, FormatError>) -> Result<()> {
        let offset = self.table.inner().footer.top_index.offset;
        self.state = if self.with_offset(found, offset)? {
            State::NeedsIndex(self.handle(&self.top, BlockKind::Index, offset)?)
        } else {
            State::End
        };
        Ok(())
    }

    fn handle(&self, index: &BlockCursor, kind: BlockKind, offset: u64) -> Result<BlockHandle> {
        let value = index.record().map_or(&[][..], |record| record.value);
        self.table.inner().decode_handle(value, kind, offset)
    }

    fn with_offset<T>(&self, result: Result<T, FormatError>, offset: u64) -> Result<T> {
        result.map_err(|error| self.table.inner().corrupt(error, offset))
    }

    /// Loads a block without waiting, if it was read ahead, is pinned or cached, or is in the storage's memory.
    fn try_load(&mut self, kind: BlockKind, handle: BlockHandle) -> Option<Result<Block>> {
        let table = self.table.inner();
        if kind == BlockKind::Data
            && let Some(stored) = self.read_ahead.get(handle)
        {
            return Some(self.open_buffered(kind, handle, &stored));
        }
        if kind == BlockKind::Index
            && let Some(block) = table.pins.index(handle.offset)
        {
            return Some(Ok(block.clone()));
        }
        if let Some(block) = table.cache.get(table.id, handle.offset) {
            if kind == BlockKind::Index && self.fill_cache && table.pins.try_pin(handle, &block) {
                table.cache.remove(table.id, handle.offset);
            }
            return Some(as_entries(table, handle, block));
        }
        let plan = self.plan_read(kind, handle);
        let bytes = table.reader.read_now(plan.offset, plan.len)?;
        let bytes = bytes.map_err(|error| table.read_error(error, plan.offset));
        Some(bytes.and_then(|bytes| self.complete_read(kind, handle, plan, bytes)))
    }

    fn plan_read(&self, kind: BlockKind, handle: BlockHandle) -> BlockHandle {
        match kind {
            BlockKind::Data => {
                let data = self.table.inner().footer.data();
                self.read_ahead.plan(handle, &data)
            }
            BlockKind::Index | BlockKind::Filter => handle,
        }
    }

    /// Decodes the block at `handle` from `bytes`, the result of reading `plan`, and keeps any read-ahead data.
    fn complete_read(
        &mut self,
        kind: BlockKind,
        handle: BlockHandle,
        plan: BlockHandle,
        bytes: Bytes,
    ) -> Result<Block> {
        let table = self.table.inner();
        if plan == handle {
            let block = if self.fill_cache {
                table.open_and_cache(kind, handle, &bytes)
            } else {
                table.open_block(kind, handle, &bytes)
            };
            return as_entries(table, handle, block?);
        }
        self.read_ahead.fill(plan, bytes);
        match self.read_ahead.get(handle) {
            Some(stored) => self.open_buffered(kind, handle, &stored),
            None => Err(table.corrupt(FormatError("short read"), handle.offset)),
        }
    }

    /// Decodes a block that is part of a read-ahead buffer, and caches it if `fill_cache` is set.
    fn open_buffered(&self, kind: BlockKind, handle: BlockHandle, stored: &Bytes) -> Result<Block> {
        let table = self.table.inner();
        if !self.fill_cache {
            return as_entries(table, handle, table.open_block(kind, handle, stored)?);
        }
        if let Some(block) = table.cache.get(table.id, handle.offset) {
            return as_entries(table, handle, block);
        }
        // The cache charges only for the block, so it must not keep the whole read-ahead buffer alive.
        let mut block = as_entries(table, handle, table.open_block(kind, handle, stored)?)?;
        if !block.bytes().is_unique() {
            block = block.deep_copy();
        }
        let cached = CachedBlock::Entries(block.clone());
        table.cache.insert(table.id, handle.offset, cached);
        Ok(block)
    }
}

fn as_entries<R>(table: &TableInner<R>, handle: BlockHandle, block: CachedBlock) -> Result<Block> {
    match block {
        CachedBlock::Entries(block) => Ok(block),
        CachedBlock::Filter(_) => {
            let error = FormatError("unexpected filter block");
            Err(table.corrupt(error, handle.offset))
        }
    }
}

impl<R: Reader> Cursor for TableCursor<R> {
    fn seek(&mut self, key: Option<&[u8]>) -> Result<Position> {
        self.state = State::End;
        self.set_target(key);
        let found = match key {
            Some(key) => self.top.seek_index(key, SEEK_SEQ),
            None => self.top.first(),
        };
        self.request_index(found)?;
        self.drive()
    }

    #[inline]
    fn step(&mut self) -> Result<Position> {
        match self.data.advance() {
            Ok(true) => Ok(Position::Record),
            Ok(false) => {
                self.state = State::End;
                self.next_data_block()?;
                self.drive()
            }
            Err(error) => {
                self.state = State::End;
                Err(self.table.inner().corrupt(error, self.data_offset))
            }
        }
    }

    async fn refill(&mut self) -> Result<Position> {
        loop {
            let (kind, handle) = match self.state {
                State::NeedsIndex(handle) => (BlockKind::Index, handle),
                State::NeedsData(handle) => (BlockKind::Data, handle),
                State::Record | State::End => return self.drive(),
            };
            let block = match self.try_load(kind, handle) {
                Some(block) => block?,
                None => {
                    let plan = self.plan_read(kind, handle);
                    let reader = &self.table.inner().reader;
                    let bytes = reader.read_at(plan.offset, plan.len).await;
                    let bytes = bytes.map_err(|e| self.table.inner().read_error(e, plan.offset))?;
                    self.complete_read(kind, handle, plan, bytes)?
                }
            };
            self.enter_block(block)?;
            match self.drive()? {
                Position::Refill => {}
                position => return Ok(position),
            }
        }
    }

    #[inline]
    fn record(&self) -> Record<'_> {
        let mut record = self.data.record().expect("the cursor is on a record");
        record.seq += self.seq_offset;
        record
    }
}
