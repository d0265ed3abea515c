//! [`DataDir`], through which a running store accesses the files in its directory.
//!
//! The lock on LOCK does not survive `rm -rf`: a new store can then be created at the same path. Three rules keep the
//! former owner away from it.
//!
//! - File names are resolved relative to the open directory handle, never through the directory's path.
//! - The directory may have been emptied instead, so each operation on a name first checks that LOCK is still the file
//!   that was locked. Appends to open files rely on a recent check, and need no system call.
//! - The owner also locks the directory itself, until it has detected the loss and its last operation has ended. A
//!   successor waits for that lock, so no operation that passed an earlier check takes effect after the successor starts.

use std::fs::File;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::time::{Duration, Instant};
use std::{fmt, io};

use parking_lot::RwLock;

use super::names;
use crate::embedded::sys::{self, OpenDir};

/// How often an open store checks its directory in the background.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// How long appends rely on a previous check. They check for themselves only if the background check is late.
const CHECK_VALID_MS: u64 = 500;

/// How long a successor waits for the former owner. An owner that takes longer is suspended, and checks when it resumes.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(1);
const HANDOVER_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// An open data directory. All access fails once the directory was removed, moved or emptied.
#[derive(Debug)]
pub(crate) struct DataDir {
    /// The directory's absolute path, so that a change of the working directory does not count as a move.
    path: PathBuf,
    dir: OpenDir,
    lock_file: Option<Arc<File>>,
    is_lost: AtomicBool,
    checked_ms: AtomicU64,
    /// Each running operation holds this lock in shared mode.
    operations: RwLock<()>,
}

/// The I/O error payload for a [`DataDir`] that was removed, moved or emptied.
#[derive(Debug)]
pub(super) struct DirectoryLost(PathBuf);

impl fmt::Display for DirectoryLost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = self.0.display();
        write!(
            f,
            "the data directory \"{path}\" was removed, moved or emptied while the store was open"
        )
    }
}

impl std::error::Error for DirectoryLost {}

impl DataDir {
    /// Opens a directory without locking it.
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        let mut path = std::path::absolute(path)?;
        // Resolve `..` now, so that the path stays valid if the working directory is removed.
        if path.components().any(|part| part == Component::ParentDir) {
            path = path.canonicalize()?;
        }
        Ok(Self {
            dir: OpenDir::open(&path)?,
            path,
            lock_file: None,
            is_lost: AtomicBool::new(false),
            checked_ms: AtomicU64::new(0),
            operations: RwLock::new(()),
        })
    }

    /// Opens a directory for the process that has locked `lock_file`. Waits for any former owner to release the directory.
    pub(super) fn take_over(path: &Path, lock_file: &Arc<File>) -> io::Result<Self> {
        let this = Self {
            // Readers outlive the lock. On Windows, an open handle would keep the next owner out.
            lock_file: cfg!(unix).then(|| Arc::clone(lock_file)),
            ..Self::open(path)?
        };
        let start = Instant::now();
        while !this.dir.try_lock() && start.elapsed() < HANDOVER_TIMEOUT {
            std::thread::sleep(HANDOVER_POLL_INTERVAL);
        }
        Ok(this)
    }

    #[cfg(feature = "server")]
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Unlocks the directory, so that the next owner can start without waiting.
    pub(super) fn release(&self) {
        self.dir.unlock();
    }

    /// Runs `operation`, unless the directory was removed, moved or emptied.
    pub(crate) fn run<T>(
        &self,
        operation: impl FnOnce(&OpenDir) -> io::Result<T>,
    ) -> io::Result<T> {
        let running = self.operations.read_recursive();
        let result = match self.is_owned() {
            true => operation(&self.dir),
            false => Err(io::Error::other(DirectoryLost(self.path.clone()))),
        };
        drop(running);
        if self.is_lost.load(SeqCst) && self.operations.try_write().is_some() {
            self.release();
        }
        result
    }

    /// Fails if the directory was removed, moved or emptied.
    pub(crate) fn check(&self) -> io::Result<()> {
        self.run(|_| Ok(()))
    }

    /// As [`Self::check`], but accepts the result of a recent check.
    #[inline]
    pub(super) fn check_cached(&self) -> io::Result<()> {
        // The wall clock keeps running while the machine is suspended. A clock step merely causes an extra check.
        let age_ms = sys::coarse_wall_ms().abs_diff(self.checked_ms.load(SeqCst));
        match age_ms < CHECK_VALID_MS && !self.is_lost.load(SeqCst) {
            true => Ok(()),
            false => self.check(),
        }
    }

    fn is_owned(&self) -> bool {
        let now_ms = sys::coarse_wall_ms();
        let is_replaced = |file: &Arc<File>| self.dir.is_file_replaced(names::LOCK.as_ref(), file);
        if self.is_lost.load(SeqCst)
            || self.dir.is_moved_from(&self.path)
            || self.lock_file.as_ref().is_some_and(is_replaced)
        {
            self.is_lost.store(true, SeqCst);
            return false;
        }
        self.checked_ms.store(now_ms, SeqCst);
        true
    }
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    #[test]
    fn appends_reuse_a_recent_directory_check_and_a_loss_is_permanent() {
        let root = tempfile::tempdir().unwrap();
        let (data, moved) = (root.path().join("data"), root.path().join("moved"));
        std::fs::create_dir(&data).unwrap();
        let dir = DataDir::open(&data).unwrap();
        std::fs::rename(&data, &moved).unwrap();
        let now_ms = sys::coarse_wall_ms();
        dir.checked_ms.store(now_ms, SeqCst);
        let is_accepted = dir.check_cached().is_ok();
        assert!(is_accepted || sys::coarse_wall_ms() >= now_ms + CHECK_VALID_MS);
        dir.checked_ms.store(now_ms - CHECK_VALID_MS, SeqCst);
        assert!(dir.check_cached().is_err());
        std::fs::rename(&moved, &data).unwrap();
        assert!(dir.check().is_err());
    }

    #[test]
    fn the_directory_stays_locked_until_the_last_operation_has_ended() {
        let root = tempfile::tempdir().unwrap();
        let lock = crate::embedded::files::lock::acquire(root.path()).unwrap();
        let successor = OpenDir::open(root.path()).unwrap();
        let operation = |_: &OpenDir| {
            std::fs::remove_file(root.path().join(names::LOCK))?;
            assert!(lock.dir().check().is_err());
            assert!(!successor.try_lock());
            Ok(())
        };
        lock.dir().run(operation).unwrap();
        assert!(successor.try_lock());
    }
}
