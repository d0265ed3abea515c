//! Non-idempotent commands: each RPUSH is archived exactly once, across flushes, rewrites and crashes.

use super::*;
use crate::restore::{Recovery, Sink};
use trilith_redis::archive::aof::names;
use trilith_redis::command::testing::split_args;
use trilith_redis::command::{MemoryKeyspace, Parsed, Transaction, parse};

/// Parses a command line for `database`, replacing `KEY` with a key of the `nth` range.
pub(super) fn parse_command(nth: usize, database: u8, line: &str) -> Command {
    let key = String::from_utf8(key(RANGES[nth], 0).to_vec()).unwrap();
    match parse(&mut split_args(&line.replace("KEY", &key))) {
        Ok(Parsed::Store(command)) => command.in_database(database),
        other => panic!("{other:?}"),
    }
}

/// The expected keyspace of each range, kept separately because an entry that clears a database affects only its range.
#[derive(Default)]
struct ExpectedKeyspaces([MemoryKeyspace; 3]);

#[derive(Default)]
pub(super) struct LoadedKeyspace(pub MemoryKeyspace);

impl From<FaultyStorage> for LoadedKeyspace {
    fn from(storage: FaultyStorage) -> Self {
        let mut recovered = Self::default();
        futures_lite::future::block_on(async {
            let recovery = Recovery::inspect(storage, |_| {}).await.unwrap().unwrap();
            let load = recovery.load(Default::default(), &mut recovered, |_| {});
            load.await.unwrap();
        });
        recovered
    }
}

impl Sink for LoadedKeyspace {
    async fn run(&mut self, batch: Vec<Command>) -> Result<Vec<Reply>> {
        Ok(batch.iter().map(|command| self.0.run(command, 0)).collect())
    }
}

impl ExpectedKeyspaces {
    /// Runs an RPUSH or, occasionally, a FLUSHDB or FLUSHALL, which may be between the RPUSHes of a transaction.
    fn write(&mut self, store: &mut ArchivedStore, rng: &mut Random) {
        let nth = rng.index(3);
        let text = format!("RPUSH KEY {:0>300}", store.last_index[nth]);
        let push = |database| parse_command(nth, database, &text);
        let between_pushes = |clear| {
            let commands = vec![push(0), push(1), clear, push(1)];
            Command::Exec(Transaction::new(Vec::new(), commands).into())
        };
        let command = match rng.below(40) {
            0 => between_pushes(Command::FlushAll),
            1..8 => between_pushes(parse_command(nth, 1, "FLUSHDB")),
            8 => parse_command(nth, 1, "FLUSHDB"),
            other => push(other as u8 % 2),
        };
        assert_eq!(store.run(nth, &command), self.0[nth].run(&command, 0));
    }

    #[track_caller]
    fn assert_recovered(&mut self, storage: FaultyStorage) {
        let mut recovered = LoadedKeyspace::from(storage);
        for (nth, expected) in self.0.iter_mut().enumerate() {
            for read in [0, 1].map(|database| parse_command(nth, database, "LRANGE KEY 0 -1")) {
                let reply = recovered.0.run(&read, 0);
                assert!(reply == expected.run(&read, 0), "{read:?}");
            }
        }
    }
}

#[test]
fn no_push_is_lost_or_repeated_by_clears_rewrites_and_crashes() {
    let (mut store, mut expected, mut rng) = (
        ArchivedStore::new(),
        ExpectedKeyspaces::default(),
        Random::new(1),
    );
    for _ in 0..80 {
        for _ in 0..rng.below(12) {
            expected.write(&mut store, &mut rng);
        }
        match rng.below(4) {
            0 => store.rewrite(),
            1 => store = store.restart(CrashMode::ProcessKilled),
            2 => store.process.flush(),
            _ => continue,
        }
        store.await_sync();
        expected.assert_recovered(store.process.storage.after_crash(CrashMode::ProcessKilled));
    }
}

#[test]
fn recovery_from_a_snapshot_does_not_repeat_its_pushes() {
    let (mut store, mut expected, mut rng) = (
        ArchivedStore::new(),
        ExpectedKeyspaces::default(),
        Random::new(2),
    );
    for _ in 0..20 {
        (0..5).for_each(|_| expected.write(&mut store, &mut rng));
        store.save().unwrap().unwrap();
        (0..5).for_each(|_| expected.write(&mut store, &mut rng));
        store.await_sync();
        let storage = store.process.storage.after_crash(CrashMode::ProcessKilled);
        let base = names::in_directory(&names::base(1));
        futures_lite::future::block_on(trilith_store::Storage::remove(&storage, vec![base]))
            .unwrap();
        expected.assert_recovered(storage);
    }
}
