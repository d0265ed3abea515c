//! Gaps in the AOF: when changes were lost, and in which ranges.
//!
//! A gap is written as `#GAP:seconds`. An optional second line, `#GAPOF:3,17-20`, lists the affected ranges; without it,
//! any range may be affected.

use super::{encode, number};
use trilith_store::sorted::SortedSet;

const RANGES_PREFIX: &[u8] = b"#GAPOF:";

/// A gap in the AOF: changes that were applied but are not recorded as commands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MissingChanges {
    /// Unix second of the earliest missing change.
    pub since_s: u64,
    /// The affected ranges, or `None` if unknown.
    pub ranges: Option<SortedSet<u32>>,
}

impl MissingChanges {
    /// Merges two optional gaps, taking the earlier start and the union of their ranges.
    pub fn merge(one: Option<Self>, other: Option<Self>) -> Option<Self> {
        let (Some(one), Some(other)) = (&one, &other) else {
            return one.or(other);
        };
        let ranges = one.ranges.as_ref().zip(other.ranges.as_ref());
        Some(Self {
            since_s: one.since_s.min(other.since_s),
            ranges: ranges.map(|(one, other)| one.iter().chain(&**other).copied().collect()),
        })
    }

    /// Appends the `#GAP:` annotation, and `#GAPOF:` if the ranges are known.
    pub fn encode(&self, out: &mut Vec<u8>) {
        encode::gap(out, self.since_s);
        let Some(ranges) = &self.ranges else { return };
        let mut digits = [0; number::MAX_DIGITS];
        out.extend_from_slice(RANGES_PREFIX);
        // Consecutive ranges are written as intervals, so that any subset of a cluster's ranges fits on one line.
        for (index, (first, last)) in consecutive_runs(ranges).into_iter().enumerate() {
            if index > 0 {
                out.push(b',');
            }
            out.extend_from_slice(number::format(first.into(), &mut digits));
            if last > first {
                out.push(b'-');
                out.extend_from_slice(number::format(last.into(), &mut digits));
            }
        }
        out.extend_from_slice(b"\r\n");
    }
}

/// Parses a `#GAPOF:` annotation, given without its line ending. Returns `None` for any other line, or a malformed one.
pub fn parse_gap_ranges(line: &[u8]) -> Option<SortedSet<u32>> {
    /// Exceeds any real range count, and bounds the memory that a corrupt line can allocate.
    const MAX_RANGES: u32 = 1 << 16;
    let range = |digits: &[u8]| {
        let number = u32::try_from(number::parse(digits)?).ok()?;
        (number < MAX_RANGES).then_some(number)
    };
    let mut ranges = SortedSet::new();
    let runs = line.strip_prefix(RANGES_PREFIX)?;
    for run in runs.split(|&byte| byte == b',') {
        let mut ends = run.splitn(2, |&byte| byte == b'-');
        let first = range(ends.next()?)?;
        let last = ends.next().map_or(Some(first), range)?;
        ranges.extend(first..=last);
    }
    Some(ranges)
}

/// Groups consecutive range IDs into inclusive `(first, last)` intervals.
fn consecutive_runs(ranges: &SortedSet<u32>) -> Vec<(u32, u32)> {
    let mut runs: Vec<(u32, u32)> = Vec::new();
    for &range in ranges {
        match runs.last_mut() {
            Some((_, last)) if *last + 1 == range => *last = range,
            _ => runs.push((range, range)),
        }
    }
    runs
}

#[cfg(test)]
mod tests {
    use super::*;

    fn missing(since_s: u64, ranges: Option<&[u32]>) -> MissingChanges {
        let ranges = ranges.map(|ranges| ranges.iter().copied().collect());
        MissingChanges { since_s, ranges }
    }

    fn encoded(missing: &MissingChanges) -> String {
        let mut out = Vec::new();
        missing.encode(&mut out);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn gap_ranges_round_trip() {
        let text = encoded(&missing(7, Some(&[3, 17, 18, 20])));
        assert_eq!(text, "#GAP:7\r\n#GAPOF:3,17-18,20\r\n");
        let every_other: Vec<u32> = (0..256).step_by(2).collect();
        for ranges in [&[0][..], &[255], &every_other, &[1, 2, 3, 9]] {
            let gap = missing(7, Some(ranges));
            let text = encoded(&gap);
            let line = text.lines().last().unwrap();
            assert!(line.len() < encode::MAX_LINE_BYTES);
            assert_eq!(parse_gap_ranges(line.as_bytes()), gap.ranges);
        }
        assert_eq!(encoded(&missing(7, None)), "#GAP:7\r\n");
    }

    #[test]
    fn malformed_gap_ranges_are_rejected() {
        for line in [
            "#GAP:7",
            "#GAPOF:",
            "#GAPOF:x",
            "#GAPOF:1,",
            "#GAPOF:1-",
            "#GAPOF:4294967295",
        ] {
            assert_eq!(parse_gap_ranges(line.as_bytes()), None, "{line}");
        }
    }

    #[test]
    fn merge_keeps_the_earlier_start_and_unknown_ranges() {
        let gap = |since_s, ranges: Option<&[u32]>| Some(missing(since_s, ranges));
        let both = MissingChanges::merge(gap(9, Some(&[1])), gap(7, Some(&[2])));
        assert_eq!(both, gap(7, Some(&[1, 2])));
        assert_eq!(MissingChanges::merge(both.clone(), None), both);
        assert_eq!(MissingChanges::merge(both, gap(8, None)), gap(7, None));
    }
}
