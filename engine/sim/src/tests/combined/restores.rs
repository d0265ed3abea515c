//! Takes backups, and restores backups and archives into new nodes.

use std::sync::Arc;

use super::contents::Contents;
use super::records::Records;
use crate::TestRuntime;
use crate::output::Node;
use trilith_cluster::restore::{self, AofDir, NewNode, Options, Recovery, ScanDepth, Sink};
use trilith_cluster::ring::Quorum;
use trilith_cluster::ring::driver::{DriverOptions, NoPeers, StartMode};
use trilith_redis::Mode;
use trilith_redis::archive::aof::names;
use trilith_store::storage::{MemoryStorage, Object, Storage, Writer};
use trilith_store::{FaultyStorage, Result, Runtime};

/// The data from which a node is restored.
pub(super) enum Source {
    /// An RDB file for each range.
    Backup(Vec<Vec<u8>>),
    /// The archive on a disk; recovery chooses among its files.
    Archive(FaultyStorage),
    /// The AOF on a disk, as `trilith restore` reads it.
    Aof(FaultyStorage),
}

fn options_at(now_ms: u64) -> Options {
    Options {
        now_ms,
        ..Options::default()
    }
}

pub(super) async fn load_rdb(file: &[u8], sink: &mut impl Sink, now_ms: u64) -> Result<()> {
    let (storage, object) = (MemoryStorage::new(), Object::Archive("file.rdb".into()));
    storage.create(object.clone()).await?.append(file)?;
    let reader = storage.open(object.clone()).await?;
    restore::load_rdb(reader, object, options_at(now_ms), sink, |_| {}).await?;
    Ok(())
}

impl Source {
    /// Restores a node whose clock shows `now_ms`, and returns its contents as of `read_ms`.
    pub(super) fn restore(self, mode: Mode, now_ms: u64, read_ms: u64) -> Result<Contents, String> {
        let runtime = TestRuntime::new(now_ms);
        runtime.step_wall_clock(now_ms as i64 - runtime.wall_ms() as i64);
        let node = runtime.block_on(self.load(mode, &runtime));
        let node = node.map_err(|error| error.to_string())?;
        let mut contents = Contents::default();
        for range in mode.ranges() {
            let records = runtime.block_on(Records::read(&node, range)).unwrap();
            records.check()?;
            contents.add(Contents::of_node(&node, &records, read_ms));
        }
        runtime.block_on(node.close()).unwrap();
        runtime.kill_all();
        Ok(contents)
    }

    async fn load(self, mode: Mode, runtime: &TestRuntime) -> Result<Node> {
        let quorum = Quorum::SINGLE;
        let mut options = DriverOptions::new("restored:6379", StartMode::Bootstrap { quorum });
        (options.mode, options.store.memory_bytes) = (mode, 16 << 20);
        let disk = FaultyStorage::new();
        let node = Node::open(disk, runtime.clone(), Arc::new(NoPeers), options).await?;
        let (mut sink, now_ms) = (NewNode::new(node.clone()), runtime.wall_ms());
        match self {
            Self::Backup(files) => {
                for file in files {
                    load_rdb(&file, &mut sink, now_ms).await?;
                }
            }
            Self::Aof(disk) => {
                disk.load().await?;
                let log = AofDir::open(disk, names::manifest()).await?;
                let inspection = log.scan(ScanDepth::Newest, None, |_| {}).await?;
                log.load(&inspection, options_at(now_ms), &mut sink, |_| {})
                    .await?;
            }
            Self::Archive(disk) => {
                disk.load().await?;
                if let Some(recovery) = Recovery::inspect(disk, |_| {}).await? {
                    recovery.load(options_at(now_ms), &mut sink, |_| {}).await?;
                }
            }
        }
        sink.finish().await?;
        Ok(node)
    }
}
