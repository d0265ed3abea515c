//! Splits and merges buckets, so that their mean size stays the same however the table grows and shrinks.

use super::Table;
use crate::collection::Nodes;
use crate::collection::buffer::Buffer;
use crate::collection::run::Run;
use trilith_store::abort::Abort;

/// The most splits or merges after one change. It bounds the work after the limits have changed.
const STEPS_MAX: usize = 4;

/// The bucket that `bucket`, which is not 0, was split from.
fn parent(bucket: u64) -> u64 {
    bucket - (1 << bucket.ilog2())
}

impl Table {
    pub(super) fn resize(&mut self, nodes: &dyn Nodes, buffer: &mut Buffer) -> Result<(), Abort> {
        let mean_bytes = buffer.limits().node_bytes as u64 / 4;
        for _ in 0..STEPS_MAX {
            let capacity = self.buckets.saturating_mul(mean_bytes);
            if self.bucket_bytes > capacity && self.len > 2 * self.buckets {
                self.split(nodes, buffer)?;
            } else if self.buckets > 1
                && (self.bucket_bytes < capacity / 3 || self.len < self.buckets)
            {
                self.merge(nodes, buffer)?;
            } else {
                break;
            }
        }
        Ok(())
    }

    fn split(&mut self, nodes: &dyn Nodes, buffer: &mut Buffer) -> Result<(), Abort> {
        let new = self.buckets;
        let upcoming = (new..2 * new).map(parent);
        let run = self.read_ahead(nodes, buffer, parent(new), upcoming)?;
        self.buckets += 1;
        let (mut kept, mut moved) = (Vec::with_capacity(run.len()), Vec::with_capacity(run.len()));
        for entry in run.entries() {
            let entry = entry?;
            match self.bucket(self.hash_of(entry.key)?) == new {
                true => moved.push(entry.pair()),
                false => kept.push(entry.pair()),
            }
        }
        self.write(buffer, parent(new), run.size(), Run::of(&kept));
        self.write(buffer, new, 0, Run::of(&moved));
        Ok(())
    }

    fn merge(&mut self, nodes: &dyn Nodes, buffer: &mut Buffer) -> Result<(), Abort> {
        let last = self.buckets - 1;
        let upcoming = (1..=last).rev().flat_map(|bucket| [bucket, parent(bucket)]);
        let moved = self.read_ahead(nodes, buffer, last, upcoming.clone())?;
        let kept = self.read_ahead(nodes, buffer, parent(last), upcoming)?;
        self.buckets = last;
        self.bucket_bytes = self.bucket_bytes.saturating_sub(moved.size() as u64);
        buffer.remove(self.first_node + last, moved.size());
        self.write(buffer, parent(last), kept.size(), kept.concat(&moved));
        Ok(())
    }

    /// Reads `bucket`. If it is cold, the halt also asks for `upcoming` ones: the more, the more the command has changed,
    /// so that a long command runs O(log n) times and not once for each split.
    fn read_ahead(
        &self,
        nodes: &dyn Nodes,
        buffer: &Buffer,
        bucket: u64,
        upcoming: impl Iterator<Item = u64>,
    ) -> Result<Run, Abort> {
        let run = self.read(nodes, buffer, bucket);
        if let Err(Abort::CacheMiss(_)) = run {
            self.prefetch_buckets(nodes, buffer, upcoming.take(8 + buffer.changed_nodes()))?;
        }
        run
    }
}
