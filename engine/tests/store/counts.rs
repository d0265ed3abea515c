//! The number of keys is exact however a node came to its end.

use std::collections::BTreeMap;
use std::time::Duration;

use trilith::command::{Command, Reply};
use trilith::sim::TestRuntime;
use trilith::storage::faulty::CrashMode;
use trilith::{FaultyStorage, Options, Sync};

use super::support::node::{Node, command};

fn options() -> Options {
    Options {
        sync: Sync::Always,
        memory_bytes: 1 << 20,
        memtable_bytes: Some(16 << 10),
        segment_bytes: 64 << 10,
        large_value_bytes: 256,
        ..Options::default()
    }
}

fn line(line: &str) -> Command {
    let words: Vec<&[u8]> = line.split_whitespace().map(str::as_bytes).collect();
    command(&words)
}

struct Dice(u64);

impl Dice {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0 % bound
    }
}

/// Runs some command and does to `model` what it must do: which keys there are, and whether they expire.
async fn step(store: &Node, dice: &mut Dice, model: &mut BTreeMap<u64, bool>) {
    let (key, pad) = (dice.below(3000), dice.below(300) as usize);
    let value = "v".repeat(pad + 1);
    let words = match dice.below(1000) {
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
    let replies = store.run(vec![line(&words)]).await;
    assert!(
        !matches!(replies[..], [Reply::Error(_)]),
        "{words}: {replies:?}"
    );
}

async fn check(store: &Node, model: &BTreeMap<u64, bool>) {
    let dbsize = store.run(vec![line("DBSIZE")]).await;
    assert_eq!(dbsize, [Reply::Int(model.len() as i64)]);
    let expiring = model.values().filter(|expires| **expires).count();
    assert_eq!(store.stats().store.keys_with_deadline, expiring as u64);
}

/// How many entries there are in the order of deadlines.
async fn noted_deadlines(store: &Node) -> usize {
    let mut pairs = store.store().db().scan(trilith::Range::all()).unwrap();
    let mut noted = 0;
    while let Some((place, _)) = pairs.next().await.unwrap() {
        noted += usize::from(place[2] == 1);
    }
    noted
}

#[test]
fn the_number_of_keys_is_exact_after_any_number_of_crashes() {
    for seed in 1..=12 {
        let runtime = TestRuntime::new(seed);
        let mut storage = FaultyStorage::new();
        let mut dice = Dice(seed * 0x9E37_79B9);
        let mut model = BTreeMap::new();
        for _ in 0..8 {
            let process = runtime.process();
            let opened = Node::open(storage.clone(), process.clone(), options());
            let store = runtime.block_on(opened).unwrap();
            runtime.block_on(async {
                // What is written before the counts are corrected counts, too.
                let early = dice.below(200);
                for _ in 0..early {
                    step(&store, &mut dice, &mut model).await;
                }
                if dice.below(3) > 0 {
                    check(&store, &model).await;
                }
                for _ in 0..dice.below(1500) {
                    step(&store, &mut dice, &mut model).await;
                }
                if dice.below(3) == 0 {
                    store.store().db().flush().await.unwrap();
                    check(&store, &model).await;
                    for _ in 0..dice.below(300) {
                        step(&store, &mut dice, &mut model).await;
                    }
                }
            });
            process.kill();
            drop(store);
            storage = storage.restart(CrashMode::ProcessKilled);
        }
        let opened = Node::open(storage.clone(), runtime.clone(), options());
        let store = runtime.block_on(opened).unwrap();
        runtime.block_on(check(&store, &model));
        runtime.block_on(store.close()).unwrap();
    }
}

#[test]
fn deadlines_of_keys_that_lost_them_in_the_log_go_when_they_are_due() {
    let runtime = TestRuntime::new(1);
    let mut storage = FaultyStorage::new();
    let process = runtime.process();
    let opened = Node::open(storage.clone(), process.clone(), options());
    let store = runtime.block_on(opened).unwrap();
    runtime.block_on(async {
        for i in 0..30 {
            let set = format!("SET key:{i} v EX 100");
            store.run(vec![line(&set)]).await;
        }
        store.store().db().flush().await.unwrap();
        for i in 0..10 {
            let without = format!("SET key:{i} v");
            let gone = format!("DEL key:{}", i + 10);
            store.run(vec![line(&without), line(&gone)]).await;
        }
    });
    process.kill();
    drop(store);
    storage = storage.restart(CrashMode::ProcessKilled);
    let opened = Node::open(storage, runtime.clone(), options());
    let store = runtime.block_on(opened).unwrap();
    let dbsize = runtime.block_on(store.run(vec![line("DBSIZE")]));
    assert_eq!(dbsize, [Reply::Int(20)]);
    assert_eq!(store.stats().store.keys_with_deadline, 10);
    runtime.advance(Duration::from_secs(110));
    assert_eq!(store.stats().store.keys, 10);
    assert_eq!(runtime.block_on(noted_deadlines(&store)), 0);
    runtime.block_on(store.close()).unwrap();
}

fn run_lines(runtime: &TestRuntime, store: &Node, lines: &[&str]) -> Vec<Reply> {
    runtime.block_on(store.run(lines.iter().map(|text| line(text)).collect()))
}

#[test]
fn keys_whose_deadlines_have_moved_are_removed_on_time() {
    let runtime = TestRuntime::new(1);
    let opened = Node::open(FaultyStorage::new(), runtime.clone(), options());
    let store = runtime.block_on(opened).unwrap();
    let run = |lines: &[&str]| run_lines(&runtime, &store, lines);
    let keys_after = |seconds| {
        runtime.advance(Duration::from_secs(seconds));
        store.stats().store.keys
    };
    for key in ["longer", "barely", "deleted", "persisted", "shorter"] {
        run(&[
            &format!("SET {key} v EX 20"),
            &format!("PEXPIRE {key} 20001"),
        ]);
    }
    run(&[
        "SET longer w EX 60",
        "DEL deleted",
        "PERSIST persisted",
        "EXPIRE shorter 5",
    ]);
    // A second before and after each deadline.
    assert_eq!([4, 2, 13, 2, 38, 2].map(keys_after), [4, 3, 3, 2, 2, 1]);
    assert_eq!(runtime.block_on(noted_deadlines(&store)), 0);
    // An entry that is days away is exact, or a delete would leave it for as long.
    run(&["SET far v EX 200000", "EXPIRE far 300000", "DEL far"]);
    assert_eq!(runtime.block_on(noted_deadlines(&store)), 0);
}

#[test]
fn deadlines_that_move_back_and_forth_leave_few_entries_in_the_index() {
    const KEYS: usize = 10;
    // Within a window, over many, and over windows of several lengths.
    for (least_ms, jitter_ms) in [(60_000, 50), (20_000, 60_000), (3_000, 300_000)] {
        let (runtime, mut dice) = (TestRuntime::new(1), Dice(jitter_ms));
        let opened = Node::open(FaultyStorage::new(), runtime.clone(), options());
        let store = runtime.block_on(opened).unwrap();
        for _ in 0..300 {
            for key in (0..KEYS).cycle().take(3 * KEYS) {
                let set = format!("SET {key} v PX {}", least_ms + dice.below(jitter_ms));
                run_lines(&runtime, &store, &[&set]);
            }
            runtime.advance(Duration::from_secs(2));
            let entries = runtime.block_on(noted_deadlines(&store));
            assert!((KEYS..=10 * KEYS).contains(&entries), "{entries}");
        }
        runtime.advance(Duration::from_millis(least_ms + jitter_ms + 1_000));
        assert_eq!(store.stats().store.keys, 0);
        assert_eq!(runtime.block_on(noted_deadlines(&store)), 0);
    }
}

/// Replay writes blindly, and so lists deadlines elsewhere. Logged effects count on the keys that were removed.
#[test]
fn replay_removes_the_expired_keys_that_were_removed_before_the_crash() {
    let runtime = TestRuntime::new(1);
    let (process, storage) = (runtime.process(), FaultyStorage::new());
    let roomy = || Options {
        memtable_bytes: None,
        segment_bytes: 1 << 20,
        ..options()
    };
    let opened = Node::open(storage.clone(), process.clone(), roomy());
    let store = runtime.block_on(opened).unwrap();
    let set_all = |ttl_ms: u64| {
        for key in 0..100 {
            run_lines(&runtime, &store, &[&format!("SET key:{key} v PX {ttl_ms}")]);
        }
    };
    set_all(3_600_000);
    runtime.block_on(store.store().db().flush()).unwrap();
    set_all(1_500);
    runtime.advance(Duration::from_secs(3));
    assert_eq!(store.stats().store.keys, 0);
    // A command over two ranges is logged as its effects.
    run_lines(&runtime, &store, &["SET source v"]);
    for key in 0..100 {
        run_lines(&runtime, &store, &[&format!("COPY source key:{key}")]);
    }
    process.kill();
    drop(store);

    let storage = storage.restart(CrashMode::ProcessKilled);
    let opened = Node::open(storage, runtime.clone(), roomy());
    let store = runtime.block_on(opened).unwrap();
    assert_eq!(run_lines(&runtime, &store, &["DBSIZE"]), [Reply::Int(101)]);
}
