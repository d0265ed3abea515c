//! Closing, killing and reopening a node whose storage is full.

use trilith_store::storage::faulty::Moment;

use super::*;
use crate::ring::meta::UserChange;

impl Fixture {
    fn add_user(&self) -> bool {
        let change = UserChange {
            name: "app".into(),
            before: None,
            after: Some("on".into()),
        };
        let proposed = self.node().propose(Proposal::Users(vec![change]));
        self.runtime.block_on(proposed).is_ok()
    }

    fn await_user(&self) {
        let has_user = |map: &ClusterMap| map.users.contains_key("app");
        while !has_user(self.node().view().map.as_ref().unwrap()) {
            self.sleep_ms(10);
        }
    }
}

#[test]
fn full_node_reopens_with_its_keys_and_users() {
    for seed in 0..4 {
        let mut fixture = Fixture::new(seed);
        assert!(fixture.add_user());
        let count = fixture.fill("SET k# $", 6_000);
        for round in 0..4 {
            match round % 2 {
                0 => fixture.close(),
                _ => fixture.kill(CrashMode::ProcessKilled),
            }
            fixture.open().unwrap();
            fixture.await_user();
            assert_eq!(fixture.query("DBSIZE"), Reply::Int((count - round) as i64));
            let deleted = fixture.query(&format!("GETDEL k{round}"));
            assert_eq!(deleted, bulk(&value(round, 6_000)));
        }
    }
}

#[test]
fn node_opens_when_only_its_reserve_is_left() {
    for seed in 0..4 {
        let mut fixture = Fixture::new(seed);
        fixture.run_ok("SET a 1");
        fixture.sleep_ms(100);
        fixture.close();
        fixture.leave_free(seed % 8 * 30);
        fixture.open().unwrap();
        assert_eq!(fixture.query("GETDEL a"), bulk("1"));
    }
}

#[test]
fn node_opens_read_only_if_nothing_can_be_written() {
    for seed in 0..4 {
        let mut fixture = Fixture::new(seed);
        fixture.run_ok("SET a 1");
        fixture.run_ok("SET expired 1 PX 1000");
        match seed < 2 {
            true => fixture.close(),
            false => fixture.kill(CrashMode::ProcessKilled),
        }
        fixture.storage.set_full(true);
        fixture.open().unwrap();
        fixture.runtime.block_on(fixture.node().catch_up());
        assert_eq!(fixture.query("GET a"), bulk("1"));
        assert_eq!(fixture.query("GET expired"), Reply::Null);
        assert_eq!(fixture.query("KEYS *"), Reply::Array(vec![bulk("a")]));
        let from_script = fixture.query("EVAL MGET a expired");
        assert_eq!(fixture.query("SET b 1"), STORAGE_FULL);
        assert_eq!(fixture.run(&["DEL a"]), [STORAGE_FULL]);
        fixture.reopen();
        fixture.storage.set_full(false);
        fixture.await_writable();
        fixture.run_ok("SET b 2");
        assert_eq!(fixture.query("EVAL MGET a expired"), from_script);
        fixture.reopen();
        assert_eq!(fixture.run(&["GET a", "GET b"]), [bulk("1"), bulk("2")]);
    }
}

#[test]
fn a_store_created_with_a_reserve_reopens_without_one() {
    let mut fixture = Fixture::new(0);
    fixture.run_ok("SET a 1");
    fixture.close();
    let reserve = Object::Archive("reserve/0".into());
    assert!(fixture.storage.bytes_of(&reserve).is_some());
    fixture.storage.set_reserve(false);
    fixture.open().unwrap();
    assert_eq!(fixture.query("INCR a"), Reply::Int(2));
}

#[test]
fn an_unflushed_meta_range_entry_survives_wal_truncation() {
    let mut fixture = Fixture::new(0);
    fixture.run_ok("SET a 1");
    // Flushes fail, so the entry exists only in the WAL.
    let plan = failing_flushes().once(wal_writes(), Fault::Full);
    fixture.storage.set_plan(plan);
    fixture.add_user();
    fixture.await_user();
    fixture.kill(CrashMode::PowerLoss);
    fixture.open().unwrap();
    fixture.await_user();
}

