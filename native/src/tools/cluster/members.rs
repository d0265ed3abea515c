//! `trilith cluster drain` and `trilith cluster remove`.

use serde_json::json;
use trilith_cluster::ring::{Mode, Quorum};

use super::args::{DrainArgs, RemoveArgs};
use super::id::{Id, RangeName, resolve};
use super::node_status::Member;
use super::query::{ClusterClient, ClusterReport};
use super::ranges::{Ranges, format_ranges};
use super::redundancy::{self, RedundancyForecast};
use super::wait::await_convergence;
use super::{Output, notice};
use crate::tools::error::CliError;
use crate::tools::output::count;

/// Moves all replicas off a node. Prints the remaining redundancy first, because a drain cannot be cancelled.
pub fn drain(args: &DrainArgs) -> Result<Output, CliError> {
    drain_with(args, |forecast| {
        // With `--json`, the forecast is part of the output.
        if !args.at.json {
            notice::print(&forecast.text);
        }
        if forecast.loses_voters && !args.yes {
            notice::allow_cancelling("a drain cannot be undone, and this one leaves no redundancy");
        }
    })
}

/// Like [`drain`], but calls `notify` before changing anything.
fn drain_with(
    args: &DrainArgs,
    notify: impl FnOnce(&RedundancyForecast),
) -> Result<Output, CliError> {
    let cluster = ClusterClient::at(&args.at);
    let before = cluster.report()?;
    let status = &before.status;
    let id = resolve(&args.node, &status.members, &cluster.address)?;
    let forecast = RedundancyForecast::without(&before, id);
    // The node rejects the drain of its last active member.
    if forecast.members > 0 {
        notify(&forecast);
    }
    let operation = format!("draining node {id}");
    cluster.execute(
        &cluster.address,
        &["RING", "DRAIN", &id.to_string()],
        &operation,
    )?;
    let report = await_convergence(&cluster, status.version, &operation, args.wait)?;
    let mut text = match &report {
        Some(_) => format!(
            "Node {id} is drained. Stop it, then run: trilith cluster remove {id} --yes --at {}\n",
            cluster.address
        ),
        None => format!(
            "Draining node {id}. To follow progress: trilith cluster status --watch --at {}\n",
            cluster.address
        ),
    };
    text.extend(report.as_ref().and_then(shortage_line));
    let json = json!({"drained": id, "done": report.is_some(), "redundancy": forecast.json()});
    Ok(Output { text, json })
}

