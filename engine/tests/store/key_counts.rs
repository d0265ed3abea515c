//! Key counts and the expiry index stay correct across crashes.

use std::collections::BTreeMap;
use std::time::Duration;

use trilith::storage::faulty::CrashMode;
use trilith::{FaultyStorage, Options, Sync};
use trilith_redis::command::{Command, Reply};
use trilith_store::sim::TestRuntime;

use crate::support::node::{Node, command};
use crate::support::small_options;

fn options() -> Options {
    Options {
        large_value_bytes: 256,
        ..small_options(Sync::Always)
    }
}

fn open(storage: &FaultyStorage, runtime: &TestRuntime, options: Options) -> Node {
    let opening = Node::open(storage.clone(), runtime.clone(), options);
    runtime.block_on(opening).unwrap()
}

fn parse_command(line: &str) -> Command {
    let args: Vec<&[u8]> = line.split_whitespace().map(str::as_bytes).collect();
    command(&args)
}

struct XorShift(u64);

impl XorShift {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0 % bound
    }
}

/// Runs a random command and applies it to `model`, which maps each existing key to whether it has a deadline.
async fn run_random_command(node: &Node, rng: &mut XorShift, model: &mut BTreeMap<u64, bool>) {
    let (key, pad) = (rng.below(3000), rng.below(300) as usize);
    let value = "v".repeat(pad + 1);
    let line = match rng.below(1000) {
        0 => {
            model.clear();
            "FLUSHALL".to_owned()
        }
        1..500 => {
            model.insert(key, false);
            format!("SET key:{key} {value}")
        }
        500..650 => {
            model.insert(key, true);
            format!("SET key:{key} {value} EX 100000")
        }
        650..800 => {
            model.remove(&key);
            format!("DEL key:{key}")
        }
        800..850 => {
            model.remove(&key);
            format!("GETDEL key:{key}")
        }
        850..900 => {
            model.insert(key, false);
            model.insert(key + 1, false);
            format!("MSET key:{key} 1 key:{} 2 key:{key} 3", key + 1)
        }
        900..950 => {
            model.entry(key).and_modify(|expires| *expires = true);
            format!("EXPIRE key:{key} 100000")
        }
        _ => {
            model.entry(key).or_insert(false);
            format!("APPEND key:{key} x")
        }
    };
    let replies = node.run(vec![parse_command(&line)]).await;
    let is_error = matches!(replies[..], [Reply::Error(_)]);
    assert!(!is_error, "{line}: {replies:?}");
}

async fn check_counts(node: &Node, model: &BTreeMap<u64, bool>) {
    let dbsize = node.run(vec![parse_command("DBSIZE")]).await;
    assert_eq!(dbsize, [Reply::Int(model.len() as i64)]);
    let expiring = model.values().filter(|expires| **expires).count();
    assert_eq!(node.stats().store.keys_with_deadline, expiring as u64);
}

/// Returns the number of entries in the expiry index.
async fn expiry_index_len(node: &Node) -> usize {
    let mut pairs = node.store().db().scan(trilith::Range::all()).unwrap();
    let mut count = 0;
    while let Some((key, _)) = pairs.next().await.unwrap() {
        count += usize::from(key[2] == 1);
    }
    count
}

#[test]
fn the_number_of_keys_is_exact_after_any_number_of_crashes() {
    for seed in 1..=12 {
        let runtime = TestRuntime::new(seed);
        let mut storage = FaultyStorage::new();
        let mut rng = XorShift(seed * 0x9E37_79B9);
        let mut model = BTreeMap::new();
        for _ in 0..8 {
            let process = runtime.new_process();
            let node = open(&storage, &process, options());
            runtime.block_on(async {
                // Writes made before recovery has corrected the counts must be counted too.
                for _ in 0..rng.below(200) {
                    run_random_command(&node, &mut rng, &mut model).await;
                }
                if rng.below(3) > 0 {
                    check_counts(&node, &model).await;
                }
                for _ in 0..rng.below(1500) {
                    run_random_command(&node, &mut rng, &mut model).await;
                }
                if rng.below(3) == 0 {
                    node.store().db().flush().await.unwrap();
                    check_counts(&node, &model).await;
                    for _ in 0..rng.below(300) {
                        run_random_command(&node, &mut rng, &mut model).await;
                    }
                }
            });
            process.kill();
            drop(node);
            storage = storage.restart(CrashMode::ProcessKilled);
        }
        let node = open(&storage, &runtime, options());
        runtime.block_on(check_counts(&node, &model));
        runtime.block_on(node.close()).unwrap();
    }
}

