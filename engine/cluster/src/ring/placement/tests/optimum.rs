//! Computes the minimum numbers of replica moves and leader changes independently of placement, by a textbook minimum-cost
//! flow over the whole graph.

use super::*;

/// The minimum number of replicas that must be added to `old` to reach the loads and the zone spread of `new`.
pub(super) fn min_replica_moves(old: &Table, new: &Table, members: &[Member]) -> usize {
    let ranges = usize::from(new.range_count());
    let loads = replica_counts(new);
    let has_load = |member: &&Member| loads.contains_key(&member.id);
    let members = Vec::from_iter(members.iter().filter(has_load));
    let zones = BTreeSet::from_iter(members.iter().map(|member| &*member.zone));

    let (source, sink) = (0, 1);
    let range_node = |range: usize| 2 + range;
    let range_zone_node = |range: usize, zone: usize| 2 + ranges + range * zones.len() + zone;
    let member_node = |member: usize| 2 + ranges + ranges * zones.len() + member;
    let mut flow = Flow::new(member_node(members.len()));
    for (range, row) in old.rows().enumerate() {
        flow.add_edge(source, range_node(range), new.replica_count() as i64, 0);
        for (index, zone) in zones.iter().enumerate() {
            let of_zone = members.iter().filter(|member| member.zone == **zone);
            let load: usize = of_zone.map(|member| loads[&member.id]).sum();
            let (min, max) = ((load / ranges) as i64, load.div_ceil(ranges) as i64);
            let (from, to) = (range_node(range), range_zone_node(range, index));
            // A large negative cost enforces the zone's lower bound.
            flow.add_edge(from, to, min, -1_000_000);
            flow.add_edge(from, to, max - min, 0);
        }
        for (index, member) in members.iter().enumerate() {
            let zone = zones.iter().position(|zone| **zone == member.zone).unwrap();
            let moves = !row.contains(&member.id);
            let from = range_zone_node(range, zone);
            flow.add_edge(from, member_node(index), 1, moves.into());
        }
    }
    for (index, member) in members.iter().enumerate() {
        flow.add_edge(member_node(index), sink, loads[&member.id] as i64, 0);
    }
    let (amount, cost) = flow.run(source, sink);
    assert_eq!(amount as usize, ranges * new.replica_count());
    cost.rem_euclid(1_000_000) as usize
}

/// The minimum number of leader changes from `old`, given the replicas and the per-member leader counts of `new`.
pub(super) fn min_leader_changes(old: &Table, new: &Table) -> usize {
    let ranges = usize::from(new.range_count());
    let led = leader_counts(new);
    let members: Vec<NodeId> = replica_counts(new).into_keys().collect();
    let (source, sink) = (0, 1);
    let range_node = |range: usize| 2 + range;
    let member_node = |member: usize| 2 + ranges + member;
    let mut flow = Flow::new(member_node(members.len()));
    for (range, (old, new)) in old.rows().zip(new.rows()).enumerate() {
        flow.add_edge(source, range_node(range), 1, 0);
        for holder in new {
            let index = members.iter().position(|member| member == holder).unwrap();
            let changes = old[0] != *holder;
            flow.add_edge(range_node(range), member_node(index), 1, changes.into());
        }
    }
    for (index, member) in members.iter().enumerate() {
        let ranges = led.get(member).copied().unwrap_or(0);
        flow.add_edge(member_node(index), sink, ranges as i64, 0);
    }
    let (amount, cost) = flow.run(source, sink);
    assert_eq!(amount as usize, ranges);
    cost as usize
}

struct Edge {
    to: usize,
    capacity: i64,
    cost: i64,
}

/// A flow network. Each edge is stored directly before its reverse edge.
struct Flow {
    edges: Vec<Edge>,
    adjacency: Vec<Vec<usize>>,
}

impl Flow {
    fn new(nodes: usize) -> Self {
        Self {
            edges: Vec::new(),
            adjacency: vec![Vec::new(); nodes],
        }
    }

    fn add_edge(&mut self, from: usize, to: usize, capacity: i64, cost: i64) {
        for (from, to, capacity, cost) in [(from, to, capacity, cost), (to, from, 0, -cost)] {
            self.adjacency[from].push(self.edges.len());
            self.edges.push(Edge { to, capacity, cost });
        }
    }

    /// Returns the maximum flow and its minimum cost, computed by successive shortest paths.
    fn run(&mut self, source: usize, sink: usize) -> (i64, i64) {
        let (mut amount, mut total) = (0, 0);
        loop {
            let (cost, parent_edge) = self.shortest_paths(source);
            if cost[sink] == i64::MAX {
                return (amount, total);
            }
            amount += 1;
            total += cost[sink];
            let mut node = sink;
            while node != source {
                self.edges[parent_edge[node]].capacity -= 1;
                self.edges[parent_edge[node] ^ 1].capacity += 1;
                node = self.edges[parent_edge[node] ^ 1].to;
            }
        }
    }

    /// Returns the cost of reaching each node, and the last edge on its path (Bellman-Ford).
    fn shortest_paths(&self, source: usize) -> (Vec<i64>, Vec<usize>) {
        let mut cost = vec![i64::MAX; self.adjacency.len()];
        let mut parent_edge = vec![usize::MAX; self.adjacency.len()];
        cost[source] = 0;
        let mut queue = std::collections::VecDeque::from([source]);
        while let Some(node) = queue.pop_front() {
            for &at in &self.adjacency[node] {
                let edge = &self.edges[at];
                if edge.capacity > 0 && cost[node] + edge.cost < cost[edge.to] {
                    cost[edge.to] = cost[node] + edge.cost;
                    parent_edge[edge.to] = at;
                    queue.push_back(edge.to);
                }
            }
        }
        (cost, parent_edge)
    }
}
