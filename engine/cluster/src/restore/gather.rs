//! Chooses the node's archive from which each range of a cluster is restored.
//!
//! Several nodes have replicas of a range, and had applied it up to different entries at the wanted moment. The most
//! advanced one has everything that was committed and applied anywhere by then: a deleted key stays deleted, even if
//! another archive still has it.

use super::standing::Standing;
use trilith_redis::Mode;
use trilith_store::sorted::{SortedMap, SortedSet};

/// See the module.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Gathered {
    /// The ranges that come from each archive, in the archives' order.
    pub from: Vec<SortedSet<u32>>,
    /// Ranges that are complete in no archive, or only in one that had stopped before others went on.
    pub missing: SortedSet<u32>,
    /// Ranges of which another, incomplete archive has more entries from the moment's last instants, and how many.
    pub behind: SortedMap<u32, u64>,
}

impl Gathered {
    /// Chooses among archives by their standings.
    pub fn of(all: &[Standing], mode: Mode) -> Self {
        let mut this = Self {
            from: vec![SortedSet::new(); all.len()],
            ..Self::default()
        };
        for range in mode.ranges() {
            let known = all.iter().filter_map(|one| one.reached.get(&range)).max();
            let best = (0..all.len())
                .filter(|&place| all[place].whole.contains(&range))
                // Of equals, one that was still being written, and of those the first, so that few files are read.
                .max_by_key(|&place| {
                    let index = all[place].reached.get(&range);
                    (index, all[place].goes_on, std::cmp::Reverse(place))
                });
            let (Some(&known), Some(best)) = (known, best) else {
                this.missing.insert(range);
                continue;
            };
            let lacks = known - all[best].reached.get(&range).copied().unwrap_or(0);
            if lacks > 0 && !all[best].goes_on {
                this.missing.insert(range);
                continue;
            }
            if lacks > 0 {
                this.behind.insert(range, lacks);
            }
            this.from[best].insert(range);
        }
        this
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use trilith_redis::slot::RANGE_COUNT;

    /// An archive with all ranges at `index`, except for those named.
    fn archive(index: u64, others: &[(u32, u64)], incomplete: &[u32], goes_on: bool) -> Standing {
        let mut reached: SortedMap<u32, u64> = (0..u32::from(RANGE_COUNT))
            .map(|range| (range, index))
            .collect();
        reached.extend(others.iter().copied());
        reached.retain(|_, index| *index > 0);
        let whole = reached.keys().copied();
        Standing {
            whole: whole.filter(|range| !incomplete.contains(range)).collect(),
            reached,
            goes_on,
            emptied: None,
        }
    }

    #[test]
    fn a_range_comes_from_the_archive_that_has_come_furthest() {
        let all = [
            archive(5, &[(7, 9)], &[], true),
            archive(5, &[(7, 8), (8, 6)], &[], true),
        ];
        let gathered = Gathered::of(&all, Mode::Cluster);
        assert_eq!(gathered.from[1], SortedSet::from([8]));
        assert_eq!(gathered.from[0].len(), usize::from(RANGE_COUNT) - 1);
        assert!(gathered.missing.is_empty() && gathered.behind.is_empty());
    }

    #[test]
    fn a_range_that_has_left_a_node_does_not_come_from_there() {
        let all = [
            archive(5, &[(7, 9)], &[7], true),
            archive(0, &[(7, 8)], &[], true),
        ];
        let gathered = Gathered::of(&all, Mode::Cluster);
        assert_eq!(gathered.from[1], SortedSet::from([7]));
        assert_eq!(gathered.behind, SortedMap::from([(7, 1)]));
    }

    #[test]
    fn what_was_whole_only_before_others_went_on_is_missing() {
        let all = [
            archive(5, &[(7, 900)], &[7], true),
            archive(0, &[(7, 8)], &[], false),
        ];
        assert_eq!(
            Gathered::of(&all, Mode::Cluster).missing,
            SortedSet::from([7])
        );
        let none = [archive(5, &[(9, 0)], &[], true)];
        assert_eq!(
            Gathered::of(&none, Mode::Cluster).missing,
            SortedSet::from([9])
        );
        assert_eq!(
            Gathered::of(&[], Mode::Cluster).missing.len(),
            usize::from(RANGE_COUNT)
        );
    }
}
