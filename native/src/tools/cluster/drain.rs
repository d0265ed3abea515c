//! `trilith cluster drain`: moves all replicas off a node.

use serde_json::json;

use super::args::{ConnectArgs, WaitArgs};
use super::redundancy::{RedundancyForecast, shortage_line};
use super::report::ClusterReport;
use super::selector::resolve;
use super::wait::await_convergence;
use super::{Output, notice};
use crate::tools::error::CliError;

/// The arguments of `trilith cluster drain`.
#[derive(Clone, Debug, clap::Args)]
pub struct DrainArgs {
    /// Node to drain (ID, ID prefix or address).
    #[arg(value_name = "ID")]
    pub node: String,

    /// Skip the 5-second delay, on a terminal, before a drain that leaves fewer than N active members.
    #[arg(long)]
    pub yes: bool,

    /// Options for connecting to a node.
    #[command(flatten)]
    pub connect: ConnectArgs,

    /// Options for waiting until the change is complete.
    #[command(flatten)]
    pub wait: WaitArgs,
}

/// Drains the node. Prints the remaining redundancy first, because a drain cannot be cancelled.
pub fn drain(args: &DrainArgs) -> Result<Output, CliError> {
    drain_with(args, |forecast| {
        // With `--json`, the forecast is part of the output.
        if !args.connect.json {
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
    let cluster = args.connect.client();
    let before = ClusterReport::query(&cluster)?;
    let status = &before.status;
    let id = resolve(&args.node, &status.members, &cluster.address)?;
    let forecast = RedundancyForecast::without(&before, id);
    // The node rejects the drain of its last active member.
    if forecast.members > 0 {
        notify(&forecast);
    }
    let operation = format!("draining node {id}");
    cluster.execute(&["RING", "DRAIN", &id.to_string()], &operation)?;
    let report = await_convergence(&cluster, status.version, &operation, args.wait)?;
    let at = &cluster.address;
    let mut text = match &report {
        Some(_) => format!(
            "Node {id} is drained. Stop it, then run: trilith cluster remove {id} --yes --at {at}\n"
        ),
        None => format!(
            "Draining node {id}. To follow progress: trilith cluster status --watch --at {at}\n"
        ),
    };
    text.extend(report.as_ref().and_then(shortage_line));
    let json = json!({"drained": id, "done": report.is_some(), "redundancy": forecast.json()});
    Ok(Output { text, json })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tools::cluster::testing::{FakeCluster, assert_contains, assert_starts_with};

    fn drain_args(cluster: &FakeCluster, node: &str) -> DrainArgs {
        DrainArgs {
            node: node.into(),
            yes: true,
            connect: cluster.connect_args(),
            wait: WaitArgs::default(),
        }
    }

    #[test]
    fn drain_waits_for_rebalancing() {
        let cluster = FakeCluster::new(3);
        cluster.delay_convergence(2);
        let text = drain(&drain_args(&cluster, "3c")).unwrap().text;
        assert_eq!(cluster.commands(), ["0: RING DRAIN 3c00000000000003"]);
        assert_eq!(cluster.pending_polls(), 0, "drain returned too early");
        assert_starts_with(&text, "Node 3c00000000000003 is drained.");
    }

    #[test]
    fn drain_with_no_wait_returns_immediately() {
        let cluster = FakeCluster::new(3);
        cluster.delay_convergence(1000);
        let mut args = drain_args(&cluster, "2b");
        args.wait.no_wait = true;
        assert_eq!(drain(&args).unwrap().json["done"], false);
    }

    #[test]
    fn drain_fails_after_its_timeout() {
        let cluster = FakeCluster::new(3);
        cluster.delay_convergence(1000);
        let mut args = drain_args(&cluster, "2b");
        args.wait.timeout = Some(1);
        let error = drain(&args).unwrap_err();
        assert_eq!(error.exit_code(), 1);
        assert_contains(&error.failure.message, "did not finish within 1 s");
    }

    #[test]
    fn drain_reports_the_remaining_redundancy_first() {
        let cluster = FakeCluster::new(3);
        let mut args = drain_args(&cluster, "3c");
        args.yes = false;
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
