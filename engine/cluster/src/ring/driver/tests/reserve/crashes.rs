//! A full node is closed, killed and opened again.

use trilith_store::storage::faulty::Moment;

use super::*;
use crate::ring::meta::UserChange;

impl Site {
    fn add_user(&self) -> bool {
        let change = UserChange {
            name: "app".into(),
            before: None,
            after: Some("on".into()),
        };
        self.runtime
            .block_on(self.node().propose(Proposal::Users(vec![change])))
            .is_ok()
    }

    fn await_user(&self) {
        while !self
            .node()
            .view()
            .map
            .as_ref()
            .unwrap()
            .users
            .contains_key(&"app".to_owned())
        {
            self.pass(10);
        }
    }
}

#[test]
fn full_node_reopens_with_its_keys_and_users() {
    for seed in 0..4 {
        let mut site = Site::new(seed);
        assert!(site.add_user());
        let count = site.fill("SET k# $", 6_000);
        for round in 0..4 {
            match round % 2 {
                0 => site.close(),
                _ => site.kill(CrashMode::ProcessKilled),
            }
            site.open().unwrap();
            site.await_user();
            assert_eq!(site.ask("DBSIZE"), Reply::Int((count - round) as i64));
            assert_eq!(
                site.ask(&format!("GETDEL k{round}")),
                bulk(&value(round, 6_000))
            );
        }
    }
}

#[test]
fn node_opens_when_only_its_reserve_is_left() {
    for seed in 0..4 {
        let mut site = Site::new(seed);
        site.accept("SET a 1");
        site.pass(100);
        site.close();
        site.storage
            .set_capacity(Some(site.used_bytes() + seed % 8 * 30));
        site.open().unwrap();
        assert_eq!(site.ask("GETDEL a"), bulk("1"));
    }
}

#[test]
fn node_opens_read_only_if_nothing_can_be_written() {
    for seed in 0..4 {
        let mut site = Site::new(seed);
        site.accept("SET a 1");
        site.accept("SET expired 1 PX 1000");
        match seed < 2 {
            true => site.close(),
            false => site.kill(CrashMode::ProcessKilled),
        }
        site.storage.set_full(true);
        site.open().unwrap();
        site.runtime.block_on(site.node().catch_up());
        assert_eq!(site.ask("GET a"), bulk("1"));
        assert_eq!(site.ask("GET expired"), Reply::Null);
        assert_eq!(site.ask("KEYS *"), Reply::Array(vec![bulk("a")]));
        let from_script = site.ask("EVAL MGET a expired");
        assert_eq!(site.ask("SET b 1"), STORAGE_FULL);
        assert_eq!(site.run(&["DEL a"]), [STORAGE_FULL]);
        site.reopen();
        site.storage.set_full(false);
        site.await_writable();
        site.accept("SET b 2");
        assert_eq!(site.ask("EVAL MGET a expired"), from_script);
        site.reopen();
        assert_eq!(site.run(&["GET a", "GET b"]), [bulk("1"), bulk("2")]);
    }
}

#[test]
fn storage_without_a_reserve_opens_the_same_objects() {
    let mut site = Site::new(0);
    site.accept("SET a 1");
    site.close();
    assert!(
        site.storage
            .bytes_of(&Object::Archive("reserve/0".into()))
            .is_some()
    );
    site.storage.set_reserve(false);
    site.open().unwrap();
    assert_eq!(site.ask("INCR a"), Reply::Int(2));
}

#[test]
fn entry_of_a_replica_survives_a_cut() {
    let mut site = Site::new(0);
    site.accept("SET a 1");
    // Without flushes, only the log has it.
    site.storage.set_plan(
        Plan::new()
            .always(new_tables(), Fault::Full)
            .once(log_writes(), Fault::Full),
    );
    site.add_user();
    site.await_user();
    site.kill(CrashMode::PowerLoss);
    site.open().unwrap();
    site.await_user();
}

#[test]
fn node_is_elected_while_no_memtable_can_be_flushed() {
    let mut site = Site::new(0);
    // The log is short, and its records are many memtables' worth.
    let writes: Vec<_> = (0..600)
        .map(|number| format!("SETRANGE k{number} 3000 x"))
        .collect();
    site.storage
        .set_plan(Plan::new().always(new_tables(), Fault::Full));
    site.accept("SET a 1");
    site.run(&writes.iter().map(String::as_str).collect::<Vec<_>>());
    site.kill(CrashMode::ProcessKilled);
    site.open_with(Plan::new().always(new_tables(), Fault::Full))
        .unwrap();
    assert_eq!(site.ask("DEL a k599"), Reply::Int(2));
}

/// Whether each key exists according to the replies. A key is missing here while a write to it is in progress.
type Model = Arc<Mutex<BTreeMap<u64, bool>>>;

fn len_of(number: u64) -> usize {
    [200, 3_000, 3_000, 20_000, 150_000][number as usize % 5]
}

/// Sets and deletes keys of its own until the storage crashes.
async fn run_client(
    node: Node,
    process: TestRuntime,
    storage: FaultyStorage,
    model: Model,
    first: u64,
) {
    let mut random = Random::new(process.seed());
    loop {
        let (number, sets) = (first + random.below(60), random.below(5) > 0);
        let form = [["DEL k#", "EVAL DEL k#"], ["SET k# $", "EVAL SET k# $"]][usize::from(sets)]
            [random.below(2) as usize];
        let write = parse_line(&line(form, number, len_of(number)), &process);
        let before = model.lock().remove(&number);
        let reply = node
            .execute(vec![write], Consistency::default())
            .await
            .remove(0);
        if storage.is_crashed() {
            return;
        }
        assert!(
            !reply.is_error() || (sets && reply == STORAGE_FULL),
            "{form}: {reply:?}"
        );
        let exists = if reply.is_error() { before } else { Some(sets) };
        model.lock().extend(exists.map(|exists| (number, exists)));
        process
            .sleep(Duration::from_millis(random.below(2) * 50))
            .await;
    }
}

#[test]
fn replies_hold_across_crashes() {
    for seed in 0..6 {
        let (mut site, mut random) = (Site::new(seed), Random::new(seed));
        let model: Model = Arc::new(Mutex::new((0..180).map(|number| (number, false)).collect()));
        for _ in 0..5 {
            let plan = site
                .plan()
                .once(log_writes().after(random.below(100)), Fault::Full);
            site.storage.set_plan(plan.once(
                When::any().after(random.below(800)),
                Fault::Crash(Moment::After),
            ));
            for first in [0, 60, 120] {
                let client = run_client(
                    site.node().clone(),
                    site.process.clone(),
                    site.storage.clone(),
                    Arc::clone(&model),
                    first,
                );
                site.process.spawn(Work::Ring, client);
            }
            while !site.storage.is_crashed() {
                site.pass(50);
            }
            site.kill(
                [
                    CrashMode::PowerLossTorn { seed },
                    CrashMode::ProcessKilledTorn { seed },
                ][seed as usize % 2],
            );
            site.open().unwrap();
            let Reply::Array(keys) = site.ask("KEYS *") else {
                panic!("KEYS failed")
            };
            assert_eq!(site.ask("DBSIZE"), Reply::Int(keys.len() as i64));
            for (&number, &exists) in model.lock().iter() {
                let expected = if exists {
                    bulk(&value(number, len_of(number)))
                } else {
                    Reply::Null
                };
                assert!(
                    site.ask(&format!("GET k{number}")) == expected,
                    "k{number}: {exists}"
                );
            }
        }
        site.accept("FLUSHALL");
        site.await_writable();
    }
}
