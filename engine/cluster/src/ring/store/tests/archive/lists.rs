//! Commands that must not be repeated: each RPUSH is in the archive once, whatever happens around it.

use super::*;
use crate::restore::{Recovery, Sink};
use trilith_redis::archive::aof::names;
use trilith_redis::command::testing::split_args;
use trilith_redis::command::{MemoryKeyspace, Parsed, Transaction, parse};
use trilith_store::random::Random;

/// A line whose `KEY` is a list of the `nth` range, in a database.
pub(super) fn line(nth: usize, database: u8, line: &str) -> Command {
    let key = String::from_utf8(key(RANGES[nth], 0).to_vec()).unwrap();
    match parse(&mut split_args(&line.replace("KEY", &key))) {
        Ok(Parsed::Store(command)) => command.in_database(database),
        other => panic!("{other:?}"),
    }
}

/// A keyspace for each range, as an entry that clears a database means only its own.
#[derive(Default)]
struct Expected([MemoryKeyspace; 3]);

#[derive(Default)]
pub(super) struct Recovered(pub MemoryKeyspace);

impl From<FaultyStorage> for Recovered {
    fn from(storage: FaultyStorage) -> Self {
        let mut recovered = Self::default();
        futures_lite::future::block_on(async {
            let recovery = Recovery::look(storage, |_| {}).await.unwrap().unwrap();
            recovery
                .load(Default::default(), &mut recovered, |_| {})
                .await
                .unwrap();
        });
        recovered
    }
}

impl Sink for Recovered {
    async fn run(&mut self, batch: Vec<Command>) -> Result<Vec<Reply>> {
        Ok(batch.iter().map(|command| self.0.run(command, 0)).collect())
    }
}

impl Expected {
    /// Pushes, and sometimes clears a database or all amid pushes.
    fn write(&mut self, store: &mut Archiving, random: &mut Random) {
        let nth = random.index(3);
        let text = format!("RPUSH KEY {:0>300}", store.index[nth]);
        let push = |database| line(nth, database, &text);
        let amid = |clear| {
            let commands = vec![push(0), push(1), clear, push(1)];
            Command::Exec(Transaction::new(Vec::new(), commands).into())
        };
        let command = match random.below(40) {
            0 => amid(Command::FlushAll),
            1..8 => amid(line(nth, 1, "FLUSHDB")),
            8 => line(nth, 1, "FLUSHDB"),
            other => push(other as u8 % 2),
        };
        assert_eq!(store.run(nth, &command), self.0[nth].run(&command, 0));
    }

    #[track_caller]
    fn assert_recovered(&mut self, storage: FaultyStorage) {
        let mut recovered = Recovered::from(storage);
        for (nth, expected) in self.0.iter_mut().enumerate() {
            for read in [0, 1].map(|database| line(nth, database, "LRANGE KEY 0 -1")) {
                assert!(
                    recovered.0.run(&read, 0) == expected.run(&read, 0),
                    "{read:?}"
                );
            }
        }
    }
}

#[test]
fn no_push_is_lost_or_repeated_by_clears_rewrites_and_crashes() {
    let (mut store, mut expected, mut random) =
        (Archiving::new(), Expected::default(), Random::new(1));
    for _ in 0..80 {
        for _ in 0..random.below(12) {
            expected.write(&mut store, &mut random);
        }
        match random.below(4) {
            0 => store.rewrite(),
            1 => store = store.restart(CrashMode::ProcessKilled),
            2 => store.process.flush(),
            _ => continue,
        }
        store.settle();
        expected.assert_recovered(store.process.storage.survivor(CrashMode::ProcessKilled));
    }
}

#[test]
fn a_recovery_from_the_snapshot_repeats_no_push_that_it_has() {
    let (mut store, mut expected, mut random) =
        (Archiving::new(), Expected::default(), Random::new(2));
    for _ in 0..20 {
        (0..5).for_each(|_| expected.write(&mut store, &mut random));
        store
            .process
            .do_(store.process.store.archiver().save())
            .unwrap()
            .unwrap();
        (0..5).for_each(|_| expected.write(&mut store, &mut random));
        store.settle();
        let storage = store.process.storage.survivor(CrashMode::ProcessKilled);
        let base = names::in_directory(&names::base(1));
        futures_lite::future::block_on(trilith_store::Storage::remove(&storage, vec![base]))
            .unwrap();
        expected.assert_recovered(storage);
    }
}
