//! Serialises a chunked string as an RDB value, an extent at a time.
//!
//! LZF blocks can be concatenated, but their total length comes first. So one pass measures, and a second pass writes.

use std::ops::Range;

use trilith_store::abort::Abort;

use super::{ByteString, Chunks, Collection};
use crate::archive::rdb::{StringEncoder, put_length, put_lzf_header};

/// An immutable string that is being serialised, with the current position.
pub(crate) struct StringDump {
    pub(super) string: ByteString,
    remaining: Range<usize>,
    pass: Pass,
}

#[derive(Clone, Copy)]
enum Pass {
    /// Holds the compressed size so far, in bytes.
    Measure(usize),
    Compressed,
    Plain,
}

impl StringDump {
    pub(super) fn new(string: ByteString) -> Self {
        Self {
            remaining: 0..string.size(),
            string,
            pass: Pass::Measure(0),
        }
    }

    /// Processes the next extent, and returns whether there are more. An abort leaves the position and `out` unchanged.
    pub(super) fn next(
        &mut self,
        chunks: &dyn Chunks,
        strings: &mut StringEncoder,
        out: &mut Vec<u8>,
    ) -> Result<bool, Abort> {
        let extent = self.string.page(chunks, &mut self.remaining)?;
        match self.pass {
            Pass::Plain => out.extend_from_slice(&extent),
            Pass::Compressed => strings.put_lzf_block(out, &extent),
            Pass::Measure(compressed_bytes) => {
                let mut block = Vec::new();
                strings.put_lzf_block(&mut block, &extent);
                self.pass = self.next_pass(compressed_bytes + block.len(), out);
            }
        }
        Ok(!self.remaining.is_empty())
    }

    fn next_pass(&mut self, compressed_bytes: usize, out: &mut Vec<u8>) -> Pass {
        let (len, is_smaller) = (self.string.size(), compressed_bytes < self.remaining.start);
        // Give up on compression if the prefix is incompressible, unless the string is mostly holes.
        let is_sparse = self.string.bytes() < self.string.len() / 2;
        if (is_smaller || is_sparse) && !self.remaining.is_empty() {
            return Pass::Measure(compressed_bytes);
        }
        self.remaining = 0..len;
        if is_smaller {
            put_lzf_header(out, compressed_bytes, len);
            return Pass::Compressed;
        }
        put_length(out, len as u64);
        Pass::Plain
    }
}
