//! The target sizes of the levels, and the compaction debt relative to them.

use super::CompactionOptions;
use crate::lsm::levels::{LAST_LEVEL, LEVELS, Levels};

/// The target size of each level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LevelTargets {
    /// The level that level 0 is merged into.
    pub base: usize,
    /// The target in bytes for each level; 0 for levels above the base.
    pub bytes: [u64; LEVELS],
}

/// Computes the level targets from the tree's current size.
pub fn targets(levels: &Levels, options: &CompactionOptions) -> LevelTargets {
    let ratio = options.level_ratio.max(2);
    let max_base_bytes = options.base_bytes.max(1);
    let first = (1..LEVELS).find(|&level| levels.bytes(level) > 0);
    let first = first.unwrap_or(LAST_LEVEL);
    let sizes = (1..LEVELS).map(|level| levels.bytes(level));
    let largest = sizes.max().unwrap_or(0);
    // The target of the first non-empty level, assuming that the largest level is the last.
    let mut size = (first..LAST_LEVEL).fold(largest, |size, _| size / ratio);
    let mut base = first;
    while base > 1 && size > max_base_bytes {
        base -= 1;
        size /= ratio;
    }
    let mut bytes = [0; LEVELS];
    let mut target = size.clamp((max_base_bytes / ratio).max(1), max_base_bytes);
    for level in &mut bytes[base..] {
        *level = target;
        target = target.saturating_mul(ratio);
    }
    LevelTargets { base, bytes }
}

/// The compaction backlog.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Debt {
    /// Sorted runs in level 0.
    pub l0_runs: usize,
    /// Estimated bytes that compaction must write to bring every level within its target.
    pub bytes: u64,
}

/// Estimates the compaction backlog.
pub fn debt(levels: &Levels, options: &CompactionOptions) -> Debt {
    let targets = targets(levels, options);
    let l0_runs = levels.level_0_runs();
    let mut bytes = 0u64;
    // Bytes compacted into the current level from the level above.
    let mut incoming = 0;
    if l0_runs >= options.l0_tables {
        incoming = levels.bytes(0);
        bytes = incoming.saturating_add(levels.bytes(targets.base));
    }
    for level in targets.base..LAST_LEVEL {
        let size = levels.bytes(level).saturating_add(incoming);
        incoming = size.saturating_sub(targets.bytes[level]);
        let next_level_bytes = levels.bytes(level + 1);
        let overlap = u128::from(incoming) * u128::from(next_level_bytes) / u128::from(size.max(1));
        let overlap = u64::try_from(overlap).unwrap_or(u64::MAX);
        bytes = bytes.saturating_add(incoming).saturating_add(overlap);
    }
    Debt { l0_runs, bytes }
}

#[cfg(test)]
mod tests {
    use super::super::leveled::tests::{options, sorted_run};
    use super::*;
    use crate::lsm::levels::tests::tree;

    #[test]
    fn targets_are_sized_from_the_bottom_up() {
        let targets_for = |tables| targets(&tree(sorted_run(6, 1, tables)), &options());
        let LevelTargets { base, bytes } = targets_for(4);
        assert_eq!((base, bytes[6]), (6, 400));
        let LevelTargets { base, bytes } = targets_for(30);
        assert_eq!((base, bytes[5], bytes[6]), (5, 300, 3000));
        let LevelTargets { base, bytes } = targets_for(50);
        assert_eq!((base, bytes[4], bytes[5]), (4, 50, 500));
    }
}
