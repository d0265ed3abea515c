//! The footer at the end of an SSTable, which locates all other sections.
//!
//! ```text
//! offset from its start
//!    0  table id u64
//!    8  filter: offset u64, blocks u32, lines of 64 bytes in each u32
//!   24  index: offset of its first block u64
//!   32  top index block: offset u64, length u32
//!   44  range deletes: offset u64, length u32 (0: there are none)
//!   56  properties: offset u64, length u32
//!   68  length of the footer u32: 88
//!   72  version u32: 1
//!   76  crc u32: CRC-32 of the footer's bytes before it
//!   80  magic: "TRLTABLE"
//! ```
//!
//! The last twenty bytes have the same layout in every version, so that an older engine can distinguish a newer table from
//! a corrupt one. Lengths include block trailers. The data blocks extend from offset 0 to the filter, the filter to the
//! index, and the index to the top index block.

use std::ops::Range;

use super::FormatError;
use super::filter::FilterShape;
use super::frame::TRAILER_BYTES;
use super::index::BlockHandle;
use crate::codec::Decoder;
use crate::{Error, ErrorKind, Object, Result, crc32};

/// The footer's size in the current format version.
pub(crate) const FOOTER_BYTES: usize = 88;
const MAGIC: &[u8; 8] = b"TRLTABLE";
const VERSION: u32 = 1;
/// The size of the suffix that all versions share: length, version, CRC and magic.
const SUFFIX_BYTES: usize = 20;
const READ_CONTEXT: &str = "reading the footer";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Footer {
    pub(crate) table: u64,
    pub(crate) filter_offset: u64,
    pub(crate) filter: FilterShape,
    pub(crate) index_offset: u64,
    pub(crate) top_index: BlockHandle,
    pub(crate) range_deletes: BlockHandle,
    pub(crate) properties: BlockHandle,
}

impl Footer {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(FOOTER_BYTES);
        out.extend_from_slice(&self.table.to_le_bytes());
        out.extend_from_slice(&self.filter_offset.to_le_bytes());
        out.extend_from_slice(&self.filter.blocks.to_le_bytes());
        out.extend_from_slice(&self.filter.lines.to_le_bytes());
        out.extend_from_slice(&self.index_offset.to_le_bytes());
        for handle in [self.top_index, self.range_deletes, self.properties] {
            out.extend_from_slice(&handle.offset.to_le_bytes());
            out.extend_from_slice(&handle.len.to_le_bytes());
        }
        out.extend_from_slice(&(FOOTER_BYTES as u32).to_le_bytes());
        out.extend_from_slice(&VERSION.to_le_bytes());
        let crc = crc32::hash(&out);
        out.extend_from_slice(&crc.to_le_bytes());
        out.extend_from_slice(MAGIC);
        out
    }

    /// Decodes the footer of table `id` from `tail`, the last bytes of a file whose size is `file_bytes`.
    pub(crate) fn decode(tail: &[u8], file_bytes: u64, id: u64) -> Result<Self> {
        let corrupt = |detail: &str| {
            let at = file_bytes.saturating_sub(FOOTER_BYTES as u64);
            let error = Error::corrupt(READ_CONTEXT, detail);
            error.on(Object::Table(id)).at(at)
        };
        let bytes = verify_footer(tail).map_err(|error| corrupt(error.0))?;
        let version = Decoder::new(&bytes[bytes.len() - 16..]).u32().unwrap_or(0);
        if version > VERSION {
            let detail =
                format!("unsupported format version {version} (supported: up to {VERSION})");
            return Err(Error::new(ErrorKind::Newer, READ_CONTEXT, detail).on(Object::Table(id)));
        }
        if version != VERSION || bytes.len() != FOOTER_BYTES {
            return Err(corrupt("invalid version or length"));
        }
        let footer = Self::decode_fields(bytes).ok_or_else(|| corrupt("malformed"))?;
        if footer.table != id {
            let detail = format!("found the footer of table {}", footer.table);
            return Err(corrupt(&detail));
        }
        if !footer.is_consistent(file_bytes) {
            return Err(corrupt("block offsets do not match the file size"));
        }
        Ok(footer)
    }

    fn decode_fields(bytes: &[u8]) -> Option<Self> {
        let mut decoder = Decoder::new(bytes);
        let (table, filter_offset) = (decoder.u64()?, decoder.u64()?);
        let filter = FilterShape::new(decoder.u32()?, decoder.u32()?).ok()?;
        let index_offset = decoder.u64()?;
        let mut handle = || Some(BlockHandle::new(decoder.u64()?, decoder.u32()?));
        let (top_index, range_deletes, properties) = (handle()?, handle()?, handle()?);
        Some(Self {
            table,
            filter_offset,
            filter,
            index_offset,
            top_index,
            range_deletes,
            properties,
        })
    }

    fn is_consistent(&self, file_bytes: u64) -> bool {
        let filter_bytes = u64::from(self.filter.blocks) * self.stored_filter_block_bytes();
        self.filter_offset.checked_add(filter_bytes) == Some(self.index_offset)
            && self.index_offset <= self.top_index.offset
            && self.top_index.end() == self.range_deletes.offset
            && self.range_deletes.end() == self.properties.offset
            && self.properties.end().checked_add(FOOTER_BYTES as u64) == Some(file_bytes)
    }

    fn stored_filter_block_bytes(&self) -> u64 {
        (self.filter.block_bytes() + TRAILER_BYTES) as u64
    }

    /// Returns the location of filter block `index`.
    pub(crate) fn filter_block(&self, index: u32) -> BlockHandle {
        let len = self.stored_filter_block_bytes();
        BlockHandle::new(self.filter_offset + u64::from(index) * len, len as u32)
    }

    pub(crate) fn data(&self) -> Range<u64> {
        0..self.filter_offset
    }

    pub(crate) fn index(&self) -> Range<u64> {
        self.index_offset..self.top_index.offset
    }
}

