//! Measures how far the members' clocks are apart. Whether that makes a node unfit, the node decides itself.

use std::time::{SystemTime, UNIX_EPOCH};

use trilith::sorted::sort_cold;

use super::id::Id;
use super::survey::Survey;
use crate::server::{CLOCKS_APART_MS, of_clock};

/// How far a clock is ahead of that of this machine.
pub fn ahead_ms(clock_ms: u64) -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let now_ms = now.map_or(0, |now| now.as_millis());
    i64::try_from(i128::from(clock_ms) - now_ms as i128).unwrap_or(i64::MAX)
}

/// The members whose clock is off that of most, and by how much it is ahead.
pub fn off(survey: &Survey) -> Vec<(Id, i64)> {
    let heard = survey.heard.iter();
    let clocks: Vec<(Id, i64)> = heard
        .filter_map(|(&id, status)| Some((id, status.as_ref().ok()?.ahead_ms?)))
        .collect();
    let mut all: Vec<i64> = clocks.iter().map(|(_, ahead_ms)| *ahead_ms).collect();
    // Of an even number none is in the middle: this machine's clock decides.
    if all.len().is_multiple_of(2) {
        all.push(0);
    }
    sort_cold(&mut all, Ord::cmp);
    let median = all[all.len() / 2];
    let clocks = clocks.into_iter();
    clocks
        .map(|(id, ahead_ms)| (id, ahead_ms.saturating_sub(median)))
        .filter(|(_, ahead_ms)| ahead_ms.unsigned_abs() > CLOCKS_APART_MS)
        .collect()
}

/// In words, with what to do.
pub fn remark(id: impl std::fmt::Display, ahead_ms: i64) -> String {
    of_clock(format_args!("{id}'s"), ahead_ms)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operate::testing::{NODES, survey, told};

    fn off_of(clocks: [Option<i64>; 3]) -> Vec<(Id, i64)> {
        let mut survey = survey();
        for (at, ahead_ms) in clocks.into_iter().enumerate() {
            told(&mut survey, at).ahead_ms = ahead_ms;
        }
        off(&survey)
    }

    #[test]
    fn the_clock_that_is_off_is_the_one_that_differs_from_most() {
        assert_eq!(
            off_of([Some(3), Some(60_010), Some(-4)]),
            [(NODES[1], 60_007)]
        );
        // It is this machine's that is wrong.
        assert!(off_of([Some(9_000), Some(9_001), Some(9_002)]).is_empty());
        // Of two, it is the one that differs from this machine's too.
        assert_eq!(off_of([Some(0), None, Some(-5_000)]), [(NODES[2], -5_000)]);
        assert!(off_of([None, None, None]).is_empty());
    }

    #[test]
    fn a_clock_that_is_off_is_told_with_what_it_means() {
        let text = remark("1a", -60_000);
        assert!(
            text.starts_with("1a's clock is 60.0 s behind the other nodes; the node cannot lead")
        );
    }
}
