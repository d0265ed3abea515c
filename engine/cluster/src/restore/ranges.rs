//! A subset of the ranges of cluster mode.

use trilith_redis::Mode;
use trilith_redis::slot::RANGE_COUNT;
use trilith_store::sorted::SortedSet;

/// A set of cluster-mode ranges that selects the keys to load.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RangeFilter([bool; RANGE_COUNT as usize]);

impl FromIterator<u32> for RangeFilter {
    fn from_iter<T: IntoIterator<Item = u32>>(ranges: T) -> Self {
        let mut included = [false; RANGE_COUNT as usize];
        for range in ranges {
            if let Some(flag) = included.get_mut(range as usize) {
                *flag = true;
            }
        }
        Self(included)
    }
}

impl RangeFilter {
    /// Whether `key` belongs to one of the selected ranges.
    pub fn matches(&self, key: &[u8]) -> bool {
        self.0[Mode::Cluster.range_of(key) as usize]
    }

    /// Returns the ranges of `mode` that are not in `ranges`.
    pub fn complement(ranges: &SortedSet<u32>, mode: Mode) -> SortedSet<u32> {
        let all = mode.ranges();
        all.filter(|range| !ranges.contains(range)).collect()
    }
}
