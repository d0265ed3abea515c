//! The search for augmenting paths in the assignment's residual graph.
//!
//! A path starts at a range that lacks a replica or a leader, and ends at a member with spare capacity. Each full member in
//! between accepts one assignment and gives up another.

use std::collections::VecDeque;

use hashbrown::{HashMap, HashSet};

type Hasher = foldhash::fast::FixedState;

/// A vertex of the residual graph. The vertex at the end of a partial path has one unit of excess flow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Vertex {
    /// A range, before a zone is chosen.
    Range(usize),
    /// A range's replicas within one zone.
    RangeInZone {
        range: usize,
        zone: usize,
    },
    Member(usize),
}

/// The vertices from which no path of cost 0 reaches spare capacity.
pub(super) type DeadEnds = HashSet<Vertex, Hasher>;

pub(super) struct Edge {
    pub to: Vertex,
    /// 1 if the edge makes an assignment that the old table lacks, -1 if it undoes one, and otherwise 0.
    pub cost: i32,
}

/// The residual graph of a partial assignment.
pub(super) trait ResidualGraph {
    /// Appends the outgoing edges of `vertex`: all of them, or only those of cost 0.
    fn edges(&self, vertex: Vertex, zero_cost_only: bool, out: &mut Vec<Edge>);

    /// Whether a path can end at `vertex`.
    fn has_capacity(&self, vertex: Vertex) -> bool;
}

/// Finds a path from `start` to a member with spare capacity that costs at most `limit`.
///
/// Exhausting cheaper paths before costlier ones minimises the total cost (successive shortest paths), so callers raise the
/// limit from 0.
///
/// At limit 0 nothing has moved yet, so no edge has a negative cost. A vertex that reaches no spare capacity then lies on
/// no path, so no augmentation affects it. Such vertices are added to `dead_ends`, which later searches skip.
pub(super) fn find(
    graph: &impl ResidualGraph,
    start: Vertex,
    limit: i32,
    dead_ends: &mut DeadEnds,
) -> Option<Vec<Vertex>> {
    let mut visited = Visited::default();
    visited.insert(start, (0, start));
    // Approximately cheapest first, then shortest. A vertex is revisited if a cheaper path to it is found.
    let (mut current, mut costlier) = (VecDeque::from([(start, 0)]), VecDeque::new());
    let mut edges = Vec::new();
    loop {
        let Some((vertex, cost)) = current.pop_front() else {
            if costlier.is_empty() {
                break;
            }
            std::mem::swap(&mut current, &mut costlier);
            continue;
        };
        if visited[&vertex].0 < cost {
            continue;
        }
        graph.edges(vertex, limit == 0, &mut edges);
        for edge in edges.drain(..) {
            let (to, total) = (edge.to, cost + edge.cost);
            if limit == 0 && dead_ends.contains(&to) {
                continue;
            }
            if let Some(known) = visited.get(&to)
                && (known.0 <= total || path_to(&visited, vertex).contains(&to))
            {
                continue;
            }
            visited.insert(to, (total, vertex));
            if total <= limit && graph.has_capacity(to) {
                return Some(path_to(&visited, to));
            }
            match edge.cost > 0 {
                true => costlier.push_back((to, total)),
                false => current.push_back((to, total)),
            }
        }
    }
    if limit == 0 {
        dead_ends.extend(visited.into_keys());
    }
    None
}

/// The cost of reaching each visited vertex, and its predecessor. The start is its own predecessor.
type Visited = HashMap<Vertex, (i32, Vertex), Hasher>;

/// Reconstructs the path from the start to `end`.
fn path_to(visited: &Visited, end: Vertex) -> Vec<Vertex> {
    let mut path = vec![end];
    let mut vertex = end;
    while visited[&vertex].1 != vertex {
        vertex = visited[&vertex].1;
        path.push(vertex);
    }
    path.reverse();
    path
}
