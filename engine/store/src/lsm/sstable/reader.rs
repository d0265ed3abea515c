//! An open table: looks up keys and makes cursors.
//!
//! A get goes filter, index, data. Each step takes a block and returns which block it needs next, so that the same
//! steps serve callers that may wait and callers that may not.

use std::sync::Arc;

use bytes::Bytes;

use super::Damage;
use super::block::Block;
use super::cursor::{CursorOptions, TableCursor};
use super::filter::{LINE_BYTES, may_hold};
use super::footer::Footer;
use super::frame::unseal;
use super::index::Handle;
use super::parts::Parts;
use super::pins::Pins;
use super::properties::Properties;
use crate::lsm::cache::{BlockCache, CachedBlock};
use crate::lsm::corruption::CorruptReads;
use crate::lsm::cursor::Direction;
use crate::lsm::trace::{BlockKind, BlockRead, BlockSource, Trace};
use crate::record::{Kind, RangeDelete};
use crate::storage::{Object, Reader};
use crate::{Error, Result};

pub(crate) const READING: &str = "reading a block";
pub(super) const OPENING: &str = "opening an SSTable";

/// One version of a key, as [`Table::get`] found it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Found {
    /// Its sequence number.
    pub seq: u64,
    /// Its kind.
    pub kind: Kind,
    /// When it expires; 0 for never.
    pub deadline_ms: u64,
    /// The value or the reference to it: a slice of its block, not a copy.
    pub value: Bytes,
}

/// An open table. Cloning shares it.
pub struct Table<R>(Arc<Inner<R>>);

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

pub(crate) struct Inner<R> {
    pub(crate) id: u64,
    pub(crate) reader: R,
    pub(crate) cache: Arc<BlockCache>,
    corrupt_reads: Arc<CorruptReads>,
    pub(crate) footer: Footer,
    pub(crate) top: Block,
    pub(crate) properties: Properties,
    pub(crate) ranges: Vec<RangeDelete>,
    pub(crate) pins: Pins,
    /// Added to the sequence numbers in the file. `ranges` includes it, and `properties` does not.
    pub(crate) seq_offset: u64,
}

/// The key that a get looks up.
struct Lookup<'a> {
    hash: u64,
    key: &'a [u8],
    seq_max: u64,
}

/// The next block that a get needs, and its kind.
#[derive(Clone, Copy)]
struct Want {
    kind: BlockKind,
    handle: Handle,
    /// The line in a filter block.
    line: usize,
}

enum Next {
    Read(Want),
    Done(Option<Found>),
}

impl<R: Reader> Table<R> {
    /// Opens table `id`: reads and checks its footer, properties, range deletes and top index.
    pub async fn open(reader: R, id: u64, cache: Arc<BlockCache>) -> Result<Self> {
        Self::open_shifted(reader, id, cache, Arc::default(), 0).await
    }

    /// The same, with sequence numbers raised so that the largest is `largest_seq`. An ingested table is written before
    /// its numbers are known.
    pub(crate) async fn open_shifted(
        reader: R,
        id: u64,
        cache: Arc<BlockCache>,
        corrupt_reads: Arc<CorruptReads>,
        largest_seq: u64,
    ) -> Result<Self> {
        let mut parts = Parts::read(&reader, id).await?;
        let seq_offset = largest_seq.saturating_sub(parts.properties.largest_seq);
        for range in &mut parts.ranges {
            range.seq += seq_offset;
        }
        let offsets = parts.index_offsets();
        let resident = parts.resident_bytes() + size_of::<Inner<R>>() as u64;
        Ok(Self(Arc::new(Inner {
            id,
            reader,
            pins: Pins::new(Arc::clone(&cache), &parts.footer, offsets, resident),
            cache,
            corrupt_reads,
            footer: parts.footer,
            top: parts.top,
            properties: parts.properties,
            ranges: parts.ranges,
            seq_offset,
        })))
    }

    /// The table's number.
    pub fn id(&self) -> u64 {
        self.0.id
    }

