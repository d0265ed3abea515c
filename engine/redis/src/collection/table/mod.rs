//! A hash table that grows and shrinks one bucket at a time: linear hashing.
//!
//! ```text
//! descriptor = salt u64 · entries varint · buckets varint · bucket bytes varint · max bucket len varint · overflows u8
//! bucket     = run of key, value, unordered
//! ```
//!
//! The low bits of a key's salted XXH3 hash select its bucket. Every bucket is stored, even if it is empty.

mod bulk;
mod resize;
mod walk;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::buffer::{Buffer, FIRST_BUCKET, read_count};
use super::run::{Entry, Part, Run, keys_equal};
use super::{Chunks, Corrupt, End};
use trilith_store::abort::Abort;
use trilith_store::codec::{Decoder, put_varint};

pub(super) use bulk::TableBuilder;

/// Scan cursors are below the bucket count rounded up to a power of two, and must be exact as a double.
const MAX_BUCKETS: u64 = 1 << 48;

/// The chunk number of the first bucket of a collection's second table.
const SECOND_TABLE: u64 = FIRST_BUCKET + (1 << 62);

/// The descriptor of a linear hash table whose buckets are chunks. A collection has at most two tables.
#[derive(Clone, Copy, Debug)]
pub(super) struct Table {
    /// The chunk number of bucket 0.
    first_chunk: u64,
    salt: u64,
    len: u64,
    bucket_count: u64,
    bucket_bytes: u64,
    /// An upper bound on the number of entries in any bucket.
    max_bucket_len: u64,
    /// Whether any key or value has ever needed an overflow chunk.
    has_overflow: bool,
    /// Whether scans skip values in overflow chunks, returning them empty. Not persisted.
    skips_long_values: bool,
}

impl Table {
    pub(super) fn new(buffer: &mut Buffer) -> Self {
        Self::create(buffer, FIRST_BUCKET, buffer.seed())
    }

    /// Creates an empty second table. It shares this table's salt, so that a scan visits the buckets of both in the same
    /// order.
    pub(super) fn new_second(&self, buffer: &mut Buffer) -> Self {
        Self::create(buffer, SECOND_TABLE, self.salt)
    }

    /// Marks a decoded table as the second table of its collection.
    pub(super) fn into_second(mut self) -> Self {
        self.first_chunk = SECOND_TABLE;
        self
    }

    /// Returns a view of the table for scans that need only the keys.
    pub(super) fn without_long_values(mut self) -> Self {
        self.skips_long_values = true;
        self
    }

    /// Removes the buckets of an empty table.
    pub(super) fn destroy(self, chunks: &dyn Chunks, buffer: &mut Buffer) -> Result<(), Abort> {
        for bucket in 0..self.bucket_count {
            let size = self.read(chunks, buffer, bucket)?.size();
            buffer.remove(self.first_chunk + bucket, size);
        }
        Ok(())
    }

    fn create(buffer: &mut Buffer, first_chunk: u64, salt: u64) -> Self {
        let mut table = Self {
            first_chunk,
            salt,
            len: 0,
            bucket_count: 1,
            bucket_bytes: 0,
            max_bucket_len: 0,
            has_overflow: false,
            skips_long_values: false,
        };
        table.write(buffer, 0, 0, Run::from_pairs(&[]));
        table
    }

