//! `trilith cluster recover`: forces a leader on ranges that have lost their quorum.
//!
//! One available replica becomes the range's only replica. A range with no replica left is recreated: a data range without
//! keys, and the meta range from the newest cluster map on any reachable node.

use std::cmp::Reverse;
use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::json;
use trilith_store::sorted::{SortedMap, sort_cold_by_key};

use super::Output;
use super::args::ConnectArgs;
use super::ranges::view::{RangeView, Ranges};
use super::report::ClusterReport;
use super::selector::resolve;
use super::transfer::{LEADER_CHANGE_TIMEOUT, await_leader, client_for};
use crate::tools::client::ClusterClient;
use crate::tools::client::id::{Id, RangeName, format_ranges};
use crate::tools::client::status::Status;
use crate::tools::error::CliError;
use crate::tools::output::count;

/// The time in which a leader without a quorum detects that, and every range with a quorum elects a leader.
const ELECTION_WAIT: Duration = Duration::from_millis(1500);

/// The arguments of `trilith cluster recover`.
#[derive(Clone, Debug, clap::Args)]
pub struct RecoverArgs {
    /// Range number, `meta`, or `all` for every range without a leader.
    #[arg(value_name = "RANGE", value_parser = parse_recover_target)]
    pub range: RecoverTarget,

    /// Node whose replica to keep (ID, ID prefix or address); by default, the most up-to-date replica.
    #[arg(long, value_name = "ID")]
    pub keep: Option<String>,

    /// Confirm the recovery; without this flag, only report what would be lost.
    #[arg(long)]
    pub yes: bool,

    /// Options for connecting to a node.
    #[command(flatten)]
    pub connect: ConnectArgs,
}

/// The ranges that `trilith cluster recover` acts on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecoverTarget {
    One(RangeName),
    /// Every range without a leader.
    All,
}

fn parse_recover_target(text: &str) -> Result<RecoverTarget, String> {
    match text {
        "all" => Ok(RecoverTarget::All),
        _ => text
            .parse()
            .map(RecoverTarget::One)
            .map_err(|_| "expected a range number, `meta` or `all`".to_owned()),
    }
}

/// Reconfigures each selected range to a single replica.
pub fn recover(args: &RecoverArgs) -> Result<Output, CliError> {
    let cluster = args.connect.client();
    let mut recovered = Vec::new();
    loop {
        let status = cluster.status()?;
        let ranges = match args.range {
            RecoverTarget::All => stable_ranges(&cluster, &status),
            RecoverTarget::One(_) => Ranges::query(&cluster, &status),
        };
        let keep = args.keep.as_deref();
        let survivor = keep.map(|node| resolve(node, &status.members, &cluster.address));
        let plans = Planner {
            cluster: &cluster,
            status: &status,
            ranges: &ranges,
            kept_node: survivor.transpose()?,
        }
        .plans(args.range)?;
        if plans.is_empty() {
            return Ok(summary(&cluster, &status, &ranges, &recovered));
        }
        if !args.yes {
            return Err(CliError::usage(
                describe_loss(&plans, &ranges, &status),
                "if the missing nodes are permanently lost, run the same command with --yes",
            ));
        }
        for plan in &plans {
            let number = plan.name.0.to_string();
            let operation = format!("recovering {}", ranges.title(plan.name));
            let mut command = vec!["RING", "RECOVER", &number];
            command.extend(plan.range.is_none().then_some("ANEW"));
            client_for(&cluster, &status, plan.kept_node).execute(&command, &operation)?;
        }
        for plan in &plans {
            await_leader(&cluster, &status, plan.name, |_| true)?;
        }
        recovered.extend(plans.iter().map(|plan| plan.name));
        if let RecoverTarget::One(_) = args.range {
            return Ok(summary(&cluster, &status, &ranges, &recovered));
        }
    }
}

