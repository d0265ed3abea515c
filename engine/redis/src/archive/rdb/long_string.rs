//! Reads a string of an RDB value in parts, so that memory use does not depend on its length.

use bytes::Bytes;

use super::scan::{INVALID_LZF, ParseError, Scanner};
use crate::archive::lzf;
use crate::archive::sparse::STRING_PART_BYTES;

/// Longer values are read in parts.
const MAX_WHOLE_BYTES: usize = 1 << 20;
/// Shorter values of at least this length are also read in parts if they compress so well that they may be sparse.
const MIN_SPARSE_BYTES: usize = 2 * STRING_PART_BYTES + 1;
const MIN_SPARSE_RATIO: usize = 32;

/// The unread part of a long string.
#[derive(Debug)]
pub(super) struct LongString {
    /// The remaining length as stored in the input.
    stored_remaining: usize,
    /// The remaining length after decompression.
    remaining: usize,
    decompressor: Option<lzf::Decompressor>,
}

impl LongString {
    /// Whether a key's string value with these lengths is read in parts.
    #[inline]
    pub(super) fn is_long_value(stored_len: usize, len: usize) -> bool {
        stored_len.max(len) > MAX_WHOLE_BYTES
            || (len >= MIN_SPARSE_BYTES && len / MIN_SPARSE_RATIO > stored_len)
    }

    pub(super) fn new(stored_len: usize, len: usize, is_compressed: bool) -> Self {
        Self {
            stored_remaining: stored_len,
            remaining: len,
            decompressor: is_compressed.then(lzf::Decompressor::default),
        }
    }

    pub(super) fn remaining(&self) -> usize {
        self.remaining
    }

    /// Appends the next part to `out`. [`ParseError::Incomplete`] leaves the state unchanged.
    pub(super) fn read(
        &mut self,
        scan: &mut Scanner<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), ParseError> {
        let len = self.remaining.min(STRING_PART_BYTES);
        let is_last = len == self.remaining;
        let stored_len = match &mut self.decompressor {
            None => {
                out.extend_from_slice(scan.peek(len)?);
                len
            }
            Some(decompressor) => {
                let input = scan.peek(self.stored_remaining.min(lzf::max_input_bytes(len)))?;
                decompressor.read(input, len, out).ok_or(INVALID_LZF)?
            }
        };
        scan.raw(stored_len as u64)?;
        self.stored_remaining -= stored_len;
        self.remaining -= len;
        let has_surplus = matches!(&self.decompressor, Some(lzf) if lzf.has_output());
        match is_last && (self.stored_remaining > 0 || has_surplus) {
            true => Err(INVALID_LZF),
            false => Ok(()),
        }
    }

    /// Returns the next part, or `None` after the last.
    pub(super) fn next_part(
        &mut self,
        scan: &mut Scanner<'_>,
    ) -> Result<Option<Bytes>, ParseError> {
        if self.remaining == 0 && self.stored_remaining == 0 {
            return Ok(None);
        }
        let mut part = Vec::new();
        self.read(scan, &mut part)?;
        Ok(Some(part.into()))
    }
}
