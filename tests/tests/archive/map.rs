//! A keyspace in a map, and loading into it.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use bytes::Bytes;
use trilith::archive::aof::names;
use trilith::command::{Command, Meta, Reply, State, Value, apply};
use trilith::db::Halt;
use trilith::restore::{Depth, Log, Options, Report, Sink};
use trilith::sim::TestRuntime;
use trilith::{MemoryStorage, Object, Result, Storage, Writer};

use crate::keys::Pairs;

/// Keys at a moment at which nothing has expired.
#[derive(Default)]
pub struct Map(BTreeMap<Vec<u8>, Value>);

impl Map {
    fn pairs(self) -> Pairs {
        let pair =
            |(key, value): (Vec<u8>, Value)| (key, (value.bytes.to_vec(), value.deadline_ms));
        self.0.into_iter().map(pair).collect()
    }
}

impl Sink for Map {
    async fn run(&mut self, batch: Vec<Command>) -> Result<Vec<Reply>> {
        let mut replies = Vec::new();
        for command in batch {
            replies.push(apply(&command, self).expect("a map has every key in memory"));
        }
        Ok(replies)
    }
}

impl State for Map {
    fn now_ms(&self) -> u64 {
        0
    }

    fn seed(&self) -> u64 {
        0
    }

    fn get(&mut self, key: &[u8]) -> Result<Option<Value>, Halt> {
        Ok(self.0.get(key).cloned())
    }

    fn meta(&mut self, key: &[u8]) -> Result<Option<Meta>, Halt> {
        Ok(self.0.get(key).map(Value::meta))
    }

    fn put(&mut self, key: &[u8], value: Value) -> Result<(), Halt> {
        self.0.insert(key.to_vec(), value);
        Ok(())
    }

    fn delete(&mut self, key: &[u8]) -> Result<(), Halt> {
        self.0.remove(key);
        Ok(())
    }

    fn clear(&mut self) -> Result<(), Halt> {
        self.0.clear();
        Ok(())
    }
}

/// Loads the append-only files of a folder, up to a second.
pub fn load(folder: &Path, to: Option<u64>) -> io::Result<(Pairs, Report)> {
    let storage = MemoryStorage::new();
    let runtime = TestRuntime::new(1);
    let files: Vec<(Object, Vec<u8>)> = std::fs::read_dir(folder)?
        .map(|entry| {
            let path = entry?.path();
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            Ok((names::in_folder(&name), std::fs::read(&path)?))
        })
        .collect::<io::Result<_>>()?;
    let loaded = runtime.block_on(async move {
        for (object, bytes) in files {
            storage.create(object).await?.append(&bytes)?;
        }
        let log = Log::open(storage, names::manifest()).await?;
        let survey = log.survey(Depth::Times, to, |_| {}).await?;
        let options = Options {
            to,
            ..Options::default()
        };
        let mut map = Map::default();
        let report = log.load(&survey, options, &mut map, |_| {}).await?;
        Ok::<_, trilith::Error>((map.pairs(), report))
    });
    loaded.map_err(io::Error::other)
}
