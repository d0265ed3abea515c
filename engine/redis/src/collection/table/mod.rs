//! A hash table that grows and shrinks one bucket at a time: linear hashing.
//!
//! ```text
//! descriptor = salt u64 · entries varint · buckets varint · their bytes varint · longest varint · overflows u8
//! bucket     = run of key, value, in no order
//! ```
//!
//! The low bits of a key's salted XXH3 choose its bucket. Every bucket is stored, also an empty one.

mod bulk;
mod resize;
mod walk;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::buffer::{Buffer, FIRST_BUCKET, read_count};
use super::run::{Entry, Part, Run, same};
use super::{Damaged, End, Nodes};
use trilith_store::abort::Abort;
use trilith_store::codec::{Decoder, put_varint};

pub(super) use bulk::TableFiller;

/// Cursors are below the number of buckets, rounded up to a power of two, and have to fit a double.
const BUCKETS_MAX: u64 = 1 << 48;

/// The first bucket of a collection's second table.
const SECOND_TABLE: u64 = FIRST_BUCKET + (1 << 62);

/// See the module. A collection has at most two.
#[derive(Clone, Copy, Debug)]
pub(super) struct Table {
    /// The number of the node of bucket 0.
    first_node: u64,
    salt: u64,
    len: u64,
    buckets: u64,
    bucket_bytes: u64,
    /// No bucket has more entries than this.
    longest: u64,
    /// Whether a key or value has ever overflowed.
    overflows: bool,
    /// Whether walks leave the values in overflow nodes empty. Not stored.
    skips_long_values: bool,
}

impl Table {
    pub(super) fn new(buffer: &mut Buffer) -> Self {
        Self::create(buffer, FIRST_BUCKET, buffer.seed())
    }

    /// An empty second table. It has the same salt, so that a walk of this one visits its buckets in order too.
    pub(super) fn new_second(&self, buffer: &mut Buffer) -> Self {
        Self::create(buffer, SECOND_TABLE, self.salt)
    }

    /// Marks a decoded table as the second one of its collection.
    pub(super) fn into_second(self) -> Self {
        Self {
            first_node: SECOND_TABLE,
            ..self
        }
    }

    /// The same table for walks that only need its keys.
    pub(super) fn without_long_values(self) -> Self {
        Self {
            skips_long_values: true,
            ..self
        }
    }

    /// Removes the buckets of an empty table.
    pub(super) fn destroy(self, nodes: &dyn Nodes, buffer: &mut Buffer) -> Result<(), Abort> {
        for bucket in 0..self.buckets {
            let size = self.read(nodes, buffer, bucket)?.size();
            buffer.remove(self.first_node + bucket, size);
        }
        Ok(())
    }

    fn create(buffer: &mut Buffer, first_node: u64, salt: u64) -> Self {
        let mut table = Self {
            first_node,
            salt,
            len: 0,
            buckets: 1,
            bucket_bytes: 0,
            longest: 0,
            overflows: false,
            skips_long_values: false,
        };
        table.write(buffer, 0, 0, Run::of(&[]));
        table
    }

