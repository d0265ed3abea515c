//! Changes that are missing from the commands: since when, and of which ranges.
//!
//! Written as `#GAP:seconds`. A second line, `#GAPOF:3,17-20`, names the ranges; without one it may be any.

use super::{encode, number};
use trilith_store::sorted::SortedSet;

const OF: &[u8] = b"#GAPOF:";

/// See the module.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Missing {
    /// The second of Unix time of the change.
    pub since_s: u64,
    /// The ranges that changed; `None` if that is not known.
    pub of: Option<SortedSet<u32>>,
}

impl Missing {
    /// Both gaps as one.
    pub fn joined(one: Option<Self>, other: Option<Self>) -> Option<Self> {
        let (Some(one), Some(other)) = (&one, &other) else {
            return one.or(other);
        };
        let of = one.of.iter().zip(&other.of).next();
        Some(Self {
            since_s: one.since_s.min(other.since_s),
            of: of.map(|(one, other)| one.iter().chain(&**other).copied().collect()),
        })
    }

    /// Appends it as annotations.
    pub fn encode(&self, out: &mut Vec<u8>) {
        encode::gap(out, self.since_s);
        let Some(of) = &self.of else { return };
        let mut digits = [0; number::DIGITS];
        let mut is_first = true;
        out.extend_from_slice(OF);
        // Written as runs, so that any selection of a cluster's ranges fits into a line.
        for (first, last) in runs(of) {
            if !std::mem::take(&mut is_first) {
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

/// The ranges that a line names, which comes without its end; `None` if it is another line, or damaged.
pub fn ranges_of_line(line: &[u8]) -> Option<SortedSet<u32>> {
    /// More than any cluster has: a damaged line must not fill the memory.
    const RANGES_MOST: u32 = 1 << 16;
    let range = |digits: &[u8]| {
        let number = u32::try_from(number::parse(digits)?).ok()?;
        (number < RANGES_MOST).then_some(number)
    };
    let mut ranges = SortedSet::new();
    for run in line.strip_prefix(OF)?.split(|&byte| byte == b',') {
        let mut ends = run.splitn(2, |&byte| byte == b'-');
        let first = range(ends.next()?)?;
        let last = match ends.next() {
            Some(last) => range(last)?,
            None => first,
        };
        ranges.extend(first..=last);
    }
    Some(ranges)
}

/// The runs of consecutive ranges: the first and the last of each.
fn runs(of: &SortedSet<u32>) -> Vec<(u32, u32)> {
    let mut runs: Vec<(u32, u32)> = Vec::new();
    for &range in of {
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

    fn lines(missing: &Missing) -> String {
        let mut out = Vec::new();
        missing.encode(&mut out);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn ranges_read_as_they_were_written() {
        let missing = |of: &[u32]| Missing {
            since_s: 7,
            of: Some(of.iter().copied().collect()),
        };
        assert_eq!(
            lines(&missing(&[3, 17, 18, 20])),
            "#GAP:7\r\n#GAPOF:3,17-18,20\r\n"
        );
        let every_other: Vec<u32> = (0..256).step_by(2).collect();
        for of in [&[0][..], &[255], &every_other, &[1, 2, 3, 9]] {
            let written = lines(&missing(of));
            let line = written.lines().last().unwrap();
            assert!(line.len() < encode::LINE_BYTES_MAX);
            assert_eq!(ranges_of_line(line.as_bytes()), missing(of).of);
        }
        let unknown = Missing {
            since_s: 7,
            of: None,
        };
        assert_eq!(lines(&unknown), "#GAP:7\r\n");
    }

    #[test]
    fn a_line_that_makes_no_sense_names_nothing() {
        for line in [
            "#GAP:7",
            "#GAPOF:",
            "#GAPOF:x",
            "#GAPOF:1,",
            "#GAPOF:1-",
            "#GAPOF:4294967295",
        ] {
            assert_eq!(ranges_of_line(line.as_bytes()), None, "{line}");
        }
    }

    #[test]
    fn of_two_the_earlier_second_counts_and_what_is_not_known_is_any_range() {
        let missing = |since_s, of: Option<&[u32]>| {
            let of = of.map(|of| of.iter().copied().collect());
            Some(Missing { since_s, of })
        };
        let both = Missing::joined(missing(9, Some(&[1])), missing(7, Some(&[2])));
        assert_eq!(both, missing(7, Some(&[1, 2])));
        assert_eq!(Missing::joined(both.clone(), None), both);
        let any = Missing::joined(both, missing(8, None));
        assert_eq!(any, missing(7, None));
    }
}