/// Returns the ranges once their leadership is stable. Just after a node fails, the failure may still be undetected, or an
/// election that loses no data may still be in progress.
fn stable_ranges(cluster: &ClusterClient, status: &Status) -> Ranges {
    let start = Instant::now();
    let mut ranges = Ranges::query(cluster, status);
    while ranges.unreachable().next().is_some() && start.elapsed() < LEADER_CHANGE_TIMEOUT {
        sleep(ELECTION_WAIT);
        let before = std::mem::replace(&mut ranges, Ranges::query(cluster, status));
        let is_unchanged = leaderless(&before).eq(leaderless(&ranges));
        let mut electable = leaderless(&ranges)
            .filter_map(|name| ranges.get(name))
            .filter(|range| has_election_quorum(range));
        if is_unchanged && electable.next().is_none() {
            break;
        }
    }
    ranges
}

fn leaderless(ranges: &Ranges) -> impl Iterator<Item = RangeName> + '_ {
    let without_leader = ranges.iter().filter(|range| range.leader().is_none());
    without_leader.map(|range| range.name)
}

/// Summarises the recovered ranges and the operator's next actions.
fn summary(
    cluster: &ClusterClient,
    status: &Status,
    ranges: &Ranges,
    recovered: &[RangeName],
) -> Output {
    let json = json!({"recovered": recovered});
    if recovered.is_empty() {
        let text = "Nothing to recover: every range has a leader.".to_owned();
        return Output { text, json };
    }
    let names = format_ranges(recovered);
    let mut text = format!("Recovered {names}, with one replica each.\n");
    let mut lost: Vec<Id> = status.members.iter().map(|member| member.id).collect();
    lost.retain(|&id| ranges.unreachable().any(|other| other == id));
    if !lost.is_empty() {
        text.push_str("Next, remove the nodes that are permanently lost:\n");
    }
    let at = &cluster.address;
    for id in lost {
        text += &format!("  trilith cluster remove {id} --yes --no-wait --at {at}\n");
    }
    text.push_str("Start replacement nodes with --join; the cluster rebuilds the missing replicas automatically.");
    Output { text, json }
}

/// A range to recover, and the node that will hold its only replica.
struct RecoveryPlan<'a> {
    name: RangeName,
    /// The range's replicas, or `None` if none is left and the range is recreated.
    range: Option<&'a RangeView>,
    kept_node: Id,
}

/// Chooses the surviving replica of each range to recover.
struct Planner<'a> {
    cluster: &'a ClusterClient,
    status: &'a Status,
    ranges: &'a Ranges,
    /// The node that the operator chose with `--keep`, if any.
    kept_node: Option<Id>,
}