#[test]
fn node_is_elected_while_no_memtable_can_be_flushed() {
    let mut fixture = Fixture::new(0);
    // These writes are small in the WAL, but their records fill many memtables.
    let writes = Vec::from_iter((0..600).map(|number| format!("SETRANGE k{number} 3000 x")));
    fixture.storage.set_plan(failing_flushes());
    fixture.run_ok("SET a 1");
    fixture.run(&writes.iter().map(String::as_str).collect::<Vec<_>>());
    fixture.kill(CrashMode::ProcessKilled);
    fixture.open_with(failing_flushes()).unwrap();
    assert_eq!(fixture.query("DEL a k599"), Reply::Int(2));
}

/// Whether each key exists, according to the replies. Keys with a write in flight are absent from the map.
type Model = Arc<Mutex<BTreeMap<u64, bool>>>;

fn value_len(number: u64) -> usize {
    [200, 3_000, 3_000, 20_000, 150_000][number as usize % 5]
}

/// Sets and deletes the 60 keys from `first` on, until the storage crashes.
async fn run_client(
    node: Node,
    process: TestRuntime,
    storage: FaultyStorage,
    model: Model,
    first: u64,
) {
    let mut rng = Random::new(process.seed());
    loop {
        let (number, is_set) = (first + rng.below(60), rng.below(5) > 0);
        let template = [["DEL k#", "EVAL DEL k#"], ["SET k# $", "EVAL SET k# $"]]
            [usize::from(is_set)][rng.below(2) as usize];
        let write = parse_line(&expand(template, number, value_len(number)), &process);
        let before = model.lock().remove(&number);
        let executing = node.execute(vec![write], Consistency::default());
        let reply = executing.await.remove(0);
        if storage.is_crashed() {
            return;
        }
        let has_failed = reply.is_error();
        let is_rejection = is_set && reply == STORAGE_FULL;
        assert!(!has_failed || is_rejection, "{template}: {reply:?}");
        let exists = if has_failed { before } else { Some(is_set) };
        model.lock().extend(exists.map(|exists| (number, exists)));
        let pause = Duration::from_millis(rng.below(2) * 50);
        process.sleep(pause).await;
    }
}

#[test]
fn acknowledged_results_survive_crashes() {
    for seed in 0..6 {
        let (mut fixture, mut rng) = (Fixture::new(seed), Random::new(seed));
        let model: Model = Arc::new(Mutex::new((0..180).map(|number| (number, false)).collect()));
        for _ in 0..5 {
            let plan = (fixture.plan())
                .once(wal_writes().after(rng.below(100)), Fault::Full)
                .once(
                    When::any().after(rng.below(800)),
                    Fault::Crash(Moment::After),
                );
            fixture.storage.set_plan(plan);
            for first in [0, 60, 120] {
                let client = run_client(
                    fixture.node().clone(),
                    fixture.process.clone(),
                    fixture.storage.clone(),
                    Arc::clone(&model),
                    first,
                );
                fixture.process.spawn(Work::Ring, client);
            }
            while !fixture.storage.is_crashed() {
                fixture.sleep_ms(50);
            }
            fixture.kill(match seed % 2 {
                0 => CrashMode::PowerLossTorn { seed },
                _ => CrashMode::ProcessKilledTorn { seed },
            });
            fixture.open().unwrap();
            let Reply::Array(keys) = fixture.query("KEYS *") else {
                panic!("KEYS failed")
            };
            assert_eq!(fixture.query("DBSIZE"), Reply::Int(keys.len() as i64));
            for (&number, &exists) in model.lock().iter() {
                let expected = if exists {
                    bulk(&value(number, value_len(number)))
                } else {
                    Reply::Null
                };
                let reply = fixture.query(&format!("GET k{number}"));
                assert!(reply == expected, "k{number}: {exists}");
            }
        }
        fixture.run_ok("FLUSHALL");
        fixture.await_writable();
    }
}