    pub(super) fn decode(decoder: &mut Decoder<'_>) -> Result<Self, Damaged> {
        let table = Self {
            first_node: FIRST_BUCKET,
            salt: decoder.u64().ok_or(Damaged)?,
            len: read_count(decoder)?,
            buckets: read_count(decoder)?,
            bucket_bytes: read_count(decoder)?,
            longest: read_count(decoder)?,
            overflows: decoder.u8().ok_or(Damaged)? != 0,
            skips_long_values: false,
        };
        (1..=BUCKETS_MAX)
            .contains(&table.buckets)
            .then_some(table)
            .ok_or(Damaged)
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.salt.to_le_bytes());
        for number in [self.len, self.buckets, self.bucket_bytes, self.longest] {
            put_varint(out, number);
        }
        out.push(self.overflows.into());
    }

    pub(super) fn len(&self) -> u64 {
        self.len
    }

    fn hash(&self, key: &[u8]) -> u64 {
        xxh3_64_with_seed(key, self.salt)
    }

    fn hash_of(&self, key: Part<'_>) -> Result<u64, Damaged> {
        match key.overflow()? {
            Some(overflow) => Decoder::new(overflow.hint).u64().ok_or(Damaged),
            None => Ok(self.hash(key.bytes)),
        }
    }

    /// The bits that all hashes in the bucket of `hash` share: one more if the bucket has been split in this round.
    fn mask(&self, hash: u64) -> u64 {
        let round = 1 << self.buckets.ilog2();
        match (hash & (round - 1)) + round < self.buckets {
            true => 2 * round - 1,
            false => round - 1,
        }
    }

    fn bucket(&self, hash: u64) -> u64 {
        hash & self.mask(hash)
    }

    /// The bucket after that of `cursor` in the order of reversed hashes; 0 after the last.
    fn next_cursor(&self, cursor: u64) -> u64 {
        let last_of_bucket = (cursor | !self.mask(cursor)).reverse_bits();
        last_of_bucket.wrapping_add(1).reverse_bits()
    }

    fn write(&mut self, buffer: &mut Buffer, bucket: u64, old_size: usize, run: Run) {
        self.bucket_bytes = self.bucket_bytes.saturating_sub(old_size as u64) + run.size() as u64;
        self.longest = self.longest.max(run.len() as u64);
        buffer.replace(self.first_node + bucket, old_size, run.into_bytes());
    }

    /// The hash of `key`, and the content of its bucket.
    fn look_up(&self, nodes: &dyn Nodes, buffer: &Buffer, key: &[u8]) -> Result<(u64, Run), Abort> {
        let hash = self.hash(key);
        Ok((hash, self.read(nodes, buffer, self.bucket(hash))?))
    }

    pub(super) fn contains(
        &self,
        nodes: &dyn Nodes,
        buffer: &Buffer,
        key: &[u8],
    ) -> Result<bool, Abort> {
        let (hash, run) = self.look_up(nodes, buffer, key)?;
        Ok(find(nodes, buffer, &run, key, hash)?.is_some())
    }

    pub(super) fn get(
        &self,
        nodes: &dyn Nodes,
        buffer: &Buffer,
        key: &[u8],
    ) -> Result<Option<Bytes>, Abort> {
        let (hash, run) = self.look_up(nodes, buffer, key)?;
        let found = find(nodes, buffer, &run, key, hash)?;
        found
            .map(|entry| buffer.content(nodes, &run, entry.value))
            .transpose()
    }

    /// Loads the buckets of these keys, and then their overflow nodes.
    pub(super) fn prefetch(
        &self,
        nodes: &dyn Nodes,
        buffer: &Buffer,
        keys: impl Iterator<Item = impl AsRef<[u8]>>,
    ) -> Result<(), Abort> {
        let hashes: Vec<_> = keys.map(|key| self.hash(key.as_ref())).collect();
        self.prefetch_hashes(nodes, buffer, &hashes)
    }

    /// Loads the buckets of these keys, but no long values.
    pub(super) fn prefetch_keys(
        &self,
        nodes: &dyn Nodes,
        buffer: &Buffer,
        keys: &[Bytes],
    ) -> Result<(), Abort> {
        self.prefetch_buckets(
            nodes,
            buffer,
            keys.iter().map(|key| self.bucket(self.hash(key))),
        )
    }

    fn prefetch_hashes(
        &self,
        nodes: &dyn Nodes,
        buffer: &Buffer,
        hashes: &[u64],
    ) -> Result<(), Abort> {
        self.prefetch_buckets(nodes, buffer, hashes.iter().map(|&hash| self.bucket(hash)))?;
        if !self.overflows {
            return Ok(());
        }
        let mut wanted = Vec::new();
        for &hash in hashes {
            for entry in self.read(nodes, buffer, self.bucket(hash))?.entries() {
                let Entry { key, value, .. } = entry?;
                if (key.overflows || value.overflows) && self.hash_of(key)? == hash {
                    let overflows = key.overflow()?.into_iter().chain(value.overflow()?);
                    wanted.extend(overflows.map(|overflow| overflow.node));
                }
            }
        }
        buffer.prefetch(nodes, wanted)
    }

    /// Sets the value of `key`. Returns whether the key is new.
    pub(super) fn insert(
        &mut self,
        nodes: &dyn Nodes,
        buffer: &mut Buffer,
        key: &[u8],
        value: &[u8],
    ) -> Result<bool, Abort> {
        Ok(self
            .replace(nodes, buffer, key, value, |_, _, _| Ok(()))?
            .is_none())
    }

    /// Sets the value of `key`. Returns what `read` makes of the old value's part, if the key was there.
    pub(super) fn replace<T>(
        &mut self,
        nodes: &dyn Nodes,
        buffer: &mut Buffer,
        key: &[u8],
        value: &[u8],
        read: impl FnOnce(&Buffer, &Run, Part<'_>) -> Result<T, Abort>,
    ) -> Result<Option<T>, Abort> {
        let (hash, run) = self.look_up(nodes, buffer, key)?;
        let old = find(nodes, buffer, &run, key, hash)?;
        let before = old.map(|old| read(buffer, &run, old.value)).transpose()?;
        let inline_max = buffer.limits().node_bytes / 4;
        let new_value = buffer.new_part(value, inline_max, &[]);
        let changed = match old {
            Some(old)
                if !old.value.overflows
                    && old.value.bytes == value
                    && value.len() <= inline_max =>
            {
                return Ok(before);
            }
            Some(old) => {
                buffer.free(old.value)?;
                run.splice(old.span, &[(old.key, new_value.part())])
            }
            None => {
                let new_key = buffer.new_part(key, inline_max, &hash.to_le_bytes());
                self.len += 1;
                run.splice(run.end(End::Back), &[(new_key.part(), new_value.part())])
            }
        };
        self.overflows |= key.len().max(value.len()) > inline_max;
        self.write(buffer, self.bucket(hash), run.size(), changed);
        self.resize(nodes, buffer)?;
        Ok(before)
    }

    /// Returns whether `key` was there.
    pub(super) fn remove(
        &mut self,
        nodes: &dyn Nodes,
        buffer: &mut Buffer,
        key: &[u8],
    ) -> Result<bool, Abort> {
        let (hash, run) = self.look_up(nodes, buffer, key)?;
        let Some(old) = find(nodes, buffer, &run, key, hash)? else {
            return Ok(false);
        };
        buffer.free_entries(&run, old.span)?;
        self.len = self.len.checked_sub(1).ok_or(Damaged)?;
        self.write(
            buffer,
            self.bucket(hash),
            run.size(),
            run.splice(old.span, &[]),
        );
        self.resize(nodes, buffer)?;
        Ok(true)
    }

    fn read(&self, nodes: &dyn Nodes, buffer: &Buffer, bucket: u64) -> Result<Run, Abort> {
        buffer.read_run(nodes, self.first_node + bucket)
    }

    fn prefetch_buckets(
        &self,
        nodes: &dyn Nodes,
        buffer: &Buffer,
        buckets: impl Iterator<Item = u64>,
    ) -> Result<(), Abort> {
        buffer.prefetch(nodes, buckets.map(|bucket| self.first_node + bucket))
    }
}

fn find<'a>(
    nodes: &dyn Nodes,
    buffer: &Buffer,
    bucket: &'a Run,
    key: &[u8],
    hash: u64,
) -> Result<Option<Entry<'a>>, Abort> {
    let (_, mut position) =
        bucket.skip_while(|_, part| !part.overflows && !same(part.bytes, key))?;
    while let Some(entry) = bucket.entry_after(position)? {
        position = entry.span.after();
        let is_it = match entry.key.overflow()? {
            None => same(entry.key.bytes, key),
            Some(overflow) => {
                overflow.hint == hash.to_le_bytes() && buffer.read(nodes, overflow.node)? == key
            }
        };
        if is_it {
            return Ok(Some(entry));
        }
    }
    Ok(None)
}