/// Removes a node from the cluster map.
pub fn remove(args: &RemoveArgs) -> Result<Output, CliError> {
    let cluster = ClusterClient::at(&args.at);
    let report = cluster.report()?;
    let id = resolve(&args.node, &report.status.members, &cluster.address)?;
    if id == report.status.me {
        return Err(CliError::usage(
            format!(
                "cannot remove the node at {} through itself",
                cluster.address
            ),
            "connect to another member with --at HOST:PORT",
        ));
    }
    let forecast = RedundancyForecast::without(&report, id);
    if !args.yes {
        let ranges = Ranges::query(&cluster, &report.status);
        return Err(CliError::usage(
            format!(
                "{}\n{}",
                RemovalImpact::new(&report, &ranges, id).text(),
                forecast.text
            ),
            format!(
                "to confirm: trilith cluster remove {id} --yes --at {}",
                cluster.address
            ),
        ));
    }
    let operation = format!("removing node {id}");
    cluster.execute(
        &cluster.address,
        &["RING", "REMOVE", &id.to_string()],
        &operation,
    )?;
    let converged = await_convergence(&cluster, report.status.version, &operation, args.wait)?;
    let mut text = match &converged {
        Some(_) => {
            format!("Removed node {id}. Rebalancing is complete.\n")
        }
        None => format!(
            "Removed node {id}. To follow rebalancing: trilith cluster status --watch --at {}\n",
            cluster.address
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

fn shortage_line(report: &ClusterReport) -> Option<String> {
    redundancy::shortage_warning(&report.status).map(|text| format!("{text}\n"))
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
            member: report.status.members.iter().find(|member| member.id == id),
            id,
            is_alive: report.replies.get(&id).is_some_and(Result::is_ok),
            is_rebuilt: report.status.mode == Mode::Cluster
                && redundancy::has_spare(&report.status),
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
            let quorum = Quorum::new(best.quorum.n, best.quorum.w, best.quorum.r);
            let election_quorum = quorum.map_or(1, Quorum::elect);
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
        let address = self.member.map_or("", |member| &member.address);
        let mut text = format!(
            "removing node {} ({address}) requires --yes; nothing was changed\n",
            self.id
        );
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
            text.push_str(&format!(
                "\nIt is still running. To avoid data loss, drain it first: trilith cluster drain {}",
                self.id
            ));
        }
        if !self.without_voters.is_empty() {
            text.push_str(&format!(
                "\nDATA LOSS: it is the only available voter of {}.",
                format_ranges(&self.without_voters)
            ));
        }
        if !self.without_quorum.is_empty() {
            text.push_str(&format!(
                "\nUNAVAILABLE: too few voters would remain to elect a leader for {}.",
                format_ranges(&self.without_quorum)
            ));
        }
        if !self.missing.is_empty() {
            text.push_str(&format!(
                "\nNo reachable node has a replica of {}.",
                format_ranges(self.missing)
            ));
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tools::cluster::args::WaitArgs;
    use crate::tools::cluster::testing::{FakeCluster, NODES};

    fn run_remove(cluster: &FakeCluster, node: &str, yes: bool) -> Result<Output, CliError> {
        remove(&RemoveArgs {
            node: node.into(),
            yes,
            at: cluster.connect_args(),
            wait: WaitArgs::default(),
        })
    }

    #[test]
    fn drain_waits_for_rebalancing() {
        let cluster = FakeCluster::new(3);
        cluster.delay_convergence(2);
        let output = drain(&DrainArgs {
            node: "3c".into(),
            yes: true,
            at: cluster.connect_args(),
            wait: WaitArgs::default(),
        })
        .unwrap();
        assert_eq!(cluster.commands(), ["0: RING DRAIN 3c00000000000003"]);
        assert_eq!(
            cluster.pending_polls(),
            0,
            "drain returned before convergence"
        );
        assert!(
            output.text.starts_with("Node 3c00000000000003 is drained."),
            "{}",
            output.text
        );
    }

    #[test]
    fn drain_with_no_wait_returns_immediately() {
        let cluster = FakeCluster::new(3);
        cluster.delay_convergence(1000);
        let wait = WaitArgs {
            no_wait: true,
            timeout: None,
        };
        let node = "2b".into();
        let at = cluster.connect_args();
        let output = drain(&DrainArgs {
            node,
            yes: true,
            at,
            wait,
        })
        .unwrap();
        assert_eq!(output.json["done"], false);
    }

    #[test]
    fn drain_fails_after_its_timeout() {
        let cluster = FakeCluster::new(3);
        cluster.delay_convergence(1000);
        let wait = WaitArgs {
            no_wait: false,
            timeout: Some(1),
        };
        let node = "2b".into();
        let at = cluster.connect_args();
        let error = drain(&DrainArgs {
            node,
            yes: true,
            at,
            wait,
        })
        .map(drop)
        .unwrap_err();
        assert_eq!(error.exit_code(), 1);
        assert!(
            error.failure.message.contains("did not finish within 1 s"),
            "{error}"
        );
    }

    #[test]
    fn nothing_is_removed_without_yes() {
        let cluster = FakeCluster::new(3);
        let error = run_remove(&cluster, "3c", false).map(drop).unwrap_err();
        assert_eq!(error.exit_code(), 2);
        assert_eq!(cluster.commands(), [""; 0]);
        let message = &error.failure.message;
        assert!(
            message.contains("It holds replicas of 3 ranges"),
            "{message}"
        );
        assert!(
            message.contains("drain it first: trilith cluster drain 3c00000000000003"),
            "{message}"
        );
        assert!(!message.contains("DATA LOSS"), "{message}");
        assert!(message.contains("one voter and no failover"), "{message}");
        assert!(!message.contains("rebuilt"), "{message}");
        assert!(error.failure.remedy.contains("--yes"), "{error}");
    }

    #[test]
    fn remove_reports_the_ranges_that_would_lose_quorum() {
        let cluster = FakeCluster::new(3);
        cluster.stop(1);
        let message = run_remove(&cluster, "3c", false)
            .map(drop)
            .unwrap_err()
            .failure
            .message;
        assert!(
            message.contains("would remain to elect a leader for ranges 0, 1, meta"),
            "{message}"
        );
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
        let error = run_remove(&cluster, "1a", true).map(drop).unwrap_err();
        assert_eq!(error.exit_code(), 2);
        assert_eq!(cluster.commands(), [""; 0]);
    }

    #[test]
    fn drain_reports_the_remaining_redundancy_first() {
        let cluster = FakeCluster::new(3);
        let args = DrainArgs {
            node: "3c".into(),
            yes: false,
            at: cluster.connect_args(),
            wait: WaitArgs::default(),
        };
        let mut notified = None;
        let notify = |forecast: &RedundancyForecast| {
            notified = Some((forecast.loses_voters, cluster.commands()))
        };
        let output = drain_with(&args, notify).unwrap();
        assert_eq!(notified, Some((true, Vec::new())));
        let remaining = json!({"active_members": 2, "quorum": {"n": 1, "w": 1, "r": 1}});
        assert_eq!(output.json["redundancy"], remaining);
    }
}
