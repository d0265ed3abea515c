//! Clusters and processes that never outlive their test.

use std::ops::{Deref, DerefMut};
use std::path::Path;
use std::process::Child;

use tempfile::TempDir;
use trilith_tests::{Cluster, ClusterOptions, ServerOptions};

/// A cluster in its own temporary directory.
pub struct TempCluster {
    // Field order is drop order: the nodes stop before their files are removed.
    cluster: Cluster,
    directory: TempDir,
}

impl TempCluster {
    pub fn start(options: ClusterOptions) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let cluster = options.start(directory.path()).unwrap();
        Self { cluster, directory }
    }

    /// The parent of the nodes' data directories.
    pub fn path(&self) -> &Path {
        self.directory.path()
    }
}

impl Deref for TempCluster {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.cluster
    }
}

impl DerefMut for TempCluster {
    fn deref_mut(&mut self) -> &mut Cluster {
        &mut self.cluster
    }
}

pub struct KillOnDrop(pub Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Asserts that a server fails to start, and returns the error, which includes the server's output.
#[track_caller]
pub fn start_error(options: &ServerOptions, data: &Path) -> String {
    match options.start(data) {
        Ok(server) => panic!("the server started:\n{}", server.output()),
        Err(error) => error.to_string(),
    }
}
