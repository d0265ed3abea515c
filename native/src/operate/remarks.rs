//! The warnings below the table of `trilith cluster status`, each with what to do about it.

use trilith::ring::health::Condition;

use super::clocks;
use super::id::{Id, digits_needed};
use super::redundancy::{has_spare, shortage};
use super::replace_after::{self, Delay};
use super::show::count;
use super::status::{Member, Trouble};
use super::survey::Survey;

/// All warnings, the most urgent first.
pub fn remarks(survey: &Survey) -> Vec<String> {
    let status = &survey.status;
    let digits = digits_needed(status.members.iter().map(|member| member.id));
    let needed = status.members.iter().filter(|it| !is_drained(survey, it));
    let dead = needed.clone().filter(|it| survey.is_dead(it)).count();
    let (needed, lost) = (needed.count(), survey.without_leader());
    // Where so many are away, nodes are more likely to be elsewhere than lost, and none could be removed.
    let is_cut_off = dead > 0 && 2 * dead >= needed;
    let mut remarks = Vec::new();
    if is_cut_off {
        remarks.push(missing(dead, needed));
    } else if lost > 0 && dead > 0 {
        remarks.push(format!(
            "no leader for {}: if this persists, too many replicas are down. Restart the unreachable nodes or, \
             if they are permanently lost, run: trilith cluster recover all",
            count(lost, "range")
        ));
    }
    for member in &status.members {
        let id = member.id.prefix(digits);
        if !survey.is_dead(member) {
            remarks.extend(of_reach(survey, member, &id));
        } else if is_drained(survey, member) {
            remarks.push(format!(
                "node {id} is drained and stopped. To finish, run: trilith cluster remove {id} --yes"
            ));
        } else if !is_cut_off {
            remarks.push(of_dead(survey, member, &id));
        }
    }
    for &node in survey.heard.keys() {
        remarks.extend(of_health(survey, node, &node.prefix(digits)));
    }
    remarks.extend(shortage(status));
    if status.replace_after_s > Some(0) {
        remarks.extend(replace_after::lack_of_spare(status));
    }
    if status.moving.paused {
        remarks.push("rebalancing is paused. To resume: trilith cluster resume".to_owned());
    }
    remarks
}

/// Whether a member has given up all of its replicas.
fn is_drained(survey: &Survey, member: &Member) -> bool {
    member.is_draining() && survey.is_settled()
}

fn of_dead(survey: &Survey, member: &Member, id: &str) -> String {
    let (status, address) = (&survey.status, &member.address);
    let has_successor =
        (status.members.iter()).any(|it| it.id != member.id && it.address == *address);
    let advice = match status.replace_after_s {
        Some(seconds @ 1..) if has_spare(status) && member.takes_replicas() => format!(
            "It is removed after {} of silence, if the other members are healthy and rebalancing is not paused. To \
             remove it now",
            Delay(seconds)
        ),
        Some(_) if !has_successor && member.takes_replicas() => format!(
            "If its data is lost, start an empty node at {address} with --replace yes. To continue without it"
        ),
        _ => "If it is permanently lost".to_owned(),
    };
    format!("node {id} is unreachable. {advice}, run: trilith cluster remove {id}")
}

fn of_reach(survey: &Survey, member: &Member, id: &str) -> Option<String> {
    if survey.trouble(member.id).is_some() {
        None
    } else if member.silent {
        Some(format!(
            "node {id} is reachable from here, but not from the queried node: check the network between them"
        ))
    } else if let Some(Err(why)) = survey.heard.get(&member.id) {
        Some(format!(
            "node {id} is in contact with the cluster, but cannot be queried from here at {}: {why}",
            member.address
        ))
    } else {
        is_drained(survey, member).then(|| {
            format!("node {id} is drained. Stop it, then run: trilith cluster remove {id} --yes")
        })
    }
}

