//! Samples the records of a table in proportion to the disk space that they take.

use super::block::Block;
use super::block_cursor::BlockCursor;
use super::frame::unseal;
use super::index::Handle;
use super::reader::{Table, read};
use crate::Result;
use crate::lsm::cursor::Direction;
use crate::lsm::trace::BlockKind;
use crate::lsm::values::ValueRef;
use crate::record::{Kind, Record};
use crate::storage::Reader;

/// A sampled record.
pub(crate) struct Sample {
    pub key: Box<[u8]>,
    pub seq: u64,
    pub kind: Kind,
}

/// Evenly spaced positions among the bytes of a table.
struct Points {
    next: u64,
    spacing: u64,
}

impl Points {
    /// Passes so many bytes, and returns the number of points among them.
    fn pass(&mut self, bytes: u64) -> u64 {
        let count = bytes.saturating_sub(self.next).div_ceil(self.spacing);
        self.next = self.next + count * self.spacing - bytes;
        count
    }
}

impl<R: Reader> Table<R> {
    /// About `count` samples, without use of the block cache. `values_bytes` is the size of the separated values, if they
    /// are to count: finding them takes a read of the whole table.
    pub(crate) async fn sample(
        &self,
        count: u64,
        values_bytes: Option<u64>,
        seed: u64,
    ) -> Result<Vec<Sample>> {
        let table = self.inner();
        let spacing = (table.footer.data().end + values_bytes.unwrap_or(0)) / count + 1;
        let (mut points, mut samples) = (
            Points {
                next: seed % spacing,
                spacing,
            },
            Vec::new(),
        );
        for index in self.handles_in(table.top.clone(), table.footer.top, BlockKind::Index)? {
            let block = self.read_uncached(index).await?;
            for data in self.handles_in(block, index, BlockKind::Data)? {
                let stored_bytes = u64::from(data.len);
                if values_bytes.is_none() && points.next >= stored_bytes {
                    points.pass(stored_bytes);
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
                        bytes += ValueRef::decode_in(record.value, table.id)?
                            .stored_len
                            .min(spacing * count);
                    }
                    let sample = |_| Sample {
                        key: record.key.into(),
                        seq: record.seq + table.seq_offset,
                        kind: record.kind,
                    };
                    samples.extend((0..points.pass(bytes)).map(sample));
                    Ok(())
                })?;
            }
        }
        Ok(samples)
    }

    async fn read_uncached(&self, handle: Handle) -> Result<Block> {
        let stored = read(&self.inner().reader, self.id(), handle.offset, handle.len).await;
        let stored = stored.map_err(|error| self.inner().failed(error, handle.offset))?;
        let block = unseal(&stored, self.id(), handle.offset).and_then(Block::new);
        block.map_err(|damage| self.inner().corrupt(damage, handle.offset))
    }

    fn handles_in(&self, index: Block, at: Handle, kind: BlockKind) -> Result<Vec<Handle>> {
        let mut handles = Vec::new();
        self.for_each(index, at, |record| {
            self.inner()
                .handle(record.value, kind, at.offset)
                .map(|handle| handles.push(handle))
        })?;
        Ok(handles)
    }

    fn for_each(
        &self,
        block: Block,
        at: Handle,
        mut visit: impl FnMut(Record<'_>) -> Result<()>,
    ) -> Result<()> {
        let mut cursor = BlockCursor::new(Direction::Forward);
        cursor.reset(block);
        let mut found = cursor.first();
        while found.map_err(|damage| self.inner().corrupt(damage, at.offset))?
            && let Some(record) = cursor.record()
        {
            visit(record)?;
            found = cursor.advance();
        }
        Ok(())
    }
}