/// Verifies the magic number and checksum of a footer of any version, and returns its bytes.
fn verify_footer(tail: &[u8]) -> Result<&[u8], FormatError> {
    let start = tail.len().checked_sub(SUFFIX_BYTES);
    let start = start.ok_or(FormatError("file too short for an SSTable"))?;
    let mut suffix = Decoder::new(&tail[start..]);
    let (len, _version, crc) = (suffix.u32(), suffix.u32(), suffix.u32());
    if suffix.rest() != MAGIC {
        return Err(FormatError("not an SSTable: bad magic number"));
    }
    let bytes = len
        .and_then(|len| usize::try_from(len).ok())
        .filter(|&len| len >= SUFFIX_BYTES)
        .and_then(|len| tail.len().checked_sub(len))
        .map(|start| &tail[start..])
        .ok_or(FormatError("invalid length"))?;
    if Some(crc32::hash(&bytes[..bytes.len() - 12])) != crc {
        return Err(FormatError("checksum mismatch"));
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn footer() -> Footer {
        Footer {
            table: 7,
            filter_offset: 1000,
            filter: FilterShape::new(2, 3).unwrap(),
            index_offset: 1000 + 2 * 197,
            top_index: BlockHandle::new(1400, 100),
            range_deletes: BlockHandle::new(1500, 0),
            properties: BlockHandle::new(1500, 80),
        }
    }

    const FILE_BYTES: u64 = 1580 + FOOTER_BYTES as u64;

    fn with_checksum(mut bytes: Vec<u8>) -> Vec<u8> {
        let crc_at = bytes.len() - 12;
        let crc = crc32::hash(&bytes[..crc_at]);
        bytes[crc_at..crc_at + 4].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    #[test]
    fn a_footer_round_trips_and_must_match_its_file() {
        let bytes = footer().encode();
        assert_eq!(bytes.len(), FOOTER_BYTES);
        assert_eq!(Footer::decode(&bytes, FILE_BYTES, 7).unwrap(), footer());
        assert!(Footer::decode(&bytes, FILE_BYTES + 1, 7).is_err());
        assert!(Footer::decode(&bytes, FILE_BYTES, 8).is_err());
        assert_eq!(footer().filter_block(1), BlockHandle::new(1197, 197));
    }

    #[test]
    fn a_newer_version_is_not_reported_as_corruption() {
        let mut bytes = vec![0xab; 30];
        bytes.extend_from_slice(&footer().encode());
        let at = bytes.len() - 20;
        bytes[at..at + 4].copy_from_slice(&(FOOTER_BYTES as u32 + 30).to_le_bytes());
        bytes[at + 4..at + 8].copy_from_slice(&9u32.to_le_bytes());
        let error = Footer::decode(&with_checksum(bytes), FILE_BYTES, 7).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Newer);
        assert!(error.to_string().contains("version 9"), "{error}");
    }

    #[test]
    fn flipped_bits_and_missing_bytes_are_corruption() {
        let bytes = footer().encode();
        for bit in 0..bytes.len() * 8 {
            let mut bytes = bytes.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            let error = Footer::decode(&bytes, FILE_BYTES, 7).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Corrupt, "bit {bit}");
        }
        for len in 0..bytes.len() {
            assert!(Footer::decode(&bytes[..len], FILE_BYTES, 7).is_err());
        }
    }
}
