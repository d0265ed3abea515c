//! The nodes that a handle has changed, by their numbers. Most commands change a few, and some change millions.

use bytes::Bytes;
use hashbrown::HashMap;
use trilith_store::sorted::{sort_cold_by_key, sort_short};

/// From so many nodes on they are looked up in a hash table.
const MANY: usize = 24;

/// A node's new content; `None` deletes it.
type Change = Option<Bytes>;

/// See the module.
#[derive(Clone, Debug, Default)]
pub(super) struct ChangedNodes {
    nodes: Vec<(u64, Change)>,
    /// Positions in `nodes`: of all of them, or of none.
    index: HashMap<u64, usize, foldhash::fast::FixedState>,
}

impl ChangedNodes {
    pub(super) fn len(&self) -> usize {
        self.nodes.len()
    }

    #[inline]
    fn position(&self, number: u64) -> Option<usize> {
        match self.index.is_empty() {
            true => self.nodes.iter().position(|&(other, _)| other == number),
            false => self.index.get(&number).copied(),
        }
    }

    #[inline]
    pub(super) fn get(&self, number: u64) -> Option<&Change> {
        Some(&self.nodes[self.position(number)?].1)
    }

    /// Returns the change that this one replaces.
    #[inline]
    pub(super) fn insert(&mut self, number: u64, change: Change) -> Option<Change> {
        if let Some(at) = self.position(number) {
            return Some(std::mem::replace(&mut self.nodes[at].1, change));
        }
        if self.nodes.is_empty() {
            self.nodes.reserve(MANY / 2);
        }
        self.nodes.push((number, change));
        if self.nodes.len() >= MANY || !self.index.is_empty() {
            self.index_new();
        }
        None
    }

    #[inline(never)]
    fn index_new(&mut self) {
        let new = self.nodes.iter().enumerate().skip(self.index.len());
        self.index
            .extend(new.map(|(at, &(number, _))| (number, at)));
    }

    pub(super) fn remove(&mut self, number: u64) -> Option<Change> {
        let at = self.position(number)?;
        let (_, change) = self.nodes.swap_remove(at);
        if self.index.remove(&number).is_some()
            && let Some(&(moved, _)) = self.nodes.get(at)
        {
            self.index.insert(moved, at);
        }
        Some(change)
    }

    /// Removes all changes, and returns them by ascending number.
    #[inline]
    pub(super) fn take_sorted(&mut self) -> Vec<(u64, Change)> {
        match self.nodes.len() < MANY {
            true => sort_short(&mut self.nodes, |&(number, _)| number),
            false => sort_cold_by_key(&mut self.nodes, |&(number, _)| number),
        }
        self.index.clear();
        std::mem::take(&mut self.nodes)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use trilith_store::random::Random;

    #[test]
    fn behaves_as_a_map_with_few_nodes_and_with_many() {
        let mut random = Random::new(1);
        for numbers in [4, 2 * MANY as u64, 300] {
            let (mut nodes, mut model) = (ChangedNodes::default(), BTreeMap::new());
            for step in 0..3_000_u32 {
                let number = random.below(numbers);
                let change = Some(Bytes::from(step.to_string()));
                match random.below(2 + u64::from(step / 500 % 2) * 20) {
                    0 => assert_eq!(
                        nodes.insert(number, change.clone()),
                        model.insert(number, change)
                    ),
                    _ => assert_eq!(nodes.remove(number), model.remove(&number)),
                }
                let number = random.below(numbers);
                assert_eq!(nodes.get(number), model.get(&number));
            }
            assert_eq!(nodes.take_sorted(), Vec::from_iter(model));
        }
    }
}
