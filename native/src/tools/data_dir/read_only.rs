//! Opens a data directory only for reading, even on a read-only file system.

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use super::node::{self, Node};
use crate::FileStorage;
use crate::tools::error::CliError;

/// A tmpfs: the fallback for containers with no other writable directory.
const SHM_DIR: &str = "/dev/shm";
const LOCK_FILE: &str = "LOCK";

/// A data directory that a tool reads, and that may not be writable.
pub struct ReadOnlyDir {
    path: PathBuf,
    /// Receives the files that opening the store writes, if the directory is not writable.
    scratch: Option<Scratch>,
}

/// A private temporary directory, deleted on drop.
struct Scratch {
    path: PathBuf,
    /// Prevents a node from starting on the data directory while it is being read.
    _lock: Option<File>,
}

impl ReadOnlyDir {
    /// Checks whether the directory is writable, and creates a scratch directory if it is not.
    pub fn new(path: &Path) -> Result<Self, CliError> {
        let lock = path.join(LOCK_FILE);
        let mut options = File::options();
        let opened = options.write(true).create(true).truncate(false).open(&lock);
        let is_read_only = opened.is_err_and(|error| {
            matches!(
                error.kind(),
                io::ErrorKind::ReadOnlyFilesystem | io::ErrorKind::PermissionDenied
            )
        });
        let scratch = is_read_only.then(|| Scratch::new(path, &lock));
        Ok(Self {
            path: path.to_owned(),
            scratch: scratch.transpose()?,
        })
    }

    pub async fn open(&self, memory: u64) -> Result<Node, CliError> {
        // Ignored: an existing store keeps its recorded mode.
        let mode = trilith_cluster::ring::Mode::default();
        match &self.scratch {
            Some(scratch) => {
                let storage = FileStorage::copy_on_write(&self.path, &scratch.path);
                node::open_in(storage, &self.path, memory, mode).await
            }
            None => node::open(&self.path, memory, mode).await,
        }
    }
}

impl Scratch {
    fn new(data_dir: &Path, lock: &Path) -> Result<Self, CliError> {
        let lock = File::open(lock).ok();
        if let Some(Err(TryLockError::WouldBlock)) = lock.as_ref().map(File::try_lock) {
            let data_dir = data_dir.display();
            return Err(CliError::failed(
                format!("data directory {data_dir} is in use by another process"),
                "stop that process, or specify another directory",
            ));
        }
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let now = now.unwrap_or_default().as_nanos();
        let name = format!("trilith-{}-{now}", std::process::id());
        let parents = [std::env::temp_dir(), PathBuf::from(SHM_DIR)];
        let mut paths = parents.iter().map(|parent| parent.join(&name));
        let path = paths.find(|path| create_private(path).is_ok());
        let path = path.ok_or_else(|| {
            CliError::failed(
                format!(
                    "cannot create temporary files: neither {} nor {} is writable",
                    data_dir.display(),
                    parents[0].display()
                ),
                "set TMPDIR to a writable directory; opening a read-only data directory requires temporary space",
            )
        })?;
        Ok(Self { path, _lock: lock })
    }
}

/// Creates a directory that only the current user can access.
fn create_private(path: &Path) -> io::Result<()> {
    #[cfg_attr(not(unix), expect(unused_mut, reason = "the mode is set only on Unix"))]
    let mut builder = fs::DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    builder.create(path)
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // The contents are no longer needed, so a failure is ignored.
        let _ = fs::remove_dir_all(&self.path);
    }
}
