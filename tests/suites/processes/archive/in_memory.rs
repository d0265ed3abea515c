//! Loads an AOF into an in-memory keyspace.

use std::io;
use std::path::Path;

use trilith::{MemoryStorage, Object, Result, Storage, Writer};
use trilith_cluster::restore::{AofDir, Options, Report, ScanDepth, Sink};
use trilith_redis::archive::aof::names;
use trilith_redis::command::{Command, MemoryKeyspace, Reply};
use trilith_store::sim::TestRuntime;

use crate::archive::keys::Pairs;

/// A keyspace whose clock stays at 0, so that no key expires.
#[derive(Default)]
pub struct MemorySink(MemoryKeyspace);

impl MemorySink {
    fn pairs(self) -> Pairs {
        let keys = self.0.keys().into_iter();
        keys.map(|((_, key), value)| (key.to_vec(), (value.bytes.to_vec(), value.deadline_ms)))
            .collect()
    }
}

impl Sink for MemorySink {
    async fn run(&mut self, batch: Vec<Command>) -> Result<Vec<Reply>> {
        Ok(batch.iter().map(|command| self.0.run(command, 0)).collect())
    }
}

/// Loads the AOF in `dir`, up to the Unix second `until`.
pub fn load(dir: &Path, until: Option<u64>) -> io::Result<(Pairs, Report)> {
    let storage = MemoryStorage::new();
    let runtime = TestRuntime::new(1);
    let files: Vec<(Object, Vec<u8>)> = std::fs::read_dir(dir)?
        .map(|entry| {
            let path = entry?.path();
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            Ok((names::in_directory(&name), std::fs::read(&path)?))
        })
        .collect::<io::Result<_>>()?;
    let loaded = runtime.block_on(async move {
        for (object, bytes) in files {
            storage.create(object).await?.append(&bytes)?;
        }
        let log = AofDir::open(storage, names::manifest()).await?;
        let summary = log.scan(ScanDepth::Headers, until, |_| {}).await?;
        let options = Options {
            until,
            ..Options::default()
        };
        let mut sink = MemorySink::default();
        let report = log.load(&summary, options, &mut sink, |_| {}).await?;
        Ok::<_, trilith::Error>((sink.pairs(), report))
    });
    loaded.map_err(io::Error::other)
}
