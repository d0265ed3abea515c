//! Measures how many replicas move when a node joins, compared with placement by `hash % nodes`.
//!
//! Prints the tables in docs/internals/placement.md: `cargo run --release -p trilith --example placement`.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "this example measures real time"
)]

use std::collections::BTreeMap;
use std::time::Instant;

use trilith::Result;
use trilith::ring::placement::{Member, NodeId, State, Table, moves, place};

const REPLICATION_FACTOR: usize = 3;

fn main() -> Result<()> {
    for (ranges, sizes) in [
        (256, &[3, 4, 5, 6, 7, 8, 9, 10, 100][..]),
        (16384, &[3, 4, 5, 6, 7, 8, 9, 10, 100, 1000]),
    ] {
        println!("{ranges} ranges, replication factor {REPLICATION_FACTOR}\n");
        println!(
            "| nodes | replicas moved | ideal | naive | leaders moved | ideal | replicas max/mean | \
             leaders max/mean | time |"
        );
        println!("|---|---|---|---|---|---|---|---|---|");
        for &nodes in sizes {
            grow_by_one(ranges, nodes)?;
        }
        println!();
    }
    Ok(())
}

/// Prints the table row for growing a cluster from `nodes - 1` to `nodes` nodes.
fn grow_by_one(ranges: u16, nodes: u64) -> Result<()> {
    let single_node = Table::with_ranges(NodeId(1), ranges)?;
    let old = place(&single_node, &members(nodes - 1), REPLICATION_FACTOR);
    let members = members(nodes);
    let start = Instant::now();
    let new = place(&old, &members, REPLICATION_FACTOR);
    let elapsed = start.elapsed();
    let moved = moves(&old, &new);

    let replicas = usize::from(ranges) * REPLICATION_FACTOR;
    println!(
        "| {nodes} | {} | {:.1} | {} | {} | {:.1} | {:.3} | {:.3} | {:.2} ms |",
        moved.added.len(),
        replicas as f64 / nodes as f64,
        naive_moves(ranges, nodes),
        moved.masters.len(),
        f64::from(ranges) / nodes as f64,
        max_to_mean(new.rows().flatten(), nodes),
        max_to_mean(new.rows().map(|row| &row[0]), nodes),
        elapsed.as_secs_f64() * 1e3,
    );
    Ok(())
}

fn members(nodes: u64) -> Vec<Member> {
    (1..=nodes)
        .map(|id| Member {
            id: NodeId(id),
            zone: "here".into(),
            weight: 1,
            state: State::Active,
        })
        .collect()
}

fn max_to_mean<'a>(holders: impl Iterator<Item = &'a NodeId>, nodes: u64) -> f64 {
    let mut loads = BTreeMap::new();
    for holder in holders {
        *loads.entry(holder).or_insert(0_u32) += 1;
    }
    let total: u32 = loads.values().sum();
    let max = loads.values().copied().max().unwrap_or_default();
    f64::from(max) * nodes as f64 / f64::from(total)
}

/// Counts the replicas that move if each range is placed on node `hash % nodes` and its successors.
fn naive_moves(ranges: u16, nodes: u64) -> usize {
    let holds = |range: u16, nodes: u64, node: u64| {
        let hash = u64::from(range).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
        (node + nodes - hash % nodes) % nodes < REPLICATION_FACTOR as u64
    };
    (0..ranges)
        .flat_map(|range| (0..nodes).map(move |node| (range, node)))
        .filter(|&(range, node)| holds(range, nodes, node))
        .filter(|&(range, node)| node == nodes - 1 || !holds(range, nodes - 1, node))
        .count()
}
