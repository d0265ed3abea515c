//! Operations in a directory, on Windows.
//!
//! Paths suffice here: while its lock file is open, a directory can be neither removed, renamed nor locked by another
//! process.

use std::fs::{self, File};
use std::io;
use std::os::windows::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use super::OpenMode;

/// A directory in which relative names are resolved.
#[derive(Debug)]
pub(crate) struct OpenDir(PathBuf);

impl OpenDir {
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        Ok(Self(path.to_owned()))
    }

    pub(crate) fn open_file(&self, name: &Path, mode: OpenMode) -> io::Result<File> {
        let path = self.0.join(name);
        match mode {
            OpenMode::Read => super::open(&path, false),
            OpenMode::ReadWrite => super::open(&path, true),
            OpenMode::CreateNew => File::create_new(path),
            OpenMode::Create => File::create(path),
            #[cfg(feature = "server")]
            OpenMode::CreatePrivate => super::create_private(&path),
        }
    }

    pub(crate) fn exists(&self, name: &Path) -> bool {
        self.0.join(name).exists()
    }

    pub(crate) fn create_dir(&self, name: &Path) -> io::Result<()> {
        fs::create_dir(self.0.join(name))
    }

    pub(crate) fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(self.0.join(from), self.0.join(to))
    }

    pub(crate) fn remove_file(&self, name: &Path) -> io::Result<()> {
        fs::remove_file(self.0.join(name))
    }

    /// Creates a hard link to `name` at `to`, which is not relative to this directory.
    pub(crate) fn hard_link_to(&self, name: &Path, to: &Path) -> io::Result<()> {
        fs::hard_link(self.0.join(name), to)
    }

    pub(crate) fn sync(&self, subdirectory: &Path) -> io::Result<()> {
        super::sync_dir(&self.0.join(subdirectory))
    }

    /// Returns `None`: std cannot query free space.
    pub(crate) fn free_bytes(&self) -> io::Result<Option<u64>> {
        Ok(None)
    }

    pub(crate) fn is_moved_from(&self, _path: &Path) -> bool {
        false
    }

    pub(crate) fn is_file_replaced(&self, _name: &Path, _file: &File) -> bool {
        false
    }

    pub(crate) fn try_lock(&self) -> bool {
        true
    }

    pub(crate) fn unlock(&self) {}
}

/// Opens the lock file of a directory, or creates it. It cannot be deleted while it is open.
pub(crate) fn open_lock_file(path: &Path) -> io::Result<File> {
    const FILE_SHARE_READ: u32 = 1;
    const FILE_SHARE_WRITE: u32 = 2;
    let mut options = File::options();
    options.read(true).write(true).create(true).truncate(false);
    options.share_mode(FILE_SHARE_READ | FILE_SHARE_WRITE);
    options.open(path)
}
