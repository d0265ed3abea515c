//! Writes a chunked string as the value of an RDB file, an extent at a time.
//!
//! LZF blocks can be concatenated, but their total length comes first. So one pass measures, and a second one writes.

use std::ops::Range;

use trilith_store::abort::Abort;

use super::{ByteString, Collection, Nodes};
use crate::archive::rdb::{Strings, put_length, put_lzf_head};

/// A string that does not change, and how far it has been written.
pub(crate) struct StringDump {
    pub(super) string: ByteString,
    left: Range<usize>,
    pass: Pass,
}

#[derive(Clone, Copy)]
enum Pass {
    Measure { compressed_bytes: usize },
    Compressed,
    Plain,
}

impl StringDump {
    pub(super) fn new(string: ByteString) -> Self {
        Self {
            left: 0..string.size(),
            string,
            pass: Pass::Measure {
                compressed_bytes: 0,
            },
        }
    }

    /// Handles the next extent, and returns whether there are more. After a halt nothing has changed.
    pub(super) fn next(
        &mut self,
        nodes: &dyn Nodes,
        strings: &mut Strings,
        out: &mut Vec<u8>,
    ) -> Result<bool, Abort> {
        let extent = self.string.page(nodes, &mut self.left)?;
        match self.pass {
            Pass::Plain => out.extend_from_slice(&extent),
            Pass::Compressed => strings.put_lzf_block(out, &extent),
            Pass::Measure { compressed_bytes } => {
                let mut block = Vec::new();
                strings.put_lzf_block(&mut block, &extent);
                self.pass = self.after_measuring(compressed_bytes + block.len(), out);
            }
        }
        Ok(!self.left.is_empty())
    }

    fn after_measuring(&mut self, compressed_bytes: usize, out: &mut Vec<u8>) -> Pass {
        let (len, saves) = (self.string.size(), compressed_bytes < self.left.start);
        // An incompressible start ends the attempt, unless most of the string is holes.
        let is_sparse = self.string.bytes() < self.string.len() / 2;
        if (saves || is_sparse) && !self.left.is_empty() {
            return Pass::Measure { compressed_bytes };
        }
        self.left = 0..len;
        if saves {
            put_lzf_head(out, compressed_bytes, len);
            return Pass::Compressed;
        }
        put_length(out, len as u64);
        Pass::Plain
    }
}
