//! Members that go: drained first, or dead.

use serde_json::json;
use trilith::ring::{Mode, Quorum};

use super::Answer;
use super::args::{DrainArgs, RemoveArgs};
use super::id::{Id, RangeName, resolve};
use super::problem::Problem;
use super::ranges::{Ranges, name_all};
use super::redundancy::{self, Outlook};
use super::show::count;
use super::status::Member;
use super::survey::{Cluster, Survey};
use super::wait::until_settled;
use super::warning;

/// Moves everything away from a node. Says first what redundancy will be left, because a drain cannot be cancelled.
pub fn drain(args: &DrainArgs) -> Result<Answer, Problem> {
    drain_for(args, |outlook| {
        // Programs find it in the answer.
        if !args.at.json {
            warning::say(&outlook.text);
        }
        if outlook.loses_voters && !args.yes {
            warning::allow_cancelling(
                "a drain cannot be undone, and this one leaves no redundancy",
            );
        }
    })
}

/// As [`drain`]. `tell` is called before anything is changed.
fn drain_for(args: &DrainArgs, tell: impl FnOnce(&Outlook)) -> Result<Answer, Problem> {
    let cluster = Cluster::at(&args.at);
    let before = cluster.survey()?;
    let status = &before.status;
    let id = resolve(&args.node, &status.members, &cluster.at)?;
    let outlook = Outlook::without(&before, id);
    // The node rejects the drain of its last active member.
    if outlook.members > 0 {
        tell(&outlook);
    }
    let doing = format!("draining node {id}");
    cluster.order(&cluster.at, &["RING", "DRAIN", &id.to_string()], &doing)?;
    let survey = until_settled(&cluster, status.version, &doing, args.wait)?;
    let mut text = match &survey {
        Some(_) => format!(
            "Node {id} is drained. Stop it, then run: trilith cluster remove {id} --yes --at {}\n",
            cluster.at
        ),
        None => format!(
            "Draining node {id}. To follow progress: trilith cluster status --watch --at {}\n",
            cluster.at
        ),
    };
    text.extend(survey.as_ref().and_then(shortage));
    let json = json!({"drained": id, "done": survey.is_some(), "redundancy": outlook.json()});
    Ok(Answer { text, json })
}

/// Takes a node out of the map.
pub fn remove(args: &RemoveArgs) -> Result<Answer, Problem> {
    let cluster = Cluster::at(&args.at);
    let survey = cluster.survey()?;
    let id = resolve(&args.node, &survey.status.members, &cluster.at)?;
    if id == survey.status.me {
        return Err(Problem::usage(
            format!("cannot remove the node at {} through itself", cluster.at),
            "connect to another member with --at HOST:PORT",
        ));
    }
    let outlook = Outlook::without(&survey, id);
    if !args.yes {
        let ranges = Ranges::ask(&cluster, &survey.status);
        return Err(Problem::usage(
            format!(
                "{}\n{}",
                Loss::of(&survey, &ranges, id).text(),
                outlook.text
            ),
            format!(
                "to confirm: trilith cluster remove {id} --yes --at {}",
                cluster.at
            ),
        ));
    }
    let doing = format!("removing node {id}");
    cluster.order(&cluster.at, &["RING", "REMOVE", &id.to_string()], &doing)?;
    let settled = until_settled(&cluster, survey.status.version, &doing, args.wait)?;
    let mut text = match &settled {
        Some(_) => {
            format!("Removed node {id}. Rebalancing is complete.\n")
        }
        None => format!(
            "Removed node {id}. To follow rebalancing: trilith cluster status --watch --at {}\n",
            cluster.at
        ),
    };
    match &settled {
        Some(survey) => text.extend(shortage(survey)),
        None if outlook.loses_voters => {
            text.push_str(outlook.text.lines().next().unwrap_or_default())
        }
        None => {}
    }
    let json = json!({"removed": id, "done": settled.is_some(), "redundancy": outlook.json()});
    Ok(Answer { text, json })
}

