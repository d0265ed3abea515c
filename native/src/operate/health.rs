//! The members' health, as they report it in `RING STATUS`.
//!
//! Each node decides its own condition. The tools must never judge it a second time, except for nodes of older versions,
//! which report none.

use trilith::ring::health::Condition;

use super::id::Id;
use super::status::{Member, Status, Trouble};
use super::survey::Survey;

impl Survey {
    /// The reply of a node, if it has given one.
    pub fn reply(&self, node: Id) -> Option<&Status> {
        self.heard.get(&node)?.as_ref().ok()
    }

    /// The name of a node's condition: from its reply, or else as it was reported to the queried node.
    pub fn condition(&self, node: Id) -> Option<&str> {
        let relayed = || self.status.members.iter().find(|it| it.id == node);
        match self.reply(node) {
            Some(status) => status.condition.as_deref(),
            None => relayed()?.condition.as_deref(),
        }
    }

    /// Whether a node reports this condition.
    pub fn is(&self, node: Id, condition: Condition) -> bool {
        self.condition(node) == Some(condition.name())
    }

    /// The condition of a node that is not ready although it should be. A drained or removed node is as the operator
    /// wants it.
    pub fn problem(&self, node: Id) -> Option<&str> {
        let intended = [Condition::Ready, Condition::Drained, Condition::Removed];
        (self.condition(node)).filter(|name| !intended.map(Condition::name).contains(name))
    }

    /// The storage error for which a member rejects writes, unless another condition takes precedence.
    pub fn trouble(&self, member: Id) -> Option<&Trouble> {
        let is_cause = self.condition(member).is_none()
            || self.is(member, Condition::Failed)
            || self.is(member, Condition::ReadOnly);
        self.reply(member)?.trouble.as_ref().filter(|_| is_cause)
    }

    /// How many members reject writes.
    pub fn troubled(&self) -> u64 {
        let members = self.heard.keys();
        members.filter(|&&id| self.trouble(id).is_some()).count() as u64
    }

    /// How many other members have a [problem](Self::problem).
    pub fn unready(&self) -> u64 {
        let ids = self.status.members.iter().map(|member| member.id);
        ids.filter(|&id| self.problem(id).is_some() && self.trouble(id).is_none())
            .count() as u64
    }

    /// Whether any node holds a member on probation. Each counts the failures that it has seen, and none its own.
    pub fn is_on_probation(&self, member: Id) -> bool {
        let mut rows = self.heard.values().flatten().flat_map(|it| &it.members);
        rows.any(|row| row.id == member && row.on_probation)
    }

    /// Whether the cluster is settled, and every member is reachable and ready or drained. The queried node counts even
    /// if it has yet to become a member.
    pub fn is_complete(&self) -> bool {
        let is_there = |member: &Member| !member.silent && self.reply(member.id).is_some();
        self.troubled() == 0
            && self.heard.keys().all(|&node| self.problem(node).is_none())
            && self.is_settled()
            && self.status.members.iter().all(is_there)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::operate::show::{status, status_json};
    use crate::operate::table::Paint;
    use crate::operate::testing::{self, told};

    use super::*;

    fn report(survey: &mut Survey, at: usize, condition: &str) {
        told(survey, at).condition = Some(condition.into());
        told(survey, at).not_ready = Some(format!("the reason for {condition}"));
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
            let mut survey = testing::survey();
            assert!(survey.is_complete());
            report(&mut survey, 1, condition);
            let text = status(&survey, Paint::OFF);
            for part in [
                "\nall 257 ranges are in place; 1 member is not ready\n".to_owned(),
                format!("  active, {state}  "),
                format!("\nnode 2b0000 is not ready: the reason for {condition}\n"),
            ] {
                assert!(text.contains(&part), "{part}: {text}");
            }
            let json = status_json(&survey);
            let member = &json["members"][1];
            assert_eq!(json["complete"], false);
            assert_eq!(member["condition"], condition);
            assert_eq!(member["not_ready"], format!("the reason for {condition}"));
        }
    }

    #[test]
    fn the_condition_of_a_member_that_does_not_reply_comes_from_the_queried_node() {
        let mut survey = testing::survey();
        survey.status.members[1].condition = Some("stalled".into());
        assert_eq!(survey.condition(testing::NODES[1]), Some("ready"));
        (survey.heard).insert(testing::NODES[1], Err("timed out".into()));
        let text = status(&survey, Paint::OFF);
        assert!(text.contains("  active, no reply, stalled  "), "{text}");
    }

    #[test]
    fn a_drained_member_and_one_on_probation_leave_the_cluster_complete() {
        let mut survey = testing::survey();
        survey.status.members[1].state = "draining".into();
        report(&mut survey, 1, "drained");
        // The queried node does not know of its own probation.
        told(&mut survey, 2).members[0].on_probation = true;
        let (text, json) = (status(&survey, Paint::OFF), status_json(&survey));
        assert!(!text.contains("not ready"), "{text}");
        assert!(text.contains("  active, on probation  "), "{text}");
        assert!(
            text.contains("\nnode 1a0000 has failed repeatedly"),
            "{text}"
        );
        assert_eq!(json["members"][0]["on_probation"], true);
        assert_eq!(json["complete"], true);
    }

    #[test]
    fn a_queried_node_that_waits_to_replace_a_member_is_not_called_removed() {
        let mut survey = testing::survey();
        survey.status.members.remove(0);
        report(&mut survey, 0, "replacing");
        let text = status(&survey, Paint::OFF);
        let remark = "1a00000000000001, is not a member yet: the reason for replacing\n";
        assert!(text.contains(remark) && !text.contains("removed"), "{text}");
        assert!(!survey.is_complete());
    }

    #[test]
    fn only_the_clocks_of_older_nodes_are_judged_here() {
        let mut survey = testing::survey();
        for (at, ahead_ms) in [60_000, 0, 1].into_iter().enumerate() {
            told(&mut survey, at).ahead_ms = Some(ahead_ms);
        }
        let remarks = |survey: &Survey| status(survey, Paint::OFF).matches("60.0 s ahead").count();
        assert_eq!(remarks(&survey), 0);
        report(&mut survey, 0, "clock_skewed");
        assert_eq!(remarks(&survey), 1);
        told(&mut survey, 0).condition = None;
        assert_eq!(remarks(&survey), 1);
    }

    #[test]
    fn a_cluster_of_an_older_version_can_be_complete() {
        let mut survey = testing::survey();
        survey.status.replace_after_s = None;
        (0..3).for_each(|at| told(&mut survey, at).condition = None);
        let json = status_json(&survey);
        assert_eq!(json["complete"], true);
        assert_eq!(json["members"][0]["condition"], json!(null));
        assert!(!status(&survey, Paint::OFF).contains("replace-after"));
    }
}
