//! Runs a keyspace-wide command on every range of a cluster.
//!
//! A node applies FLUSHALL and DBSIZE to the ranges that it leads. Sending the command to each node once is not enough: a
//! range may have no leader, or its leadership may move to a node that was already visited. So a range counts as done only
//! if a node led it in the same term before and after the command. In standalone mode any node covers all keys.

use std::io;
use std::ops::ControlFlow;
use std::time::{Duration, Instant};

use serde::Deserialize;
use trilith_cluster::ring::Mode;
use trilith_redis::command::Reply;
use trilith_redis::slot::RANGE_COUNT;
use trilith_store::sorted::SortedSet;

use super::ServerSink;
use crate::tools::client::ClusterClient;
use crate::tools::client::connection::protocol_error;
use crate::tools::client::id::format_range_ids;

/// How long to wait for ranges to get a leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(15);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// A row of `RING RANGES`.
#[derive(Deserialize, PartialEq)]
struct Replica {
    range: u32,
    term: u64,
    role: String,
}

/// The result of an action on one node: `Break` carries the error reply that ends the traversal.
type VisitResult = io::Result<ControlFlow<Reply>>;

impl ServerSink {
    /// Calls `action` on nodes, possibly repeatedly, until every range is covered. Returns the error reply if `action`
    /// breaks.
    pub(super) fn on_every_range(
        &mut self,
        mut action: impl FnMut(&mut Self) -> VisitResult,
    ) -> io::Result<Option<Reply>> {
        if self.mode == Mode::Standalone {
            return Ok(action(self)?.break_value());
        }
        let mut missing: SortedSet<u32> = (0..RANGE_COUNT.into()).collect();
        let started = Instant::now();
        loop {
            if let ControlFlow::Break(error_reply) = self.visit_all(&mut missing, &mut action)? {
                return Ok(Some(error_reply));
            }
            if missing.is_empty() {
                return Ok(None);
            }
            if started.elapsed() >= LEADER_TIMEOUT {
                let ranges = format_range_ids(&Vec::from_iter(missing));
                let message = format!("no reachable leader for {ranges}");
                return Err(io::Error::other(message));
            }
            std::thread::sleep(RETRY_INTERVAL);
        }
    }

    fn visit_all(
        &mut self,
        missing: &mut SortedSet<u32>,
        action: &mut impl FnMut(&mut Self) -> VisitResult,
    ) -> VisitResult {
        let mut flow = self.visit(missing, action)?;
        if !missing.is_empty() {
            for other in self.peer_addresses() {
                if flow.is_continue() {
                    flow = Self::open(&other)?.visit(missing, action)?;
                }
            }
        }
        Ok(flow)
    }

    /// Calls `action` if this node leads a missing range, and removes the ranges that it covered from `missing`.
    fn visit(
        &mut self,
        missing: &mut SortedSet<u32>,
        action: &mut impl FnMut(&mut Self) -> VisitResult,
    ) -> VisitResult {
        let Some(before) = self.leader_replicas()? else {
            missing.clear();
            return action(self);
        };
        let is_missing = |replica: &Replica| missing.contains(&replica.range);
        if !before.iter().any(is_missing) {
            return Ok(ControlFlow::Continue(()));
        }
        let flow = action(self)?;
        let after = self.leader_replicas()?.unwrap_or_default();
        for replica in before.iter().filter(|replica| after.contains(replica)) {
            missing.remove(&replica.range);
        }
        Ok(flow)
    }

    /// Returns this node's leader replicas. `None` for a single server that does not list them.
    fn leader_replicas(&mut self) -> io::Result<Option<Vec<Replica>>> {
        match self.connection.request(&["RING", "RANGES"])? {
            Reply::Bulk(json) => {
                let mut replicas: Vec<Replica> = serde_json::from_slice(&json)?;
                replicas.retain(|replica| replica.role == "master");
                Ok(Some(replicas))
            }
            Reply::Error(text) if text.starts_with("ERR") => Ok(None),
            Reply::Error(text) if text.starts_with("NOPERM") && self.is_only_member()? => Ok(None),
            Reply::Error(text) => Err(io::Error::other(format!("RING RANGES failed: {text}"))),
            _ => Err(protocol_error("unexpected reply to RING RANGES")),
        }
    }

    fn is_only_member(&mut self) -> io::Result<bool> {
        Ok(match self.connection.request(&["CLUSTER", "INFO"])? {
            Reply::Bulk(info) => String::from_utf8_lossy(&info)
                .lines()
                .any(|line| line == "cluster_known_nodes:1"),
            _ => false,
        })
    }

    /// The addresses of the other nodes that are reachable from this one. Empty on failure, so their ranges remain missing.
    fn peer_addresses(&self) -> Vec<String> {
        let status = ClusterClient::new(&self.address).status();
        status.map_or_else(|_| Vec::new(), |status| status.reachable_peer_addresses())
    }
}
