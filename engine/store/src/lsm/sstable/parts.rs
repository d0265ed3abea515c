//! Loads and checks an SSTable's footer, top-level index, properties and range deletes when it is opened.

use bytes::Bytes;

use super::block::Block;
use super::block_cursor::BlockCursor;
use super::footer::Footer;
use super::frame::unseal;
use super::index::Handle;
use super::properties::Properties;
use super::reader::{OPENING, read};
use super::{Damage, ranges};
use crate::Result;
use crate::lsm::cursor::Direction;
use crate::record::RangeDelete;
use crate::storage::Reader;

/// Read at once when a table is opened: in most tables this includes all that stays in memory.
const TAIL_BYTES: u64 = 16 << 10;

/// The parts of a table that stay in memory.
#[derive(Debug)]
pub(crate) struct Parts {
    pub(crate) footer: Footer,
    pub(crate) top: Block,
    pub(crate) properties: Properties,
    pub(crate) ranges: Vec<RangeDelete>,
}

impl Parts {
    /// Reads and checks them, mostly in one read.
    pub(crate) async fn read<R: Reader>(reader: &R, id: u64) -> Result<Self> {
        let file_bytes = reader.len();
        let start = file_bytes.saturating_sub(TAIL_BYTES);
        let tail = read(reader, id, start, (file_bytes - start) as u32).await?;
        let footer = Footer::decode(&tail, file_bytes, id)?;
        let load = async |handle: Handle| -> Result<Bytes> {
            let stored = match handle.offset.checked_sub(start) {
                Some(from) => tail.slice(from as usize..from as usize + handle.len as usize),
                None => read(reader, id, handle.offset, handle.len).await?,
            };
            unseal(&stored, id, handle.offset)
                .map_err(|damage| damage.error(OPENING, id, handle.offset))
        };
        let damaged =
            |handle: Handle| move |damage: Damage| damage.error(OPENING, id, handle.offset);
        let properties = Properties::decode(&load(footer.properties).await?)
            .map_err(damaged(footer.properties))?;
        let ranges = if footer.ranges.len == 0 {
            Vec::new()
        } else {
            ranges::decode(&load(footer.ranges).await?).map_err(damaged(footer.ranges))?
        };
        // A copy of its own: it stays, and must not keep the whole tail alive.
        let top = Bytes::copy_from_slice(&load(footer.top).await?);
        let top = Block::new(top).map_err(damaged(footer.top))?;
        Ok(Self {
            footer,
            top,
            properties,
            ranges,
        })
    }

    /// Memory that they take.
    pub(super) fn resident_bytes(&self) -> u64 {
        let ranges = self.ranges.iter().map(|range| {
            let end = range.end.as_ref().map_or(0, |end| end.len());
            size_of::<RangeDelete>() + range.start.len() + end
        });
        let keys = self.properties.smallest_key.len() + self.properties.largest_key.len();
        (self.top.bytes().len() + keys + ranges.sum::<usize>()) as u64
    }

    /// Where each index block begins, in order. Ends where the top index is invalid: a read that comes there reports
    /// the damage.
    pub(super) fn index_offsets(&self) -> Vec<u64> {
        let mut offsets = Vec::new();
        let mut top = BlockCursor::new(Direction::Forward);
        top.reset(self.top.clone());
        let mut found = top.first();
        while let (Ok(true), Some(record)) = (found, top.record()) {
            match Handle::decode(record.value, &self.footer.index()) {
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
