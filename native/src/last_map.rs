//! The newest map that a node has known, in a file beside its store.
//!
//! The ring's own copy is an entry of a log, which is read once there is a leader; to elect one, nodes have to reach
//! each other. The file breaks the circle when all have ended at once: it tells where the others are, and which users
//! there are. So a map is on disk before the node goes by it, and an older one never takes its place.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use trilith::Durability;
use trilith::ring::NodeId;
use trilith::ring::driver::View;
use trilith::ring::meta::ClusterMap;

use crate::files::DataDir;
use crate::node_files;

/// Its name, which no object of a store has.
const NAME: &str = "cluster";

/// How often it is compared with what is known, as the disk may have been full when that was news.
const EVERY: Duration = Duration::from_millis(200);

/// What is in the file; `None` if there is none that can be read.
pub fn read(data: &Path) -> Option<ClusterMap> {
    node_files::read(data, NAME, "the saved cluster map")
}

/// The file of a node that runs.
#[derive(Debug)]
pub struct LastMap {
    dir: Arc<DataDir>,
    /// The version in the file.
    kept: AtomicU64,
    writing: Mutex<()>,
    /// Has the threads that may wait for the disk.
    handle: Handle,
}

impl LastMap {
    /// The file beside the store of this node, and the map in it. A map that does not know the node is of another
    /// store. Must run within tokio.
    pub(crate) fn open(dir: Arc<DataDir>, node: NodeId) -> (Self, Option<ClusterMap>) {
        let knows =
            |map: &ClusterMap| map.members.contains_key(&node) || map.removed.contains(&node);
        let map = read(dir.path()).filter(knows);
        let this = Self {
            dir,
            kept: AtomicU64::new(map.as_ref().map_or(0, |map| map.version)),
            writing: Mutex::new(()),
            handle: Handle::current(),
        };
        (this, map)
    }

    /// Makes a map durable, unless one is that is as new. May wait for the disk.
    fn write(&self, map: &ClusterMap) -> io::Result<()> {
        let _writing = self.writing.lock();
        if map.version > self.kept.load(SeqCst) {
            write_in(&self.dir, map)?;
            self.kept.store(map.version, SeqCst);
        }
        Ok(())
    }

    /// Ready when a map is durable, or one that is as new. A disk that takes nothing keeps no node from going by the
    /// map: that is logged, and [`follow`](Self::follow) tries again.
    pub async fn keep(self: Arc<Self>, map: ClusterMap) {
        if map.version <= self.kept.load(SeqCst) {
            return;
        }
        let handle = self.handle.clone();
        let written = handle.spawn_blocking(move || self.write(&map)).await;
        if let Ok(Err(error)) = written {
            tracing::warn!(%error, "cannot save the cluster map");
        }
    }

    /// Keeps the file up to date, for as long as the directory exists. `view` tells what is known.
    pub async fn follow(self: Arc<Self>, view: impl Fn() -> Arc<View>) {
        loop {
            if let Some(map) = &view().map
                && map.version > self.kept.load(SeqCst)
            {
                if self.dir.check().is_err() {
                    return;
                }
                Arc::clone(&self).keep(map.clone()).await;
            }
            tokio::time::sleep(EVERY).await;
        }
    }
}

/// Replaces the file as a whole, so that after a crash either map is there.
pub fn write(data: &Path, map: &ClusterMap) -> io::Result<()> {
    write_in(&DataDir::open(data)?, map)
}

fn write_in(dir: &DataDir, map: &ClusterMap) -> io::Result<()> {
    node_files::write(dir, NAME, map, Durability::Synced)
}

#[cfg(test)]
mod tests {
    use trilith::ring::Quorum;
    use trilith::ring::meta::Proposal;

    use super::*;

    const ME: NodeId = NodeId(7);

    fn opened(directory: &tempfile::TempDir) -> Arc<DataDir> {
        Arc::new(DataDir::open(directory.path()).unwrap())
    }

    fn map(members: u64) -> ClusterMap {
        let quorum = Quorum::new(3, 2, 2).unwrap();
        let mut map = ClusterMap::single_node(ME, "127.0.0.1:1".into(), "a".into(), quorum);
        for id in 1..members {
            let join = Proposal::join(NodeId(id), format!("127.0.0.1:1{id}"), "a".into());
            map.apply(&join).unwrap();
        }
        map
    }

    #[test]
    fn what_is_written_is_read_and_what_is_broken_is_not() {
        let directory = tempfile::tempdir().unwrap();
        assert_eq!(read(directory.path()), None);
        write(directory.path(), &map(1)).unwrap();
        assert_eq!(read(directory.path()), Some(map(1)));
        std::fs::write(directory.path().join("cluster.json"), b"{").unwrap();
        assert_eq!(read(directory.path()), None);
    }

    #[tokio::test]
    async fn an_older_map_never_takes_the_place_of_a_newer_one() {
        let directory = tempfile::tempdir().unwrap();
        let (file, before) = LastMap::open(opened(&directory), ME);
        assert_eq!(before, None);
        for (given, kept) in [(map(2), map(2)), (map(1), map(2)), (map(3), map(3))] {
            file.write(&given).unwrap();
            assert_eq!(read(directory.path()), Some(kept));
        }
        let (file, before) = LastMap::open(opened(&directory), ME);
        assert_eq!(before, Some(map(3)));
        file.write(&map(2)).unwrap();
        assert_eq!(read(directory.path()), Some(map(3)));
    }

    #[tokio::test]
    async fn a_map_of_another_store_does_not_count() {
        let directory = tempfile::tempdir().unwrap();
        write(directory.path(), &map(3)).unwrap();
        let (file, before) = LastMap::open(opened(&directory), NodeId(8));
        assert_eq!(before, None);
        file.write(&map(2)).unwrap();
        assert_eq!(read(directory.path()), Some(map(2)));
    }
}