fn shortage(survey: &Survey) -> Option<String> {
    redundancy::shortage(&survey.status).map(|text| format!("{text}\n"))
}

/// What the removal of a node takes away.
struct Loss<'a> {
    member: Option<&'a Member>,
    id: Id,
    is_alive: bool,
    /// Whether other members get new replicas in place of its own. In standalone mode, all have every key already.
    is_rebuilt: bool,
    /// Ranges that it has a replica of.
    held: usize,
    /// Those of them of which too few other replicas are at hand to elect a leader.
    stuck: Vec<RangeName>,
    /// Those of them of which no other replica is at hand.
    alone: Vec<RangeName>,
    /// Ranges that no node which answers has.
    unknown: &'a [RangeName],
}

impl<'a> Loss<'a> {
    fn of(survey: &'a Survey, ranges: &'a Ranges, id: Id) -> Self {
        let mut loss = Self {
            member: survey.status.members.iter().find(|member| member.id == id),
            id,
            is_alive: survey.heard.get(&id).is_some_and(Result::is_ok),
            is_rebuilt: survey.status.mode == Mode::Cluster
                && redundancy::has_spare(&survey.status),
            held: 0,
            stuck: Vec::new(),
            alone: Vec::new(),
            unknown: &ranges.lost,
        };
        for range in ranges.iter().filter(|range| range.is_of(id)) {
            let Some(told) = range.told() else {
                continue;
            };
            loss.held += 1;
            let mut others = range.voters_at_hand();
            others.remove(&id);
            let quorum = Quorum::new(told.quorum.n, told.quorum.w, told.quorum.r);
            let elect = quorum.map_or(1, Quorum::elect);
            if !told.voters.contains(&id) || others.len() >= usize::from(elect) {
                continue;
            }
            if others.is_empty() {
                loss.alone.push(range.name);
            } else {
                loss.stuck.push(range.name);
            }
        }
        loss
    }

