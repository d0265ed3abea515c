//! The dependency graph, and the search for a short cycle in it.
//!
//! The first vertices are the transactions. The rest are auxiliary vertices, *junctions*, which connect many transactions
//! to many others with a linear number of edges, and never appear in a result.

use std::collections::VecDeque;

use super::{Key, TransactionId};

/// The maximum number of searches for a shorter cycle. Each takes linear time.
const MAX_SEARCHES: usize = 32;

/// The reason why a transaction A must precede a transaction B.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Dependency {
    /// B appended to the key after A.
    WriteWrite(Key),
    /// B read A's append to the key.
    WriteRead(Key),
    /// A read the key without seeing B's append (an anti-dependency).
    ReadWrite(Key),
    /// A was acknowledged before B was sent.
    RealTime,
    /// A precedes B in a pipeline.
    Pipeline,
    /// A precedes B in a pipeline, and both are read-only.
    PipelinedReads,
}

/// Transactions, each with the reason why it precedes the next. The last one precedes the first.
pub(super) type Cycle = Vec<(TransactionId, Dependency)>;

pub(super) struct Graph {
    /// The outgoing edges of each vertex. Edges from a junction have no label.
    edges: Vec<Vec<(usize, Option<Dependency>)>>,
    transaction_count: usize,
}

impl Graph {
    pub(super) fn new(transaction_count: usize) -> Self {
        Self {
            edges: vec![Vec::new(); transaction_count],
            transaction_count,
        }
    }

    pub(super) fn add_junction(&mut self) -> usize {
        self.edges.push(Vec::new());
        self.edges.len() - 1
    }

    /// Adds an edge from a transaction, unless it is a self-loop.
    pub(super) fn add_edge(&mut self, from: TransactionId, to: usize, dependency: Dependency) {
        if from != to {
            self.edges[from].push((to, Some(dependency)));
        }
    }

    pub(super) fn add_junction_edge(&mut self, junction: usize, to: usize) {
        self.edges[junction].push((to, None));
    }

    /// Returns a cycle if there is one. It is short, but not always the shortest.
    pub(super) fn short_cycle(&self) -> Option<Cycle> {
        let first = self.shortest_cycle_through(self.transaction_on_cycle()?)?;
        // The first cycle may include irrelevant transactions, so look for a shorter one through each of its members.
        let members = first.iter().take(MAX_SEARCHES);
        let cycles = members.filter_map(|&(id, _)| self.shortest_cycle_through(id));
        cycles.min_by_key(Vec::len)
    }

    /// Finds a transaction on a cycle by depth-first search. The stack is explicit because paths can be as long as the
    /// history.
    fn transaction_on_cycle(&self) -> Option<TransactionId> {
        let mut next_edge = vec![0; self.edges.len()];
        let mut is_on_path = vec![false; self.edges.len()];
        for root in 0..self.transaction_count {
            let mut path = vec![root];
            while let Some(&vertex) = path.last() {
                let Some(&(to, _)) = self.edges[vertex].get(next_edge[vertex]) else {
                    is_on_path[vertex] = false;
                    path.pop();
                    continue;
                };
                is_on_path[vertex] = true;
                next_edge[vertex] += 1;
                if is_on_path[to] {
                    // Junctions alone cannot form a cycle, so the last transaction on the path belongs to this cycle.
                    return path.into_iter().rfind(|&id| id < self.transaction_count);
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
            let vertex = queue.pop_front()?;
            for &(to, dependency) in &self.edges[vertex] {
                if reached_by[to].is_some() {
                    continue;
                }
                reached_by[to] = Some((vertex, dependency));
                // A junction is expanded immediately, as if its edges belonged to the preceding transaction.
                match to < self.transaction_count {
                    true => queue.push_back(to),
                    false => queue.push_front(to),
                }
            }
        }
        let (mut cycle, mut vertex) = (Vec::new(), start);
        while cycle.is_empty() || vertex != start {
            let (from, dependency) = reached_by[vertex]?;
            cycle.extend(dependency.map(|dependency| (from, dependency)));
            vertex = from;
        }
        cycle.reverse();
        Some(cycle)
    }
}
