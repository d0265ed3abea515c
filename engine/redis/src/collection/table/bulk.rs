//! Bulk-loads a table of known size bucket by bucket, so that each bucket is written once.

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::Table;
use crate::collection::buffer::{Buffer, FIRST_BUCKET};
use crate::collection::run::Run;
use crate::collection::{End, Limits};

/// Builds a table from entries that are sorted by [`TableBuilder::position`].
#[derive(Clone)]
pub(in crate::collection) struct TableBuilder {
    table: Table,
    /// The bucket that is being filled, and its entries so far.
    bucket: u64,
    run: Run,
}

impl TableBuilder {
    /// The bit-reversed hash of a key. In this order, every bucket is a contiguous interval, whatever the number of
    /// buckets.
    pub fn position(salt: u64, key: &[u8]) -> [u8; 8] {
        xxh3_64_with_seed(key, salt).reverse_bits().to_be_bytes()
    }

    /// The approximate size of an entry in its bucket.
    pub fn entry_bytes(limits: Limits, key: &[u8], value: &[u8]) -> u64 {
        let size = |part: &[u8]| match part.len() > limits.chunk_bytes / 4 {
            true => 12,
            false => 1 + part.len() as u64,
        };
        size(key) + size(value)
    }

    /// Creates a builder for `len` entries whose total size in buckets is `bytes`.
    pub fn new(buffer: &Buffer, len: u64, bytes: u64) -> Self {
        let buckets = bytes.div_ceil((buffer.limits().chunk_bytes as u64 / 4).max(2) - 1);
        let table = Table {
            first_chunk: FIRST_BUCKET,
            salt: buffer.seed(),
            len,
            bucket_count: buckets.min(len / 2).max(1),
            bucket_bytes: 0,
            max_bucket_len: 0,
            has_overflow: false,
            skips_long_values: false,
        };
        Self {
            table,
            bucket: 0,
            run: Run::from_pairs(&[]),
        }
    }

    /// Makes this the builder of the collection's second table.
    pub fn into_second(mut self) -> Self {
        self.table = self.table.into_second();
        self
    }

    pub fn add(&mut self, buffer: &mut Buffer, key: &[u8], value: &[u8]) {
        let (hash, max_inline) = (self.table.hash(key), buffer.limits().chunk_bytes / 4);
        while self.bucket != self.table.bucket(hash) {
            self.end_bucket(buffer);
        }
        self.table.has_overflow |= key.len().max(value.len()) > max_inline;
        let key = buffer.new_part(key, max_inline, &hash.to_le_bytes());
        let value = buffer.new_part(value, max_inline, &[]);
        let end = self.run.end(End::Back);
        self.run = self.run.splice(end, &[(key.part(), value.part())]);
    }

    pub fn finish(mut self, buffer: &mut Buffer) -> Table {
        self.end_bucket(buffer);
        while self.bucket != 0 {
            self.end_bucket(buffer);
        }
        self.table
    }

    fn end_bucket(&mut self, buffer: &mut Buffer) {
        let run = std::mem::replace(&mut self.run, Run::from_pairs(&[]));
        self.table.write(buffer, self.bucket, 0, run);
        self.bucket = self.table.next_cursor(self.bucket);
    }
}
