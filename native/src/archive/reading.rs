//! A node's directory that is opened only to be read from, on a read-only file system too.

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use super::node::{self, Node};
use crate::FileStorage;
use crate::operate::Problem;

/// Where the system keeps files in memory: for containers that can write nowhere else.
const MEMORY: &str = "/dev/shm";
/// The file that a node locks.
const LOCK: &str = "LOCK";

/// A directory that is read from. See the module.
pub struct Reading {
    path: PathBuf,
    /// Takes what opening the store writes, if the directory itself cannot.
    scratch: Option<Scratch>,
}

/// A directory of its own, which is removed with everything in it.
struct Scratch {
    path: PathBuf,
    /// Keeps a node from running on what is read.
    _lock: Option<File>,
}

impl Reading {
    /// Looks whether the directory can be written to.
    pub fn of(path: &Path) -> Result<Self, Problem> {
        let lock = path.join(LOCK);
        let mut options = File::options();
        let opened = options.write(true).create(true).truncate(false).open(&lock);
        let cannot_write = opened.is_err_and(|error| {
            matches!(
                error.kind(),
                io::ErrorKind::ReadOnlyFilesystem | io::ErrorKind::PermissionDenied
            )
        });
        let scratch = match cannot_write {
            true => Some(Scratch::new(path, &lock)?),
            false => None,
        };
        Ok(Self {
            path: path.to_owned(),
            scratch,
        })
    }

    /// Opens the node.
    pub async fn open(&self, memory: u64) -> Result<Node, Problem> {
        // The store exists, and keeps its own.
        let mode = trilith::ring::Mode::default();
        match &self.scratch {
            Some(scratch) => {
                let storage = FileStorage::over(&self.path, &scratch.path);
                node::open_in(storage, &self.path, memory, mode).await
            }
            None => node::open(&self.path, memory, mode).await,
        }
    }
}

impl Scratch {
    fn new(of: &Path, lock: &Path) -> Result<Self, Problem> {
        let lock = File::open(lock).ok();
        if let Some(Err(TryLockError::WouldBlock)) = lock.as_ref().map(File::try_lock) {
            return Err(Problem::failed(
                format!(
                    "data directory {} is in use by another process",
                    of.display()
                ),
                "stop that process, or specify another directory",
            ));
        }
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let now = now.unwrap_or_default().as_nanos();
        let name = format!("trilith-{}-{now}", std::process::id());
        let places = [std::env::temp_dir(), PathBuf::from(MEMORY)];
        let mut paths = places.iter().map(|place| place.join(&name));
        let path = paths.find(|path| create_private(path).is_ok());
        let path = path.ok_or_else(|| {
            Problem::failed(
                format!(
                    "cannot create temporary files: neither {} nor {} is writable",
                    of.display(),
                    places[0].display()
                ),
                "set TMPDIR to a writable directory; opening a read-only data directory requires temporary space",
            )
        })?;
        Ok(Self { path, _lock: lock })
    }
}

/// Makes a directory that only this user can look into.
fn create_private(path: &Path) -> io::Result<()> {
    #[cfg_attr(not(unix), expect(unused_mut, reason = "elsewhere there is no mode"))]
    let mut builder = fs::DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    builder.create(path)
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // Nothing in it is needed any more, so a failure is ignored.
        let _ = fs::remove_dir_all(&self.path);
    }
}
