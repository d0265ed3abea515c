//! `trilith cluster remove`: removes a node from the cluster map.

use serde_json::json;
use trilith_cluster::ring::{Mode, Quorum};

use super::Output;
use super::args::{ConnectArgs, WaitArgs};
use super::ranges::view::Ranges;
use super::redundancy::{RedundancyForecast, has_spare, shortage_line};
use super::report::ClusterReport;
use super::selector::resolve;
use super::wait::await_convergence;
use crate::tools::client::id::{Id, RangeName, format_ranges};
use crate::tools::client::status::Member;
use crate::tools::error::CliError;
use crate::tools::output::count;

/// The arguments of `trilith cluster remove`.
#[derive(Clone, Debug, clap::Args)]
pub struct RemoveArgs {
    /// Node to remove (ID, ID prefix or address).
    #[arg(value_name = "ID")]
    pub node: String,

    /// Confirm the removal; without this flag, only report what would be lost and what redundancy would be left.
    #[arg(long)]
    pub yes: bool,

    /// Options for connecting to a node.
    #[command(flatten)]
    pub connect: ConnectArgs,

    /// Options for waiting until the change is complete.
    #[command(flatten)]
    pub wait: WaitArgs,
}

pub fn remove(args: &RemoveArgs) -> Result<Output, CliError> {
    let cluster = args.connect.client();
    let at = &cluster.address;
    let report = ClusterReport::query(&cluster)?;
    let id = resolve(&args.node, &report.status.members, at)?;
    if id == report.status.me {
        return Err(CliError::usage(
            format!("cannot remove the node at {at} through itself"),
            "connect to another member with --at HOST:PORT",
        ));
    }
    let forecast = RedundancyForecast::without(&report, id);
    if !args.yes {
        let ranges = Ranges::query(&cluster, &report.status);
        let impact = RemovalImpact::new(&report, &ranges, id).text();
        return Err(CliError::usage(
            format!("{impact}\n{}", forecast.text),
            format!("to confirm: trilith cluster remove {id} --yes --at {at}"),
        ));
    }
    let operation = format!("removing node {id}");
    cluster.execute(&["RING", "REMOVE", &id.to_string()], &operation)?;
    let converged = await_convergence(&cluster, report.status.version, &operation, args.wait)?;
    let mut text = match &converged {
        Some(_) => format!("Removed node {id}. Rebalancing is complete.\n"),
        None => format!(
            "Removed node {id}. To follow rebalancing: trilith cluster status --watch --at {at}\n"
        ),
    };
    match &converged {
        Some(report) => text.extend(shortage_line(report)),
        None if forecast.loses_voters => {
            text.push_str(forecast.text.lines().next().unwrap_or_default())
        }
        None => {}
    }
    let json = json!({"removed": id, "done": converged.is_some(), "redundancy": forecast.json()});
    Ok(Output { text, json })
}

/// The consequences of removing a node.
struct RemovalImpact<'a> {
    member: Option<&'a Member>,
    id: Id,
    is_alive: bool,
    /// Whether the node's replicas are rebuilt on other members. In standalone mode, every member already has all keys.
    is_rebuilt: bool,
    /// The number of ranges with a replica on the node.
    replica_count: usize,
    /// Ranges that would have too few available voters to elect a leader.
    without_quorum: Vec<RangeName>,
    /// Ranges whose only available voter is the node.
    without_voters: Vec<RangeName>,
    /// Ranges with no replica on any reachable node.
    missing: &'a [RangeName],
}

impl<'a> RemovalImpact<'a> {
    fn new(report: &'a ClusterReport, ranges: &'a Ranges, id: Id) -> Self {
        let mut impact = Self {
            member: report.status.member(id),
            id,
            is_alive: report.reply(id).is_some(),
            is_rebuilt: report.status.mode == Mode::Cluster && has_spare(&report.status),
            replica_count: 0,
            without_quorum: Vec::new(),
            without_voters: Vec::new(),
            missing: &ranges.lost,
        };
        for range in ranges.iter().filter(|range| range.is_on_node(id)) {
            let Some(best) = range.best_replica() else {
                continue;
            };
            impact.replica_count += 1;
            let mut others = range.available_voters();
            others.remove(&id);
            let election_quorum = best.quorum.validate().map_or(1, Quorum::election_quorum);
            if !best.voters.contains(&id) || others.len() >= usize::from(election_quorum) {
                continue;
            }
            if others.is_empty() {
                impact.without_voters.push(range.name);
            } else {
                impact.without_quorum.push(range.name);
            }
        }
        impact
    }

