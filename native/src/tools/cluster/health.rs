//! The members' health, as they report it in `RING STATUS`.
//!
//! Each node determines its own condition. The tools must never re-evaluate it, except for nodes of older versions, which
//! report none.

use trilith_cluster::ring::health::Condition;

use super::report::ClusterReport;
use crate::tools::client::id::Id;
use crate::tools::client::status::{Member, Status, StorageFault};

impl ClusterReport {
    /// Returns a node's status reply, if it replied.
    pub fn reply(&self, node: Id) -> Option<&Status> {
        self.replies.get(&node)?.as_ref().ok()
    }

    /// Returns the name of a node's condition, from its own reply or else as relayed by the queried node.
    pub fn condition(&self, node: Id) -> Option<&str> {
        match self.reply(node) {
            Some(status) => status.condition.as_deref(),
            None => self.status.member(node)?.condition.as_deref(),
        }
    }

    pub fn has_condition(&self, node: Id, condition: Condition) -> bool {
        self.condition(node) == Some(condition.name())
    }

    /// Returns the condition of a node that is unexpectedly not ready. Being drained or removed is intentional, and does
    /// not count.
    pub fn abnormal_condition(&self, node: Id) -> Option<&str> {
        let intended = [Condition::Ready, Condition::Drained, Condition::Removed];
        (self.condition(node)).filter(|name| !intended.map(Condition::name).contains(name))
    }

    /// Returns the storage fault that makes a member reject writes, unless another condition takes precedence.
    pub fn storage_fault(&self, member: Id) -> Option<&StorageFault> {
        let is_cause = self.condition(member).is_none()
            || self.has_condition(member, Condition::Failed)
            || self.has_condition(member, Condition::ReadOnly);
        let fault = self.reply(member)?.storage_fault.as_ref();
        fault.filter(|_| is_cause)
    }

    /// Returns the number of members that reject writes because of a storage fault.
    pub fn faulty_count(&self) -> u64 {
        let ids = self.replies.keys();
        ids.filter(|&&id| self.storage_fault(id).is_some()).count() as u64
    }

    /// Returns the number of members that have an [abnormal condition](Self::abnormal_condition) but no storage fault.
    pub fn unready_count(&self) -> u64 {
        let ids = self.status.members.iter().map(|member| member.id);
        ids.filter(|&id| self.abnormal_condition(id).is_some() && self.storage_fault(id).is_none())
            .count() as u64
    }

    /// Whether any node withholds leadership from `member` after repeated failures. A node counts only those of other nodes.
    pub fn is_on_probation(&self, member: Id) -> bool {
        let mut rows = self.statuses().flat_map(|status| &status.members);
        rows.any(|row| row.id == member && row.on_probation)
    }

    /// Whether the cluster has converged, and every member is reachable and either ready or drained. The queried node
    /// counts even if it is not a member yet.
    pub fn is_healthy(&self) -> bool {
        let is_reachable =
            |member: &Member| !member.is_unreachable && self.reply(member.id).is_some();
        let is_normal = |&node: &Id| self.abnormal_condition(node).is_none();
        self.faulty_count() == 0
            && self.replies.keys().all(is_normal)
            && self.has_converged()
            && self.status.members.iter().all(is_reachable)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::tools::cluster::status::render::{status, status_json};
    use crate::tools::cluster::testing::{NODES, assert_contains, healthy_report, reply_mut};
    use crate::tools::output::table::Palette;

    fn set_condition(report: &mut ClusterReport, index: usize, condition: &str) {
        reply_mut(report, index).condition = Some(condition.into());
        reply_mut(report, index).not_ready = Some(format!("the reason for {condition}"));
    }

    #[test]
    fn a_member_that_is_not_ready_is_shown_with_its_own_reason() {
        for (condition, state) in [
            ("stalled", "stalled"),
            ("cut_off", "cut off"),
            ("catching_up", "catching up"),
            ("clock_skewed", "clock skewed"),
            ("of_a_later_version", "of a later version"),
        ] {
            let mut report = healthy_report();
            assert!(report.is_healthy());
            set_condition(&mut report, 1, condition);
            let text = status(&report, Palette::OFF);
            for expected in [
                "\nall 257 ranges are in place; 1 member is not ready\n".to_owned(),
                format!("  active, {state}  "),
                format!("\nnode 2b0000 is not ready: the reason for {condition}\n"),
            ] {
                assert_contains(&text, &expected);
            }
            let json = status_json(&report);
            let member = &json["members"][1];
            assert_eq!(json["complete"], false);
            assert_eq!(member["condition"], condition);
            assert_eq!(member["not_ready"], format!("the reason for {condition}"));
        }
    }

    #[test]
    fn the_condition_of_a_member_that_does_not_reply_comes_from_the_queried_node() {
        let mut report = healthy_report();
        report.status.members[1].condition = Some("stalled".into());
        assert_eq!(report.condition(NODES[1]), Some("ready"));
        (report.replies).insert(NODES[1], Err("timed out".into()));
        let text = status(&report, Palette::OFF);
        assert_contains(&text, "  active, no reply, stalled  ");
    }

    #[test]
    fn drained_members_and_probation_leave_the_cluster_healthy() {
        let mut report = healthy_report();
        report.status.members[1].state = "draining".into();
        set_condition(&mut report, 1, "drained");
        // A node's probation is reported only by the other nodes.
        reply_mut(&mut report, 2).members[0].on_probation = true;
        let (text, json) = (status(&report, Palette::OFF), status_json(&report));
        assert!(!text.contains("not ready"), "{text}");
        assert_contains(&text, "  active, on probation  ");
        assert_contains(&text, "\nnode 1a0000 has failed repeatedly");
        assert_eq!(json["members"][0]["on_probation"], true);
        assert_eq!(json["complete"], true);
    }

    #[test]
    fn a_pending_replacement_node_is_not_reported_as_removed() {
        let mut report = healthy_report();
        report.status.members.remove(0);
        set_condition(&mut report, 0, "replacing");
        let text = status(&report, Palette::OFF);
        let warning = "1a00000000000001, is not a member yet: the reason for replacing\n";
        assert_contains(&text, warning);
        assert!(!text.contains("removed"), "{text}");
        assert!(!report.is_healthy());
    }

    #[test]
    fn the_tool_checks_clock_skew_only_for_older_nodes() {
        let mut report = healthy_report();
        for (index, offset_ms) in [60_000, 0, 1].into_iter().enumerate() {
            reply_mut(&mut report, index).clock_offset_ms = Some(offset_ms);
        }
        let warning_count =
            |report: &ClusterReport| status(report, Palette::OFF).matches("60.0 s ahead").count();
        assert_eq!(warning_count(&report), 0);
        set_condition(&mut report, 0, "clock_skewed");
        assert_eq!(warning_count(&report), 1);
        reply_mut(&mut report, 0).condition = None;
        assert_eq!(warning_count(&report), 1);
    }

    #[test]
    fn a_cluster_of_an_older_version_can_be_healthy() {
        let mut report = healthy_report();
        report.status.replace_after_s = None;
        (0..3).for_each(|index| reply_mut(&mut report, index).condition = None);
        let json = status_json(&report);
        assert_eq!(json["complete"], true);
        assert_eq!(json["members"][0]["condition"], json!(null));
        assert!(!status(&report, Palette::OFF).contains("replace-after"));
    }
}
