//! Finds the nodes that hold a replica of each range.

use parking_lot::Mutex;

use trilith_store::sorted::SortedMap;

use crate::tools::cluster::{ClusterClient, ConnectArgs, Status};
use crate::tools::error::CliError;

/// Caches the replica locations of each range. Refreshed when all nodes of a range have failed.
pub struct ReplicaLocator {
    /// The addresses of all known nodes, starting with the one from the command line.
    nodes: Mutex<Vec<String>>,
    by_range: Mutex<SortedMap<u32, Vec<String>>>,
}

impl ReplicaLocator {
    /// Queries the node at `address` and the other members of its cluster.
    pub fn discover(address: &str) -> Result<(Self, Status), CliError> {
        let this = Self {
            nodes: Mutex::new(vec![address.to_owned()]),
            by_range: Mutex::default(),
        };
        let status = this.refresh_from(address)?;
        Ok((this, status))
    }

    fn refresh_from(&self, address: &str) -> Result<Status, CliError> {
        let cluster = ClusterClient::at(&ConnectArgs {
            at: address.to_owned(),
            json: false,
        });
        let status = cluster.status()?;
        let mut by_range: SortedMap<u32, Vec<String>> = SortedMap::new();
        let mut nodes = Vec::new();
        for (id, replicas) in cluster.replicas(&status) {
            let member = status.members.iter().find(|member| member.id == id);
            let announced = member.map(|member| member.address.clone());
            let is_queried_node = id == status.me;
            let Some(node) = announced
                .filter(|_| !is_queried_node)
                .or(is_queried_node.then(|| address.to_owned()))
            else {
                continue;
            };
            for replica in replicas
                .iter()
                .flatten()
                .filter(|replica| !replica.is_void())
            {
                let replica_nodes = by_range.entry(replica.range.0).or_default();
                // Prefer the leader, which needs no read index from another node.
                let position = if replica.is_leader() {
                    0
                } else {
                    replica_nodes.len()
                };
                replica_nodes.insert(position, node.clone());
            }
            nodes.push(node);
        }
        let mut known = self.nodes.lock();
        for node in nodes {
            if !known.contains(&node) {
                known.push(node);
            }
        }
        *self.by_range.lock() = by_range;
        Ok(status)
    }

    /// Refreshes the locations from the first node that replies.
    pub fn refresh(&self) {
        let nodes = self.nodes.lock().clone();
        // If no node replies, keep the cached locations.
        let _found = nodes.iter().find_map(|node| self.refresh_from(node).ok());
    }

    /// Returns the nodes with a replica of `range`, leader first.
    pub fn nodes_for(&self, range: u32) -> Vec<String> {
        self.by_range
            .lock()
            .get(&range)
            .cloned()
            .unwrap_or_default()
    }
}
