//! A second node joins while the first has requests in progress on owned ranges, which bypass Raft.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use crate::ring::driver::tests::*;

/// The pipelines of the clients, with `|` between their requests. Each request increments `n` once, or reads it.
const PIPELINES: [&str; 5] = [
    "INCR n|GET n|INCR n",
    "EVAL INCR {n}scripts; INCR n",
    "EVAL INCR {n}scripts; SLOW; INCR n",
    "INCR other; INCR n",
    "INCR n|EVAL INCR {n}scripts; INCR n|INCR other; INCR n|GET n",
];

#[derive(Default)]
struct ClientResults {
    /// The values of `n` after each increment.
    values: Vec<i64>,
    scripts: i64,
    transactions: i64,
    cross_slot_errors: i64,
    in_progress: usize,
}

impl ClientResults {
    /// Records a reply. `seen` is the newest value of `n` that the client has observed.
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

fn start_clients(cluster: &Cluster, results: &Arc<Mutex<ClientResults>>, stop: &Arc<AtomicBool>) {
    for pipeline in PIPELINES {
        let commands = Vec::from_iter(pipeline.split('|').map(|text| cluster.parse(0, text)));
        let (node, runtime) = (cluster.node(0).clone(), cluster.runtime.clone());
        let (results, stop) = (Arc::clone(results), Arc::clone(stop));
        cluster.runtime.spawn(Work::Ring, async move {
            let mut last_seen = 0;
            while !stop.load(Relaxed) {
                results.lock().in_progress += 1;
                let replies = node.execute(commands.clone(), Consistency::default()).await;
                results.lock().in_progress -= 1;
                for (text, reply) in pipeline.split('|').zip(&replies) {
                    results.lock().record(text, reply, &mut last_seen);
                }
                // A rejection takes no virtual time, so without this sleep the client would keep the clock from advancing.
                runtime.sleep(Duration::from_micros(100)).await;
            }
        });
    }
}

fn join_under_load(mode: Mode, delay_ms: u64) {
    let mut cluster = Cluster::single_node_in(mode, MAJORITY, 2);
    cluster.propose(Proposal::MoveSettings(MoveSettings {
        max_concurrent: 256,
        ..MoveSettings::default()
    }));
    cluster.sleep_ms(500);
    cluster.add_disk_latency(0);
    let (results, stop) = (Arc::default(), Arc::default());
    start_clients(&cluster, &results, &stop);
    cluster.sleep_ms(10 + delay_ms);
    assert!(results.lock().scripts > 0 && results.lock().transactions > 0);

    cluster.join();
    let range = mode.range_of(b"n");
    let is_replicated = || cluster.range(1, range).is_some();
    let mut had_requests_in_flight = false;
    while !is_replicated() {
        had_requests_in_flight = results.lock().in_progress > 0;
        cluster.sleep_ms(1);
    }
    assert!(had_requests_in_flight);
    let before = results.lock().scripts;
    cluster.wait_until("scripts run after the join", |_| {
        results.lock().scripts > before + 10
    });
    stop.store(true, Relaxed);
    cluster.wait_until(
        "the clients have stopped and the placement has converged",
        |cluster| results.lock().in_progress == 0 && cluster.has_converged(2),
    );

    let mut results = std::mem::take(&mut *results.lock());
    let total = results.values.len() as i64;
    results.values.sort_unstable();
    assert!(results.values.iter().copied().eq(1..=total), "{mode}");
    assert_eq!(results.cross_slot_errors > 0, mode == Mode::Cluster);
    let expected =
        [total, results.scripts, results.transactions].map(|count| bulk(&count.to_string()));
    for index in 0..2 {
        let reads = ["GET n", "GET {n}scripts", "GET other"];
        let strong = Consistency::default().strong();
        assert_eq!(cluster.run_with(index, &reads, strong), expected, "{mode}");
    }
}

#[test]
fn requests_run_once_and_in_order_while_a_second_node_joins_a_standalone_node() {
    (0..4).for_each(|delay_ms| join_under_load(Mode::Standalone, delay_ms));
}

#[test]
fn a_cross_slot_transaction_is_atomic_or_rejected_while_a_second_node_joins() {
    (0..2).for_each(|delay_ms| join_under_load(Mode::Cluster, delay_ms));
}
