//! A subset of the ranges of cluster mode.

use trilith_redis::Mode;
use trilith_redis::slot::RANGE_COUNT;
use trilith_store::sorted::SortedSet;

/// See the module.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ranges([bool; RANGE_COUNT as usize]);

impl FromIterator<u32> for Ranges {
    fn from_iter<T: IntoIterator<Item = u32>>(ranges: T) -> Self {
        let mut these = [false; RANGE_COUNT as usize];
        for range in ranges {
            if let Some(is_one) = these.get_mut(range as usize) {
                *is_one = true;
            }
        }
        Self(these)
    }
}

impl Ranges {
    /// Whether a key belongs to one of them.
    pub fn has(&self, key: &[u8]) -> bool {
        self.0[Mode::Cluster.range_of(key) as usize]
    }

    /// All ranges that are not among `ranges`.
    pub fn missing_in(ranges: &SortedSet<u32>, mode: Mode) -> SortedSet<u32> {
        let all = mode.ranges();
        all.filter(|range| !ranges.contains(range)).collect()
    }
}
