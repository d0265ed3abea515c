//! On a single node, scripts and cross-slot writes exclude plain writes while they run. Neither side may starve the other.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use crate::ring::driver::tests::*;

/// The number of background clients, which send requests back to back.
const FLOOD_CLIENTS: u64 = 8;
const REQUESTS: usize = 20;
/// The maximum number of requests per background client that may complete during one request of the observed client.
const MAX_OVERTAKES: u64 = 8;

impl Cluster {
    /// Adds latency to each write to a machine's disk, so that requests overlap.
    pub(crate) fn add_disk_latency(&self, index: usize) {
        let (machine, count) = (&self.machines[index], AtomicU64::new(0));
        let process = machine.process.clone();
        machine.storage.set_latency(move |_| {
            let latency = Duration::from_micros(200 + count.fetch_add(1, Relaxed) % 7 * 50);
            let process = process.clone();
            async move { process.sleep(latency).await }
        });
    }

    /// Parses a command, a transaction, or a script prefixed with `EVAL`.
    pub(crate) fn parse(&self, index: usize, text: &str) -> Command {
        let script = text.strip_prefix("EVAL ");
        script.map_or_else(|| request(text), |script| self.script(index, script))
    }
}

/// Asserts that one client sending `observed` and many clients sending `flood` do not starve each other.
fn assert_fair(mode: Mode, flood: &str, observed: &str) {
    let cluster = Cluster::single_node_in(mode, MAJORITY, 2);
    cluster.sleep_ms(500);
    cluster.add_disk_latency(0);
    let (completed, should_stop) = (Arc::<AtomicU64>::default(), Arc::<AtomicBool>::default());
    for number in 0..FLOOD_CLIENTS {
        let (node, runtime) = (cluster.node(0).clone(), cluster.runtime.clone());
        let (completed, should_stop) = (completed.clone(), should_stop.clone());
        let request = cluster.parse(0, flood);
        cluster.runtime.spawn(Work::Ring, async move {
            // Staggered, so that some request is always in progress.
            runtime.sleep(Duration::from_micros(70 * number)).await;
            // The limit ends the test if the observed client starves.
            while !should_stop.load(Relaxed) && completed.load(Relaxed) < 5_000 {
                let replies = node.execute(vec![request.clone()], Consistency::default());
                assert!(!replies.await[0].is_error());
                completed.fetch_add(1, Relaxed);
            }
        });
    }
    cluster.sleep_ms(3);
    let first = completed.load(Relaxed);
    for _ in 0..REQUESTS {
        let before = completed.load(Relaxed);
        assert!(!cluster.execute(0, cluster.parse(0, observed)).is_error());
        let overtakes = completed.load(Relaxed) - before;
        assert!(
            overtakes <= MAX_OVERTAKES * FLOOD_CLIENTS,
            "{mode}: {overtakes} times {flood} during one {observed}"
        );
    }
    let flood_count = completed.load(Relaxed) - first;
    assert!(
        flood_count >= REQUESTS as u64,
        "{mode}: only {flood_count} times {flood} during {REQUESTS} times {observed}"
    );
    should_stop.store(true, Relaxed);
    cluster.sleep_ms(100);
    let total = completed.load(Relaxed) + REQUESTS as u64;
    assert_eq!(cluster.query(0, "GET n"), bulk(&total.to_string()));
}

/// Requests that exclude plain writes while they run. Each increments `n` once.
const EXCLUSIVE_REQUESTS: [&str; 4] = [
    "EVAL INCR n",
    "EVAL INCR n; SLOW",
    "INCR n; INCR other",
    "INCR n; KEYS n*",
];

#[test]
fn plain_writes_do_not_starve_scripts_and_cross_slot_transactions() {
    for mode in Mode::ALL {
        for text in EXCLUSIVE_REQUESTS {
            assert_fair(mode, "INCR n", text);
        }
    }
}

#[test]
fn scripts_and_cross_slot_transactions_do_not_starve_plain_writes() {
    for mode in Mode::ALL {
        for text in EXCLUSIVE_REQUESTS {
            assert_fair(mode, text, "INCR n");
        }
    }
}
