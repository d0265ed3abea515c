//! Sends `RING` commands to one node or to all members, and aggregates their status replies.

use std::{io, thread};

use serde::de::DeserializeOwned;
use trilith_redis::command::Reply;
use trilith_store::sorted::SortedMap;

use super::args::ConnectArgs;
use super::clock_skew;
use super::id::Id;
use super::node_status::{Member, Progress, ReplicaStatus, Status};
use crate::tools::client::{Client, Timeouts, advice, describe_io_error};
use crate::tools::error::CliError;

/// A client of a cluster, which it reaches through one node.
pub struct ClusterClient {
    /// The address of the node given with `--at`.
    pub address: String,
    timeouts: Timeouts,
}

impl ClusterClient {
    pub fn at(at: &ConnectArgs) -> Self {
        Self {
            address: at.at.clone(),
            timeouts: Timeouts::default(),
        }
    }

    /// Queries the status of the node given with `--at`.
    pub fn status(&self) -> Result<Status, CliError> {
        let reply = self.query(&self.address, &["RING", "STATUS"]);
        let text = reply.map_err(|reason| self.query_failed(&self.address, &reason))?;
        let status = parse_status(&text).map_err(|reason| self.parse_failed(&reason))?;
        status.ok_or_else(|| {
            CliError::failed(
                format!("the node at {} has not joined a cluster yet", self.address),
                "retry in a moment; if it was started with --join, its log shows which nodes it is trying to \
                 reach",
            )
        })
    }

    /// Queries the status of every member. A member that does not reply is recorded with its error.
    pub fn report(&self) -> Result<ClusterReport, CliError> {
        let status = self.status()?;
        let mut replies = self.query_members(&status, &["RING", "STATUS"], |member, text| {
            let status = parse_status(text)?.ok_or("it has not joined a cluster yet")?;
            if status.me == member.id {
                return Ok(status);
            }
            Err(format!(
                "a different node ({}) is listening at this address",
                status.me
            ))
        });
        replies.insert(status.me, Ok(status.clone()));
        Ok(ClusterReport::new(status, replies))
    }

    /// Queries every member for its replicas. A member that does not reply is recorded with its error.
    pub fn replicas(&self, status: &Status) -> SortedMap<Id, Result<Vec<ReplicaStatus>, String>> {
        self.query_members(status, &["RING", "RANGES"], |member, text| {
            match (member.id != status.me).then(|| self.id_at(&member.address)) {
                // A node of another cluster may have taken over a dead member's address.
                Some(Some(other)) if other != member.id => Err(format!(
                    "a different node ({other}) is listening at this address"
                )),
                _ => parse_json(text),
            }
        })
    }

    /// Returns the ID of the node at `address`, if it reports one.
    fn id_at(&self, address: &str) -> Option<Id> {
        let text = self.query(address, &["RING", "STATUS"]).ok()?;
        Some(parse_status(&text).ok()??.me)
    }

    /// Runs an administrative command on the node at `address`. `operation` describes the command in error messages.
    pub fn execute(&self, address: &str, args: &[&str], operation: &str) -> Result<(), CliError> {
        let mut client = Client::connect(address, self.timeouts)
            .map_err(|error| self.query_failed(address, &QueryError::Io(error)))?;
        let unknown_outcome = |reason: &str| {
            CliError::failed(
                format!("the outcome of {operation} on {address} is unknown: {reason}"),
                format!(
                    "check whether it took effect, and retry if not: trilith cluster status --at {address}"
                ),
            )
        };
        match client.request(args) {
            Ok(Reply::Error(text)) if text.starts_with("UNKNOWN") => Err(unknown_outcome(&text)),
            Ok(Reply::Error(text)) if is_not_a_cluster_node(&text) => {
                Err(self.query_failed(address, &QueryError::Rejected(text.to_string())))
            }
            Ok(Reply::Error(text)) => Err(CliError::failed(
                format!("{operation} failed: {address} replied: {text}"),
                match text.contains(NO_META_LEADER_ERROR) {
                    true => format!(
                        "the meta range, which stores the cluster map, has no leader; restart the nodes that are \
                         down or, if they are permanently lost, run: trilith cluster recover all --at {address}"
                    ),
                    false => {
                        format!("check the cluster: trilith cluster status --at {address}")
                    }
                },
            )),
            Ok(_) => Ok(()),
            Err(error) => Err(unknown_outcome(&describe_io_error(&error))),
        }
    }

