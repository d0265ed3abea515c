//! Computes the cluster's redundancy, both currently and after a member has left.
//!
//! This follows `target_voters` in the ring's `meta/mover.rs`: N voters if there are N active members, and otherwise one.

use trilith_cluster::ring::Mode;

use super::guarantees::fault_tolerance;
use super::report::ClusterReport;
use crate::tools::client::id::Id;
use crate::tools::client::status::{Member, QuorumSizes, Status};
use crate::tools::output::count;

/// Returns the number of members that can hold replicas.
pub fn active_members(status: &Status) -> usize {
    let members = status.members.iter();
    members.filter(|member| member.takes_replicas()).count()
}

/// Whether the ranges still have N voters after any one member leaves.
pub fn has_spare(status: &Status) -> bool {
    active_members(status) > usize::from(status.quorum.n)
}

/// Returns the quorums that ranges converge to. With fewer than N active members, each range has a single voter.
pub fn effective_quorum(status: &Status) -> QuorumSizes {
    match active_members(status) < usize::from(status.quorum.n) {
        true => QuorumSizes { n: 1, w: 1, r: 1 },
        false => status.quorum,
    }
}

/// Returns a warning if the cluster has fewer than N active members.
pub fn shortage_warning(status: &Status) -> Option<String> {
    let (n, active) = (status.quorum.n, active_members(status));
    let risk = match active {
        0 | 1 => "each range has a single replica, so losing its disk loses the data",
        _ => {
            "each range has a single voter. Its other replicas are asynchronous and cannot take over, so losing a \
             node makes its ranges unavailable and can lose acknowledged writes"
        }
    };
    (active < usize::from(n)).then(|| {
        format!(
            "no redundancy: N={n} needs {n} active members and the cluster has {active}. Until more nodes join \
             (trilith serve --join HOST:PORT), {risk}"
        )
    })
}

/// Like [`shortage_warning`], but as a line of a subcommand's output.
pub fn shortage_line(report: &ClusterReport) -> Option<String> {
    shortage_warning(&report.status).map(|text| format!("{text}\n"))
}

/// The redundancy that remains after a member is drained or removed.
pub struct RedundancyForecast {
    /// The number of active members that remain.
    pub members: usize,
    /// The quorums that will be in effect.
    pub quorum: QuorumSizes,
    /// Whether this change takes the cluster below N active members.
    pub loses_voters: bool,
    /// A description for the operator, including the alternatives.
    pub text: String,
}

impl RedundancyForecast {
    /// Computes the forecast for the cluster without `node`.
    pub fn without(report: &ClusterReport, node: Id) -> Self {
        let before = &report.status;
        let mut after = before.clone();
        after.members.retain(|member| member.id != node);
        let (members, quorum) = (active_members(&after), effective_quorum(&after));
        let loses_voters = quorum != effective_quorum(before);
        let mut lines = vec![describe(&after)];
        let is_down = |member: &&Member| member.takes_replicas() && report.is_dead(member);
        lines.extend(match after.members.iter().filter(is_down).count() {
            0 => None,
            down => Some(format!(
                "Unreachable among them: {down}. The cluster tolerates that many fewer failures."
            )),
        });
        if let Some(member) = before.member(node).filter(|_| loses_voters && members > 0) {
            lines.push(alternatives(report, member, members));
        }
        Self {
            members,
            quorum,
            loses_voters,
            text: lines.join("\n"),
        }
    }

    /// Returns the forecast for `--json`.
    pub fn json(&self) -> serde_json::Value {
        serde_json::json!({"active_members": self.members, "quorum": self.quorum})
    }
}

fn describe(after: &Status) -> String {
    let (members, quorum, n) = (active_members(after), after.quorum, after.quorum.n);
    let remaining = count(members as u64, "active member");
    let remaining = format!("the cluster will have {remaining}");
    if members >= usize::from(n) {
        let tolerance = quorum.validate().map(fault_tolerance).unwrap_or_default();
        return format!("Afterwards {remaining}, enough for {quorum}: {tolerance}.");
    }
    let risk = match (members, after.mode) {
        (0 | 1, _) => "Losing the remaining node's disk loses all data",
        (_, Mode::Standalone) => {
            "Losing that voter makes all keys unavailable, and can lose acknowledged writes"
        }
        (_, Mode::Cluster) => {
            "Losing any node makes the ranges that it leads unavailable, and can lose acknowledged writes"
        }
    };
    format!(
        "NO REDUNDANCY: {remaining}, and N={n} needs {n}. Every range will have one voter and no failover. {risk}."
    )
}

