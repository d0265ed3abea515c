//! Measures the clock skew between members. Each node decides for itself whether its skew makes it ineligible to lead.

use trilith_store::sorted::sort_cold;

use crate::server::{MAX_CLOCK_SKEW_MS, skew_message};
use crate::tools::client::id::Id;
use crate::tools::cluster::report::ClusterReport;

/// Returns the members whose clocks deviate too far from the median, each with its offset in milliseconds.
pub fn skewed_members(report: &ClusterReport) -> Vec<(Id, i64)> {
    let replies = report.replies.iter();
    let clocks: Vec<(Id, i64)> = replies
        .filter_map(|(&id, status)| Some((id, status.as_ref().ok()?.clock_offset_ms?)))
        .collect();
    let mut offsets: Vec<i64> = clocks.iter().map(|(_, offset_ms)| *offset_ms).collect();
    // With an even number of clocks, the local clock breaks the tie.
    if offsets.len().is_multiple_of(2) {
        offsets.push(0);
    }
    sort_cold(&mut offsets, Ord::cmp);
    let median = offsets[offsets.len() / 2];
    let clocks = clocks.into_iter();
    clocks
        .map(|(id, offset_ms)| (id, offset_ms.saturating_sub(median)))
        .filter(|(_, offset_ms)| offset_ms.unsigned_abs() > MAX_CLOCK_SKEW_MS)
        .collect()
}

/// Returns the warning for a skewed clock, including the remedy.
pub fn warning(id: impl std::fmt::Display, offset_ms: i64) -> String {
    skew_message(format_args!("{id}'s"), offset_ms)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tools::cluster::testing::{NODES, healthy_report, reply_mut};

    fn skewed(clocks: [Option<i64>; 3]) -> Vec<(Id, i64)> {
        let mut report = healthy_report();
        for (index, offset_ms) in clocks.into_iter().enumerate() {
            reply_mut(&mut report, index).clock_offset_ms = offset_ms;
        }
        skewed_members(&report)
    }

    #[test]
    fn skew_is_measured_against_the_median_clock() {
        let one_ahead = [Some(3), Some(60_010), Some(-4)];
        assert_eq!(skewed(one_ahead), [(NODES[1], 60_007)]);
        // Only the local clock is skewed.
        assert!(skewed([Some(9_000), Some(9_001), Some(9_002)]).is_empty());
        // With two members, the local clock breaks the tie.
        assert_eq!(skewed([Some(0), None, Some(-5_000)]), [(NODES[2], -5_000)]);
        assert!(skewed([None, None, None]).is_empty());
    }

    #[test]
    fn the_skew_warning_states_the_consequence() {
        let expected = "1a's clock is 60.0 s behind the other nodes; the node cannot lead";
        assert!(warning("1a", -60_000).starts_with(expected));
    }
}
