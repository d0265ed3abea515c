//! The single-node write path (`SoloLog`) under concurrent joins, expiry and crashes.

use super::*;
use trilith_store::storage::faulty::Plan;

const KEYS: usize = 8;
const WRITERS: usize = 6;
const ROUNDS: usize = 120;

/// The number of replies of each kind that the writers have received for one key.
#[derive(Clone, Copy, Default)]
struct ReplyCounts {
    acknowledged: i64,
    unknown: i64,
}

type CountsByKey = Arc<Mutex<Vec<ReplyCounts>>>;

/// Starts concurrent clients that increment keys on node 0. Each batch also sets a key with a short TTL.
fn start_writers(cluster: &Cluster, counts_by_key: &CountsByKey) {
    for writer in 0..WRITERS {
        let (node, counts_by_key) = (cluster.node(0).clone(), Arc::clone(counts_by_key));
        let runtime = cluster.runtime.clone();
        cluster.runtime.spawn(Work::Ring, async move {
            for round in 0..ROUNDS {
                let keys = [writer % KEYS, (writer + round) % KEYS];
                let mut batch: Vec<Command> =
                    keys.map(|key| command(&format!("INCR key{key}"))).into();
                batch.push(command(&format!("SET gone{writer} {round} PX 15")));
                let replies = node.execute(batch, Consistency::default()).await;
                for (key, reply) in keys.into_iter().zip(replies) {
                    let counts = &mut counts_by_key.lock()[key];
                    match reply {
                        Reply::Int(_) => counts.acknowledged += 1,
                        Reply::Error(text) if text.starts_with("UNKNOWN") => counts.unknown += 1,
                        // Nothing was written.
                        _ => {}
                    }
                }
                let pause_ms = (writer + round) as u64 % 7 + 1;
                runtime.sleep(Duration::from_millis(pause_ms)).await;
            }
        });
    }
}

fn assert_counters_match_replies(cluster: &Cluster, index: usize, counts_by_key: &CountsByKey) {
    for (key, counts) in counts_by_key.lock().iter().enumerate() {
        let Reply::Bulk(value) = cluster.query(index, &format!("GET key{key}")) else {
            panic!("key{key} does not exist");
        };
        let value: i64 = std::str::from_utf8(&value).unwrap().parse().unwrap();
        let max_value = counts.acknowledged + counts.unknown;
        assert!(
            (counts.acknowledged..=max_value).contains(&value),
            "key{key} is {value}, of {} acknowledged and {} unknown",
            counts.acknowledged,
            counts.unknown
        );
    }
}

fn new_counts() -> CountsByKey {
    Arc::new(Mutex::new(vec![ReplyCounts::default(); KEYS]))
}

#[test]
fn every_write_takes_effect_once_while_other_nodes_join() {
    for seed in 0..4 {
        let mut cluster = Cluster::single_node(MAJORITY, 2);
        cluster.machines[0].storage.set_plan(Plan::slow(seed, 3));
        let counts_by_key = new_counts();
        start_writers(&cluster, &counts_by_key);
        cluster.sleep_ms(150);
        (0..2).for_each(|_| cluster.join());
        cluster.await_convergence(3);
        cluster.sleep_ms(5_000);
        let counts = counts_by_key.lock().clone();
        let acknowledged: i64 = counts.iter().map(|counts| counts.acknowledged).sum();
        assert!(acknowledged > (WRITERS * ROUNDS) as i64, "{acknowledged}");
        assert_counters_match_replies(&cluster, 1, &counts_by_key);
        for writer in 0..WRITERS {
            assert_eq!(cluster.query(2, &format!("GET gone{writer}")), Reply::Null);
        }
    }
}

#[test]
fn acknowledged_writes_survive_a_kill() {
    for seed in 0..8 {
        let mut cluster = Cluster::single_node(MAJORITY, 2);
        cluster.machines[0].storage.set_plan(Plan::slow(seed, 3));
        let counts_by_key = new_counts();
        start_writers(&cluster, &counts_by_key);
        cluster.sleep_ms(100 + 37 * seed);
        cluster.kill(0);
        // The writes in flight get an error or no reply, so their outcome is unknown.
        let counts_at_crash = Arc::new(Mutex::new(counts_by_key.lock().clone()));
        for counts in counts_at_crash.lock().iter_mut() {
            counts.unknown += WRITERS as i64;
        }
        let quorum = Quorum::new(3, 2, 2).unwrap();
        cluster.reboot(0, CrashMode::ProcessKilled, StartMode::Bootstrap { quorum });
        assert_counters_match_replies(&cluster, 0, &counts_at_crash);
        assert_eq!(cluster.query(0, "INCR again"), Reply::Int(1));
    }
}
