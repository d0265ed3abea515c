//! Persists the newest cluster map that a node has seen, in a file beside its store.
//!
//! The authoritative map is a log entry, which is read only once there is a leader, and an election needs the nodes to
//! reach each other. After all nodes have stopped at once, this file breaks the cycle by supplying their addresses and the
//! ACL users. A map is therefore persisted before the node uses it, and is never replaced by an older one.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use trilith::Durability;
use trilith_cluster::ring::NodeId;
use trilith_cluster::ring::driver::View;
use trilith_cluster::ring::meta::ClusterMap;

use crate::embedded::files::DataDir;
use crate::server::data_dir::node_files;

/// The file's stem, which does not collide with any object of a store.
const FILE_STEM: &str = "cluster";

/// How often the file is compared with the current map, because an earlier write may have failed on a full disk.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Returns the saved cluster map, or `None` if the file is missing or unreadable.
pub fn read(data_dir: &Path) -> Option<ClusterMap> {
    node_files::read(data_dir, FILE_STEM, "the saved cluster map")
}

/// The saved cluster map of a running node.
#[derive(Debug)]
pub struct MapFile {
    dir: Arc<DataDir>,
    saved_version: AtomicU64,
    write_lock: Mutex<()>,
    /// The runtime whose blocking threads write the file.
    handle: Handle,
}

impl MapFile {
    /// Opens the file and returns the saved map. A map that does not list `node` belongs to another store, and is ignored.
    /// Must be called within a tokio runtime.
    pub(crate) fn open(dir: Arc<DataDir>, node: NodeId) -> (Self, Option<ClusterMap>) {
        let lists_node =
            |map: &ClusterMap| map.members.contains_key(&node) || map.removed.contains(&node);
        let map = read(dir.path()).filter(lists_node);
        let file = Self {
            dir,
            saved_version: AtomicU64::new(map.as_ref().map_or(0, |map| map.version)),
            write_lock: Mutex::new(()),
            handle: Handle::current(),
        };
        (file, map)
    }

    /// Persists `map`, unless the saved map is at least as new. May block on disk I/O.
    fn write(&self, map: &ClusterMap) -> io::Result<()> {
        let _guard = self.write_lock.lock();
        if map.version > self.saved_version.load(SeqCst) {
            write_in(&self.dir, map)?;
            self.saved_version.store(map.version, SeqCst);
        }
        Ok(())
    }

    /// Persists `map` on a blocking thread, unless the saved map is at least as new. A write error must not prevent the
    /// node from using the map, so it is only logged, and [`keep_updated`](Self::keep_updated) retries.
    pub async fn save(self: Arc<Self>, map: ClusterMap) {
        if map.version <= self.saved_version.load(SeqCst) {
            return;
        }
        let handle = self.handle.clone();
        let written = handle.spawn_blocking(move || self.write(&map)).await;
        if let Ok(Err(error)) = written {
            tracing::warn!(%error, "cannot save the cluster map");
        }
    }

    /// Keeps the file up to date with the map in `view`, for as long as the data directory exists.
    pub async fn keep_updated(self: Arc<Self>, view: impl Fn() -> Arc<View>) {
        loop {
            if let Some(map) = &view().map
                && map.version > self.saved_version.load(SeqCst)
            {
                if self.dir.check().is_err() {
                    return;
                }
                Arc::clone(&self).save(map.clone()).await;
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }
}

/// Replaces the file atomically, so that a crash leaves either the old map or the new one.
pub fn write(data_dir: &Path, map: &ClusterMap) -> io::Result<()> {
    write_in(&DataDir::open(data_dir)?, map)
}

fn write_in(dir: &DataDir, map: &ClusterMap) -> io::Result<()> {
    node_files::write(dir, FILE_STEM, map, Durability::Synced)
}

#[cfg(test)]
mod tests {
    use trilith_cluster::ring::Quorum;
    use trilith_cluster::ring::meta::Proposal;

    use super::*;

    const ME: NodeId = NodeId(7);

    fn open_dir(directory: &tempfile::TempDir) -> Arc<DataDir> {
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
    fn a_saved_map_round_trips_and_a_corrupt_file_is_ignored() {
        let directory = tempfile::tempdir().unwrap();
        assert_eq!(read(directory.path()), None);
        write(directory.path(), &map(1)).unwrap();
        assert_eq!(read(directory.path()), Some(map(1)));
        std::fs::write(directory.path().join("cluster.json"), b"{").unwrap();
        assert_eq!(read(directory.path()), None);
    }

    #[tokio::test]
    async fn an_older_map_never_replaces_a_newer_one() {
        let directory = tempfile::tempdir().unwrap();
        let (file, loaded) = MapFile::open(open_dir(&directory), ME);
        assert_eq!(loaded, None);
        for (written, expected) in [(map(2), map(2)), (map(1), map(2)), (map(3), map(3))] {
            file.write(&written).unwrap();
            assert_eq!(read(directory.path()), Some(expected));
        }
        let (file, loaded) = MapFile::open(open_dir(&directory), ME);
        assert_eq!(loaded, Some(map(3)));
        file.write(&map(2)).unwrap();
        assert_eq!(read(directory.path()), Some(map(3)));
    }

    #[tokio::test]
    async fn a_map_of_another_store_is_ignored() {
        let directory = tempfile::tempdir().unwrap();
        write(directory.path(), &map(3)).unwrap();
        let (file, loaded) = MapFile::open(open_dir(&directory), NodeId(8));
        assert_eq!(loaded, None);
        file.write(&map(2)).unwrap();
        assert_eq!(read(directory.path()), Some(map(2)));
    }
}
