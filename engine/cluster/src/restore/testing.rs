//! Sinks and files for tests.

use std::collections::BTreeMap;

use futures_lite::future::block_on;

use super::log::{Depth, Log};
use super::{Options, Report, Sink};
use trilith_redis::archive::aof::{Manifest, names};
use trilith_redis::command::testing::Store;
use trilith_redis::command::{Command, Reply, Type, is_alive};
use trilith_store::storage::{MemoryStorage, Object, Storage, Writer};
use trilith_store::{Error, Result};

/// Keys, values and deadlines.
pub(super) type Pairs = BTreeMap<Vec<u8>, (Vec<u8>, u64)>;

/// A sink that keeps its keys in a map, at a fixed time.
pub(super) struct MapSink {
    pub(super) store: Store,
    pub(super) commands: usize,
}

impl MapSink {
    pub(super) fn at(now_ms: u64) -> Self {
        Self {
            store: Store::at(now_ms),
            commands: 0,
        }
    }

    /// The strings of database 0 that have not expired.
    pub(super) fn pairs(&self) -> Pairs {
        let mut keys = self.store.keyspace.keys();
        keys.retain(|(database, _), value| {
            *database == 0
                && value.kind == Type::String
                && is_alive(value.deadline_ms, self.store.now_ms)
        });
        keys.into_iter()
            .map(|((_, key), value)| (key.to_vec(), (value.bytes.to_vec(), value.deadline_ms)))
            .collect()
    }
}

impl Sink for MapSink {
    async fn run(&mut self, batch: Vec<Command>) -> Result<Vec<Reply>> {
        let mut replies = Vec::new();
        self.commands += batch.len();
        for command in batch {
            replies.push(self.store.apply(&command));
        }
        Ok(replies)
    }
}

/// Puts a file into a storage.
pub(super) fn store(storage: &MemoryStorage, object: Object, bytes: &[u8]) {
    block_on(async {
        let mut writer = storage.create(object).await.unwrap();
        writer.append(bytes).unwrap();
    });
}

/// A folder of these files and their manifest.
pub(super) fn folder(manifest: &Manifest, files: &[(&str, &[u8])]) -> MemoryStorage {
    let storage = MemoryStorage::new();
    store(&storage, names::manifest(), &manifest.encode());
    for (name, bytes) in files {
        store(&storage, names::in_directory(name), bytes);
    }
    storage
}

/// Loads a folder's state of a second, or the newest, at `now_ms`.
pub(super) fn load(
    storage: &MemoryStorage,
    to: Option<u64>,
    now_ms: u64,
) -> Result<(Pairs, Report)> {
    load_folder(storage, to, now_ms).map(|(sink, report)| (sink.pairs(), report))
}

/// The newest state of a node's AOF.
pub(crate) fn load_newest(storage: impl Storage) -> Store {
    block_on(storage.load()).unwrap();
    load_folder(&storage, None, 1).unwrap().0.store
}

fn load_folder(storage: &impl Storage, to: Option<u64>, now_ms: u64) -> Result<(MapSink, Report)> {
    block_on(async {
        let log = Log::open(storage.clone(), names::manifest()).await?;
        let depth = to.map_or(Depth::Newest, |_| Depth::Times);
        let survey = log.survey(depth, to, |_| {}).await?;
        let options = Options {
            to,
            now_ms,
            skip_unsupported: false,
        };
        let mut sink = MapSink::at(now_ms);
        let report = log.load(&survey, options, &mut sink, |_| {}).await?;
        Ok((sink, report))
    })
}

/// Loads one file of commands at `now_ms`.
pub(super) fn load_file(
    bytes: &[u8],
    skip_unsupported: bool,
    now_ms: u64,
) -> Result<(Pairs, Report)> {
    let mut sink = MapSink::at(now_ms);
    let report = load_into(&mut sink, bytes, skip_unsupported)?;
    Ok((sink.pairs(), report))
}

/// Loads one file of commands at the sink's time.
pub(super) fn load_into(
    sink: &mut MapSink,
    bytes: &[u8],
    skip_unsupported: bool,
) -> Result<Report> {
    let now_ms = sink.store.now_ms;
    let storage = MemoryStorage::new();
    let object = Object::Archive("file.aof".into());
    store(&storage, object.clone(), bytes);
    block_on(async {
        let reader = storage.open(object.clone()).await?;
        let options = Options {
            to: None,
            now_ms,
            skip_unsupported,
        };
        super::load_aof(reader, object, options, sink, |_| {}).await
    })
}

/// The error of a result.
pub(super) fn error_of<T>(result: Result<T>) -> Error {
    match result {
        Ok(_) => panic!("it succeeded"),
        Err(error) => error,
    }
}
