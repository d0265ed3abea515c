//! Splits a merge's output into tables.
//!
//! An output table ends when it reaches the target size, or when it would overlap too much of the level below, which would
//! make its own compaction expensive. It ends slightly early at a table boundary of that level, because aligned tables can
//! later be merged without involving a neighbour.

use std::sync::Arc;

use super::{CompactionOptions, Merge};
use crate::lsm::levels::TableMeta;

/// Decides where output tables end. Splits fall between keys, so all versions of a key go into one table.
#[derive(Clone, Debug)]
pub struct OutputSplitter {
    grandparents: Vec<Arc<TableMeta>>,
    /// The index of the first grandparent that does not end before the current key.
    next_grandparent: usize,
    /// Total size of the grandparents that ended within the current output.
    overlap_bytes: u64,
    table_bytes: u64,
    max_overlap_bytes: u64,
}

impl OutputSplitter {
    /// Creates a splitter for the outputs of `merge`, which are written in key order.
    pub fn new(merge: &Merge, options: &CompactionOptions) -> Self {
        Self {
            grandparents: merge.grandparents.clone(),
            next_grandparent: 0,
            overlap_bytes: 0,
            table_bytes: options.table_bytes,
            max_overlap_bytes: options.grandparent_bytes_max,
        }
    }

    /// Whether to end the current output, which has `written` bytes, before `key`. Keys must ascend, and `key` must not be
    /// in any output yet.
    #[inline]
    pub fn should_split_before(&mut self, key: &[u8], written: u64) -> bool {
        let mut crossed = false;
        while let Some(table) = self.grandparents.get(self.next_grandparent)
            && table.span().ends_before(key)
        {
            self.overlap_bytes += table.bytes;
            self.next_grandparent += 1;
            crossed = true;
        }
        let should_split = written > 0
            && (written >= self.table_bytes
                || self.overlap_bytes > self.max_overlap_bytes
                || crossed && written >= self.table_bytes / 2);
        if should_split || written == 0 {
            self.overlap_bytes = 0;
        }
        should_split
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lsm::compaction::MergeReason;
    use crate::lsm::levels::tests::table;
    use crate::sorted::SortedSet;

    fn splitter(grandparents: Vec<TableMeta>) -> OutputSplitter {
        let merge = Merge {
            inputs: Vec::new(),
            output_level: 1,
            grandparents: grandparents.into_iter().map(Arc::new).collect(),
            rewrite_values: SortedSet::new(),
            reason: MergeReason::Size,
        };
        let mut options = CompactionOptions::for_memtables_of(2000);
        options.grandparent_bytes_max = 250;
        OutputSplitter::new(&merge, &options)
    }

    #[test]
    fn splits_at_the_target_size_but_never_when_empty() {
        let mut splitter = splitter(Vec::new());
        assert!(!splitter.should_split_before(b"a", 0));
        assert!(!splitter.should_split_before(b"b", 999));
        assert!(splitter.should_split_before(b"c", 1000));
    }

    #[test]
    fn splits_a_half_full_table_at_a_grandparent_boundary() {
        let mut splitter = splitter(vec![table(1, "b", "d", 1..=2), table(2, "f", "h", 1..=2)]);
        assert!(!splitter.should_split_before(b"d", 600));
        assert!(splitter.should_split_before(b"e", 600));
        assert!(!splitter.should_split_before(b"i", 100));
    }

    #[test]
    fn splits_when_grandparent_overlap_exceeds_the_limit() {
        let grandparents = (0..5)
            .map(|i| table(i, &format!("b{i}"), &format!("b{i}x"), 1..=2))
            .collect();
        let mut splitter = splitter(grandparents);
        assert!(!splitter.should_split_before(b"a", 0));
        assert!(!splitter.should_split_before(b"b2", 10));
        assert!(splitter.should_split_before(b"b3", 20));
        assert!(!splitter.should_split_before(b"b4", 30));
    }
}
