//! The redundancy that a number of members gives, now and after one of them has left.
//!
//! This follows `target_voters` in the ring's `meta/mover.rs`: N voters if there are N active members, and otherwise one.

use trilith::ring::{Mode, Quorum};

use super::id::Id;
use super::price::price;
use super::show::count;
use super::status::{Member, Status, Triple};
use super::survey::Survey;

/// The number of members that can hold replicas.
pub fn active(status: &Status) -> usize {
    let members = status.members.iter();
    members.filter(|member| member.takes_replicas()).count()
}

/// Whether the ranges keep N voters without any one member.
pub fn has_spare(status: &Status) -> bool {
    active(status) > usize::from(status.quorum.n)
}

/// The quorums that ranges settle on: with fewer than N members, each has a single voter.
pub fn in_effect(status: &Status) -> Triple {
    match active(status) < usize::from(status.quorum.n) {
        true => Triple { n: 1, w: 1, r: 1 },
        false => status.quorum,
    }
}

/// What it means that there are fewer members than replicas should be.
pub fn shortage(status: &Status) -> Option<String> {
    let (n, active) = (status.quorum.n, active(status));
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

/// The redundancy that is left once a member has been drained or removed.
pub struct Outlook {
    /// The number of active members that remain.
    pub members: usize,
    /// The quorums that will be in effect.
    pub quorum: Triple,
    /// Whether it is this step that leaves fewer than N members.
    pub loses_voters: bool,
    /// The same in words, with the alternatives.
    pub text: String,
}

impl Outlook {
    /// The outlook for the cluster without `node`.
    pub fn without(survey: &Survey, node: Id) -> Self {
        let before = &survey.status;
        let mut after = before.clone();
        after.members.retain(|member| member.id != node);
        let (members, quorum) = (active(&after), in_effect(&after));
        let loses_voters = quorum != in_effect(before);
        let mut lines = vec![describe(&after)];
        let is_down = |member: &&Member| member.takes_replicas() && survey.is_dead(member);
        lines.extend(match after.members.iter().filter(is_down).count() {
            0 => None,
            down => Some(format!(
                "Unreachable among them: {down}. The cluster tolerates that many fewer failures."
            )),
        });
        let leaving = before.members.iter().find(|member| member.id == node);
        if let Some(member) = leaving.filter(|_| loses_voters && members > 0) {
            lines.push(alternatives(survey, member, members));
        }
        Self {
            members,
            quorum,
            loses_voters,
            text: lines.join("\n"),
        }
    }

    /// For programs.
    pub fn json(&self) -> serde_json::Value {
        serde_json::json!({"active_members": self.members, "quorum": self.quorum})
    }
}

fn describe(after: &Status) -> String {
    let (members, Triple { n, w, r }) = (active(after), after.quorum);
    let left = format!(
        "the cluster will have {}",
        count(members as u64, "active member")
    );
    if members >= usize::from(n) {
        let price = Quorum::new(n, w, r).map(price).unwrap_or_default();
        return format!("Afterwards {left}, enough for {}: {price}.", after.quorum);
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
        "NO REDUNDANCY: {left}, and N={n} needs {n}. Every range will have one voter and no failover. {risk}."
    )
}

/// How to keep the redundancy that the cluster would lose with `member`.
fn alternatives(survey: &Survey, member: &Member, remaining: usize) -> String {
    let can_replace = survey.is_dead(member) && survey.status.replace_after_s.is_some();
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
    use trilith::ring::NodeId;
    use trilith::ring::membership::Configuration;
    use trilith::ring::meta::mover::is_at_target;
    use trilith::ring::meta::{ClusterMap, Proposal};

    use super::*;
    use crate::operate::testing::{NODES, grow, kill, survey};

    fn cluster(members: usize, n: u8) -> Survey {
        let mut survey = survey();
        grow(&mut survey, members);
        survey.status.members.truncate(members);
        let majority = n / 2 + 1;
        survey.status.quorum = Triple {
            n,
            w: majority,
            r: majority,
        };
        survey
    }

    #[test]
    fn the_outlook_is_what_the_ring_settles_on_in_every_size_and_mode() {
        let quorum_of = |it: Triple| Quorum::new(it.n, it.w, it.r).unwrap();
        let sizes = (2..=6).flat_map(|members| [1, 2, 3, 5].map(|n| (members, n)));
        for ((members, n), mode) in sizes.flat_map(|size| Mode::ALL.map(|mode| (size, mode))) {
            let survey = cluster(members, n);
            let ids = Vec::from_iter(survey.status.members.iter().map(|it| NodeId(it.id.0)));
            let configured = quorum_of(survey.status.quorum);
            let mut map = ClusterMap::single_node(ids[0], "0:1".into(), "a".into(), configured)
                .with_mode(mode);
            for &id in &ids[1..] {
                let join = Proposal::join(id, format!("{}:1", id.0), "a".into());
                map.apply(&join).unwrap();
            }
            map.apply(&Proposal::Remove(ids[1])).unwrap();

            let outlook = Outlook::without(&survey, NODES[1]);
            let (wanted, quorum) = map.target_placement(0);
            let voters = &wanted[..outlook.quorum.n.into()];
            let mut predicted = Configuration::initial(&wanted, configured);
            let alone = Configuration::initial(voters, quorum_of(outlook.quorum));
            predicted.learners = predicted.voters.members.split_off(voters.len());
            predicted.voters = alone.voters;
            assert!(
                is_at_target(&predicted, &wanted, quorum),
                "{members} {n} {mode}"
            );
            assert_eq!(outlook.loses_voters, members == usize::from(n));
        }
    }

    #[test]
    fn a_dead_node_of_three_is_better_replaced_than_removed() {
        let mut survey = cluster(3, 3);
        kill(&mut survey, 2);
        let text = Outlook::without(&survey, NODES[2]).text;
        for part in [
            "NO REDUNDANCY: the cluster will have 2 active members, and N=3 needs 3.",
            "one voter and no failover. Losing any node",
            "start an empty node at 127.0.0.1:7003 with --replace yes",
        ] {
            assert!(text.contains(part), "{part}: {text}");
        }
        survey.status.mode = Mode::Standalone;
        survey.status.replace_after_s = None;
        let text = Outlook::without(&survey, NODES[2]).text;
        assert!(text.contains("all keys unavailable"), "{text}");
        assert!(!text.contains("--replace"), "an older version: {text}");
    }

    #[test]
    fn the_outlook_names_what_is_left_and_the_alternatives() {
        for (members, n, part) in [
            (4, 3, "3 active members, enough for N=3, W=2, R=2: writes"),
            (5, 5, "trilith cluster set --n 3"),
            (3, 3, "add another node first"),
            (2, 3, "disk loses all data"),
        ] {
            let text = Outlook::without(&cluster(members, n), NODES[1]).text;
            assert!(text.contains(part), "{part}: {text}");
        }
        let mut survey = cluster(4, 3);
        kill(&mut survey, 2);
        let text = Outlook::without(&survey, NODES[1]).text;
        assert!(text.contains("Unreachable among them: 1."), "{text}");
    }
}