impl<'a> Planner<'a> {
    fn plans(&self, target: RecoverTarget) -> Result<Vec<RecoveryPlan<'a>>, CliError> {
        match target {
            RecoverTarget::All => {
                let mut plans = Vec::new();
                for range in self.ranges.iter().filter(|range| range.leader().is_none()) {
                    plans.push(self.plan_from_replicas(range)?);
                }
                for &name in &self.ranges.lost {
                    plans.push(self.plan_recreation(name)?);
                }
                // The meta range comes first: without it, no node can be removed or join.
                sort_cold_by_key(&mut plans, |plan| (plan.name != RangeName::META, plan.name));
                Ok(plans)
            }
            RecoverTarget::One(name) => {
                let Some(range) = self.ranges.get(name) else {
                    return Ok(vec![self.plan_recreation(name)?]);
                };
                if let Some((leader, _)) = range.leader() {
                    let title = self.ranges.title(name);
                    return Err(CliError::failed(
                        format!("nothing to recover: {title} has a leader, node {leader}"),
                        "no action is needed",
                    ));
                }
                Ok(vec![self.plan_from_replicas(range)?])
            }
        }
    }

    /// Plans to recreate a range that has no replica on any reachable node.
    fn plan_recreation(&self, name: RangeName) -> Result<RecoveryPlan<'a>, CliError> {
        let title = self.ranges.title(name);
        if !self.ranges.lost.contains(&name) {
            let at = &self.cluster.address;
            return Err(CliError::usage(
                format!("{title} does not exist"),
                format!("list the ranges: trilith cluster ranges --at {at}"),
            ));
        }
        let is_silent = |id| {
            self.status
                .member(id)
                .is_some_and(|member| member.is_unreachable)
        };
        if let Some(other) = self.ranges.unreachable().find(|&id| !is_silent(id)) {
            return Err(CliError::failed(
                format!(
                    "cannot recover {title}: no reachable node has a replica, but node {other} is still in \
                     contact with the cluster and may have one"
                ),
                "run the command from a machine that can reach all nodes, or wait until the cluster reports that \
                 node as unreachable",
            ));
        }
        let report = ClusterReport::query(self.cluster)?;
        let statuses = report.statuses();
        let mut versions: Vec<_> = statuses.map(|status| (status.version, status.me)).collect();
        // Recreate the meta range on the node with the newest cluster map, and the empty data ranges round-robin.
        sort_cold_by_key(&mut versions, |&(version, id)| (Reverse(version), id));
        let index = match name {
            RangeName::META => 0,
            RangeName(number) => number as usize % versions.len().max(1),
        };
        let survivor = self.kept_node.or(versions.get(index).map(|&(_, id)| id));
        Ok(RecoveryPlan {
            name,
            range: None,
            kept_node: survivor.unwrap_or(self.status.me),
        })
    }

    fn plan_from_replicas(&self, range: &'a RangeView) -> Result<RecoveryPlan<'a>, CliError> {
        let title = self.ranges.title(range.name);
        let plan = |kept_node| RecoveryPlan {
            name: range.name,
            range: Some(range),
            kept_node,
        };
        let remedy = format!(
            "inspect the replicas: trilith cluster ranges {} --at {}",
            range.name, self.cluster.address
        );
        let replicas = range.replicas.iter();
        let usable: SortedMap<Id, (u64, u64)> = replicas
            .filter(|(_, replica)| !replica.is_void())
            .map(|(id, replica)| (*id, (replica.commit, replica.last)))
            .collect();
        if let Some(kept_node) = self.kept_node {
            if usable.contains_key(&kept_node) {
                return Ok(plan(kept_node));
            }
            return Err(CliError::failed(
                format!("cannot recover {title} from node {kept_node}: it has no usable replica"),
                remedy,
            ));
        }
        // One replica may have the higher commit index and another the longer log. The tool cannot determine which of them
        // has the acknowledged writes.
        let max_of = |field: fn(&(u64, u64)) -> u64| usable.values().map(field).max().unwrap_or(0);
        let best = (max_of(|replica| replica.0), max_of(|replica| replica.1));
        match usable.iter().find(|(_, replica)| **replica == best) {
            Some((&kept_node, _)) => Ok(plan(kept_node)),
            None if usable.is_empty() => Err(CliError::failed(
                format!(
                    "cannot recover {title}: every reachable replica is void (waiting to be replaced by a snapshot)"
                ),
                "start a node that has an intact replica, or restore the keys from a backup",
            )),
            None => Err(CliError::usage(
                format!(
                    "cannot choose a replica of {title}: none has both the longest log and the highest commit index"
                ),
                format!("choose one with --keep ID; {remedy}"),
            )),
        }
    }
}