    /// The table's properties.
    pub fn properties(&self) -> &Properties {
        &self.0.properties
    }

    /// Its range deletes, as they were added.
    pub fn range_deletes(&self) -> &[RangeDelete] {
        &self.0.ranges
    }

    /// The newest version of `key` whose sequence number is at most `seq_max`; `hash` is the key's
    /// [`hash_key`](crate::record::hash_key). Ready at once if the blocks are in the cache or the storage has them in
    /// memory. Ignores range deletes.
    pub async fn get<T: Trace>(
        &self,
        hash: u64,
        key: &[u8],
        seq_max: u64,
        trace: &mut T,
    ) -> Result<Option<Found>> {
        let table = &*self.0;
        let lookup = table.lookup(hash, key, seq_max);
        let mut next = table.begin(&lookup, trace)?;
        loop {
            let want = match next {
                Next::Done(found) => return Ok(found),
                Next::Read(want) => want,
            };
            let block = match table.block_now(want.kind, want.handle, trace) {
                Some(block) => block?,
                None => table.block(want.kind, want.handle, trace).await?,
            };
            next = table.proceed(&lookup, want, &block, trace)?;
        }
    }

    /// [`Self::get`] without waiting: `None` if that would take reading a block from a disk.
    pub fn get_now<T: Trace>(
        &self,
        hash: u64,
        key: &[u8],
        seq_max: u64,
        trace: &mut T,
    ) -> Option<Result<Option<Found>>> {
        let table = &*self.0;
        let lookup = table.lookup(hash, key, seq_max);
        let mut next = table.begin(&lookup, trace);
        loop {
            let want = match next {
                Err(error) => return Some(Err(error)),
                Ok(Next::Done(found)) => return Some(Ok(found)),
                Ok(Next::Read(want)) => want,
            };
            next = table
                .block_now(want.kind, want.handle, trace)?
                .and_then(|block| table.proceed(&lookup, want, &block, trace));
        }
    }

    /// Whether the table has no range deletes, and a filter block that it keeps in memory shows that it has no key with
    /// this hash.
    #[inline]
    pub(crate) fn rules_out(&self, hash: u64) -> bool {
        let (number, line) = self.0.footer.filter.locate(hash);
        let block = self.0.pins.filter(number);
        self.0.ranges.is_empty()
            && block.is_some_and(|block| matches!(may_hold(block, line, hash), Ok(false)))
    }

    /// Prefetches the line of its filter that a get will ask, if the table keeps that in memory.
    #[inline]
    pub(crate) fn prefetch_filter(&self, hash: u64) {
        let (number, line) = self.0.footer.filter.locate(hash);
        if let Some(line) = self
            .0
            .pins
            .filter(number)
            .and_then(|block| block.as_chunks::<LINE_BYTES>().0.get(line))
        {
            // Blocks are not aligned, so it may lie in two cache lines.
            crate::prefetch::prefetch(&line[0]);
            crate::prefetch::prefetch(&line[LINE_BYTES - 1]);
        }
    }

    /// A cursor over its records.
    pub fn cursor(&self, direction: Direction, options: CursorOptions) -> TableCursor<R> {
        TableCursor::new(self.clone(), direction, options)
    }

    pub(crate) fn inner(&self) -> &Inner<R> {
        &self.0
    }
}

impl<R> Inner<R> {
    /// Records that the block at `offset` is corrupt, and returns the error.
    #[cold]
    pub(super) fn corrupt(&self, damage: Damage, offset: u64) -> Error {
        self.failed(damage.error(READING, self.id, offset), offset)
    }

    /// Records the error of a read at `offset`, and returns it with its place.
    #[cold]
    pub(super) fn failed(&self, error: Error, offset: u64) -> Error {
        (self.corrupt_reads).record(self.id, named(error, self.id, offset))
    }
}

