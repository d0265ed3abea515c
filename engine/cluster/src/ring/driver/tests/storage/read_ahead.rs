//! Writes whose old records are on disk.

use crate::ring::driver::tests::*;
use trilith_store::storage::faulty::Plan;

const KEYS: usize = 40_000;
const CLIENTS: usize = 50;
const PIPELINE: usize = 16;

fn set(key: usize) -> Command {
    command(&format!("SET key{key} {}", format!("{key:x}").repeat(40)))
}

/// The clients together load more blocks than the block cache holds, and the hash table is full.
#[test]
fn the_applier_finds_what_was_read_ahead() {
    let cluster = Cluster::single_standalone_node();
    for keys in Vec::from_iter(0..KEYS).chunks(500) {
        cluster.execute_batch(0, keys.iter().copied().map(set).collect());
    }
    cluster.flush(0);
    let storage = &cluster.machines[0].storage;
    storage.set_cold_reads(true);
    storage.set_plan(Plan::slow(1, 8));
    let batch = |number: usize| {
        let keys = (number * PIPELINE..).map(|key| key * 7919 % KEYS);
        Vec::from_iter(keys.take(PIPELINE).map(set))
    };
    let serial_reads = || cluster.node(0).store().ranges().apply_reads();
    // Reading ahead begins once the applier has waited for the disk.
    cluster.execute_batch(0, batch(0));
    let before = serial_reads();
    assert!(before > 0);

    let client = |number| cluster.spawn_client(0, vec![batch(number), batch(CLIENTS + number)]);
    let clients = Vec::from_iter((1..=CLIENTS).map(client));
    cluster.await_replies(&clients, 2 * PIPELINE);
    let count = serial_reads() - before;
    assert!(count < CLIENTS as u64, "{count} reads");
}
