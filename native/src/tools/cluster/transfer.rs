//! `trilith cluster transfer`: temporarily moves the leadership of a range.

use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::json;

use super::Output;
use super::args::ConnectArgs;
use super::ranges::view::{RangeView, Ranges};
use super::selector::resolve;
use crate::tools::client::ClusterClient;
use crate::tools::client::id::{Id, RangeName};
use crate::tools::client::status::Status;
use crate::tools::error::CliError;

pub const LEADER_CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The arguments of `trilith cluster transfer`.
#[derive(Clone, Debug, clap::Args)]
pub struct TransferArgs {
    /// Range number, or `meta`.
    pub range: RangeName,

    /// New leader (ID, ID prefix or address); by default, any eligible voter.
    #[arg(value_name = "ID")]
    pub to: Option<String>,

    /// Options for connecting to a node.
    #[command(flatten)]
    pub connect: ConnectArgs,
}

/// Transfers the leadership of a range to another voter.
pub fn transfer(args: &TransferArgs) -> Result<Output, CliError> {
    let cluster = args.connect.client();
    let status = cluster.status()?;
    let ranges = Ranges::query(&cluster, &status);
    let title = ranges.title(args.range);
    let range = ranges.get(args.range);
    let Some((leader, replica)) = range.and_then(RangeView::leader) else {
        return Err(CliError::failed(
            format!("cannot transfer {title}: it has no reachable leader"),
            format!(
                "inspect its replicas: trilith cluster ranges {} --at {}",
                args.range, cluster.address
            ),
        ));
    };
    let selector = args.to.as_deref();
    let to = selector.map(|selector| resolve(selector, &status.members, &cluster.address));
    let to = to.transpose()?;
    if let Some(to) = to
        && !replica.voters.contains(&to)
    {
        let voters: Vec<String> = replica.voters.iter().map(ToString::to_string).collect();
        return Err(CliError::usage(
            format!("node {to} is not a voter of {title}"),
            format!("choose one of {}", voters.join(", ")),
        ));
    }
    if to == Some(leader) {
        let text = format!("Node {leader} is already the leader of {title}.");
        let json = json!({"range": args.range, "master": leader});
        return Ok(Output { text, json });
    }
    let number = args.range.0.to_string();
    let to = to.map(|to| to.to_string());
    let mut command = vec!["RING", "TRANSFER", &number];
    command.extend(to.as_deref());
    let operation = format!("transferring {title}");
    client_for(&cluster, &status, leader).execute(&command, &operation)?;
    let new_leader = await_leader(&cluster, &status, args.range, |id| id != leader)?;
    let mut text = format!("Node {new_leader} is now the leader of {title}.");
    if let Some(preferred) = replica.voters.first().filter(|&&id| id != new_leader) {
        text += &format!(" Leadership will soon return to the preferred leader, {preferred}.");
    }
    let json = json!({"range": args.range, "master": new_leader});
    Ok(Output { text, json })
}

/// Returns a client that sends its commands to `node`.
pub fn client_for(cluster: &ClusterClient, status: &Status, node: Id) -> ClusterClient {
    let other = status.member(node).filter(|_| node != status.me);
    ClusterClient::new(other.map_or(&cluster.address, |member| &member.address))
}

/// Waits until the range has a leader that satisfies `is_acceptable`.
pub fn await_leader(
    cluster: &ClusterClient,
    status: &Status,
    name: RangeName,
    is_acceptable: impl Fn(Id) -> bool,
) -> Result<Id, CliError> {
    let start = Instant::now();
    loop {
        let ranges = Ranges::query(cluster, status);
        let leader = ranges.get(name).and_then(RangeView::leader);
        if let Some((id, _)) = leader
            && is_acceptable(id)
        {
            return Ok(id);
        }
        if start.elapsed() > LEADER_CHANGE_TIMEOUT {
            let (title, at) = (ranges.title(name), &cluster.address);
            let seconds = LEADER_CHANGE_TIMEOUT.as_secs();
            return Err(CliError::failed(
                format!("{title} did not elect a new leader within {seconds} s"),
                format!("inspect its replicas: trilith cluster ranges {name} --at {at}"),
            ));
        }
        sleep(POLL_INTERVAL);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tools::cluster::testing::{FakeCluster, assert_contains, assert_starts_with};

    fn run_transfer(
        cluster: &FakeCluster,
        range: u32,
        to: Option<&str>,
    ) -> Result<Output, CliError> {
        transfer(&TransferArgs {
            range: RangeName(range),
            to: to.map(Into::into),
            connect: cluster.connect_args(),
        })
    }

    #[test]
    fn the_transfer_is_sent_to_the_current_leader() {
        let cluster = FakeCluster::new(3);
        let output = run_transfer(&cluster, 1, Some("3c")).unwrap();
        assert_eq!(cluster.commands(), ["1: RING TRANSFER 1 3c00000000000003"]);
        let expected = "Node 3c00000000000003 is now the leader of range 1 (slots 8192-16383).";
        assert_starts_with(&output.text, expected);
        assert_contains(&output.text, "preferred leader, 1a00000000000001");
    }

    #[test]
    fn no_transfer_is_sent_for_the_leader_or_an_unknown_node() {
        let cluster = FakeCluster::new(3);
        let output = run_transfer(&cluster, 1, Some("2b")).unwrap();
        assert_contains(&output.text, "already");
        let error = run_transfer(&cluster, 1, Some("ff")).unwrap_err();
        assert_eq!(error.exit_code(), 2);
        assert_eq!(cluster.commands(), [""; 0]);
    }
}