impl<R: Reader> Inner<R> {
    /// A table with an offset has no record at 0, so a lookup from before the offset finds nothing.
    #[inline]
    fn lookup<'a>(&self, hash: u64, key: &'a [u8], seq_max: u64) -> Lookup<'a> {
        let seq_max = seq_max.saturating_sub(self.seq_offset);
        Lookup { hash, key, seq_max }
    }

    #[inline]
    fn begin<T: Trace>(&self, lookup: &Lookup<'_>, trace: &mut T) -> Result<Next> {
        if self.footer.filter.blocks == 0 {
            return self.look_in_index(lookup, trace);
        }
        let (number, line) = self.footer.filter.locate(lookup.hash);
        let want = Want {
            kind: BlockKind::Filter,
            handle: self.footer.filter_block(number),
            line,
        };
        match self.pins.filter(number) {
            Some(block) => {
                trace.block_read(self.block_read(want.kind, want.handle, BlockSource::Pinned));
                self.ask_filter(lookup, want, block, trace)
            }
            None => Ok(Next::Read(want)),
        }
    }

    fn proceed<T: Trace>(
        &self,
        lookup: &Lookup<'_>,
        want: Want,
        block: &CachedBlock,
        trace: &mut T,
    ) -> Result<Next> {
        let at = want.handle.offset;
        match (want.kind, block) {
            (BlockKind::Filter, CachedBlock::Filter(bytes)) => {
                self.ask_filter(lookup, want, bytes, trace)
            }
            (BlockKind::Index, CachedBlock::Entries(block)) => {
                self.follow(lookup, block, at, BlockKind::Data)
            }
            (BlockKind::Data, CachedBlock::Entries(block)) => self
                .find(lookup, block)
                .map(Next::Done)
                .map_err(|damage| self.corrupt(damage, at)),
            _ => Err(self.corrupt(Damage("unexpected block type"), at)),
        }
    }

    #[inline]
    fn ask_filter<T: Trace>(
        &self,
        lookup: &Lookup<'_>,
        want: Want,
        block: &[u8],
        trace: &mut T,
    ) -> Result<Next> {
        let may = may_hold(block, want.line, lookup.hash)
            .map_err(|damage| self.corrupt(damage, want.handle.offset))?;
        trace.filter_asked(self.id, may);
        if may {
            self.look_in_index(lookup, trace)
        } else {
            Ok(Next::Done(None))
        }
    }

    fn look_in_index<T: Trace>(&self, lookup: &Lookup<'_>, trace: &mut T) -> Result<Next> {
        let next = self.follow(lookup, &self.top, self.footer.top.offset, BlockKind::Index)?;
        if let Next::Read(Want { kind, handle, .. }) = next
            && let Some(block) = self.pins.index(handle.offset)
        {
            trace.block_read(self.block_read(kind, handle, BlockSource::Pinned));
            return self.follow(lookup, block, handle.offset, BlockKind::Data);
        }
        Ok(next)
    }

    /// The block, of the given kind, that an index block at offset `at` leads to.
    fn follow(&self, lookup: &Lookup<'_>, block: &Block, at: u64, kind: BlockKind) -> Result<Next> {
        block.prefetch();
        let hit = block
            .search(lookup.key, lookup.seq_max)
            .map_err(|damage| self.corrupt(damage, at))?;
        let Some(hit) = hit else {
            return Ok(Next::Done(None));
        };
        let handle = self.handle(&block.bytes()[hit.entry.value()], kind, at)?;
        Ok(Next::Read(Want {
            kind,
            handle,
            line: 0,
        }))
    }

    fn find(&self, lookup: &Lookup<'_>, block: &Block) -> Result<Option<Found>, Damage> {
        block.prefetch();
        let hit = block.search(lookup.key, lookup.seq_max)?;
        Ok(hit.filter(|hit| hit.same_key).map(|hit| Found {
            seq: hit.entry.seq + self.seq_offset,
            kind: hit.entry.kind,
            deadline_ms: hit.entry.deadline_ms,
            value: block.bytes().slice(hit.entry.value()),
        }))
    }

    /// The handle in an entry of the index block at offset `at`, leading to a block of `kind`.
    pub(crate) fn handle(&self, value: &[u8], kind: BlockKind, at: u64) -> Result<Handle> {
        let within = match kind {
            BlockKind::Data => self.footer.data(),
            BlockKind::Index | BlockKind::Filter => self.footer.index(),
        };
        Handle::decode(value, &within).map_err(|damage| self.corrupt(damage, at))
    }

    /// A block from the cache or from the storage's memory; `None` if that would have to wait.
    #[inline]
    fn block_now<T: Trace>(
        &self,
        kind: BlockKind,
        handle: Handle,
        trace: &mut T,
    ) -> Option<Result<CachedBlock>> {
        let mut tell = |source| trace.block_read(self.block_read(kind, handle, source));
        if let Some(block) = self.cache.get(self.id, handle.offset) {
            tell(BlockSource::Cache);
            if kind != BlockKind::Data && self.pins.keep(handle, &block) {
                self.cache.remove(self.id, handle.offset);
            }
            return Some(Ok(block));
        }
        let stored = self.reader.read_now(handle.offset, handle.len)?;
        tell(BlockSource::Storage);
        let stored = stored.map_err(|error| self.failed(error, handle.offset));
        Some(stored.and_then(|stored| {
            match kind {
                BlockKind::Data => self
                    .open_block(kind, handle, &stored)
                    .inspect(|block| self.cache.offer(self.id, handle.offset, block)),
                _ => self.take_in(kind, handle, &stored),
            }
        }))
    }

    async fn block<T: Trace>(
        &self,
        kind: BlockKind,
        handle: Handle,
        trace: &mut T,
    ) -> Result<CachedBlock> {
        let stored = self.reader.read_at(handle.offset, handle.len).await;
        let stored = stored.map_err(|error| self.failed(error, handle.offset))?;
        trace.block_read(self.block_read(kind, handle, BlockSource::Storage));
        self.take_in(kind, handle, &stored)
    }

    fn block_read(&self, kind: BlockKind, handle: Handle, source: BlockSource) -> BlockRead {
        let Handle { offset, len: bytes } = handle;
        BlockRead {
            table: self.id,
            kind,
            offset,
            bytes,
            source,
        }
    }

    /// Checks a stored block that was read by itself, and keeps it or puts it into the cache.
    pub(crate) fn take_in(
        &self,
        kind: BlockKind,
        handle: Handle,
        stored: &Bytes,
    ) -> Result<CachedBlock> {
        let block = self.open_block(kind, handle, stored)?;
        if kind == BlockKind::Data || !self.pins.keep(handle, &block) {
            self.cache.insert(self.id, handle.offset, block.clone());
        }
        Ok(block)
    }

    /// Checks and decompresses a stored block.
    pub(crate) fn open_block(
        &self,
        kind: BlockKind,
        handle: Handle,
        stored: &Bytes,
    ) -> Result<CachedBlock> {
        let block = unseal(stored, self.id, handle.offset).and_then(|bytes| match kind {
            BlockKind::Filter => Ok(CachedBlock::Filter(bytes)),
            BlockKind::Data | BlockKind::Index => Block::new(bytes).map(CachedBlock::Entries),
        });
        block.map_err(|damage| self.corrupt(damage, handle.offset))
    }
}

pub(super) async fn read<R: Reader>(reader: &R, id: u64, offset: u64, len: u32) -> Result<Bytes> {
    let bytes = match reader.read_now(offset, len) {
        Some(bytes) => bytes,
        None => reader.read_at(offset, len).await,
    };
    let bytes = bytes.map_err(|error| named(error, id, offset))?;
    if bytes.len() != len as usize {
        let damage = Damage("short read");
        return Err(damage.error(OPENING, id, offset));
    }
    Ok(bytes)
}

/// Adds the table to errors of its storage that do not name it.
pub(crate) fn named(error: Error, table: u64, offset: u64) -> Error {
    error.on(Object::Table(table)).at(offset)
}