/// Describes the data that would be lost, for an invocation without `--yes`.
fn describe_loss(plans: &[RecoveryPlan<'_>], ranges: &Ranges, status: &Status) -> String {
    let mut text = String::from("recovery requires --yes; nothing was changed\n");
    if let [plan] = plans
        && let Some(range) = plan.range
    {
        text.push_str(&format!(
            "No leader for {}; {} of {} available.",
            ranges.title(range.name),
            range.available_voters().len(),
            count(range.voters().len() as u64, "voter")
        ));
    } else {
        let names: Vec<RangeName> = plans.iter().map(|plan| plan.name).collect();
        text.push_str(&format!("No leader for {}.", format_ranges(&names)));
    }
    let mut ranges_per_node: SortedMap<Id, u64> = SortedMap::new();
    for plan in plans.iter().filter(|plan| plan.range.is_some()) {
        *ranges_per_node.entry(plan.kept_node).or_default() += 1;
    }
    for (node, range_count) in ranges_per_node {
        text.push_str(&format!(
            "\nNode {node} ({}) would hold the only replica of {}.",
            status.member(node).map_or("", |member| &member.address),
            count(range_count, "range")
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
            format_ranges(&empty)
        ));
    }
    if !meta.is_empty() {
        text.push_str("\nNo replica of the meta range is available. ");
        text.push_str("It will be recreated from the newest cluster map on a reachable node.");
    }
    let with_replicas = plans.iter().filter_map(|plan| plan.range);
    let electable = with_replicas
        .filter(|range| has_election_quorum(range))
        .count();
    if electable > 0 {
        text.push_str(&format!(
            "\nEnough voters are available in {} to elect a leader without data loss. Wait a few seconds and \
             check the nodes' logs before you confirm.",
            count(electable as u64, "range")
        ));
    }
    text
}

fn has_election_quorum(range: &RangeView) -> bool {
    range.best_replica().is_some_and(|best| {
        let quorum = best.quorum.validate();
        quorum.is_ok_and(|quorum| {
            range.available_voters().len() >= usize::from(quorum.election_quorum())
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tools::cluster::testing::{FakeCluster, NODES, assert_contains};

    const RANGE_1: RecoverTarget = RecoverTarget::One(RangeName(1));

    fn run_recover(
        cluster: &FakeCluster,
        range: RecoverTarget,
        yes: bool,
    ) -> Result<Output, CliError> {
        recover(&RecoverArgs {
            range,
            keep: None,
            yes,
            connect: cluster.connect_args(),
        })
    }

    #[test]
    fn a_range_with_a_leader_is_not_recovered() {
        let cluster = FakeCluster::new(3);
        let error = run_recover(&cluster, RANGE_1, true).unwrap_err();
        assert_contains(&error.failure.message, "nothing to recover");
        assert!(run_recover(&cluster, RecoverTarget::All, true).is_ok());
        assert_eq!(cluster.commands(), [""; 0]);
    }

    #[test]
    fn recover_without_yes_only_reports_the_data_loss() {
        let cluster = FakeCluster::new(3);
        cluster.stop(1);
        let error = run_recover(&cluster, RANGE_1, false).unwrap_err();
        assert_eq!(error.exit_code(), 2);
        for expected in [
            "No leader for range 1 (slots 8192-16383); 2 of 3 voters available.",
            "will be lost permanently",
            "Enough voters are available in 1 range",
        ] {
            assert_contains(&error.failure.message, expected);
        }
        assert_eq!(cluster.commands(), [""; 0]);
    }

    #[test]
    fn the_most_up_to_date_replica_survives() {
        let cluster = FakeCluster::new(3);
        cluster.stop(1);
        cluster.set_last_index(2, 99);
        let output = run_recover(&cluster, RANGE_1, true).unwrap();
        assert_eq!(cluster.commands(), ["2: RING RECOVER 1"]);
        assert_eq!(output.json["recovered"], json!([1]));
    }

    #[test]
    fn recover_all_starts_with_the_meta_range() {
        let cluster = FakeCluster::new(3);
        cluster.clear_leaders();
        cluster.stop(1);
        cluster.stop(2);
        let output = run_recover(&cluster, RecoverTarget::All, true).unwrap();
        let expected = [
            "0: RING RECOVER 4294967295",
            "0: RING RECOVER 0",
            "0: RING RECOVER 1",
        ];
        assert_eq!(cluster.commands(), expected);
        assert_contains(&output.text, "ranges meta, 0, 1, with");
    }

    #[test]
    fn keep_is_required_if_no_replica_is_the_most_up_to_date() {
        let cluster = FakeCluster::new(3);
        cluster.stop(1);
        cluster.set_last_index(2, 99);
        cluster.set_commit_index(0, 50);
        let error = run_recover(&cluster, RANGE_1, true).unwrap_err();
        assert_eq!(error.exit_code(), 2);
        assert!(error.failure.remedy.contains("--keep ID"), "{error}");
        let args = RecoverArgs {
            range: RANGE_1,
            keep: Some(NODES[0].to_string()),
            yes: true,
            connect: cluster.connect_args(),
        };
        recover(&args).unwrap();
        assert_eq!(cluster.commands(), ["0: RING RECOVER 1"]);
    }
}
