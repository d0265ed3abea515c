//! Reads that span many buckets: scans, pages and random sampling.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::{Table, find};
use crate::collection::buffer::Buffer;
use crate::collection::overflow::EntryCollector;
use crate::collection::{Chunks, Corrupt, End, Pager, Pairs, Sampling};
use trilith_store::abort::Abort;
use trilith_store::random::Random;

/// The maximum number of buckets to load per cache miss.
const MAX_PREFETCH_BUCKETS: u64 = 1 << 16;

/// At worst, about half of all sampling rounds find no entry. This many empty rounds in a row mean that the counts are
/// corrupt.
const MAX_EMPTY_ROUNDS: u32 = 200;

impl Table {
    /// The number of buckets expected to contain about `entries` entries.
    fn buckets_for(&self, entries: u64) -> u64 {
        entries
            .saturating_mul(self.bucket_count)
            .div_ceil(self.len.max(1))
            .clamp(1, MAX_PREFETCH_BUCKETS)
    }

    /// Returns the next cursor (0 at the end) and about `count` entries, starting at `cursor`.
    ///
    /// The scan visits hashes in bit-reversed order. In that order every bucket is an interval, which a split halves, so no
    /// split or merge between two calls moves an entry behind the cursor.
    pub(in crate::collection) fn scan(
        &self,
        chunks: &dyn Chunks,
        buffer: &Buffer,
        mut cursor: u64,
        count: usize,
    ) -> Result<(u64, Pairs), Abort> {
        let mut buckets = Vec::new();
        for _ in 0..self.buckets_for(count as u64) {
            buckets.push(self.bucket(cursor));
            cursor = self.next_cursor(cursor);
            if cursor == 0 {
                break;
            }
        }
        let mut contents = EntryCollector::for_len(chunks, 0)?;
        self.collect(chunks, buffer, buckets.iter().copied(), &mut contents)?;
        Ok((cursor, self.finish(chunks, buffer, contents)?))
    }

    /// Returns the next `len` entries, or slightly more, in bucket storage order.
    pub(in crate::collection) fn page(
        &self,
        chunks: &dyn Chunks,
        buffer: &Buffer,
        pager: &mut Pager,
        len: u64,
    ) -> Result<Pairs, Abort> {
        let mut contents = EntryCollector::for_len(chunks, 0)?;
        let mut next = pager.bucket;
        while next < self.bucket_count && (contents.len() as u64) < len {
            let count = self.buckets_for(len - contents.len() as u64);
            let end = self.bucket_count.min(next + count);
            self.collect(chunks, buffer, next..end, &mut contents)?;
            next = end;
        }
        let mut after = Pager {
            bucket: next,
            ..*pager
        };
        if let Some(offset) = pager.offset {
            // The same buckets are read again until all their entries have been returned.
            let total = contents.len();
            let unread = contents.retain_range(offset.min(total)..total);
            contents = unread.page(buffer, End::Front);
            match offset + contents.len() {
                end if end < total => (after.bucket, after.offset) = (pager.bucket, Some(end)),
                _ => after.offset = Some(0),
            }
        }
        let page = self.finish(chunks, buffer, contents)?;
        *pager = after;
        Ok(page)
    }

    /// Samples uniformly by rejection: draws a bucket and an index below `max_bucket_len`, and accepts if an entry exists
    /// there.
    pub(in crate::collection) fn random(
        &self,
        chunks: &dyn Chunks,
        buffer: &Buffer,
        random: &mut Random,
        count: usize,
        sampling: Sampling,
    ) -> Result<Pairs, Abort> {
        if count as u64 > self.len / 3 {
            let all = self.page(chunks, buffer, &mut Pager::default(), u64::MAX)?;
            return sampling.sample(chunks, all, random, count);
        }
        let mut contents = EntryCollector::for_len(chunks, count as u64)?;
        let mut seen = BTreeSet::new();
        let mut empty_rounds = 0;
        while contents.len() < count {
            let missing = (count - contents.len()) as u64;
            let round = 0..self.buckets_for(missing.saturating_mul(self.max_bucket_len));
            let draw =
                |_| [self.bucket_count, self.max_bucket_len].map(|bound| random.below(bound));
            let draws: Vec<_> = round.map(draw).collect();
            self.prefetch_buckets(chunks, buffer, draws.iter().map(|&[bucket, _]| bucket))?;
            empty_rounds += 1;
            for [bucket, index] in draws {
                let run = self.read(chunks, buffer, bucket)?;
                if index < run.len() as u64
                    && (sampling == Sampling::Repeating || seen.insert((bucket, index)))
                {
                    contents.push(&run, run.entry(index as usize)?)?;
                    empty_rounds = 0;
                }
                if contents.len() == count {
                    break;
                }
            }
            if empty_rounds == MAX_EMPTY_ROUNDS {
                return Err(Corrupt.into());
            }
        }
        self.finish(chunks, buffer, contents)
    }

    /// Returns the entries for `keys`, which must exist, without reading their overflow chunks yet.
    pub(in crate::collection) fn find_entries(
        &self,
        chunks: &dyn Chunks,
        buffer: &Buffer,
        keys: &[Bytes],
    ) -> Result<EntryCollector, Abort> {
        self.prefetch_keys(chunks, buffer, keys)?;
        let mut contents = EntryCollector::for_len(chunks, keys.len() as u64)?;
        for key in keys {
            let (hash, run) = self.lookup(chunks, buffer, key)?;
            contents.push(&run, find(chunks, buffer, &run, key, hash)?.ok_or(Corrupt)?)?;
        }
        Ok(contents)
    }

    fn finish(
        &self,
        chunks: &dyn Chunks,
        buffer: &Buffer,
        contents: EntryCollector,
    ) -> Result<Pairs, Abort> {
        match self.skips_long_values {
            true => contents.without_long_values().finish(chunks, buffer),
            false => contents.finish(chunks, buffer),
        }
    }

    fn collect(
        &self,
        chunks: &dyn Chunks,
        buffer: &Buffer,
        buckets: impl Iterator<Item = u64> + Clone,
        contents: &mut EntryCollector,
    ) -> Result<(), Abort> {
        self.prefetch_buckets(chunks, buffer, buckets.clone())?;
        for bucket in buckets {
            contents.push_all(chunks, &self.read(chunks, buffer, bucket)?)?;
        }
        Ok(())
    }
}
