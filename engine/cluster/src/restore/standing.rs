//! How complete one node's archive is at a moment, range by range: the basis for restoring a cluster's ranges.
//!
//! A node archives what it applies, so an archive has a prefix of each range's committed entries, and those of two
//! replicas differ only in length. It is complete unless, since the base, the range was added or removed by something
//! other than commands (`#GAP`).

use super::survey::Survey;
use trilith_redis::Mode;
use trilith_redis::archive::aof::{Chain, Positions, Scan, TimeSpan};
use trilith_redis::slot::RANGE_COUNT;
use trilith_store::sorted::{SortedMap, SortedSet};

/// See the module.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    /// The last entry of each range in it.
    pub reached: SortedMap<u32, u64>,
    /// Ranges of which it has every key, as of that entry.
    pub whole: SortedSet<u32>,
    /// Whether it has anything from the moment or later. If not, its node had stopped, or had nothing to write.
    pub goes_on: bool,
    /// Where the newest FLUSHALL ends: the file's index in the chain, and the offset in it.
    pub(super) emptied: Option<(usize, u64)>,
}

impl Survey {
    /// The files that a moment is loaded from, or the newest state without one: the newest chain that reaches back to
    /// it, even if something is missing in it.
    pub fn chain_at(&self, seconds: Option<u64>) -> Option<&Chain> {
        let reaches = |chain: &&Chain| {
            let begins = self.covered_by(chain).map(|covered| covered.from);
            seconds.is_none_or(|seconds| begins.is_some_and(|begins| begins <= seconds))
        };
        let is_sound = |chain: &&Chain| self.fault(chain, "scanning an archive").is_none();
        self.chains.iter().filter(reaches).find(is_sound)
    }

    /// The standing of a chain at the moment that the survey was made for. `newest` is the last second in any archive
    /// of the cluster. `None` if a file of the chain does not say how far each range had come: then no node of a
    /// cluster has written it.
    pub fn standing(&self, chain: &Chain, newest: Option<u64>) -> Option<Standing> {
        let moment = self.until.or(newest).min(newest);
        let mut standing = Standing::default();
        let mut reached = Positions::default();
        let mut missing = SortedSet::new();
        for (place, file) in chain.files().enumerate() {
            let found = self.of(&file.name)?.found.as_ref().ok()?;
            standing.goes_on |= found.last() >= moment;
            if let Some(snapshot) = &found.snapshot {
                reached = snapshot.at.clone()?;
            }
            let Some(scan) = &found.commands else {
                continue;
            };
            if !scan.positions.is_complete() {
                return None;
            }
            // If the file's first second is later, it says nothing of this moment.
            if scan.cutoff_positions.is_complete() {
                reached = scan.cutoff_positions.clone();
            }
            missing.extend(missing_in(scan));
            if let Some(offset) = scan.flushall_end {
                standing.emptied = Some((place, offset));
            }
            if scan.cutoff.is_some() {
                standing.goes_on = true;
                break;
            }
        }
        // A replica that has no entry yet, or was removed, does not count.
        standing.reached = reached.iter().filter(|(_, index)| *index > 0).collect();
        let whole = standing.reached.keys().copied();
        standing.whole = whole.filter(|range| !missing.contains(range)).collect();
        Some(standing)
    }

    /// The last second in any file.
    pub fn last(&self) -> Option<u64> {
        let found = self
            .files
            .iter()
            .filter_map(|file| file.found.as_ref().ok());
        found.filter_map(|found| found.last()).max()
    }

    /// The seconds in which each range is complete, if its last state is valid until `last`.
    pub fn covered_of_each(&self, last: u64) -> SortedMap<u32, Vec<TimeSpan>> {
        let mut each: SortedMap<u32, Vec<TimeSpan>> = SortedMap::new();
        for chain in &self.chains {
            let Some(from) = self.covered_by(chain).map(|covered| covered.from) else {
                continue;
            };
            for (range, to) in self.ends_of_each(chain, last) {
                each.entry(range).or_default().push(TimeSpan { from, to });
            }
        }
        let merged = each.into_iter();
        merged
            .map(|(range, covered)| (range, TimeSpan::merged(covered)))
            .collect()
    }

    /// The ranges that a chain begins with, and the last second in which each is complete.
    fn ends_of_each(&self, chain: &Chain, last: u64) -> SortedMap<u32, u64> {
        let mut ends = SortedMap::new();
        let mut torn = last;
        for file in chain.files() {
            let Some(Ok(found)) = self.of(&file.name).map(|surveyed| &surveyed.found) else {
                break;
            };
            let begun = found
                .snapshot
                .as_ref()
                .and_then(|snapshot| snapshot.at.as_ref());
            let scan = found.commands.as_ref();
            let held = begun.or(scan.map(|scan| &scan.positions)).into_iter();
            for (range, index) in held.flat_map(Positions::iter) {
                if index > 0 {
                    ends.entry(range).or_insert(last);
                }
            }
            for gap in scan.iter().flat_map(|scan| &scan.gaps) {
                let until = gap.seconds.saturating_sub(1);
                for (range, end) in &mut ends {
                    if gap.ranges.as_ref().is_none_or(|of| of.contains(range)) {
                        *end = until.min(*end);
                    }
                }
            }
            let is_last = chain.incrementals.last() == Some(file);
            if let Some((scan, _)) = scan.and_then(|scan| Some((scan, scan.torn_tail?)))
                && !is_last
            {
                torn = scan.time_span.map_or(0, |(_, last)| last.saturating_sub(1));
                break;
            }
        }
        ends.values_mut().for_each(|end| *end = torn.min(*end));
        ends
    }
}

/// The ranges of which something is missing in the part of a file that is read.
fn missing_in(scan: &Scan) -> SortedSet<u32> {
    let end = scan.end();
    let gaps = scan.gaps.iter().filter(|gap| gap.offset < end);
    gaps.flat_map(|gap| match &gap.ranges {
        Some(of) => of.clone(),
        None => (0..u32::from(RANGE_COUNT)).collect(),
    })
    .collect()
}

/// The seconds in which every range is complete in one of the surveyed archives.
pub fn covered_by_all(surveys: &[&Survey], mode: Mode) -> Vec<TimeSpan> {
    let Some(last) = surveys.iter().filter_map(|survey| survey.last()).max() else {
        return Vec::new();
    };
    let mut each: SortedMap<u32, Vec<TimeSpan>> = SortedMap::new();
    for survey in surveys {
        for (range, mut covered) in survey.covered_of_each(last) {
            each.entry(range).or_default().append(&mut covered);
        }
    }
    let mut common = vec![TimeSpan { from: 0, to: last }];
    for range in mode.ranges() {
        let covered = TimeSpan::merged(each.remove(&range).unwrap_or_default());
        common = in_both(&common, &covered);
    }
    common
}

fn in_both(one: &[TimeSpan], other: &[TimeSpan]) -> Vec<TimeSpan> {
    let pairs = one
        .iter()
        .flat_map(|one| other.iter().map(move |other| (one, other)));
    let both = pairs.map(|(one, other)| TimeSpan {
        from: one.from.max(other.from),
        to: one.to.min(other.to),
    });
    TimeSpan::merged(both.collect())
}
