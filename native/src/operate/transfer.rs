//! Another leader for a range, for now.

use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::json;

use super::Answer;
use super::args::TransferArgs;
use super::id::{Id, RangeName, resolve};
use super::problem::Problem;
use super::ranges::{RangeView, Ranges};
use super::status::Status;
use super::survey::Cluster;

/// How long a change of leader may take.
pub const SOON: Duration = Duration::from_secs(10);

const LOOK_EVERY: Duration = Duration::from_millis(200);

/// Hands a range to another leader.
pub fn transfer(args: &TransferArgs) -> Result<Answer, Problem> {
    let cluster = Cluster::at(&args.at);
    let status = cluster.status()?;
    let ranges = Ranges::ask(&cluster, &status);
    let title = ranges.title(args.range);
    let range = ranges.of_name(args.range);
    let Some((leader, copy)) = range.and_then(RangeView::leader) else {
        return Err(Problem::failed(
            format!("cannot transfer {title}: it has no reachable leader"),
            format!(
                "inspect its replicas: trilith cluster ranges {} --at {}",
                args.range, cluster.at
            ),
        ));
    };
    let word = args.to.as_deref();
    let to = word.map(|word| resolve(word, &status.members, &cluster.at));
    let to = to.transpose()?;
    if let Some(to) = to
        && !copy.voters.contains(&to)
    {
        let voters: Vec<String> = copy.voters.iter().map(ToString::to_string).collect();
        return Err(Problem::usage(
            format!("node {to} is not a voter of {title}"),
            format!("choose one of {}", voters.join(", ")),
        ));
    }
    if to == Some(leader) {
        let text = format!("Node {leader} is already the leader of {title}.");
        let json = json!({"range": args.range, "master": leader});
        return Ok(Answer { text, json });
    }
    let number = args.range.0.to_string();
    let to_text = to.map(|to| to.to_string());
    let words: Vec<&str> = ["RING", "TRANSFER", &number]
        .into_iter()
        .chain(to_text.as_deref())
        .collect();
    let doing = format!("transferring {title}");
    cluster.order(&address_of(&cluster, &status, leader), &words, &doing)?;
    let now = await_leader(&cluster, &status, args.range, |now| now != leader)?;
    let mut text = format!("Node {now} is now the leader of {title}.");
    match copy.voters.first() {
        Some(first) if *first != now => {
            text.push_str(&format!(
                " Leadership will soon return to the preferred leader, {first}."
            ));
        }
        _ => {}
    }
    let json = json!({"range": args.range, "master": now});
    Ok(Answer { text, json })
}

/// Where a node is asked.
pub fn address_of(cluster: &Cluster, status: &Status, node: Id) -> String {
    if node == status.me {
        return cluster.at.clone();
    }
    let member = status.members.iter().find(|member| member.id == node);
    member.map_or_else(|| cluster.at.clone(), |member| member.address.clone())
}

/// Waits until the range has a leader that will do.
pub fn await_leader(
    cluster: &Cluster,
    status: &Status,
    name: RangeName,
    will_do: impl Fn(Id) -> bool,
) -> Result<Id, Problem> {
    let start = Instant::now();
    loop {
        let ranges = Ranges::ask(cluster, status);
        let leader = ranges.of_name(name).and_then(RangeView::leader);
        if let Some((id, _)) = leader
            && will_do(id)
        {
            return Ok(id);
        }
        if start.elapsed() > SOON {
            return Err(Problem::failed(
                format!(
                    "{} did not elect a new leader within {} s",
                    ranges.title(name),
                    SOON.as_secs()
                ),
                format!(
                    "inspect its replicas: trilith cluster ranges {name} --at {}",
                    cluster.at
                ),
            ));
        }
        sleep(LOOK_EVERY);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operate::testing::FakeCluster;

    fn handed(cluster: &FakeCluster, range: u32, to: Option<&str>) -> Result<Answer, Problem> {
        transfer(&TransferArgs {
            range: RangeName(range),
            to: to.map(Into::into),
            at: cluster.at(),
        })
    }

    #[test]
    fn a_range_is_handed_over_by_its_leader() {
        let cluster = FakeCluster::new(3);
        let answer = handed(&cluster, 1, Some("3c")).unwrap();
        assert_eq!(cluster.orders(), ["1: RING TRANSFER 1 3c00000000000003"]);
        assert!(
            answer.text.starts_with(
                "Node 3c00000000000003 is now the leader of range 1 (slots 8192-16383)."
            ),
            "{}",
            answer.text
        );
        assert!(
            answer.text.contains("preferred leader, 1a00000000000001"),
            "{}",
            answer.text
        );
    }

    #[test]
    fn the_lead_is_not_given_to_the_leader_or_to_an_unknown_node() {
        let cluster = FakeCluster::new(3);
        assert!(
            handed(&cluster, 1, Some("2b"))
                .unwrap()
                .text
                .contains("already")
        );
        assert_eq!(
            handed(&cluster, 1, Some("ff"))
                .map(drop)
                .unwrap_err()
                .exit_code(),
            2
        );
        assert_eq!(cluster.orders(), [""; 0]);
    }
}
