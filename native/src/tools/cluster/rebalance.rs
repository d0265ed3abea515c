//! `trilith cluster rebalance`: waits for rebalancing to finish, and resumes it if it is paused.

use serde_json::json;

use super::Output;
use super::args::{ConnectArgs, WaitArgs};
use super::report::ClusterReport;
use super::status::render::headline;
use super::wait::await_convergence;
use crate::tools::error::CliError;

/// The arguments of `trilith cluster rebalance`.
#[derive(Clone, Debug, clap::Args)]
pub struct RebalanceArgs {
    /// Options for connecting to a node.
    #[command(flatten)]
    pub connect: ConnectArgs,

    /// Options for waiting until the change is complete.
    #[command(flatten)]
    pub wait: WaitArgs,
}

pub fn rebalance(args: &RebalanceArgs) -> Result<Output, CliError> {
    let cluster = args.connect.client();
    let report = ClusterReport::query(&cluster)?;
    let newest = report.version();
    // Unless rebalancing has to be resumed, no new version of the cluster map is expected.
    let mut base_version = newest.saturating_sub(1);
    // A node with a stale cluster map may have missed a pause.
    if report.status.rebalancing.paused || report.status.version < newest {
        cluster.execute(&["RING", "MOVING", "RESUME"], "resuming rebalancing")?;
        base_version = newest;
    }
    let report = await_convergence(&cluster, base_version, "rebalancing", args.wait)?;
    let text = match &report {
        Some(report) => format!("{}\n", headline(report).0),
        None => format!(
            "Rebalancing runs in the background. To follow progress: trilith cluster status --watch --at {}\n",
            cluster.address
        ),
    };
    let json = json!({"done": report.is_some()});
    Ok(Output { text, json })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tools::cluster::pause::pause;
    use crate::tools::cluster::testing::FakeCluster;

    #[test]
    fn rebalancing_resumes_and_waits() {
        let cluster = FakeCluster::new(3);
        pause(&cluster.connect_args()).unwrap();
        cluster.delay_convergence(2);
        let args = RebalanceArgs {
            connect: cluster.connect_args(),
            wait: WaitArgs::default(),
        };
        let output = rebalance(&args).unwrap();
        assert_eq!(output.text, "all 3 ranges are in place\n");
        let expected = ["0: RING MOVING PAUSE", "0: RING MOVING RESUME"];
        assert_eq!(cluster.commands(), expected);
    }
}
