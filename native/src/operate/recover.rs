//! Leaders again for ranges that have lost too many replicas.
//!
//! Of the replicas at hand one becomes the whole range. A range of which none is left begins anew: without keys, or, if
//! it is the list of members, as the newest map says that any node knows.

use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::json;
use trilith::ring::Quorum;
use trilith::sorted::sort_cold_by_key;
use trilith::sorted::{SortedMap, SortedSet};

use super::Answer;
use super::args::{Lost, RecoverArgs};
use super::id::{Id, RangeName, resolve};
use super::problem::Problem;
use super::ranges::{RangeView, Ranges, name_all};
use super::show::count;
use super::status::Status;
use super::survey::Cluster;
use super::transfer::{SOON, address_of, await_leader};

/// A leader that too few nodes follow has noticed it by then, and every range that can elect one has.
const QUIET: Duration = Duration::from_millis(1500);

/// Makes one replica the whole range.
pub fn recover(args: &RecoverArgs) -> Result<Answer, Problem> {
    let cluster = Cluster::at(&args.at);
    let mut recovered = Vec::new();
    loop {
        let status = cluster.status()?;
        let ranges = match args.range {
            Lost::All => settled(&cluster, &status),
            Lost::One(_) => Ranges::ask(&cluster, &status),
        };
        let word = args.keep.as_deref();
        let keep = word.map(|word| resolve(word, &status.members, &cluster.at));
        let plans = Planner {
            cluster: &cluster,
            status: &status,
            ranges: &ranges,
            keep: keep.transpose()?,
        }
        .plans(args.range)?;
        if plans.is_empty() {
            return Ok(summary(&cluster, &status, &ranges, &recovered));
        }
        if !args.yes {
            return Err(Problem::usage(
                loss(&plans, &ranges, &status),
                "if the missing nodes are permanently lost, run the same command with --yes",
            ));
        }
        for plan in &plans {
            let number = plan.name.0.to_string();
            let doing = format!("recovering {}", ranges.title(plan.name));
            let address = address_of(&cluster, &status, plan.keep);
            let words = ["RING", "RECOVER", &number, "ANEW"];
            let words = if plan.range.is_some() {
                &words[..3]
            } else {
                &words[..]
            };
            cluster.order(&address, words, &doing)?;
        }
        for plan in &plans {
            await_leader(&cluster, &status, plan.name, |_| true)?;
        }
        recovered.extend(plans.iter().map(|plan| plan.name));
        if let Lost::One(_) = args.range {
            return Ok(summary(&cluster, &status, &ranges, &recovered));
        }
    }
}

/// The ranges, once their leaders no longer change. Right after a node is lost, its absence may not be noticed yet, or
/// another leader not be elected yet, without any loss.
fn settled(cluster: &Cluster, status: &Status) -> Ranges {
    let start = Instant::now();
    let mut ranges = Ranges::ask(cluster, status);
    while ranges.silent().next().is_some() && start.elapsed() < SOON {
        sleep(QUIET);
        let before = std::mem::replace(&mut ranges, Ranges::ask(cluster, status));
        let is_same = leaderless(&before).eq(leaderless(&ranges));
        let mut electable = leaderless(&ranges)
            .filter_map(|name| ranges.of_name(name))
            .filter(|range| could_elect(range));
        if is_same && electable.next().is_none() {
            break;
        }
    }
    ranges
}

fn leaderless(ranges: &Ranges) -> impl Iterator<Item = RangeName> + '_ {
    let without = ranges.iter().filter(|range| range.leader().is_none());
    without.map(|range| range.name)
}

