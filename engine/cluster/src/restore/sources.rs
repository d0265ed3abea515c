//! Selects the node archive from which each range of a cluster is restored.
//!
//! At the restore point, the replicas of a range had applied its log up to different indexes. The most advanced replica has
//! every entry that any replica had applied, so a deleted key stays deleted even if another archive still contains it.

use super::coverage::RangeCoverage;
use trilith_redis::Mode;
use trilith_store::sorted::{SortedMap, SortedSet};

/// The assignment of each range to the archive that it is restored from.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RangeSources {
    /// The ranges to restore from each archive, in the order of the archives.
    pub by_archive: Vec<SortedSet<u32>>,
    /// Ranges that are incomplete in every archive, or complete only in a stale archive that lacks later entries.
    pub missing: SortedSet<u32>,
    /// Ranges for which an incomplete archive has later entries than the selected archive, with the number of such entries.
    pub entries_behind: SortedMap<u32, u64>,
}

impl RangeSources {
    /// Selects the most advanced complete archive for each range.
    pub fn select(archives: &[RangeCoverage], mode: Mode) -> Self {
        let mut this = Self {
            by_archive: vec![SortedSet::new(); archives.len()],
            ..Self::default()
        };
        for range in mode.ranges() {
            let last_index = |i: usize| archives[i].last_index.get(&range).copied();
            let max_index = (0..archives.len()).filter_map(last_index).max();
            let best = (0..archives.len())
                .filter(|&i| archives[i].complete.contains(&range))
                // On a tie, prefer an archive that was still being written, then the first, to minimise the files read.
                .max_by_key(|&i| (last_index(i), archives[i].is_current, std::cmp::Reverse(i)));
            let (Some(max_index), Some(best)) = (max_index, best) else {
                this.missing.insert(range);
                continue;
            };
            let lag = max_index - last_index(best).unwrap_or(0);
            if lag > 0 && !archives[best].is_current {
                this.missing.insert(range);
                continue;
            }
            if lag > 0 {
                this.entries_behind.insert(range, lag);
            }
            this.by_archive[best].insert(range);
        }
        this
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use trilith_redis::slot::RANGE_COUNT;

    /// Coverage of an archive with every range at `index`, except for `overrides`.
    fn archive_coverage(
        index: u64,
        overrides: &[(u32, u64)],
        incomplete: &[u32],
        is_current: bool,
    ) -> RangeCoverage {
        let ranges = 0..u32::from(RANGE_COUNT);
        let mut last_index: SortedMap<u32, u64> = ranges.map(|range| (range, index)).collect();
        last_index.extend(overrides.iter().copied());
        last_index.retain(|_, index| *index > 0);
        let ranges = last_index.keys().copied();
        RangeCoverage {
            complete: ranges.filter(|range| !incomplete.contains(range)).collect(),
            last_index,
            is_current,
            last_flushall: None,
        }
    }

    #[test]
    fn the_most_advanced_archive_is_selected() {
        let archives = [
            archive_coverage(5, &[(7, 9)], &[], true),
            archive_coverage(5, &[(7, 8), (8, 6)], &[], true),
        ];
        let sources = RangeSources::select(&archives, Mode::Cluster);
        assert_eq!(sources.by_archive[1], SortedSet::from([8]));
        assert_eq!(sources.by_archive[0].len(), usize::from(RANGE_COUNT) - 1);
        assert!(sources.missing.is_empty() && sources.entries_behind.is_empty());
    }

    #[test]
    fn an_archive_is_not_selected_for_a_range_that_moved_away() {
        let archives = [
            archive_coverage(5, &[(7, 9)], &[7], true),
            archive_coverage(0, &[(7, 8)], &[], true),
        ];
        let sources = RangeSources::select(&archives, Mode::Cluster);
        assert_eq!(sources.by_archive[1], SortedSet::from([7]));
        assert_eq!(sources.entries_behind, SortedMap::from([(7, 1)]));
    }

    #[test]
    fn a_range_complete_only_in_a_stale_archive_is_missing() {
        let archives = [
            archive_coverage(5, &[(7, 900)], &[7], true),
            archive_coverage(0, &[(7, 8)], &[], false),
        ];
        let missing = |archives| RangeSources::select(archives, Mode::Cluster).missing;
        assert_eq!(missing(&archives[..]), SortedSet::from([7]));
        let without_range = [archive_coverage(5, &[(9, 0)], &[], true)];
        assert_eq!(missing(&without_range), SortedSet::from([9]));
        assert_eq!(missing(&[]).len(), usize::from(RANGE_COUNT));
    }
}
