//! Samples a table's records, weighted by their size on disk.

use super::block::Block;
use super::block_cursor::BlockCursor;
use super::frame::unframe;
use super::index::BlockHandle;
use super::reader::{Table, read};
use crate::Result;
use crate::lsm::cursor::Direction;
use crate::lsm::trace::BlockKind;
use crate::lsm::values::ValueRef;
use crate::record::{Kind, Record};
use crate::storage::Reader;

pub(crate) struct Sample {
    pub key: Box<[u8]>,
    pub seq: u64,
    pub kind: Kind,
}

/// Evenly spaced sample points across a table's bytes.
struct SamplePoints {
    next: u64,
    spacing: u64,
}

impl SamplePoints {
    /// Advances by `bytes`, and returns the number of sample points passed.
    fn advance(&mut self, bytes: u64) -> u64 {
        let count = bytes.saturating_sub(self.next).div_ceil(self.spacing);
        self.next = self.next + count * self.spacing - bytes;
        count
    }
}

impl<R: Reader> Table<R> {
    /// Takes about `count` samples, bypassing the block cache. If `values_bytes`, the size of the separated values, is
    /// given, those values are weighted too, which requires reading the whole table.
    pub(crate) async fn sample(
        &self,
        count: u64,
        values_bytes: Option<u64>,
        seed: u64,
    ) -> Result<Vec<Sample>> {
        let table = self.inner();
        let spacing = (table.footer.data().end + values_bytes.unwrap_or(0)) / count + 1;
        let next = seed % spacing;
        let mut points = SamplePoints { next, spacing };
        let mut samples = Vec::new();
        let top = table.top_index.clone();
        for index in self.handles_in(top, table.footer.top_index, BlockKind::Index)? {
            let block = self.read_uncached(index).await?;
            for data in self.handles_in(block, index, BlockKind::Data)? {
                let stored_bytes = u64::from(data.len);
                if values_bytes.is_none() && points.next >= stored_bytes {
                    points.advance(stored_bytes);
                    continue;
                }
                let block = self.read_uncached(data).await?;
                let size = |record: Record<'_>| (1 + record.key.len() + record.value.len()) as u64;
                let mut total = 0;
                self.for_each(block.clone(), data, |record| {
                    total += size(record);
                    Ok(())
                })?;
                self.for_each(block, data, |record| {
                    let mut bytes = (size(record) * stored_bytes).div_ceil(total);
                    if record.kind.is_separated() && values_bytes.is_some() {
                        let reference = ValueRef::decode_in(record.value, table.id)?;
                        bytes += reference.stored_len.min(spacing * count);
                    }
                    let sample = |_| Sample {
                        key: record.key.into(),
                        seq: record.seq + table.seq_offset,
                        kind: record.kind,
                    };
                    samples.extend((0..points.advance(bytes)).map(sample));
                    Ok(())
                })?;
            }
        }
        Ok(samples)
    }

    async fn read_uncached(&self, handle: BlockHandle) -> Result<Block> {
        let stored = read(&self.inner().reader, self.id(), handle.offset, handle.len).await;
        let stored = stored.map_err(|error| self.inner().read_error(error, handle.offset))?;
        let block = unframe(&stored, self.id(), handle.offset).and_then(Block::new);
        block.map_err(|error| self.inner().corrupt(error, handle.offset))
    }

    fn handles_in(
        &self,
        index: Block,
        location: BlockHandle,
        kind: BlockKind,
    ) -> Result<Vec<BlockHandle>> {
        let mut handles = Vec::new();
        self.for_each(index, location, |record| {
            self.inner()
                .decode_handle(record.value, kind, location.offset)
                .map(|handle| handles.push(handle))
        })?;
        Ok(handles)
    }

    fn for_each(
        &self,
        block: Block,
        location: BlockHandle,
        mut visit: impl FnMut(Record<'_>) -> Result<()>,
    ) -> Result<()> {
        let mut cursor = BlockCursor::new(Direction::Forward);
        cursor.reset(block);
        let mut found = cursor.first();
        while found.map_err(|error| self.inner().corrupt(error, location.offset))?
            && let Some(record) = cursor.record()
        {
            visit(record)?;
            found = cursor.advance();
        }
        Ok(())
    }
}
