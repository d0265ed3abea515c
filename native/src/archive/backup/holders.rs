//! Which nodes have replicas of a range, as the nodes say.

use parking_lot::Mutex;

use trilith::sorted::SortedMap;

use crate::operate::{At, Cluster, Problem, Status};

/// Which nodes have a replica of each range. They are asked again once none of a range's is left.
pub struct Holders {
    /// Nodes that are known, the one that was named first.
    nodes: Mutex<Vec<String>>,
    by_range: Mutex<SortedMap<u32, Vec<String>>>,
}

impl Holders {
    /// Asks the node at `address`, and those that it names.
    pub fn ask(address: &str) -> Result<(Self, Status), Problem> {
        let this = Self {
            nodes: Mutex::new(vec![address.to_owned()]),
            by_range: Mutex::default(),
        };
        let status = this.ask_one(address)?;
        Ok((this, status))
    }

    fn ask_one(&self, address: &str) -> Result<Status, Problem> {
        let cluster = Cluster::at(&At {
            at: address.to_owned(),
            json: false,
        });
        let status = cluster.status()?;
        let mut by_range: SortedMap<u32, Vec<String>> = SortedMap::new();
        let mut nodes = Vec::new();
        for (id, copies) in cluster.copies(&status) {
            let member = status.members.iter().find(|member| member.id == id);
            let announced = member.map(|member| member.address.clone());
            let is_named = id == status.me;
            let Some(node) = announced
                .filter(|_| !is_named)
                .or(is_named.then(|| address.to_owned()))
            else {
                continue;
            };
            for copy in copies.iter().flatten().filter(|copy| !copy.is_void()) {
                let holders = by_range.entry(copy.range.0).or_default();
                // The leader first: it need not ask another.
                let place = if copy.is_leader() { 0 } else { holders.len() };
                holders.insert(place, node.clone());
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

    /// Looks again, by any node that answers.
    pub fn look_again(&self) {
        let nodes = self.nodes.lock().clone();
        // If no node answers, what was known stays.
        let _found = nodes.iter().find_map(|node| self.ask_one(node).ok());
    }

    /// The nodes with a replica of a range, its leader first.
    pub fn of(&self, range: u32) -> Vec<String> {
        self.by_range
            .lock()
            .get(&range)
            .cloned()
            .unwrap_or_default()
    }
}
