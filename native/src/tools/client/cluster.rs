//! Sends `RING` commands to one node, or to all members of its cluster.

use std::time::{SystemTime, UNIX_EPOCH};
use std::{io, thread};

use serde::de::DeserializeOwned;
use trilith_redis::command::Reply;
use trilith_store::sorted::SortedMap;

use super::id::Id;
use super::status::{Member, ReplicaStatus, Status};
use super::{Client, Timeouts, advice, describe_io_error};
use crate::tools::error::CliError;

/// Part of the error reply to a change that failed because the meta range has no leader.
const NO_META_LEADER_ERROR: &str = "the meta range had no master";

/// A client of a cluster, which it reaches through one node.
pub struct ClusterClient {
    /// The address of the node to query, usually from `--at`.
    pub address: String,
}

impl ClusterClient {
    pub fn new(address: &str) -> Self {
        Self {
            address: address.to_owned(),
        }
    }

    pub fn status(&self) -> Result<Status, CliError> {
        let reply = query(&self.address, &["RING", "STATUS"]);
        let text = reply.map_err(|error| error.into_cli_error(&self.address))?;
        let status = parse_status(&text).map_err(|reason| self.parse_error(&reason))?;
        status.ok_or_else(|| {
            CliError::failed(
                format!("the node at {} has not joined a cluster yet", self.address),
                "retry in a moment; if it was started with --join, its log shows which nodes it is trying to \
                 reach",
            )
        })
    }

    /// Queries the status of every member. A member that does not reply is recorded with its error.
    pub fn statuses(&self, status: &Status) -> SortedMap<Id, Result<Status, String>> {
        let mut replies = self.query_members(status, &["RING", "STATUS"], |member, text| {
            let status = parse_status(text)?.ok_or("it has not joined a cluster yet")?;
            match status.me == member.id {
                true => Ok(status),
                false => Err(wrong_node_message(status.me)),
            }
        });
        replies.insert(status.me, Ok(status.clone()));
        replies
    }

    /// Queries every member for its replicas. A member that does not reply is recorded with its error.
    pub fn replicas(&self, status: &Status) -> SortedMap<Id, Result<Vec<ReplicaStatus>, String>> {
        self.query_members(status, &["RING", "RANGES"], |member, text| {
            match (member.id != status.me).then(|| id_at(&member.address)) {
                // A node of another cluster may have taken over a dead member's address.
                Some(Some(other)) if other != member.id => Err(wrong_node_message(other)),
                _ => parse_json(text),
            }
        })
    }

    /// Runs an administrative command. `operation` describes it in error messages.
    pub fn execute(&self, args: &[&str], operation: &str) -> Result<(), CliError> {
        let address = &self.address;
        let client = Client::connect(address, Timeouts::default());
        let mut client = client.map_err(|error| QueryError::Io(error).into_cli_error(address))?;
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
                Err(QueryError::Rejected(text.to_string()).into_cli_error(address))
            }
            Ok(Reply::Error(text)) => Err(CliError::failed(
                format!("{operation} failed: {address} replied: {text}"),
                match text.contains(NO_META_LEADER_ERROR) {
                    true => format!(
                        "the meta range, which stores the cluster map, has no leader; restart the nodes that are \
                         down or, if they are permanently lost, run: trilith cluster recover all --at {address}"
                    ),
                    false => format!("check the cluster: trilith cluster status --at {address}"),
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
            let query_member = |member: &'_ Member| {
                // The node's advertised address may not resolve on this machine.
                let address = match member.id == status.me {
                    true => &self.address,
                    false => &member.address,
                };
                let text = query(address, args).map_err(QueryError::into_text)?;
                parse(member, &text)
            };
            let members = status.members.iter();
            let handles: Vec<_> = members
                .map(|member| (member.id, scope.spawn(move || query_member(member))))
                .collect();
            let replies = handles.into_iter().map(|(id, handle)| {
                let panicked = || Err("internal error while querying the node".to_owned());
                (id, handle.join().unwrap_or_else(|_| panicked()))
            });
            replies.collect()
        })
    }

    fn parse_error(&self, reason: &str) -> CliError {
        let address = &self.address;
        CliError::failed(
            format!("cannot parse the status from the node at {address}: {reason}"),
            "use the same version of trilith as the node",
        )
    }
}

fn query(address: &str, args: &[&str]) -> Result<String, QueryError> {
    let mut client = Client::connect(address, Timeouts::default()).map_err(QueryError::Io)?;
    match client.request(args).map_err(QueryError::Io)? {
        Reply::Bulk(text) => Ok(String::from_utf8_lossy(&text).into_owned()),
        Reply::Simple(text) => Ok(text.to_string()),
        Reply::Error(text) => Err(QueryError::Rejected(text.to_string())),
        _ => Err(QueryError::Rejected("unexpected reply type".to_owned())),
    }
}

/// Returns the ID of the node at `address`, if it reports one.
fn id_at(address: &str) -> Option<Id> {
    let text = query(address, &["RING", "STATUS"]).ok()?;
    Some(parse_status(&text).ok()??.me)
}

fn wrong_node_message(id: Id) -> String {
    format!("a different node ({id}) is listening at this address")
}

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

    fn into_cli_error(self, address: &str) -> CliError {
        match self {
            Self::Io(error) => {
                let reason = describe_io_error(&error);
                let remedy =
                    "check that the node is running, or choose another with --at HOST:PORT";
                CliError::failed(
                    format!("cannot query the node at {address}: {reason}"),
                    advice(&error).unwrap_or(remedy),
                )
            }
            Self::Rejected(text) if text.starts_with("NO") => CliError::failed(
                format!("the node at {address} denied access: {text}"),
                "set TRILITH_PASSWORD and, for a user other than default, TRILITH_USER; the user must be allowed \
                 to run RING",
            ),
            Self::Rejected(text) if is_not_a_cluster_node(&text) => CliError::failed(
                format!("the server at {address} is not a Trilith cluster node: {text}"),
                "check the address, or choose another node with --at HOST:PORT",
            ),
            Self::Rejected(text) => CliError::failed(
                format!("cannot get the cluster status from {address}: {text}"),
                "choose another node with --at HOST:PORT",
            ),
        }
    }
}

fn is_not_a_cluster_node(text: &str) -> bool {
    text.contains("unknown command")
        || text.contains("cluster support disabled")
        || text.contains("in no cluster")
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
    status.clock_offset_ms = status.clock_ms.map(clock_offset_ms);
    Ok(Some(status))
}

/// Returns the offset of `clock_ms` from the local clock; positive if it is ahead.
fn clock_offset_ms(clock_ms: u64) -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let now_ms = now.map_or(0, |now| now.as_millis());
    i64::try_from(i128::from(clock_ms) - now_ms as i128).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_without_a_map_has_no_status() {
        let text = r#"{"me":"4f2a9c01d3e58b76","version":0,"quorum":null,"moving":null,"members":[],
            "progress":{"mastered":0,"in_place":0,"moving":0,"sent_bytes":0}}"#;
        assert_eq!(parse_status(text), Ok(None));
        assert!(parse_status("{}").is_err());
        assert!(parse_status("PONG").is_err());
    }

    #[test]
    fn a_refused_connection_is_reported_with_a_remedy() {
        let error = ClusterClient::new("127.0.0.1:1").status().unwrap_err();
        assert_eq!(error.exit_code(), 1);
        assert_eq!(
            error.failure.message,
            "cannot query the node at 127.0.0.1:1: connection refused"
        );
        assert!(error.failure.remedy.contains("--at HOST:PORT"), "{error}");
    }
}