/// What a node that has replied reports of itself, and its probation.
fn of_health(survey: &Survey, node: Id, id: &str) -> Vec<String> {
    let Some(reply) = survey.reply(node) else {
        return Vec::new();
    };
    let is_member = survey.status.members.iter().any(|member| member.id == node);
    let reason = (survey.problem(node)).map(|name| reply.not_ready.as_deref().unwrap_or(name));
    // The measurement says by how much the clock is off. Whether it is, only a node of an older version leaves open.
    let is_skewed = reply.condition.is_none() || survey.is(node, Condition::ClockSkewed);
    let skew = (clocks::off(survey).into_iter()).find(|(off, _)| *off == node && is_skewed);
    let mut remarks = Vec::from_iter(skew.map(|(_, ahead_ms)| clocks::remark(id, ahead_ms)));
    remarks.extend(match (survey.trouble(node), reason) {
        (Some(trouble), _) => Some(trouble_of(id, trouble)),
        (None, Some(reason)) if !is_member => Some(format!(
            "the queried node, {node}, is not a member yet: {reason}"
        )),
        (None, None) if !is_member => Some(format!(
            "the queried node, {node}, has been removed from the cluster; to rejoin, start it with an empty data \
             directory"
        )),
        (None, reason) => (reason.filter(|_| skew.is_none()))
            .map(|reason| format!("node {id} is not ready: {reason}")),
    });
    let is_news = reply.trouble.is_none() && !survey.is(node, Condition::LowOnSpace);
    let notes = (reply.warning.iter().filter(|_| is_news)).chain(&reply.corruption);
    remarks.extend(notes.map(|note| format!("node {id}: {note}")));
    if survey.is_on_probation(node) {
        remarks.push(format!(
            "node {id} has failed repeatedly, and gets its ranges back once it has stayed up for a while: check its log"
        ));
    }
    remarks
}

fn missing(dead: usize, members: usize) -> String {
    let unreachable = match dead {
        1 => "is unreachable at its last known address",
        _ => "are unreachable at their last known addresses",
    };
    format!(
        "{dead} of {members} members {unreachable}. Start any that are stopped. If they are running, their \
         addresses may have changed: restart one of them with --join HOST:PORT of another. Only if their disks \
         are permanently lost, run: trilith cluster recover all"
    )
}

fn trouble_of(id: impl std::fmt::Display, trouble: &Trouble) -> String {
    let what = &trouble.what;
    match (trouble.stopped, trouble.full) {
        (true, _) => format!(
            "node {id} has stopped after a storage failure ({what}): check its disk, then restart it"
        ),
        (false, true) => format!(
            "node {id} is rejecting writes because its disk is full ({what}): free some space, and writes resume \
             automatically"
        ),
        (false, false) => format!(
            "node {id} is temporarily rejecting writes ({what}): if this persists, check its log"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operate::testing::{grow, kill, survey, told};

    #[test]
    fn drained_members_that_were_stopped_are_no_reason_to_recover() {
        let mut survey = survey();
        grow(&mut survey, 6);
        for at in 3..6 {
            survey.status.members[at].state = "draining".into();
            kill(&mut survey, at);
        }
        let expected = ["4d0000", "5e0000", "6f0000"].map(|id| {
            format!("node {id} is drained and stopped. To finish, run: trilith cluster remove {id} --yes")
        });
        assert_eq!(remarks(&survey), expected);
    }

    #[test]
    fn the_advice_on_a_dead_member_depends_on_what_can_replace_it() {
        let advice = |members, replace_after_s| {
            let mut survey = survey();
            grow(&mut survey, members);
            kill(&mut survey, 2);
            survey.status.replace_after_s = replace_after_s;
            remarks(&survey).join("\n")
        };
        for (members, after_s, expected) in [
            (4, Some(600), "It is removed after 10m of silence"),
            (4, Some(0), "an empty node at 127.0.0.1:7003"),
            (3, Some(600), "an empty node at 127.0.0.1:7003"),
            (3, Some(600), "\nreplace-after has no effect"),
            (3, None, "unreachable. If it is permanently lost, run"),
        ] {
            let text = advice(members, after_s);
            assert!(text.contains(expected), "{expected}: {text}");
        }
    }

    #[test]
    fn low_disk_space_is_reported_once() {
        let mut survey = survey();
        let reply = told(&mut survey, 1);
        reply.condition = Some("low_on_space".into());
        reply.warning = Some("disk full".into());
        reply.not_ready = reply.warning.clone();
        assert_eq!(remarks(&survey), ["node 2b0000 is not ready: disk full"]);
    }
}
