//! A keyspace in a map, and loading into it.

use std::io;
use std::path::Path;

use trilith::archive::aof::names;
use trilith::command::{Command, MemoryKeyspace, Reply};
use trilith::restore::{AofDir, Options, Report, ScanDepth, Sink};
use trilith::sim::TestRuntime;
use trilith::{MemoryStorage, Object, Result, Storage, Writer};

use crate::archive::keys::Pairs;

/// Keys at a moment at which nothing has expired.
#[derive(Default)]
pub struct Map(MemoryKeyspace);

impl Map {
    fn pairs(self) -> Pairs {
        let keys = self.0.keys().into_iter();
        keys.map(|((_, key), value)| (key.to_vec(), (value.bytes.to_vec(), value.deadline_ms)))
            .collect()
    }
}

impl Sink for Map {
    async fn run(&mut self, batch: Vec<Command>) -> Result<Vec<Reply>> {
        Ok(batch.iter().map(|command| self.0.run(command, 0)).collect())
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
            Ok((names::in_directory(&name), std::fs::read(&path)?))
        })
        .collect::<io::Result<_>>()?;
    let loaded = runtime.block_on(async move {
        for (object, bytes) in files {
            storage.create(object).await?.append(&bytes)?;
        }
        let log = AofDir::open(storage, names::manifest()).await?;
        let survey = log.scan(ScanDepth::Times, to, |_| {}).await?;
        let options = Options {
            until: to,
            ..Options::default()
        };
        let mut map = Map::default();
        let report = log.load(&survey, options, &mut map, |_| {}).await?;
        Ok::<_, trilith::Error>((map.pairs(), report))
    });
    loaded.map_err(io::Error::other)
}