    fn text(&self) -> String {
        let address = self.member.map_or("", |member| &member.address);
        let mut text = format!(
            "removing node {} ({address}) requires --yes; nothing was changed\n",
            self.id
        );
        text.push_str("Removal is permanent: the node cannot rejoin under this ID, ");
        text.push_str("and data stored only on it is lost.\n");
        let copies = count(self.held as u64, "range");
        match self.held {
            0 => text.push_str("It holds no replicas."),
            _ if self.is_rebuilt => text.push_str(&format!(
                "It holds replicas of {copies}; they will be rebuilt from the remaining replicas."
            )),
            _ => text.push_str(&format!("It holds replicas of {copies}.")),
        }
        let is_drained = self.held == 0 && self.member.is_some_and(Member::is_draining);
        if self.is_alive && !is_drained {
            text.push_str(&format!(
                "\nIt is still running. To avoid data loss, drain it first: trilith cluster drain {}",
                self.id
            ));
        }
        if !self.alone.is_empty() {
            text.push_str(&format!(
                "\nDATA LOSS: it is the only available voter of {}.",
                name_all(&self.alone)
            ));
        }
        if !self.stuck.is_empty() {
            text.push_str(&format!(
                "\nUNAVAILABLE: too few voters would remain to elect a leader for {}.",
                name_all(&self.stuck)
            ));
        }
        if !self.unknown.is_empty() {
            text.push_str(&format!(
                "\nNo reachable node has a replica of {}.",
                name_all(self.unknown)
            ));
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operate::args::Wait;
    use crate::operate::testing::{FakeCluster, NODES};

    fn removal(cluster: &FakeCluster, node: &str, yes: bool) -> Result<Answer, Problem> {
        remove(&RemoveArgs {
            node: node.into(),
            yes,
            at: cluster.at(),
            wait: Wait::default(),
        })
    }

    #[test]
    fn draining_waits_until_everything_is_in_place() {
        let cluster = FakeCluster::new(3);
        cluster.unsettle(2);
        let answer = drain(&DrainArgs {
            node: "3c".into(),
            yes: true,
            at: cluster.at(),
            wait: Wait::default(),
        })
        .unwrap();
        assert_eq!(cluster.orders(), ["0: RING DRAIN 3c00000000000003"]);
        assert_eq!(cluster.unsettled(), 0, "it has not waited");
        assert!(
            answer.text.starts_with("Node 3c00000000000003 is drained."),
            "{}",
            answer.text
        );
    }

    #[test]
    fn a_request_that_does_not_wait_is_answered_at_once() {
        let cluster = FakeCluster::new(3);
        cluster.unsettle(1000);
        let wait = Wait {
            no_wait: true,
            timeout: None,
        };
        let node = "2b".into();
        let at = cluster.at();
        let answer = drain(&DrainArgs {
            node,
            yes: true,
            at,
            wait,
        })
        .unwrap();
        assert_eq!(answer.json["done"], false);
    }

    #[test]
    fn a_request_that_waits_in_vain_fails() {
        let cluster = FakeCluster::new(3);
        cluster.unsettle(1000);
        let wait = Wait {
            no_wait: false,
            timeout: Some(1),
        };
        let node = "2b".into();
        let at = cluster.at();
        let problem = drain(&DrainArgs {
            node,
            yes: true,
            at,
            wait,
        })
        .map(drop)
        .unwrap_err();
        assert_eq!(problem.exit_code(), 1);
        assert!(
            problem.failure.what.contains("did not finish within 1 s"),
            "{problem}"
        );
    }

    #[test]
    fn nothing_is_removed_without_yes() {
        let cluster = FakeCluster::new(3);
        let problem = removal(&cluster, "3c", false).map(drop).unwrap_err();
        assert_eq!(problem.exit_code(), 2);
        assert_eq!(cluster.orders(), [""; 0]);
        let what = &problem.failure.what;
        assert!(what.contains("It holds replicas of 3 ranges"), "{what}");
        assert!(
            what.contains("drain it first: trilith cluster drain 3c00000000000003"),
            "{what}"
        );
        assert!(!what.contains("DATA LOSS"), "{what}");
        assert!(what.contains("one voter and no failover"), "{what}");
        assert!(!what.contains("rebuilt"), "{what}");
        assert!(problem.failure.remedy.contains("--yes"), "{problem}");
    }

    #[test]
    fn what_is_lost_with_a_node_is_said() {
        let cluster = FakeCluster::new(3);
        cluster.stop(1);
        let what = removal(&cluster, "3c", false)
            .map(drop)
            .unwrap_err()
            .failure
            .what;
        assert!(
            what.contains("would remain to elect a leader for ranges 0, 1, meta"),
            "{what}"
        );
    }

    #[test]
    fn with_yes_it_is_removed() {
        let cluster = FakeCluster::new(3);
        cluster.stop(2);
        let answer = removal(&cluster, &NODES[2].to_string(), true).unwrap();
        assert_eq!(cluster.orders(), ["0: RING REMOVE 3c00000000000003"]);
        assert_eq!(answer.json["done"], true);
    }

    #[test]
    fn a_node_does_not_remove_itself() {
        let cluster = FakeCluster::new(3);
        let problem = removal(&cluster, "1a", true).map(drop).unwrap_err();
        assert_eq!(problem.exit_code(), 2);
        assert_eq!(cluster.orders(), [""; 0]);
    }

    #[test]
    fn a_drain_says_what_is_left_before_it_begins() {
        let cluster = FakeCluster::new(3);
        let args = DrainArgs {
            node: "3c".into(),
            yes: false,
            at: cluster.at(),
            wait: Wait::default(),
        };
        let mut told = None;
        let tell = |outlook: &Outlook| told = Some((outlook.loses_voters, cluster.orders()));
        let answer = drain_for(&args, tell).unwrap();
        assert_eq!(told, Some((true, Vec::new())));
        let left = json!({"active_members": 2, "quorum": {"n": 1, "w": 1, "r": 1}});
        assert_eq!(answer.json["redundancy"], left);
    }
}
