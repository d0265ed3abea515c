//! Operations relative to an open directory, on Unix.

use std::fs::{File, TryLockError};
use std::io;
use std::path::Path;

use rustix::fs::{self, AtFlags, CWD, Mode, OFlags, Stat};
use rustix::io::Errno;

use super::OpenMode;
use super::unix::sync_open_dir;

/// An open directory. Relative names are resolved in it, even if its path is renamed or removed.
#[derive(Debug)]
pub(crate) struct OpenDir(File);

impl OpenDir {
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        File::open(path).map(Self)
    }

    /// Opens a file; a symbolic link is rejected.
    pub(crate) fn open_file(&self, name: &Path, mode: OpenMode) -> io::Result<File> {
        let create = OFlags::WRONLY | OFlags::CREATE | OFlags::TRUNC;
        let (flags, permissions) = match mode {
            OpenMode::Read => (OFlags::RDONLY, 0),
            OpenMode::ReadWrite => (OFlags::RDWR, 0),
            OpenMode::CreateNew => (OFlags::RDWR | OFlags::CREATE | OFlags::EXCL, 0o666),
            OpenMode::Create => (create, 0o666),
            #[cfg(feature = "server")]
            OpenMode::CreatePrivate => (create, 0o600),
        };
        let permissions = Mode::from_raw_mode(permissions);
        self.open_at(name, flags | OFlags::NOFOLLOW, permissions)
    }

    fn open_at(&self, name: &Path, flags: OFlags, mode: Mode) -> io::Result<File> {
        let open = || fs::openat(&self.0, name, flags | OFlags::CLOEXEC, mode);
        Ok(rustix::io::retry_on_intr(open)?.into())
    }

    pub(crate) fn exists(&self, name: &Path) -> bool {
        fs::statat(&self.0, name, AtFlags::empty()).is_ok()
    }

    pub(crate) fn create_dir(&self, name: &Path) -> io::Result<()> {
        Ok(fs::mkdirat(&self.0, name, Mode::from_raw_mode(0o777))?)
    }

    pub(crate) fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        Ok(fs::renameat(&self.0, from, &self.0, to)?)
    }

    pub(crate) fn remove_file(&self, name: &Path) -> io::Result<()> {
        Ok(fs::unlinkat(&self.0, name, AtFlags::empty())?)
    }

    /// Creates a hard link to `name` at `to`, which is not relative to this directory.
    pub(crate) fn hard_link_to(&self, name: &Path, to: &Path) -> io::Result<()> {
        Ok(fs::linkat(&self.0, name, CWD, to, AtFlags::empty())?)
    }

    /// Syncs the entries of `subdirectory`. For `.`, this needs no additional descriptor.
    pub(crate) fn sync(&self, subdirectory: &Path) -> io::Result<()> {
        if subdirectory == Path::new(".") {
            return sync_open_dir(&self.0);
        }
        sync_open_dir(&self.open_at(subdirectory, OFlags::RDONLY, Mode::empty())?)
    }

    /// Returns the bytes available to this process on the file system.
    pub(crate) fn free_bytes(&self) -> io::Result<Option<u64>> {
        let status = fs::fstatvfs(&self.0)?;
        Ok(Some(status.f_bavail.saturating_mul(status.f_frsize)))
    }

    /// Whether `path` certainly no longer refers to this directory.
    pub(crate) fn is_moved_from(&self, path: &Path) -> bool {
        is_different_file(&self.0, fs::stat(path))
    }

    /// Whether `name` certainly no longer refers to `file`.
    pub(crate) fn is_file_replaced(&self, name: &Path, file: &File) -> bool {
        is_different_file(file, fs::statat(&self.0, name, AtFlags::empty()))
    }

    /// Takes an advisory lock on the directory. Returns `false` if it is already locked, and `true` if locks are
    /// unsupported.
    pub(crate) fn try_lock(&self) -> bool {
        !matches!(self.0.try_lock(), Err(TryLockError::WouldBlock))
    }

    pub(crate) fn unlock(&self) {
        // Closing the directory releases the lock too.
        let _ = self.0.unlock();
    }
}

/// Whether a path was deleted or replaced since `open` was opened from it. The inode number of an open file cannot be reused.
/// Other errors of `stat`, such as a revoked permission, prove nothing.
fn is_different_file(open: &File, stat: rustix::io::Result<Stat>) -> bool {
    match (fs::fstat(open), stat) {
        (Ok(open), Ok(stat)) => (open.st_dev, open.st_ino) != (stat.st_dev, stat.st_ino),
        (Err(Errno::STALE), _) | (_, Err(Errno::NOENT | Errno::NOTDIR | Errno::STALE)) => true,
        _ => false,
    }
}

/// Opens the lock file of a directory, or creates it.
pub(crate) fn open_lock_file(path: &Path) -> io::Result<File> {
    let mut options = File::options();
    options.read(true).write(true).create(true).truncate(false);
    options.open(path)
}