    /// Queries all members in parallel, so that the timeouts of dead members overlap.
    fn query_members<T: Send>(
        &self,
        status: &Status,
        args: &[&str],
        parse: impl Fn(&Member, &str) -> Result<T, String> + Copy + Send + Sync,
    ) -> SortedMap<Id, Result<T, String>> {
        thread::scope(|scope| {
            let query = |member: &'_ Member| {
                let is_contact_node = member.id == status.me;
                // The node's advertised address may not resolve on this machine.
                let address = if is_contact_node {
                    &self.address
                } else {
                    &member.address
                };
                let text = self.query(address, args).map_err(QueryError::into_text)?;
                parse(member, &text)
            };
            let handles: Vec<_> = status
                .members
                .iter()
                .map(|member| (member.id, scope.spawn(move || query(member))))
                .collect();
            let replies = handles.into_iter().map(|(id, handle)| {
                let panicked = || Err("internal error while querying the node".to_owned());
                (id, handle.join().unwrap_or_else(|_| panicked()))
            });
            replies.collect()
        })
    }

    fn query(&self, address: &str, args: &[&str]) -> Result<String, QueryError> {
        let mut client = Client::connect(address, self.timeouts).map_err(QueryError::Io)?;
        match client.request(args).map_err(QueryError::Io)? {
            Reply::Bulk(text) => Ok(String::from_utf8_lossy(&text).into_owned()),
            Reply::Simple(text) => Ok(text.to_string()),
            Reply::Error(text) => Err(QueryError::Rejected(text.to_string())),
            _ => Err(QueryError::Rejected("unexpected reply type".to_owned())),
        }
    }

    fn query_failed(&self, address: &str, failure: &QueryError) -> CliError {
        match failure {
            QueryError::Io(error) => CliError::failed(
                format!(
                    "cannot query the node at {address}: {}",
                    describe_io_error(error)
                ),
                advice(error).unwrap_or(
                    "check that the node is running, or choose another with --at HOST:PORT",
                ),
            ),
            QueryError::Rejected(text) if text.starts_with("NO") => CliError::failed(
                format!("the node at {address} denied access: {text}"),
                "set TRILITH_PASSWORD and, for a user other than default, TRILITH_USER; the user must be allowed \
                 to run RING",
            ),
            QueryError::Rejected(text) if is_not_a_cluster_node(text) => CliError::failed(
                format!("the server at {address} is not a Trilith cluster node: {text}"),
                "check the address, or choose another node with --at HOST:PORT",
            ),
            QueryError::Rejected(text) => CliError::failed(
                format!("cannot get the cluster status from {address}: {text}"),
                "choose another node with --at HOST:PORT",
            ),
        }
    }

    fn parse_failed(&self, reason: &str) -> CliError {
        CliError::failed(
            format!(
                "cannot parse the status from the node at {}: {reason}",
                self.address
            ),
            "use the same version of trilith as the node",
        )
    }
}

/// Part of the error reply to a change that failed because the meta range has no leader.
const NO_META_LEADER_ERROR: &str = "the meta range had no master";

/// The reason why a query to a node failed.
enum QueryError {
    Io(io::Error),
    Rejected(String),
}

impl QueryError {
    fn into_text(self) -> String {
        match self {
            Self::Io(error) => describe_io_error(&error),
            Self::Rejected(text) => text,
        }
    }
}

fn is_not_a_cluster_node(text: &str) -> bool {
    [
        "unknown command",
        "cluster support disabled",
        "in no cluster",
    ]
    .iter()
    .any(|pattern| text.contains(pattern))
}

fn parse_json<T: DeserializeOwned>(text: &str) -> Result<T, String> {
    serde_json::from_str(text).map_err(|error| error.to_string())
}

/// Parses a reply to `RING STATUS`. Returns `None` if the node has no cluster map yet.
fn parse_status(text: &str) -> Result<Option<Status>, String> {
    let value: serde_json::Value = parse_json(text)?;
    if value["members"].as_array().is_some_and(Vec::is_empty) {
        return Ok(None);
    }
    let status = serde_json::from_value(value);
    let mut status: Status = status.map_err(|error| error.to_string())?;
    status.clock_offset_ms = status.clock_ms.map(clock_skew::offset_ms);
    Ok(Some(status))
}

/// The status replies of all members.
pub struct ClusterReport {
    /// The status of the node given with `--at`.
    pub status: Status,
    /// Each member's status, or the error from querying it.
    pub replies: SortedMap<Id, Result<Status, String>>,
}

impl ClusterReport {
    /// A queried node that is not a member has no regular contact with the members, and marks none as `silent`. In that
    /// case the flags are taken from a member's reply.
    fn new(mut status: Status, replies: SortedMap<Id, Result<Status, String>>) -> Self {
        let is_member = status.members.iter().any(|member| member.id == status.me);
        let other_reply = replies
            .values()
            .flatten()
            .find(|reply| reply.me != status.me);
        if let Some(other_reply) = other_reply.filter(|_| !is_member) {
            for member in &mut status.members {
                member.silent = (other_reply.members.iter())
                    .any(|listed| listed.id == member.id && listed.silent);
            }
        }
        Self { status, replies }
    }