/// What was recovered, and what is to be done next.
fn summary(cluster: &Cluster, status: &Status, ranges: &Ranges, recovered: &[RangeName]) -> Answer {
    let json = json!({"recovered": recovered});
    if recovered.is_empty() {
        let text = "Nothing to recover: every range has a leader.".to_owned();
        return Answer { text, json };
    }
    let mut text = format!(
        "Recovered {}, with one replica each.\n",
        name_all(recovered)
    );
    let gone: SortedSet<Id> = ranges.silent().collect();
    let gone = status
        .members
        .iter()
        .filter(|member| gone.contains(&member.id));
    let mut is_any = false;
    for member in gone {
        if !std::mem::replace(&mut is_any, true) {
            text.push_str("Next, remove the nodes that are permanently lost:\n");
        }
        text.push_str(&format!(
            "  trilith cluster remove {} --yes --no-wait --at {}\n",
            member.id, cluster.at
        ));
    }
    text.push_str("Start replacement nodes with --join; the cluster rebuilds the missing replicas automatically.");
    Answer { text, json }
}

/// A range that is to be recovered, and the node whose replica it is to be.
struct Plan<'a> {
    name: RangeName,
    /// Its replicas; `None` if there are none, and it begins anew.
    range: Option<&'a RangeView>,
    keep: Id,
}

/// Chooses replicas.
struct Planner<'a> {
    cluster: &'a Cluster,
    status: &'a Status,
    ranges: &'a Ranges,
    /// Whose replicas are to be kept, if the operator says so.
    keep: Option<Id>,
}

impl<'a> Planner<'a> {
    fn plans(&self, what: Lost) -> Result<Vec<Plan<'a>>, Problem> {
        match what {
            Lost::All => {
                let mut plans = Vec::new();
                for range in self.ranges.iter().filter(|range| range.leader().is_none()) {
                    plans.push(self.plan_from_copies(range)?);
                }
                for &name in &self.ranges.lost {
                    plans.push(self.anew(name)?);
                }
                // Meta first: without it no node can be removed, and none can join.
                sort_cold_by_key(&mut plans, |plan| (plan.name != RangeName::META, plan.name));
                Ok(plans)
            }
            Lost::One(name) => {
                let Some(range) = self.ranges.of_name(name) else {
                    return Ok(vec![self.anew(name)?]);
                };
                if let Some((leader, _)) = range.leader() {
                    return Err(Problem::failed(
                        format!(
                            "nothing to recover: {} has a leader, node {leader}",
                            self.ranges.title(name)
                        ),
                        "no action is needed",
                    ));
                }
                Ok(vec![self.plan_from_copies(range)?])
            }
        }
    }

    /// For a range of which no node that answers has a replica.
    fn anew(&self, name: RangeName) -> Result<Plan<'a>, Problem> {
        let title = self.ranges.title(name);
        if !self.ranges.lost.contains(&name) {
            return Err(Problem::usage(
                format!("{title} does not exist"),
                format!(
                    "list the ranges: trilith cluster ranges --at {}",
                    self.cluster.at
                ),
            ));
        }
        let is_silent = |id: Id| {
            let mut members = self.status.members.iter();
            members.any(|member| member.id == id && member.silent)
        };
        if let Some(other) = self.ranges.silent().find(|&id| !is_silent(id)) {
            return Err(Problem::failed(
                format!(
                    "cannot recover {title}: no reachable node has a replica, but node {other} is still in \
                     contact with the cluster and may have one"
                ),
                "run the command from a machine that can reach all nodes, or wait until the cluster reports that \
                 node as unreachable",
            ));
        }
        let survey = self.cluster.survey()?;
        let mut heard: Vec<(u64, Id)> = survey
            .heard
            .iter()
            .filter_map(|(id, heard)| Some((heard.as_ref().ok()?.version, *id)))
            .collect();
        // The node with the newest map knows the members best. Keys, of which there are none, go by turns.
        sort_cold_by_key(&mut heard, |&(version, id)| {
            (std::cmp::Reverse(version), id)
        });
        let turn = match name {
            RangeName::META => 0,
            RangeName(number) => number as usize % heard.len().max(1),
        };
        let keep = self.keep.or(heard.get(turn).map(|&(_, id)| id));
        Ok(Plan {
            name,
            range: None,
            keep: keep.unwrap_or(self.status.me),
        })
    }

    fn plan_from_copies(&self, range: &'a RangeView) -> Result<Plan<'a>, Problem> {
        let title = self.ranges.title(range.name);
        let plan = |keep| Plan {
            name: range.name,
            range: Some(range),
            keep,
        };
        let see = format!(
            "inspect the replicas: trilith cluster ranges {} --at {}",
            range.name, self.cluster.at
        );
        let whole: SortedMap<Id, (u64, u64)> = range
            .copies
            .iter()
            .filter(|(_, copy)| !copy.is_void())
            .map(|(id, copy)| (*id, (copy.commit, copy.last)))
            .collect();
        if let Some(keep) = self.keep {
            return match whole.contains_key(&keep) {
                true => Ok(plan(keep)),
                false => Err(Problem::failed(
                    format!("cannot recover {title} from node {keep}: it has no usable replica"),
                    see,
                )),
            };
        }
        // One replica may know of more that is committed and another have the longer log. Which of them has what was
        // acknowledged cannot be told from here.
        let most = |figure: fn(&(u64, u64)) -> u64| whole.values().map(figure).max().unwrap_or(0);
        let best = (most(|copy| copy.0), most(|copy| copy.1));
        let best = whole.iter().find(|(_, copy)| **copy == best);
        match best {
            Some((&keep, _)) => Ok(plan(keep)),
            None if whole.is_empty() => Err(Problem::failed(
                format!(
                    "cannot recover {title}: every reachable replica is void (waiting to be replaced by a \
                     snapshot)"
                ),
                "start a node that has an intact replica, or restore the keys from a backup",
            )),
            None => Err(Problem::usage(
                format!(
                    "cannot choose a replica of {title}: none has both the longest log and the highest commit \
                     index"
                ),
                format!("choose one with --keep ID; {see}"),
            )),
        }
    }
}

