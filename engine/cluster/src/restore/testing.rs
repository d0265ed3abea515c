//! Sinks and files for tests.

use std::collections::BTreeMap;

use futures_lite::future::block_on;

use super::aof_dir::{AofDir, ScanDepth};
use super::{Options, Report, Sink};
use trilith_redis::archive::aof::{Manifest, encode, names};
use trilith_redis::command::testing::Store;
use trilith_redis::command::{Command, Reply, Type, is_alive};
use trilith_store::storage::{MemoryStorage, Object, Storage, Writer};
use trilith_store::{Error, Result};

/// The value and deadline of each key.
pub(super) type Pairs = BTreeMap<Vec<u8>, (Vec<u8>, u64)>;

/// A sink that keeps its keys in a map, at a fixed time.
pub(super) struct MapSink {
    pub(super) store: Store,
    pub(super) command_count: usize,
}

impl MapSink {
    pub(super) fn at(now_ms: u64) -> Self {
        Self {
            store: Store::at(now_ms),
            command_count: 0,
        }
    }

    /// Returns the unexpired strings in database 0.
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
        self.command_count += batch.len();
        let apply = |command| self.store.apply(command);
        Ok(batch.iter().map(apply).collect())
    }
}

/// Encodes commands, given as space-separated arguments, as an AOF.
pub(super) fn encode_aof(lines: impl IntoIterator<Item = impl AsRef<str>>) -> Vec<u8> {
    let mut out = Vec::new();
    for line in lines {
        encode::command(&mut out, &Vec::from_iter(line.as_ref().split(' ')));
    }
    out
}

pub(super) fn write_file(storage: &MemoryStorage, object: Object, bytes: &[u8]) {
    block_on(async {
        let mut writer = storage.create(object).await.unwrap();
        writer.append(bytes).unwrap();
    });
}

pub(super) fn aof_directory(manifest: &Manifest, files: &[(&str, &[u8])]) -> MemoryStorage {
    let storage = MemoryStorage::new();
    write_file(&storage, names::manifest(), &manifest.encode());
    for (name, bytes) in files {
        write_file(&storage, names::in_directory(name), bytes);
    }
    storage
}

/// Loads an AOF directory up to `until`, or its latest state, with the clock at `now_ms`.
pub(super) fn load(
    storage: &MemoryStorage,
    until: Option<u64>,
    now_ms: u64,
) -> Result<(Pairs, Report)> {
    load_directory(storage, until, now_ms).map(|(sink, report)| (sink.pairs(), report))
}

/// Loads the latest state of a node's AOF.
pub(crate) fn load_newest(storage: impl Storage) -> Store {
    block_on(storage.load()).unwrap();
    load_directory(&storage, None, 1).unwrap().0.store
}

fn load_directory(
    storage: &impl Storage,
    until: Option<u64>,
    now_ms: u64,
) -> Result<(MapSink, Report)> {
    block_on(async {
        let aof_dir = AofDir::open(storage.clone(), names::manifest()).await?;
        let depth = until.map_or(ScanDepth::Newest, |_| ScanDepth::Headers);
        let inventory = aof_dir.scan(depth, until, |_| {}).await?;
        let options = Options {
            until,
            now_ms,
            skip_unsupported: false,
        };
        let mut sink = MapSink::at(now_ms);
        let report = aof_dir.load(&inventory, options, &mut sink, |_| {}).await?;
        Ok((sink, report))
    })
}

/// Loads one AOF with the clock at `now_ms`.
pub(super) fn load_file(
    bytes: &[u8],
    skip_unsupported: bool,
    now_ms: u64,
) -> Result<(Pairs, Report)> {
    let mut sink = MapSink::at(now_ms);
    let report = load_into(&mut sink, bytes, skip_unsupported)?;
    Ok((sink.pairs(), report))
}

/// Loads one AOF into `sink`, using the sink's clock.
pub(super) fn load_into(
    sink: &mut MapSink,
    bytes: &[u8],
    skip_unsupported: bool,
) -> Result<Report> {
    let now_ms = sink.store.now_ms;
    let storage = MemoryStorage::new();
    let object = Object::Archive("file.aof".into());
    write_file(&storage, object.clone(), bytes);
    block_on(async {
        let reader = storage.open(object.clone()).await?;
        let options = Options {
            until: None,
            now_ms,
            skip_unsupported,
        };
        super::load_aof(reader, object, options, sink, |_| {}).await
    })
}

pub(super) fn expect_error<T>(result: Result<T>) -> Error {
    match result {
        Ok(_) => panic!("expected an error"),
        Err(error) => error,
    }
}