    pub(super) fn decode(decoder: &mut Decoder<'_>) -> Result<Self, Corrupt> {
        let table = Self {
            first_chunk: FIRST_BUCKET,
            salt: decoder.u64().ok_or(Corrupt)?,
            len: read_count(decoder)?,
            bucket_count: read_count(decoder)?,
            bucket_bytes: read_count(decoder)?,
            max_bucket_len: read_count(decoder)?,
            has_overflow: decoder.u8().ok_or(Corrupt)? != 0,
            skips_long_values: false,
        };
        let is_valid = (1..=MAX_BUCKETS).contains(&table.bucket_count);
        is_valid.then_some(table).ok_or(Corrupt)
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.salt.to_le_bytes());
        put_varint(out, self.len);
        put_varint(out, self.bucket_count);
        put_varint(out, self.bucket_bytes);
        put_varint(out, self.max_bucket_len);
        out.push(self.has_overflow.into());
    }

    pub(super) fn len(&self) -> u64 {
        self.len
    }

    fn hash(&self, key: &[u8]) -> u64 {
        xxh3_64_with_seed(key, self.salt)
    }

    fn hash_of(&self, key: Part<'_>) -> Result<u64, Corrupt> {
        match key.overflow()? {
            Some(overflow) => Decoder::new(overflow.hint).u64().ok_or(Corrupt),
            None => Ok(self.hash(key.bytes)),
        }
    }

    /// The mask that selects the bucket of `hash`. It has one more bit if the bucket has been split in the current round.
    fn mask(&self, hash: u64) -> u64 {
        let round = 1 << self.bucket_count.ilog2();
        match (hash & (round - 1)) + round < self.bucket_count {
            true => 2 * round - 1,
            false => round - 1,
        }
    }

    fn bucket(&self, hash: u64) -> u64 {
        hash & self.mask(hash)
    }

    /// The next bucket after that of `cursor`, in bit-reversed hash order; 0 after the last.
    fn next_cursor(&self, cursor: u64) -> u64 {
        let last_of_bucket = (cursor | !self.mask(cursor)).reverse_bits();
        last_of_bucket.wrapping_add(1).reverse_bits()
    }

    fn write(&mut self, buffer: &mut Buffer, bucket: u64, old_size: usize, run: Run) {
        self.bucket_bytes = self.bucket_bytes.saturating_sub(old_size as u64) + run.size() as u64;
        self.max_bucket_len = self.max_bucket_len.max(run.len() as u64);
        buffer.replace(self.first_chunk + bucket, old_size, run.into_bytes());
    }

    /// Returns the hash of `key` and the content of its bucket.
    fn lookup(
        &self,
        chunks: &dyn Chunks,
        buffer: &Buffer,
        key: &[u8],
    ) -> Result<(u64, Run), Abort> {
        let hash = self.hash(key);
        Ok((hash, self.read(chunks, buffer, self.bucket(hash))?))
    }

    pub(super) fn contains(
        &self,
        chunks: &dyn Chunks,
        buffer: &Buffer,
        key: &[u8],
    ) -> Result<bool, Abort> {
        let (hash, run) = self.lookup(chunks, buffer, key)?;
        Ok(find(chunks, buffer, &run, key, hash)?.is_some())
    }

    pub(super) fn get(
        &self,
        chunks: &dyn Chunks,
        buffer: &Buffer,
        key: &[u8],
    ) -> Result<Option<Bytes>, Abort> {
        let (hash, run) = self.lookup(chunks, buffer, key)?;
        let found = find(chunks, buffer, &run, key, hash)?;
        let value = found.map(|entry| buffer.content(chunks, &run, entry.value));
        value.transpose()
    }

    /// Prefetches the buckets of `keys`, but not their overflow chunks.
    pub(super) fn prefetch_keys(
        &self,
        chunks: &dyn Chunks,
        buffer: &Buffer,
        keys: &[Bytes],
    ) -> Result<(), Abort> {
        let buckets = keys.iter().map(|key| self.bucket(self.hash(key)));
        self.prefetch_buckets(chunks, buffer, buckets)
    }

    /// Prefetches the buckets of `keys`, and then their overflow chunks.
    pub(super) fn prefetch(
        &self,
        chunks: &dyn Chunks,
        buffer: &Buffer,
        keys: impl Iterator<Item = impl AsRef<[u8]>>,
    ) -> Result<(), Abort> {
        let hashes: Vec<_> = keys.map(|key| self.hash(key.as_ref())).collect();
        self.prefetch_hashes(chunks, buffer, &hashes)
    }

    fn prefetch_hashes(
        &self,
        chunks: &dyn Chunks,
        buffer: &Buffer,
        hashes: &[u64],
    ) -> Result<(), Abort> {
        self.prefetch_buckets(chunks, buffer, hashes.iter().map(|&hash| self.bucket(hash)))?;
        if !self.has_overflow {
            return Ok(());
        }
        let mut overflow_chunks = Vec::new();
        for &hash in hashes {
            for entry in self.read(chunks, buffer, self.bucket(hash))?.entries() {
                let Entry { key, value, .. } = entry?;
                if (key.overflows || value.overflows) && self.hash_of(key)? == hash {
                    let overflows = key.overflow()?.into_iter().chain(value.overflow()?);
                    overflow_chunks.extend(overflows.map(|overflow| overflow.chunk));
                }
            }
        }
        buffer.prefetch(chunks, overflow_chunks)
    }

    /// Sets the value of `key`. Returns whether the key is new.
    pub(super) fn insert(
        &mut self,
        chunks: &dyn Chunks,
        buffer: &mut Buffer,
        key: &[u8],
        value: &[u8],
    ) -> Result<bool, Abort> {
        let old = self.replace(chunks, buffer, key, value, |_, _, _| Ok(()))?;
        Ok(old.is_none())
    }

    /// Sets the value of `key`. If the key existed, returns the result of calling `read` on the old value.
    pub(super) fn replace<T>(
        &mut self,
        chunks: &dyn Chunks,
        buffer: &mut Buffer,
        key: &[u8],
        value: &[u8],
        read: impl FnOnce(&Buffer, &Run, Part<'_>) -> Result<T, Abort>,
    ) -> Result<Option<T>, Abort> {
        let (hash, run) = self.lookup(chunks, buffer, key)?;
        let old = find(chunks, buffer, &run, key, hash)?;
        let before = old.map(|old| read(buffer, &run, old.value)).transpose()?;
        let max_inline = buffer.limits().chunk_bytes / 4;
        let new_value = buffer.new_part(value, max_inline, &[]);
        let is_inline = value.len() <= max_inline;
        let changed = match old {
            Some(old) if is_inline && !old.value.overflows && old.value.bytes == value => {
                return Ok(before);
            }
            Some(old) => {
                buffer.free(old.value)?;
                run.splice(old.span, &[(old.key, new_value.part())])
            }
            None => {
                let new_key = buffer.new_part(key, max_inline, &hash.to_le_bytes());
                self.len += 1;
                run.splice(run.end(End::Back), &[(new_key.part(), new_value.part())])
            }
        };
        self.has_overflow |= key.len().max(value.len()) > max_inline;
        self.write(buffer, self.bucket(hash), run.size(), changed);
        self.resize(chunks, buffer)?;
        Ok(before)
    }

    /// Removes `key`, and returns whether it existed.
    pub(super) fn remove(
        &mut self,
        chunks: &dyn Chunks,
        buffer: &mut Buffer,
        key: &[u8],
    ) -> Result<bool, Abort> {
        let (hash, run) = self.lookup(chunks, buffer, key)?;
        let Some(old) = find(chunks, buffer, &run, key, hash)? else {
            return Ok(false);
        };
        buffer.free_entries(&run, old.span)?;
        self.len = self.len.checked_sub(1).ok_or(Corrupt)?;
        let changed = run.splice(old.span, &[]);
        self.write(buffer, self.bucket(hash), run.size(), changed);
        self.resize(chunks, buffer)?;
        Ok(true)
    }

    fn read(&self, chunks: &dyn Chunks, buffer: &Buffer, bucket: u64) -> Result<Run, Abort> {
        buffer.read_run(chunks, self.first_chunk + bucket)
    }

    fn prefetch_buckets(
        &self,
        chunks: &dyn Chunks,
        buffer: &Buffer,
        buckets: impl Iterator<Item = u64>,
    ) -> Result<(), Abort> {
        buffer.prefetch(chunks, buckets.map(|bucket| self.first_chunk + bucket))
    }
}

fn find<'a>(
    chunks: &dyn Chunks,
    buffer: &Buffer,
    bucket: &'a Run,
    key: &[u8],
    hash: u64,
) -> Result<Option<Entry<'a>>, Abort> {
    let (_, mut position) =
        bucket.skip_while(|_, part| !part.overflows && !keys_equal(part.bytes, key))?;
    while let Some(entry) = bucket.entry_after(position)? {
        position = entry.span.after();
        let is_match = match entry.key.overflow()? {
            None => keys_equal(entry.key.bytes, key),
            Some(overflow) => {
                overflow.hint == hash.to_le_bytes() && buffer.read(chunks, overflow.chunk)? == key
            }
        };
        if is_match {
            return Ok(Some(entry));
        }
    }
    Ok(None)
}
