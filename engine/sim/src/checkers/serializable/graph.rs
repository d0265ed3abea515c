//! The dependency graph, and the search for a short cycle in it.
//!
//! The first nodes are the transactions. The others are junctions, which connect many transactions to many others with
//! a linear number of edges, and never appear in a result.

use std::collections::VecDeque;

use super::{Key, TransactionId};

/// Bounds the searches for a shorter cycle, each of which takes linear time.
const MAX_SEARCHES: usize = 32;

/// Why one transaction must precede another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Dependency {
    /// The other appended to the key after it.
    WriteWrite(Key),
    /// The other read its append to the key.
    WriteRead(Key),
    /// It read the key without the other's append.
    ReadWrite(Key),
    /// It was acknowledged before the other was sent.
    RealTime,
    /// It precedes the other in a pipeline.
    Pipeline,
    /// The same, and neither writes.
    PipelinedReads,
}

/// Transactions, each with the reason why it precedes the next. The last one precedes the first.
pub(super) type Cycle = Vec<(TransactionId, Dependency)>;

/// See the module.
pub(super) struct Graph {
    /// The edges that leave each node. Those of a junction have no label.
    edges: Vec<Vec<(usize, Option<Dependency>)>>,
    transactions: usize,
}

impl Graph {
    pub(super) fn new(transactions: usize) -> Self {
        Self {
            edges: vec![Vec::new(); transactions],
            transactions,
        }
    }

    pub(super) fn add_junction(&mut self) -> usize {
        self.edges.push(Vec::new());
        self.edges.len() - 1
    }

    /// Adds an edge from a transaction. A transaction does not depend on itself.
    pub(super) fn add(&mut self, from: TransactionId, to: usize, dependency: Dependency) {
        if from != to {
            self.edges[from].push((to, Some(dependency)));
        }
    }

    /// Adds an edge from a junction.
    pub(super) fn link(&mut self, junction: usize, to: usize) {
        self.edges[junction].push((to, None));
    }

    /// Returns a cycle if there is any. It is short, but not always the shortest.
    pub(super) fn short_cycle(&self) -> Option<Cycle> {
        let first = self.shortest_cycle_through(self.transaction_on_cycle()?)?;
        // That transaction may be a bystander, but its cycle passes through the ones at fault.
        let members = first.iter().take(MAX_SEARCHES);
        let cycles = members.filter_map(|&(id, _)| self.shortest_cycle_through(id));
        cycles.min_by_key(Vec::len)
    }

    /// A depth-first search, with an explicit stack because paths are as long as the history.
    fn transaction_on_cycle(&self) -> Option<TransactionId> {
        let mut next_edge = vec![0; self.edges.len()];
        let mut is_on_path = vec![false; self.edges.len()];
        for root in 0..self.transactions {
            let mut path = vec![root];
            while let Some(&node) = path.last() {
                let Some(&(to, _)) = self.edges[node].get(next_edge[node]) else {
                    is_on_path[node] = false;
                    path.pop();
                    continue;
                };
                is_on_path[node] = true;
                next_edge[node] += 1;
                if is_on_path[to] {
                    // Junctions alone form no cycle, so the last transaction on the path is part of this one.
                    return path.into_iter().rfind(|&node| node < self.transactions);
                }
                path.push(to);
            }
        }
        None
    }

    /// A breadth-first search in which edges from junctions have length zero.
    fn shortest_cycle_through(&self, start: TransactionId) -> Option<Cycle> {
        let mut reached_by: Vec<Option<(usize, Option<Dependency>)>> = vec![None; self.edges.len()];
        let mut queue = VecDeque::from([start]);
        while reached_by[start].is_none() {
            let node = queue.pop_front()?;
            for &(to, dependency) in &self.edges[node] {
                if reached_by[to].is_some() {
                    continue;
                }
                reached_by[to] = Some((node, dependency));
                // A junction is expanded at once, as if its edges were those of the transaction before it.
                match to < self.transactions {
                    true => queue.push_back(to),
                    false => queue.push_front(to),
                }
            }
        }
        let (mut cycle, mut node) = (Vec::new(), start);
        while cycle.is_empty() || node != start {
            let (from, dependency) = reached_by[node]?;
            cycle.extend(dependency.map(|dependency| (from, dependency)));
            node = from;
        }
        cycle.reverse();
        Some(cycle)
    }
}