    fn text(&self) -> String {
        let id = self.id;
        let address = self.member.map_or("", |member| &member.address);
        let mut text =
            format!("removing node {id} ({address}) requires --yes; nothing was changed\n");
        text.push_str("Removal is permanent: the node cannot rejoin under this ID, ");
        text.push_str("and data stored only on it is lost.\n");
        let ranges = count(self.replica_count as u64, "range");
        match self.replica_count {
            0 => text.push_str("It holds no replicas."),
            _ if self.is_rebuilt => text.push_str(&format!(
                "It holds replicas of {ranges}; they will be rebuilt from the remaining replicas."
            )),
            _ => text.push_str(&format!("It holds replicas of {ranges}.")),
        }
        let is_drained = self.replica_count == 0 && self.member.is_some_and(Member::is_draining);
        if self.is_alive && !is_drained {
            text += &format!(
                "\nIt is still running. To avoid data loss, drain it first: trilith cluster drain {id}"
            );
        }
        let mut warn = |warning: &str, ranges: &[RangeName]| {
            if !ranges.is_empty() {
                text += &format!("\n{warning} {}.", format_ranges(ranges));
            }
        };
        warn(
            "DATA LOSS: it is the only available voter of",
            &self.without_voters,
        );
        warn(
            "UNAVAILABLE: too few voters would remain to elect a leader for",
            &self.without_quorum,
        );
        warn("No reachable node has a replica of", self.missing);
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tools::cluster::testing::{FakeCluster, NODES, assert_contains};

    fn run_remove(cluster: &FakeCluster, node: &str, yes: bool) -> Result<Output, CliError> {
        remove(&RemoveArgs {
            node: node.into(),
            yes,
            connect: cluster.connect_args(),
            wait: WaitArgs::default(),
        })
    }

    #[test]
    fn nothing_is_removed_without_yes() {
        let cluster = FakeCluster::new(3);
        let error = run_remove(&cluster, "3c", false).unwrap_err();
        assert_eq!(error.exit_code(), 2);
        assert_eq!(cluster.commands(), [""; 0]);
        let message = &error.failure.message;
        assert_contains(message, "It holds replicas of 3 ranges");
        let advice = "drain it first: trilith cluster drain 3c00000000000003";
        assert_contains(message, advice);
        assert!(!message.contains("DATA LOSS"), "{message}");
        assert!(message.contains("one voter and no failover"), "{message}");
        assert!(!message.contains("rebuilt"), "{message}");
        assert!(error.failure.remedy.contains("--yes"), "{error}");
    }

    #[test]
    fn remove_reports_the_ranges_that_would_lose_quorum() {
        let cluster = FakeCluster::new(3);
        cluster.stop(1);
        let error = run_remove(&cluster, "3c", false).unwrap_err();
        let expected = "would remain to elect a leader for ranges 0, 1, meta";
        assert_contains(&error.failure.message, expected);
    }

    #[test]
    fn remove_with_yes_removes_the_node() {
        let cluster = FakeCluster::new(3);
        cluster.stop(2);
        let output = run_remove(&cluster, &NODES[2].to_string(), true).unwrap();
        assert_eq!(cluster.commands(), ["0: RING REMOVE 3c00000000000003"]);
        assert_eq!(output.json["done"], true);
    }

    #[test]
    fn a_node_does_not_remove_itself() {
        let cluster = FakeCluster::new(3);
        let error = run_remove(&cluster, "1a", true).unwrap_err();
        assert_eq!(error.exit_code(), 2);
        assert_eq!(cluster.commands(), [""; 0]);
    }
}
