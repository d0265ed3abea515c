//! Changes to directory entries that must survive a power loss.

use std::path::Path;
use std::{fs, io};

use crate::embedded::sys;

/// Returns the directory that contains `path`, or `.` for a bare name.
pub(crate) fn parent_dir(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if parent != Path::new("") => parent,
        _ => Path::new("."),
    }
}

/// Creates a directory and its missing parents, and syncs each new directory entry.
pub(crate) fn create_dir_durably(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    let parent = parent_dir(path);
    create_dir_durably(parent)?;
    match fs::create_dir(path) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
        _ => {}
    }
    sys::sync_dir(parent)
}

/// Renames a file or directory, and syncs the new directory entry. The caller must have synced its contents.
pub(crate) fn rename_durably(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    sys::sync_dir(parent_dir(to))
}
