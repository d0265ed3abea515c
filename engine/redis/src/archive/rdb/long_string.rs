//! Reads a string of an RDB value in parts, so that its length does not determine the memory that it takes.

use bytes::Bytes;

use super::scan::{INVALID_LZF, Scan, Stop};
use crate::archive::lzf;
use crate::archive::sparse::STRING_PART_BYTES;

/// Longer values are read in parts.
const MAX_WHOLE_BYTES: usize = 1 << 20;
/// So are shorter ones from this length on, if they are compressed so well that they may be sparse.
const MIN_SPARSE_BYTES: usize = 2 * STRING_PART_BYTES + 1;
const MIN_SPARSE_RATIO: usize = 32;

/// The unread rest of a string.
#[derive(Debug)]
pub(super) struct LongString {
    /// Its length in the input.
    stored_left: usize,
    /// Its length once it is decompressed.
    left: usize,
    decompressor: Option<lzf::Decompressor>,
}

impl LongString {
    /// Whether a key's string value with these lengths is read in parts.
    #[inline]
    pub(super) fn is_long_value(stored: usize, len: usize) -> bool {
        stored.max(len) > MAX_WHOLE_BYTES
            || (len >= MIN_SPARSE_BYTES && len / MIN_SPARSE_RATIO > stored)
    }

    pub(super) fn new(stored: usize, len: usize, is_compressed: bool) -> Self {
        Self {
            stored_left: stored,
            left: len,
            decompressor: is_compressed.then(lzf::Decompressor::default),
        }
    }

    pub(super) fn left(&self) -> usize {
        self.left
    }

    /// Appends the next part to `out`. After [`Stop::Needs`] nothing has changed.
    pub(super) fn read(&mut self, scan: &mut Scan<'_>, out: &mut Vec<u8>) -> Result<(), Stop> {
        let len = self.left.min(STRING_PART_BYTES);
        let is_last = len == self.left;
        let stored = match &mut self.decompressor {
            None => {
                out.extend_from_slice(scan.peek(len)?);
                len
            }
            Some(decompressor) => {
                let input = scan.peek(self.stored_left.min(lzf::max_input_bytes(len)))?;
                decompressor.read(input, len, out).ok_or(INVALID_LZF)?
            }
        };
        scan.raw(stored as u64)?;
        self.stored_left -= stored;
        self.left -= len;
        let has_surplus = self
            .decompressor
            .as_ref()
            .is_some_and(lzf::Decompressor::has_output);
        match is_last && (self.stored_left > 0 || has_surplus) {
            true => Err(INVALID_LZF),
            false => Ok(()),
        }
    }

    /// The next part; `None` after the last.
    pub(super) fn next_part(&mut self, scan: &mut Scan<'_>) -> Result<Option<Bytes>, Stop> {
        if self.left == 0 && self.stored_left == 0 {
            return Ok(None);
        }
        let mut part = Vec::new();
        self.read(scan, &mut part)?;
        Ok(Some(part.into()))
    }
}