/// What would be lost, for a call without `--yes`.
fn loss(plans: &[Plan<'_>], ranges: &Ranges, status: &Status) -> String {
    let mut text = String::from("recovery requires --yes; nothing was changed\n");
    match plans {
        [
            Plan {
                range: Some(range), ..
            },
        ] => {
            let told = range.told();
            let voters = told.map_or(0, |told| told.voters.len() as u64);
            text.push_str(&format!(
                "No leader for {}; {} of {} available.",
                ranges.title(range.name),
                range.voters_at_hand().len(),
                count(voters, "voter")
            ));
        }
        _ => {
            let names: Vec<RangeName> = plans.iter().map(|plan| plan.name).collect();
            text.push_str(&format!("No leader for {}.", name_all(&names)));
        }
    }
    let mut kept: SortedMap<Id, u64> = SortedMap::new();
    for plan in plans.iter().filter(|plan| plan.range.is_some()) {
        *kept.entry(plan.keep).or_default() += 1;
    }
    for (node, number) in kept {
        let member = status.members.iter().find(|member| member.id == node);
        text.push_str(&format!(
            "\nNode {node} ({}) would hold the only replica of {}.",
            member.map_or("", |member| &member.address),
            count(number, "range")
        ));
    }
    text.push_str(
        "\nDATA LOSS: writes stored only on the missing replicas, including acknowledged writes, will be lost \
         permanently, even if those nodes return.",
    );
    let (meta, empty): (Vec<RangeName>, Vec<RangeName>) = plans
        .iter()
        .filter(|plan| plan.range.is_none())
        .map(|plan| plan.name)
        .partition(|name| *name == RangeName::META);
    if !empty.is_empty() {
        text.push_str(&format!(
            "\nDATA LOSS: no replica is available for {}. ALL KEYS there will be lost, as recovery creates empty \
             ranges. A backup, or the archives of the lost nodes (trilith restore), may still have them.",
            name_all(&empty)
        ));
    }
    if !meta.is_empty() {
        text.push_str("\nNo replica of the meta range is available. ");
        text.push_str("It will be recreated from the newest cluster map on a reachable node.");
    }
    let copies = plans.iter().filter_map(|plan| plan.range);
    let electable = copies.filter(|range| could_elect(range)).count();
    if electable > 0 {
        text.push_str(&format!(
            "\nEnough voters are available in {} to elect a leader without data loss. Wait a few seconds and \
             check the nodes' logs before you confirm.",
            count(electable as u64, "range")
        ));
    }
    text
}

fn could_elect(range: &RangeView) -> bool {
    range.told().is_some_and(|told| {
        let quorum = Quorum::new(told.quorum.n, told.quorum.w, told.quorum.r);
        quorum.is_ok_and(|quorum| range.voters_at_hand().len() >= usize::from(quorum.elect()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operate::testing::{FakeCluster, NODES};

    fn recovered(cluster: &FakeCluster, range: Lost, yes: bool) -> Result<Answer, Problem> {
        recover(&RecoverArgs {
            range,
            keep: None,
            yes,
            at: cluster.at(),
        })
    }

    #[test]
    fn a_range_with_a_leader_is_not_recovered() {
        let cluster = FakeCluster::new(3);
        let one = Lost::One(RangeName(1));
        let problem = recovered(&cluster, one, true).map(drop).unwrap_err();
        assert!(
            problem.failure.what.contains("nothing to recover"),
            "{problem}"
        );
        assert!(recovered(&cluster, Lost::All, true).is_ok());
        assert_eq!(cluster.orders(), [""; 0]);
    }

    #[test]
    fn nothing_is_recovered_without_yes_and_the_loss_is_named() {
        let cluster = FakeCluster::new(3);
        cluster.stop(1);
        let one = Lost::One(RangeName(1));
        let problem = recovered(&cluster, one, false).map(drop).unwrap_err();
        assert_eq!(problem.exit_code(), 2);
        let what = problem.failure.what;
        assert!(
            what.contains("No leader for range 1 (slots 8192-16383); 2 of 3 voters available."),
            "{what}"
        );
        assert!(what.contains("will be lost permanently"), "{what}");
        assert!(
            what.contains("Enough voters are available in 1 range"),
            "{what}"
        );
        assert_eq!(cluster.orders(), [""; 0]);
    }

    #[test]
    fn the_copy_that_has_most_is_made_the_range() {
        let cluster = FakeCluster::new(3);
        cluster.stop(1);
        cluster.set_last(2, 99);
        let answer = recovered(&cluster, Lost::One(RangeName(1)), true).unwrap();
        assert_eq!(cluster.orders(), ["2: RING RECOVER 1"]);
        assert_eq!(answer.json["recovered"], json!([1]));
    }

    #[test]
    fn all_that_are_lost_are_recovered_meta_first() {
        let cluster = FakeCluster::new(3);
        cluster.depose();
        cluster.stop(1);
        cluster.stop(2);
        let answer = recovered(&cluster, Lost::All, true).unwrap();
        assert_eq!(
            cluster.orders(),
            [
                "0: RING RECOVER 4294967295",
                "0: RING RECOVER 0",
                "0: RING RECOVER 1"
            ]
        );
        assert!(
            answer.text.contains("ranges meta, 0, 1, with"),
            "{}",
            answer.text
        );
    }

    #[test]
    fn where_no_copy_is_the_best_somebody_has_to_choose() {
        let cluster = FakeCluster::new(3);
        cluster.stop(1);
        cluster.set_last(2, 99);
        cluster.set_commit(0, 50);
        let one = Lost::One(RangeName(1));
        let problem = recovered(&cluster, one, true).map(drop).unwrap_err();
        assert_eq!(problem.exit_code(), 2);
        assert!(problem.failure.remedy.contains("--keep ID"), "{problem}");
        let args = RecoverArgs {
            range: one,
            keep: Some(NODES[0].to_string()),
            yes: true,
            at: cluster.at(),
        };
        recover(&args).unwrap();
        assert_eq!(cluster.orders(), ["0: RING RECOVER 1"]);
    }
}
