//! End-to-end placement tests: the invariants of every table, and the data that each kind of change moves.

use std::collections::{BTreeMap, BTreeSet};

use super::*;

mod optimum;
mod random_changes;

fn member(id: u64, zone: u64, weight: u32) -> Member {
    Member {
        id: NodeId(id),
        zone: format!("zone {zone}"),
        weight,
        state: State::Active,
    }
}

/// Members of equal weight, assigned round-robin to `zones` zones.
fn cluster(nodes: u64, zones: u64) -> Vec<Member> {
    (1..=nodes).map(|id| member(id, id % zones, 1)).collect()
}

fn single_node_table(ranges: u16) -> Table {
    Table::with_ranges(NodeId(1), ranges).unwrap()
}

fn count<'a>(nodes: impl Iterator<Item = &'a NodeId>) -> BTreeMap<NodeId, usize> {
    let mut counts = BTreeMap::new();
    for &node in nodes {
        *counts.entry(node).or_default() += 1;
    }
    counts
}

fn replica_counts(table: &Table) -> BTreeMap<NodeId, usize> {
    count(table.rows().flatten())
}

fn leader_counts(table: &Table) -> BTreeMap<NodeId, usize> {
    count(table.rows().map(|row| &row[0]))
}

/// Asserts that `nodes` nodes have the floor or the ceiling of `total / nodes` each.
fn assert_even(counts: &BTreeMap<NodeId, usize>, nodes: usize, total: usize) {
    let bounds = total / nodes..=total.div_ceil(nodes);
    let sum: usize = counts.values().sum();
    assert_eq!(sum, total);
    let min = if counts.len() < nodes {
        0
    } else {
        *counts.values().min().unwrap()
    };
    let max = *counts.values().max().unwrap();
    let is_even = bounds.contains(&min) && bounds.contains(&max);
    assert!(is_even, "{min}..={max} of {bounds:?}");
}

#[test]
fn the_fifth_node_takes_one_fifth_and_nothing_else_moves() {
    let four = place(&single_node_table(256), &cluster(4, 1), 3);
    let five = place(&four, &cluster(5, 1), 3);
    let moves = moves(&four, &five);
    let (added, leader_changes) = (moves.added.len(), moves.masters.len());
    assert!((153..=154).contains(&added), "{added}");
    assert!(moves.added.iter().all(|change| change.node == NodeId(5)));
    assert_eq!(moves.dropped.len(), added);
    assert!((51..=52).contains(&leader_changes), "{leader_changes}");
    assert!(moves.masters.iter().all(|change| change.to == NodeId(5)));
}

#[test]
fn placement_moves_far_fewer_replicas_than_modulo_hashing() {
    let naive = |nodes: u64| {
        let row =
            move |range: u64| Vec::from([0, 1, 2].map(|at| NodeId((range * 7919 + at) % nodes)));
        Table::try_from((0..256).map(row).collect::<Vec<Vec<NodeId>>>()).unwrap()
    };
    let moved = moves(&naive(9), &naive(10)).added.len();
    assert!(moved > 256 * 3 / 2, "{moved}");
    let nine = place(&single_node_table(256), &cluster(9, 1), 3);
    let ten = place(&nine, &cluster(10, 1), 3);
    assert_eq!(moves(&nine, &ten).added.len(), 256 * 3 / 10);
}

#[test]
fn removing_a_node_moves_only_its_replicas() {
    let five = place(&single_node_table(256), &cluster(5, 1), 3);
    for removed in (1..=5).map(NodeId) {
        let mut members = cluster(5, 1);
        members.retain(|member| member.id != removed);
        let moves = moves(&five, &place(&five, &members, 3));
        assert_eq!(moves.added.len(), replica_counts(&five)[&removed]);
        assert!(moves.dropped.iter().all(|change| change.node == removed));
        assert_eq!(moves.masters.len(), leader_counts(&five)[&removed]);
    }
}

#[test]
fn loads_differ_by_at_most_one_for_1_to_200_nodes() {
    let mut table = single_node_table(256);
    for nodes in 1..=200 {
        table = place(&table, &cluster(nodes as u64, 1), 3);
        assert_even(&replica_counts(&table), nodes, 256 * 3.min(nodes));
        assert_even(&leader_counts(&table), nodes, 256);
    }
}

#[test]
fn max_load_is_within_three_percent_of_the_mean_at_8192_ranges() {
    let mut table = single_node_table(8192);
    for nodes in [3, 4, 5, 7, 10, 16, 29, 60, 120, 200] {
        table = place(&table, &cluster(nodes, 3), 3);
        let (replicas, leaders) = (replica_counts(&table), leader_counts(&table));
        for (counts, total) in [(replicas, 3 * 8192), (leaders, 8192)] {
            let max = *counts.values().max().unwrap() as u64;
            let is_balanced = max * nodes * 100 <= 103 * total;
            assert!(is_balanced, "{nodes} nodes: {max} of {total}");
        }
    }
}

