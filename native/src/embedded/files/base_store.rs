//! Copy-on-write access to a read-only store: changes go to a separate upper directory.
//!
//! Opening a store modifies it: the WAL is appended to, and memtables are flushed. On a read-only file system those changes
//! must go elsewhere, and are discarded afterwards.

use std::collections::HashSet;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use trilith::{Object, Result};
use trilith_store::sorted::sort_cold;

use super::names;

/// The read-only store underneath a writable upper directory.
pub(super) struct BaseStore {
    root: PathBuf,
    /// Objects that were removed through the upper directory, and must be hidden.
    removed: Mutex<HashSet<Object>>,
}

impl BaseStore {
    pub(super) fn new(root: PathBuf) -> Self {
        Self {
            // A relative path would be resolved against the upper directory.
            root: std::path::absolute(&root).unwrap_or(root),
            removed: Mutex::default(),
        }
    }

    /// Adds the objects that exist only in the base store to the upper directory's listing.
    pub(super) fn merge_into(&self, upper: &mut Vec<(Object, u64)>) -> io::Result<()> {
        let removed = self.removed.lock();
        for (object, bytes) in names::list(&self.root)? {
            let is_shadowed = upper.iter().any(|(other, _)| *other == object);
            if !is_shadowed && !removed.contains(&object) {
                upper.push((object, bytes));
            }
        }
        sort_cold(upper, Ord::cmp);
        Ok(())
    }

    pub(super) fn meta(&self) -> io::Result<Vec<u8>> {
        fs::read(self.root.join(names::META))
    }

    /// Returns the object's path in the base store, unless the object exists in `upper` or was removed.
    pub(super) fn path_of(&self, object: &Object, upper: &Path) -> Result<Option<PathBuf>> {
        if names::path_of(upper, object)?.exists() || self.removed.lock().contains(object) {
            return Ok(None);
        }
        names::path_of(&self.root, object).map(Some)
    }

    /// Copies an object to the directory `upper` before it is modified.
    pub(super) fn copy_up(&self, object: &Object, upper: &Path) -> Result<io::Result<()>> {
        let Some(from) = self.path_of(object, upper)? else {
            return Ok(Ok(()));
        };
        let to = names::path_of(upper, object)?;
        // `fs::copy` would also copy the permissions of a read-only file.
        let copy = || io::copy(&mut File::open(&from)?, &mut File::create(&to)?).map(|_| ());
        Ok(copy())
    }

    pub(super) fn remove(&self, object: &Object) {
        self.removed.lock().insert(object.clone());
    }
}
