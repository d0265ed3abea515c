//! Reads of many buckets: scans, pages and random picks.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::{Table, find};
use crate::collection::buffer::Buffer;
use crate::collection::overflow::Contents;
use crate::collection::{Damaged, End, Nodes, Pager, Picks};
use trilith_store::abort::Abort;
use trilith_store::random::Random;

/// The most buckets that one halt asks for.
const BATCH_MAX: u64 = 1 << 16;

/// A round of draws finds nothing about every other time at worst. This many in a row mean that the counts are wrong.
const EMPTY_ROUNDS_MAX: u32 = 200;

impl Table {
    /// The number of buckets that have about `entries` entries.
    fn buckets_for(&self, entries: u64) -> u64 {
        entries
            .saturating_mul(self.buckets)
            .div_ceil(self.len.max(1))
            .clamp(1, BATCH_MAX)
    }

    /// About `count` entries from `cursor` on, and the next cursor, which is 0 at the end.
    ///
    /// The scan goes through the hashes in the order of their reversed bits. In that order every bucket is an interval,
    /// which a split halves, so no split or merge between two calls moves an entry behind the cursor.
    pub(in crate::collection) fn scan(
        &self,
        nodes: &dyn Nodes,
        buffer: &Buffer,
        mut cursor: u64,
        count: usize,
    ) -> Result<(u64, Vec<(Bytes, Bytes)>), Abort> {
        let mut buckets = Vec::new();
        for _ in 0..self.buckets_for(count as u64) {
            buckets.push(self.bucket(cursor));
            cursor = self.next_cursor(cursor);
            if cursor == 0 {
                break;
            }
        }
        let mut contents = Contents::for_len(nodes, 0)?;
        self.collect(nodes, buffer, buckets.iter().copied(), &mut contents)?;
        Ok((cursor, self.finish(nodes, buffer, contents)?))
    }

    /// The next `len` entries or a few more, in the order in which the buckets are stored.
    pub(in crate::collection) fn page(
        &self,
        nodes: &dyn Nodes,
        buffer: &Buffer,
        pager: &mut Pager,
        len: u64,
    ) -> Result<Vec<(Bytes, Bytes)>, Abort> {
        let mut contents = Contents::for_len(nodes, 0)?;
        let mut next = pager.bucket;
        while next < self.buckets && (contents.len() as u64) < len {
            let end = self
                .buckets
                .min(next + self.buckets_for(len - contents.len() as u64));
            self.collect(nodes, buffer, next..end, &mut contents)?;
            next = end;
        }
        let mut after = Pager {
            bucket: next,
            ..*pager
        };
        if let Some(taken) = pager.taken {
            // The same buckets are collected again until all of their entries are taken.
            let all = contents.len();
            contents = contents.only(taken.min(all)..all).page(buffer, End::Front);
            match taken + contents.len() {
                taken if taken < all => {
                    after = Pager {
                        taken: Some(taken),
                        ..*pager
                    }
                }
                _ => after.taken = Some(0),
            }
        }
        let page = self.finish(nodes, buffer, contents)?;
        *pager = after;
        Ok(page)
    }

    /// Uniform picks, by rejection: a draw is a bucket and an index below `longest`, and counts if an entry is there.
    pub(in crate::collection) fn random(
        &self,
        nodes: &dyn Nodes,
        buffer: &Buffer,
        random: &mut Random,
        count: usize,
        picks: Picks,
    ) -> Result<Vec<(Bytes, Bytes)>, Abort> {
        if count as u64 > self.len / 3 {
            let all = self.page(nodes, buffer, &mut Pager::default(), u64::MAX)?;
            return picks.among(nodes, all, random, count);
        }
        let mut contents = Contents::for_len(nodes, count as u64)?;
        let mut taken = BTreeSet::new();
        let mut empty_rounds = 0;
        while contents.len() < count {
            let missing = (count - contents.len()) as u64;
            let draws: Vec<_> = (0..self.buckets_for(missing.saturating_mul(self.longest)))
                .map(|_| (random.below(self.buckets), random.below(self.longest)))
                .collect();
            self.prefetch_buckets(nodes, buffer, draws.iter().map(|&(bucket, _)| bucket))?;
            empty_rounds += 1;
            for (bucket, index) in draws {
                let run = self.read(nodes, buffer, bucket)?;
                if index < run.len() as u64
                    && (picks == Picks::Repeating || taken.insert((bucket, index)))
                {
                    contents.push(&run, run.entry(index as usize)?)?;
                    empty_rounds = 0;
                }
                if contents.len() == count {
                    break;
                }
            }
            if empty_rounds == EMPTY_ROUNDS_MAX {
                return Err(Damaged.into());
            }
        }
        self.finish(nodes, buffer, contents)
    }

    /// The entries of keys that are known to exist, before their overflow nodes are read.
    pub(in crate::collection) fn entries_of(
        &self,
        nodes: &dyn Nodes,
        buffer: &Buffer,
        keys: &[Bytes],
    ) -> Result<Contents, Abort> {
        self.prefetch_keys(nodes, buffer, keys)?;
        let mut contents = Contents::for_len(nodes, keys.len() as u64)?;
        for key in keys {
            let (hash, run) = self.look_up(nodes, buffer, key)?;
            contents.push(&run, find(nodes, buffer, &run, key, hash)?.ok_or(Damaged)?)?;
        }
        Ok(contents)
    }

    fn finish(
        &self,
        nodes: &dyn Nodes,
        buffer: &Buffer,
        contents: Contents,
    ) -> Result<Vec<(Bytes, Bytes)>, Abort> {
        match self.skips_long_values {
            true => contents.without_long_values().finish(nodes, buffer),
            false => contents.finish(nodes, buffer),
        }
    }

    fn collect(
        &self,
        nodes: &dyn Nodes,
        buffer: &Buffer,
        buckets: impl Iterator<Item = u64> + Clone,
        contents: &mut Contents,
    ) -> Result<(), Abort> {
        self.prefetch_buckets(nodes, buffer, buckets.clone())?;
        for bucket in buckets {
            contents.push_all(nodes, &self.read(nodes, buffer, bucket)?)?;
        }
        Ok(())
    }
}