#[test]
fn three_equal_zones_each_hold_every_range() {
    let mut table = single_node_table(256);
    for nodes in 3..=30 {
        let members = cluster(nodes, 3);
        table = place(&table, &members, 3);
        if nodes % 3 == 0 {
            let zones = zones_of_ranges(&table, &members);
            assert!(zones.iter().all(|&zones| zones == 3), "{nodes}");
        }
    }
}

#[test]
fn small_zone_covers_as_many_ranges_as_its_share_allows() {
    // The first zone has one of nine nodes, so a third of the ranges span three zones, and the rest two.
    let members: Vec<Member> = (0..9)
        .map(|id| member(id, (id > 0) as u64 + (id > 4) as u64, 1))
        .collect();
    let table = place(&single_node_table(256), &members, 3);
    let zones = zones_of_ranges(&table, &members);
    assert_eq!(zones.iter().filter(|&&zones| zones == 3).count(), 86);
    assert!(zones.iter().all(|&zones| zones >= 2));
}

#[test]
fn loads_follow_weights() {
    let members: Vec<Member> = (1..=4).map(|id| member(id, id, id as u32)).collect();
    let table = place(&single_node_table(1024), &members, 2);
    let tenth = 1024 * 2 / 10;
    let (replicas, leaders) = (replica_counts(&table), leader_counts(&table));
    for (counts, per_weight) in [(replicas, tenth), (leaders, tenth / 2)] {
        for (id, count) in counts {
            let weight = id.0 as usize;
            let error = count.abs_diff(per_weight * weight);
            assert!(error <= weight, "{id:?}: {count}");
        }
    }
}

#[test]
fn dominant_weight_is_capped_at_one_replica_per_range() {
    let members = [(1, 100), (2, 1), (3, 1), (4, 2)].map(|(id, weight)| member(id, 1, weight));
    let table = place(&single_node_table(256), &members, 3);
    let replicas: Vec<usize> = replica_counts(&table).into_values().collect();
    assert_eq!(replicas, [256, 128, 128, 256]);
}

#[test]
fn draining_joining_and_zero_weight_nodes_hold_no_replicas() {
    let four = place(&single_node_table(256), &cluster(4, 1), 3);
    for change in [
        |member: &mut Member| member.state = State::Draining,
        |member: &mut Member| member.state = State::Joining,
        |member: &mut Member| member.weight = 0,
    ] {
        let mut members = cluster(4, 1);
        change(&mut members[1]);
        let table = place(&four, &members, 3);
        assert_eq!(replica_counts(&table).get(&NodeId(2)), None);
        members.remove(1);
        assert_eq!(table, place(&four, &members, 3));
    }
}

#[test]
fn with_fewer_than_n_members_each_holds_every_range() {
    let two = place(&single_node_table(256), &cluster(2, 1), 3);
    assert_eq!(two.replica_count(), 2);
    assert_even(&leader_counts(&two), 2, 256);
    let one = place(&two, &cluster(1, 1), 3);
    assert_eq!(one, Table::new_single(NodeId(1)));
}

#[test]
fn table_is_unchanged_without_active_members() {
    let mut members = cluster(3, 1);
    let table = place(&single_node_table(256), &members, 3);
    assert_eq!(place(&table, &[], 3), table);
    for member in &mut members {
        member.state = State::Draining;
    }
    assert_eq!(place(&table, &members, 3), table);
}

#[test]
fn a_node_shares_ranges_with_every_other_node() {
    let table = place(&single_node_table(256), &cluster(10, 1), 3);
    let shared = table.rows().filter(|row| row.contains(&NodeId(4)));
    let peers = count(shared.flatten());
    assert_eq!(peers.len(), 10);
    assert!(peers.values().all(|&ranges| ranges >= 5), "{peers:?}");
}

fn zones_by_node(members: &[Member]) -> BTreeMap<NodeId, &str> {
    BTreeMap::from_iter(members.iter().map(|member| (member.id, &*member.zone)))
}

/// The number of zones that each range spans.
fn zones_of_ranges(table: &Table, members: &[Member]) -> Vec<usize> {
    let zones = zones_by_node(members);
    let spread = |row: &[NodeId]| BTreeSet::from_iter(row.iter().map(|id| zones[id])).len();
    table.rows().map(spread).collect()
}
