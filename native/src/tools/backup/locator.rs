//! Finds the nodes that hold a replica of each range.

use parking_lot::Mutex;
use trilith_store::sorted::SortedMap;

use crate::tools::client::ClusterClient;
use crate::tools::client::status::Status;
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
        let cluster = ClusterClient::new(address);
        let status = cluster.status()?;
        let mut by_range: SortedMap<u32, Vec<String>> = SortedMap::new();
        let mut nodes = Vec::new();
        for (id, replicas) in cluster.replicas(&status) {
            let node = match status.member(id) {
                _ if id == status.me => address.to_owned(),
                Some(member) => member.address.clone(),
                None => continue,
            };
            let replicas = replicas.iter().flatten();
            for replica in replicas.filter(|replica| !replica.is_void()) {
                let holders = by_range.entry(replica.range.0).or_default();
                // Prefer the leader, which needs no read index from another node.
                match replica.is_leader() {
                    true => holders.insert(0, node.clone()),
                    false => holders.push(node.clone()),
                }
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
        let by_range = self.by_range.lock();
        by_range.get(&range).cloned().unwrap_or_default()
    }
}