#[test]
fn stale_expiry_index_entries_after_replay_are_removed_when_due() {
    let runtime = TestRuntime::new(1);
    let mut storage = FaultyStorage::new();
    let process = runtime.new_process();
    let node = open(&storage, &process, options());
    runtime.block_on(async {
        for i in 0..30 {
            let set = format!("SET key:{i} v EX 100");
            node.run(vec![parse_command(&set)]).await;
        }
        node.store().db().flush().await.unwrap();
        for i in 0..10 {
            let set = parse_command(&format!("SET key:{i} v"));
            let delete = parse_command(&format!("DEL key:{}", i + 10));
            node.run(vec![set, delete]).await;
        }
    });
    process.kill();
    drop(node);
    storage = storage.restart(CrashMode::ProcessKilled);
    let node = open(&storage, &runtime, options());
    assert_eq!(run_lines(&runtime, &node, &["DBSIZE"]), [Reply::Int(20)]);
    assert_eq!(node.stats().store.keys_with_deadline, 10);
    runtime.advance(Duration::from_secs(110));
    assert_eq!(node.stats().store.keys, 10);
    assert_eq!(runtime.block_on(expiry_index_len(&node)), 0);
    runtime.block_on(node.close()).unwrap();
}

fn run_lines(runtime: &TestRuntime, node: &Node, lines: &[&str]) -> Vec<Reply> {
    runtime.block_on(node.run(lines.iter().map(|text| parse_command(text)).collect()))
}

#[test]
fn keys_with_changed_deadlines_expire_on_time() {
    let runtime = TestRuntime::new(1);
    let node = open(&FaultyStorage::new(), &runtime, options());
    let run = |lines: &[&str]| run_lines(&runtime, &node, lines);
    let keys_after = |seconds| {
        runtime.advance(Duration::from_secs(seconds));
        node.stats().store.keys
    };
    for key in ["longer", "barely", "deleted", "persisted", "shorter"] {
        let set = format!("SET {key} v EX 20");
        run(&[&set, &format!("PEXPIRE {key} 20001")]);
    }
    run(&[
        "SET longer w EX 60",
        "DEL deleted",
        "PERSIST persisted",
        "EXPIRE shorter 5",
    ]);
    // Check one second before and after each deadline.
    assert_eq!([4, 2, 13, 2, 38, 2].map(keys_after), [4, 3, 3, 2, 2, 1]);
    assert_eq!(runtime.block_on(expiry_index_len(&node)), 0);
    // Index entries for deadlines that are days away are exact. Otherwise a delete would leave a stale entry for days.
    run(&["SET far v EX 200000", "EXPIRE far 300000", "DEL far"]);
    assert_eq!(runtime.block_on(expiry_index_len(&node)), 0);
}

#[test]
fn jittering_deadlines_keep_the_expiry_index_small() {
    const KEYS: usize = 10;
    // Deadlines vary within one index window, across many windows, and across windows of different lengths.
    for (min_ttl_ms, jitter_ms) in [(60_000, 50), (20_000, 60_000), (3_000, 300_000)] {
        let (runtime, mut rng) = (TestRuntime::new(1), XorShift(jitter_ms));
        let node = open(&FaultyStorage::new(), &runtime, options());
        for _ in 0..300 {
            for key in (0..KEYS).cycle().take(3 * KEYS) {
                let set = format!("SET {key} v PX {}", min_ttl_ms + rng.below(jitter_ms));
                run_lines(&runtime, &node, &[&set]);
            }
            runtime.advance(Duration::from_secs(2));
            let entries = runtime.block_on(expiry_index_len(&node));
            assert!((KEYS..=10 * KEYS).contains(&entries), "{entries}");
        }
        runtime.advance(Duration::from_millis(min_ttl_ms + jitter_ms + 1_000));
        assert_eq!(node.stats().store.keys, 0);
        assert_eq!(runtime.block_on(expiry_index_len(&node)), 0);
    }
}

/// WAL replay must delete the same expired keys as the original run, because later records assume that they are gone. It
/// builds a different expiry index, since it writes without reading.
#[test]
fn replay_repeats_the_removal_of_expired_keys() {
    let runtime = TestRuntime::new(1);
    let (process, storage) = (runtime.new_process(), FaultyStorage::new());
    let large_options = || Options {
        memtable_bytes: None,
        segment_bytes: 1 << 20,
        ..options()
    };
    let node = open(&storage, &process, large_options());
    let set_all = |ttl_ms: u64| {
        for key in 0..100 {
            run_lines(&runtime, &node, &[&format!("SET key:{key} v PX {ttl_ms}")]);
        }
    };
    set_all(3_600_000);
    runtime.block_on(node.store().db().flush()).unwrap();
    set_all(1_500);
    runtime.advance(Duration::from_secs(3));
    assert_eq!(node.stats().store.keys, 0);
    // A command over two ranges is logged as its effects.
    run_lines(&runtime, &node, &["SET source v"]);
    for key in 0..100 {
        run_lines(&runtime, &node, &[&format!("COPY source key:{key}")]);
    }
    process.kill();
    drop(node);

    let storage = storage.restart(CrashMode::ProcessKilled);
    let node = open(&storage, &runtime, large_options());
    assert_eq!(run_lines(&runtime, &node, &["DBSIZE"]), [Reply::Int(101)]);
}