/// Suggests how to keep the redundancy that the cluster would lose with `member`.
fn alternatives(report: &ClusterReport, member: &Member, remaining: usize) -> String {
    let can_replace = report.is_dead(member) && report.status.replace_after_s.is_some();
    let mut text = match can_replace {
        true => format!(
            "To keep the redundancy, do not remove it: start an empty node at {} with --replace yes, which takes its \
             place automatically. Or add a node at another address first.",
            member.address
        ),
        false => "To keep the redundancy, add another node first.".to_owned(),
    };
    if remaining >= 3 {
        text.push_str(" To keep a failover with fewer nodes, first run: trilith cluster set --n 3 --w 2 --r 2");
    }
    text
}

#[cfg(test)]
mod tests {
    use trilith_cluster::ring::NodeId;
    use trilith_cluster::ring::membership::Configuration;
    use trilith_cluster::ring::meta::mover::is_at_target;
    use trilith_cluster::ring::meta::{ClusterMap, Proposal};

    use super::*;
    use crate::tools::cluster::testing::{NODES, assert_contains, grow, healthy_report, kill};

    fn cluster(members: usize, n: u8) -> ClusterReport {
        let mut report = healthy_report();
        grow(&mut report, members);
        report.status.members.truncate(members);
        let majority = n / 2 + 1;
        report.status.quorum = QuorumSizes {
            n,
            w: majority,
            r: majority,
        };
        report
    }

    #[test]
    fn the_forecast_matches_placement_for_every_size_and_mode() {
        let cases = (2..=6).flat_map(|members| [1, 2, 3, 5].map(|n| (members, n)));
        for ((members, n), mode) in cases.flat_map(|size| Mode::ALL.map(|mode| (size, mode))) {
            let report = cluster(members, n);
            let listed = report.status.members.iter();
            let ids: Vec<NodeId> = listed.map(|member| NodeId(member.id.0)).collect();
            let configured = report.status.quorum.validate().unwrap();
            let mut map = ClusterMap::single_node(ids[0], "0:1".into(), "a".into(), configured)
                .with_mode(mode);
            for &id in &ids[1..] {
                let join = Proposal::join(id, format!("{}:1", id.0), "a".into());
                map.apply(&join).unwrap();
            }
            map.apply(&Proposal::Remove(ids[1])).unwrap();

            let forecast = RedundancyForecast::without(&report, NODES[1]);
            let (wanted, quorum) = map.target_placement(0);
            let voters = &wanted[..forecast.quorum.n.into()];
            let mut predicted = Configuration::initial(&wanted, configured);
            let voters_only = Configuration::initial(voters, forecast.quorum.validate().unwrap());
            predicted.learners = predicted.voters.members.split_off(voters.len());
            predicted.voters = voters_only.voters;
            let matches = is_at_target(&predicted, &wanted, quorum);
            assert!(matches, "{members} {n} {mode}");
            assert_eq!(forecast.loses_voters, members == usize::from(n));
        }
    }

    #[test]
    fn the_forecast_advises_replacing_a_dead_node_of_three() {
        let mut report = cluster(3, 3);
        kill(&mut report, 2);
        let text = RedundancyForecast::without(&report, NODES[2]).text;
        for expected in [
            "NO REDUNDANCY: the cluster will have 2 active members, and N=3 needs 3.",
            "one voter and no failover. Losing any node",
            "start an empty node at 127.0.0.1:7003 with --replace yes",
        ] {
            assert_contains(&text, expected);
        }
        report.status.mode = Mode::Standalone;
        report.status.replace_after_s = None;
        let text = RedundancyForecast::without(&report, NODES[2]).text;
        assert_contains(&text, "all keys unavailable");
        assert!(!text.contains("--replace"), "an older version: {text}");
    }

    #[test]
    fn the_forecast_describes_redundancy_and_alternatives() {
        for (members, n, expected) in [
            (4, 3, "3 active members, enough for N=3, W=2, R=2: writes"),
            (5, 5, "trilith cluster set --n 3"),
            (3, 3, "add another node first"),
            (2, 3, "disk loses all data"),
        ] {
            let text = RedundancyForecast::without(&cluster(members, n), NODES[1]).text;
            assert_contains(&text, expected);
        }
        let mut report = cluster(4, 3);
        kill(&mut report, 2);
        let text = RedundancyForecast::without(&report, NODES[1]).text;
        assert_contains(&text, "Unreachable among them: 1.");
    }
}
