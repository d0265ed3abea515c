//! Changes to directory entries that must survive a power loss.

use std::fs;
use std::io;
use std::path::Path;

use crate::sys;

/// The directory that contains `path`; `.` for a bare name.
pub(crate) fn folder_of(path: &Path) -> &Path {
    match path.parent() {
        Some(folder) if folder != Path::new("") => folder,
        _ => Path::new("."),
    }
}

/// Creates a directory and its missing parents, and syncs each new name.
pub(crate) fn create_folder(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    let above = folder_of(path);
    create_folder(above)?;
    match fs::create_dir(path) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
        _ => {}
    }
    sys::sync_dir(above)
}

/// Renames a file or directory, and syncs its new name. The caller must have synced its contents.
pub(crate) fn rename_durably(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    sys::sync_dir(folder_of(to))
}
