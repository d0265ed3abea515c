//! A second node joins while the first has requests in progress on the ranges that it owns exclusively.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use super::*;

/// The pipelines of the clients, with `|` between their requests. Each request increments `n` once, or reads it.
const PIPELINES: [&str; 5] = [
    "INCR n|GET n|INCR n",
    "EVAL INCR {n}scripts; INCR n",
    "EVAL INCR {n}scripts; SLOW; INCR n",
    "INCR other; INCR n",
    "INCR n|EVAL INCR {n}scripts; INCR n|INCR other; INCR n|GET n",
];

/// What the clients have been told.
#[derive(Default)]
struct Ledger {
    /// The values of `n` after each increment.
    values: Vec<i64>,
    scripts: i64,
    transactions: i64,
    cross_slot_errors: i64,
    in_progress: usize,
}

impl Ledger {
    /// Records a reply. `seen` is the newest value of `n` that its client knows.
    fn record(&mut self, text: &str, reply: &Reply, seen: &mut i64) {
        let value = match reply {
            Reply::Bulk(value) => {
                let value = str::from_utf8(value).unwrap().parse().unwrap();
                assert!(value >= *seen, "read {value} after {seen}");
                *seen = value;
                return;
            }
            Reply::Error(error) if error.starts_with("CROSSSLOT") && text.contains("other") => {
                self.cross_slot_errors += 1;
                return;
            }
            Reply::Int(value) => *value,
            Reply::Array(replies) if let [_, Reply::Int(value)] = replies[..] => value,
            _ => panic!("{text}: {reply:?}"),
        };
        assert!(value > *seen, "{text} returned {value} after {seen}");
        *seen = value;
        self.values.push(value);
        self.scripts += i64::from(text.starts_with("EVAL"));
        self.transactions += i64::from(text.contains("other"));
    }
}

fn start_clients(cluster: &Cluster, ledger: &Arc<Mutex<Ledger>>, stops: &Arc<AtomicBool>) {
    for pipeline in PIPELINES {
        let commands = Vec::from_iter(pipeline.split('|').map(|text| cluster.parse(0, text)));
        let (node, runtime) = (cluster.node(0).clone(), cluster.runtime.clone());
        let (ledger, stops) = (Arc::clone(ledger), Arc::clone(stops));
        cluster.runtime.spawn(Work::Ring, async move {
            let mut seen = 0;
            while !stops.load(Relaxed) {
                ledger.lock().in_progress += 1;
                let replies = node.execute(commands.clone(), Consistency::default()).await;
                ledger.lock().in_progress -= 1;
                for (text, reply) in pipeline.split('|').zip(&replies) {
                    ledger.lock().record(text, reply, &mut seen);
                }
                // A rejection takes no time, so its client would otherwise keep the clock from advancing.
                runtime.sleep(Duration::from_micros(100)).await;
            }
        });
    }
}

fn join_under_load(mode: Mode, delay_ms: u64) {
    let mut cluster = Cluster::founded_in(mode, BALANCED, 2);
    cluster.propose(Proposal::Moving(Moving {
        at_once: 256,
        ..Moving::default()
    }));
    cluster.pass(500);
    cluster.pace_disk(0);
    let (ledger, stops) = (Arc::default(), Arc::default());
    start_clients(&cluster, &ledger, &stops);
    cluster.pass(10 + delay_ms);
    assert!(ledger.lock().scripts > 0 && ledger.lock().transactions > 0);

    let contacts = vec![cluster.node(0).id()];
    cluster.add(Start::Join { contacts });
    let range = mode.range_of(b"n");
    let is_shared = || cluster.range(1, range).is_some();
    let mut overlaps = false;
    while !is_shared() {
        overlaps = ledger.lock().in_progress > 0;
        cluster.pass(1);
    }
    assert!(overlaps);
    let before = ledger.lock().scripts;
    cluster.await_that("scripts run after the join", |_| {
        ledger.lock().scripts > before + 10
    });
    stops.store(true, Relaxed);
    cluster.await_that("all is done", |cluster| {
        ledger.lock().in_progress == 0 && cluster.are_in_place(2)
    });

    let mut ledger = std::mem::take(&mut *ledger.lock());
    let total = ledger.values.len() as i64;
    ledger.values.sort_unstable();
    assert!(ledger.values.iter().copied().eq(1..=total), "{mode}");
    assert_eq!(ledger.cross_slot_errors > 0, mode == Mode::Cluster);
    let expected = [total, ledger.scripts, ledger.transactions].map(|it| bulk(&it.to_string()));
    for place in 0..2 {
        let reads = ["GET n", "GET {n}scripts", "GET other"];
        let strong = Consistency::default().strong();
        assert_eq!(cluster.run_with(place, &reads, strong), expected, "{mode}");
    }
}

#[test]
fn every_request_takes_effect_once_and_in_order_while_a_standalone_node_is_joined() {
    (0..4).for_each(|delay_ms| join_under_load(Mode::Standalone, delay_ms));
}

#[test]
fn a_cross_slot_transaction_is_atomic_or_rejected_while_a_second_node_joins() {
    (0..2).for_each(|delay_ms| join_under_load(Mode::Cluster, delay_ms));
}
