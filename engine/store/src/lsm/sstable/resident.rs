//! Loads and checks an SSTable's footer, top-level index, properties and range deletes when it is opened.

use bytes::Bytes;

use super::block::Block;
use super::block_cursor::BlockCursor;
use super::footer::Footer;
use super::frame::unframe;
use super::index::BlockHandle;
use super::properties::Properties;
use super::reader::{OPEN_CONTEXT, read};
use super::{FormatError, range_deletes};
use crate::Result;
use crate::lsm::cursor::Direction;
use crate::record::RangeDelete;
use crate::storage::Reader;

/// The size of the first read when a table is opened. For most tables it covers all resident blocks.
const TAIL_BYTES: u64 = 16 << 10;

/// The sections of an open table that stay in memory.
#[derive(Debug)]
pub(crate) struct ResidentBlocks {
    pub(crate) footer: Footer,
    pub(crate) top_index: Block,
    pub(crate) properties: Properties,
    pub(crate) range_deletes: Vec<RangeDelete>,
}

impl ResidentBlocks {
    /// Reads and verifies the resident blocks, usually with a single read.
    pub(crate) async fn read<R: Reader>(reader: &R, id: u64) -> Result<Self> {
        let file_bytes = reader.len();
        let start = file_bytes.saturating_sub(TAIL_BYTES);
        let tail = read(reader, id, start, (file_bytes - start) as u32).await?;
        let footer = Footer::decode(&tail, file_bytes, id)?;
        let corrupt_at = |handle: BlockHandle| {
            move |error: FormatError| error.into_error(OPEN_CONTEXT, id, handle.offset)
        };
        let load = async |handle: BlockHandle| -> Result<Bytes> {
            let stored = match handle.offset.checked_sub(start) {
                Some(from) => tail.slice(from as usize..from as usize + handle.len as usize),
                None => read(reader, id, handle.offset, handle.len).await?,
            };
            unframe(&stored, id, handle.offset).map_err(corrupt_at(handle))
        };
        let properties = Properties::decode(&load(footer.properties).await?)
            .map_err(corrupt_at(footer.properties))?;
        let range_deletes = if footer.range_deletes.len == 0 {
            Vec::new()
        } else {
            range_deletes::decode(&load(footer.range_deletes).await?)
                .map_err(corrupt_at(footer.range_deletes))?
        };
        // Copy the block, so that it does not keep the whole tail buffer alive.
        let top_index = Bytes::copy_from_slice(&load(footer.top_index).await?);
        let top_index = Block::new(top_index).map_err(corrupt_at(footer.top_index))?;
        Ok(Self {
            footer,
            top_index,
            properties,
            range_deletes,
        })
    }

    /// Returns the memory usage of the resident blocks.
    pub(super) fn resident_bytes(&self) -> u64 {
        let delete_sizes = self.range_deletes.iter().map(|delete| {
            let end = delete.end.as_ref().map_or(0, |end| end.len());
            size_of::<RangeDelete>() + delete.start.len() + end
        });
        let keys = self.properties.smallest_key.len() + self.properties.largest_key.len();
        (self.top_index.bytes().len() + keys + delete_sizes.sum::<usize>()) as u64
    }

    /// Returns the offsets of the index blocks, in order. Stops at the first invalid top index entry; a read that reaches
    /// that entry reports the corruption.
    pub(super) fn index_offsets(&self) -> Vec<u64> {
        let mut offsets = Vec::new();
        let mut top = BlockCursor::new(Direction::Forward);
        top.reset(self.top_index.clone());
        let mut found = top.first();
        while let (Ok(true), Some(record)) = (found, top.record()) {
            match BlockHandle::decode(record.value, &self.footer.index()) {
                Ok(handle) if offsets.last().is_none_or(|&last| last < handle.offset) => {
                    offsets.push(handle.offset);
                }
                _ => break,
            }
            found = top.advance();
        }
        offsets
    }
}
