//! `trilith cluster transfer`: temporarily moves the leadership of a range.

use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::json;

use super::Output;
use super::args::TransferArgs;
use super::id::{Id, RangeName, resolve};
use super::node_status::Status;
use super::query::ClusterClient;
use super::ranges::{RangeView, Ranges};
use crate::tools::error::CliError;

pub const LEADER_CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Transfers the leadership of a range to another voter.
pub fn transfer(args: &TransferArgs) -> Result<Output, CliError> {
    let cluster = ClusterClient::at(&args.at);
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
    let to_text = to.map(|to| to.to_string());
    let command: Vec<&str> = ["RING", "TRANSFER", &number]
        .into_iter()
        .chain(to_text.as_deref())
        .collect();
    let operation = format!("transferring {title}");
    cluster.execute(&address_of(&cluster, &status, leader), &command, &operation)?;
    let new_leader = await_leader(&cluster, &status, args.range, |new_leader| {
        new_leader != leader
    })?;
    let mut text = format!("Node {new_leader} is now the leader of {title}.");
    match replica.voters.first() {
        Some(preferred) if *preferred != new_leader => {
            text.push_str(&format!(
                " Leadership will soon return to the preferred leader, {preferred}."
            ));
        }
        _ => {}
    }
    let json = json!({"range": args.range, "master": new_leader});
    Ok(Output { text, json })
}

/// Returns the address at which to query `node`.
pub fn address_of(cluster: &ClusterClient, status: &Status, node: Id) -> String {
    if node == status.me {
        return cluster.address.clone();
    }
    let member = status.members.iter().find(|member| member.id == node);
    member.map_or_else(|| cluster.address.clone(), |member| member.address.clone())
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
            return Err(CliError::failed(
                format!(
                    "{} did not elect a new leader within {} s",
                    ranges.title(name),
                    LEADER_CHANGE_TIMEOUT.as_secs()
                ),
                format!(
                    "inspect its replicas: trilith cluster ranges {name} --at {}",
                    cluster.address
                ),
            ));
        }
        sleep(POLL_INTERVAL);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tools::cluster::testing::FakeCluster;

    fn run_transfer(
        cluster: &FakeCluster,
        range: u32,
        to: Option<&str>,
    ) -> Result<Output, CliError> {
        transfer(&TransferArgs {
            range: RangeName(range),
            to: to.map(Into::into),
            at: cluster.connect_args(),
        })
    }

    #[test]
    fn the_transfer_is_sent_to_the_current_leader() {
        let cluster = FakeCluster::new(3);
        let output = run_transfer(&cluster, 1, Some("3c")).unwrap();
        assert_eq!(cluster.commands(), ["1: RING TRANSFER 1 3c00000000000003"]);
        assert!(
            output.text.starts_with(
                "Node 3c00000000000003 is now the leader of range 1 (slots 8192-16383)."
            ),
            "{}",
            output.text
        );
        assert!(
            output.text.contains("preferred leader, 1a00000000000001"),
            "{}",
            output.text
        );
    }

    #[test]
    fn no_transfer_is_sent_for_the_leader_or_an_unknown_node() {
        let cluster = FakeCluster::new(3);
        assert!(
            run_transfer(&cluster, 1, Some("2b"))
                .unwrap()
                .text
                .contains("already")
        );
        assert_eq!(
            run_transfer(&cluster, 1, Some("ff"))
                .map(drop)
                .unwrap_err()
                .exit_code(),
            2
        );
        assert_eq!(cluster.commands(), [""; 0]);
    }
}
