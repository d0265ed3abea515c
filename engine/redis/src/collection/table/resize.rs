//! Splits and merges buckets to keep their mean size constant as the table grows and shrinks.

use super::Table;
use crate::collection::Chunks;
use crate::collection::buffer::Buffer;
use crate::collection::run::Run;
use trilith_store::abort::Abort;

/// The maximum number of splits or merges per change. Bounds the work after the size limits have changed.
const MAX_RESIZES_PER_WRITE: usize = 4;

/// The bucket from which `bucket` was split. `bucket` must not be 0.
fn parent(bucket: u64) -> u64 {
    bucket - (1 << bucket.ilog2())
}

impl Table {
    pub(super) fn resize(&mut self, chunks: &dyn Chunks, buffer: &mut Buffer) -> Result<(), Abort> {
        let mean_bytes = buffer.limits().chunk_bytes as u64 / 4;
        for _ in 0..MAX_RESIZES_PER_WRITE {
            let capacity = self.bucket_count.saturating_mul(mean_bytes);
            if self.bucket_bytes > capacity && self.len > 2 * self.bucket_count {
                self.split(chunks, buffer)?;
            } else if self.bucket_count > 1
                && (self.bucket_bytes < capacity / 3 || self.len < self.bucket_count)
            {
                self.merge(chunks, buffer)?;
            } else {
                break;
            }
        }
        Ok(())
    }

    fn split(&mut self, chunks: &dyn Chunks, buffer: &mut Buffer) -> Result<(), Abort> {
        let new = self.bucket_count;
        let upcoming = (new..2 * new).map(parent);
        let run = self.read_ahead(chunks, buffer, parent(new), upcoming)?;
        self.bucket_count += 1;
        let (mut kept, mut moved) = (Vec::with_capacity(run.len()), Vec::with_capacity(run.len()));
        for entry in run.entries() {
            let entry = entry?;
            match self.bucket(self.hash_of(entry.key)?) == new {
                true => moved.push(entry.pair()),
                false => kept.push(entry.pair()),
            }
        }
        self.write(buffer, parent(new), run.size(), Run::from_pairs(&kept));
        self.write(buffer, new, 0, Run::from_pairs(&moved));
        Ok(())
    }

    fn merge(&mut self, chunks: &dyn Chunks, buffer: &mut Buffer) -> Result<(), Abort> {
        let last = self.bucket_count - 1;
        let upcoming = (1..=last).rev().flat_map(|bucket| [bucket, parent(bucket)]);
        let moved = self.read_ahead(chunks, buffer, last, upcoming.clone())?;
        let kept = self.read_ahead(chunks, buffer, parent(last), upcoming)?;
        self.bucket_count = last;
        self.bucket_bytes = self.bucket_bytes.saturating_sub(moved.size() as u64);
        buffer.remove(self.first_chunk + last, moved.size());
        self.write(buffer, parent(last), kept.size(), kept.concat(&moved));
        Ok(())
    }

    /// Reads `bucket`. On a cache miss, also prefetches `upcoming` buckets in proportion to the chunks modified so far, so
    /// that a long command restarts O(log n) times instead of once per split.
    fn read_ahead(
        &self,
        chunks: &dyn Chunks,
        buffer: &Buffer,
        bucket: u64,
        upcoming: impl Iterator<Item = u64>,
    ) -> Result<Run, Abort> {
        let run = self.read(chunks, buffer, bucket);
        if let Err(Abort::CacheMiss(_)) = run {
            self.prefetch_buckets(
                chunks,
                buffer,
                upcoming.take(8 + buffer.changed_chunk_count()),
            )?;
        }
        run
    }
}