    /// Returns the number of ranges: each data range counts towards one member's `leaders`, and the meta range is added.
    pub fn range_count(&self) -> u64 {
        let data_ranges: u64 = self
            .status
            .members
            .iter()
            .map(|member| member.leaders)
            .sum();
        data_ranges + 1
    }

    /// Returns the total progress of all nodes. A range that two nodes report during a leadership transfer counts once.
    pub fn progress(&self) -> Progress {
        let mut total = Progress::default();
        for status in self.replies.values().flatten() {
            total += status.progress;
        }
        let duplicates = total.with_leader.saturating_sub(self.range_count());
        Progress {
            with_leader: total.with_leader - duplicates,
            in_place: total.in_place.saturating_sub(duplicates),
            ..total
        }
    }

    /// Returns the number of ranges whose leader is not among the nodes that replied.
    pub fn leaderless_count(&self) -> u64 {
        self.range_count()
            .saturating_sub(self.progress().with_leader)
    }

    /// Returns the newest version of the cluster map that any node reports.
    pub fn version(&self) -> u64 {
        let versions = self.replies.values().flatten().map(|status| status.version);
        versions.max().unwrap_or(self.status.version)
    }

    /// Whether every range is placed as the newest cluster map specifies. Members that did not reply are ignored.
    pub fn has_converged(&self) -> bool {
        let version = self.version();
        let versions_match = self
            .replies
            .values()
            .flatten()
            .all(|status| status.version == version);
        let progress = self.progress();
        versions_match
            && self.leaderless_count() == 0
            && progress.moving == 0
            && progress.in_place >= progress.with_leader
    }

    /// Returns the number of [dead](Self::is_dead) members.
    pub fn dead_count(&self) -> usize {
        let members = self.status.members.iter();
        members.filter(|member| self.is_dead(member)).count()
    }

    /// Whether a member is unreachable both from this tool and from the queried node.
    pub fn is_dead(&self, member: &Member) -> bool {
        member.silent && self.replies.get(&member.id).is_none_or(Result::is_err)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tools::cluster::testing::{self, NODES};

    #[test]
    fn reachability_is_not_taken_from_a_non_member() {
        for (is_member, dead) in [(true, 0), (false, 1)] {
            let mut report = testing::healthy_report();
            testing::reply_mut(&mut report, 1).members[2].silent = true;
            report.replies.insert(NODES[2], Err("timed out".into()));
            (report.status.members).retain(|member| is_member || member.id != NODES[0]);
            assert_eq!(
                ClusterReport::new(report.status, report.replies).dead_count(),
                dead
            );
        }
    }

    #[test]
    fn a_node_without_a_map_has_no_status() {
        let text = r#"{"me":"4f2a9c01d3e58b76","version":0,"quorum":null,"moving":null,"members":[],
            "progress":{"mastered":0,"in_place":0,"moving":0,"sent_bytes":0}}"#;
        assert_eq!(parse_status(text), Ok(None));
        assert!(parse_status("{}").is_err());
        assert!(parse_status("PONG").is_err());
    }

    #[test]
    fn a_range_that_two_claim_to_lead_counts_once() {
        let status = |me: &str, with_leader: u64| {
            let json = format!(
                r#"{{"me":"{me}","version":7,"quorum":{{"n":3,"w":2,"r":2}},
                "moving":{{"paused":false,"bytes_per_second":1,"at_once":4}},
                "members":[{{"id":"{me}","address":"127.0.0.1:7001","masters":256}}],
                "progress":{{"mastered":{with_leader},"in_place":{with_leader},"moving":0,"sent_bytes":9}}}}"#
            );
            serde_json::from_str::<Status>(&json).unwrap()
        };
        let (first, second) = (
            status("0000000000000001", 130),
            status("0000000000000002", 128),
        );
        let report = ClusterReport {
            replies: [(first.me, Ok(first.clone())), (second.me, Ok(second))].into(),
            status: first,
        };
        let progress = report.progress();
        assert_eq!((progress.with_leader, progress.in_place), (257, 257));
        assert_eq!(progress.sent_bytes, 18);
    }

    #[test]
    fn a_refused_connection_is_reported_with_a_remedy() {
        let args = ConnectArgs {
            at: "127.0.0.1:1".into(),
            json: false,
        };
        let error = ClusterClient::at(&args).status().unwrap_err();
        assert_eq!(error.exit_code(), 1);
        assert_eq!(
            error.failure.message,
            "cannot query the node at 127.0.0.1:1: connection refused"
        );
        assert!(error.failure.remedy.contains("--at HOST:PORT"), "{error}");
    }
}
