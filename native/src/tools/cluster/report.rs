//! Aggregates the status replies of all members.

use trilith_store::sorted::SortedMap;

use crate::tools::client::ClusterClient;
use crate::tools::client::id::Id;
use crate::tools::client::status::{Member, Progress, Status};
use crate::tools::error::CliError;

/// The status replies of all members.
pub struct ClusterReport {
    /// The status of the node given with `--at`.
    pub status: Status,
    /// Each member's status, or the error from querying it.
    pub replies: SortedMap<Id, Result<Status, String>>,
}

impl ClusterReport {
    pub fn query(cluster: &ClusterClient) -> Result<Self, CliError> {
        let status = cluster.status()?;
        let replies = cluster.statuses(&status);
        Ok(Self::new(status, replies))
    }

    /// Builds the report. A queried node that is not a member has no regular contact with the members, and marks none as
    /// unreachable. In that case the `is_unreachable` flags are taken from a member's reply.
    fn new(mut status: Status, replies: SortedMap<Id, Result<Status, String>>) -> Self {
        let is_member = status.member(status.me).is_some();
        let mut statuses = replies.values().flatten();
        if !is_member && let Some(other) = statuses.find(|reply| reply.me != status.me) {
            for member in &mut status.members {
                member.is_unreachable = other
                    .member(member.id)
                    .is_some_and(|listed| listed.is_unreachable);
            }
        }
        Self { status, replies }
    }

    /// Iterates over the statuses of the nodes that replied.
    pub fn statuses(&self) -> impl Iterator<Item = &Status> {
        self.replies.values().flatten()
    }

    /// Returns the number of ranges: each data range counts towards one member's `leaders`, and the meta range is added.
    pub fn range_count(&self) -> u64 {
        let members = self.status.members.iter();
        members.map(|member| member.leaders).sum::<u64>() + 1
    }

    /// Returns the total progress of all nodes. A range that two nodes report during a leadership transfer counts once.
    pub fn progress(&self) -> Progress {
        let mut total = Progress::default();
        for status in self.statuses() {
            total += status.progress;
        }
        let duplicates = total.with_leader.saturating_sub(self.range_count());
        Progress {
            with_leader: total.with_leader - duplicates,
            in_place: total.in_place.saturating_sub(duplicates),
            ..total
        }
    }

    /// Returns the number of ranges whose leader is not among the nodes that replied.
    pub fn leaderless_count(&self) -> u64 {
        let with_leader = self.progress().with_leader;
        self.range_count().saturating_sub(with_leader)
    }

    /// Returns the newest version of the cluster map that any node reports.
    pub fn version(&self) -> u64 {
        let versions = self.statuses().map(|status| status.version);
        versions.max().unwrap_or(self.status.version)
    }

    /// Whether every range is placed as the newest cluster map specifies. Members that did not reply are ignored.
    pub fn has_converged(&self) -> bool {
        let version = self.version();
        let progress = self.progress();
        self.statuses().all(|status| status.version == version)
            && self.leaderless_count() == 0
            && progress.moving == 0
            && progress.in_place >= progress.with_leader
    }

    /// Returns the number of [dead](Self::is_dead) members.
    pub fn dead_count(&self) -> usize {
        let members = self.status.members.iter();
        members.filter(|member| self.is_dead(member)).count()
    }

    /// Whether a member is unreachable both from this tool and from the queried node.
    pub fn is_dead(&self, member: &Member) -> bool {
        member.is_unreachable && self.reply(member.id).is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tools::cluster::testing::{NODES, healthy_report, reply_mut};

    #[test]
    fn reachability_is_not_taken_from_a_non_member() {
        for (is_member, dead) in [(true, 0), (false, 1)] {
            let mut report = healthy_report();
            reply_mut(&mut report, 1).members[2].is_unreachable = true;
            report.replies.insert(NODES[2], Err("timed out".into()));
            (report.status.members).retain(|member| is_member || member.id != NODES[0]);
            let report = ClusterReport::new(report.status, report.replies);
            assert_eq!(report.dead_count(), dead);
        }
    }

    #[test]
    fn a_range_with_two_reported_leaders_counts_once() {
        let status = |me: &str, with_leader: u64| {
            let json = format!(
                r#"{{"me":"{me}","version":7,"quorum":{{"n":3,"w":2,"r":2}},
                "moving":{{"paused":false,"bytes_per_second":1,"at_once":4}},
                "members":[{{"id":"{me}","address":"127.0.0.1:7001","masters":256}}],
                "progress":{{"mastered":{with_leader},"in_place":{with_leader},"moving":0,"sent_bytes":9}}}}"#
            );
            serde_json::from_str::<Status>(&json).unwrap()
        };
        let first = status("0000000000000001", 130);
        let second = status("0000000000000002", 128);
        let report = ClusterReport {
            replies: [(first.me, Ok(first.clone())), (second.me, Ok(second))].into(),
            status: first,
        };
        let progress = report.progress();
        assert_eq!((progress.with_leader, progress.in_place), (257, 257));
        assert_eq!(progress.sent_bytes, 18);
    }
}
