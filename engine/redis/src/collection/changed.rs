//! A handle's modified chunks, by chunk number. Most commands modify a few chunks, but some modify millions.

use bytes::Bytes;
use hashbrown::HashMap;
use trilith_store::sorted::{sort_cold_by_key, sort_short};

/// The number of chunks from which lookups use a hash table.
const INDEX_THRESHOLD: usize = 24;

/// A chunk's new content; `None` is a deletion.
type Change = Option<Bytes>;

/// A map from chunk number to change, searched linearly while it is small.
#[derive(Clone, Debug, Default)]
pub(super) struct ChangedChunks {
    chunks: Vec<(u64, Change)>,
    /// Positions in `chunks` by chunk number. Either complete or empty.
    index: HashMap<u64, usize, foldhash::fast::FixedState>,
}

impl ChangedChunks {
    pub(super) fn len(&self) -> usize {
        self.chunks.len()
    }

    #[inline]
    fn position(&self, number: u64) -> Option<usize> {
        match self.index.is_empty() {
            true => self.chunks.iter().position(|&(other, _)| other == number),
            false => self.index.get(&number).copied(),
        }
    }

    #[inline]
    pub(super) fn get(&self, number: u64) -> Option<&Change> {
        Some(&self.chunks[self.position(number)?].1)
    }

    /// Inserts a change, and returns the previous change to the same chunk.
    #[inline]
    pub(super) fn insert(&mut self, number: u64, change: Change) -> Option<Change> {
        if let Some(at) = self.position(number) {
            return Some(std::mem::replace(&mut self.chunks[at].1, change));
        }
        if self.chunks.is_empty() {
            self.chunks.reserve(INDEX_THRESHOLD / 2);
        }
        self.chunks.push((number, change));
        if self.chunks.len() >= INDEX_THRESHOLD || !self.index.is_empty() {
            self.extend_index();
        }
        None
    }

    #[inline(never)]
    fn extend_index(&mut self) {
        let new = self.chunks.iter().enumerate().skip(self.index.len());
        let new = new.map(|(at, &(number, _))| (number, at));
        self.index.extend(new);
    }

    pub(super) fn remove(&mut self, number: u64) -> Option<Change> {
        let at = self.position(number)?;
        let (_, change) = self.chunks.swap_remove(at);
        if self.index.remove(&number).is_some()
            && let Some(&(moved, _)) = self.chunks.get(at)
        {
            self.index.insert(moved, at);
        }
        Some(change)
    }

    /// Removes all changes, and returns them in ascending order of chunk number.
    #[inline]
    pub(super) fn take_sorted(&mut self) -> Vec<(u64, Change)> {
        match self.chunks.len() < INDEX_THRESHOLD {
            true => sort_short(&mut self.chunks, |&(number, _)| number),
            false => sort_cold_by_key(&mut self.chunks, |&(number, _)| number),
        }
        self.index.clear();
        std::mem::take(&mut self.chunks)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use trilith_store::random::Random;

    #[test]
    fn behaves_as_a_map_with_few_chunks_and_with_many() {
        let mut random = Random::new(1);
        for number_limit in [4, 2 * INDEX_THRESHOLD as u64, 300] {
            let (mut chunks, mut model) = (ChangedChunks::default(), BTreeMap::new());
            for iteration in 0..3_000_u32 {
                let number = random.below(number_limit);
                let change = Some(Bytes::from(iteration.to_string()));
                match random.below(2 + u64::from(iteration / 500 % 2) * 20) {
                    0 => assert_eq!(
                        chunks.insert(number, change.clone()),
                        model.insert(number, change)
                    ),
                    _ => assert_eq!(chunks.remove(number), model.remove(&number)),
                }
                let number = random.below(number_limit);
                assert_eq!(chunks.get(number), model.get(&number));
            }
            assert_eq!(chunks.take_sorted(), Vec::from_iter(model));
        }
    }
}
