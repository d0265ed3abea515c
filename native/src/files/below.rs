//! A store that cannot be written to, under a directory that takes what is written.
//!
//! Opening a store changes it: the log goes on, memtables become tables. Over a file system that is read-only all that
//! goes elsewhere, and is forgotten afterwards.

use std::collections::HashSet;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use trilith::sorted::sort_cold;
use trilith::{Object, Result};

use super::names;

/// The store below.
pub(super) struct Below {
    root: PathBuf,
    /// What has been removed since.
    removed: Mutex<HashSet<Object>>,
}

impl Below {
    pub(super) fn new(root: PathBuf) -> Self {
        Self {
            // A relative path would be resolved in the directory above.
            root: std::path::absolute(&root).unwrap_or(root),
            removed: Mutex::default(),
        }
    }

    /// Adds to the objects of the directory above those that only this one has.
    pub(super) fn add_to(&self, above: &mut Vec<(Object, u64)>) -> io::Result<()> {
        let removed = self.removed.lock();
        for (object, bytes) in names::list(&self.root)? {
            let is_above = above.iter().any(|(other, _)| *other == object);
            if !is_above && !removed.contains(&object) {
                above.push((object, bytes));
            }
        }
        sort_cold(above, Ord::cmp);
        Ok(())
    }

    pub(super) fn meta(&self) -> io::Result<Vec<u8>> {
        fs::read(self.root.join(names::META))
    }

    /// The object's file, if only this store has it and not the directory `above`.
    pub(super) fn path_of(&self, object: &Object, above: &Path) -> Result<Option<PathBuf>> {
        if names::path_of(above, object)?.exists() || self.removed.lock().contains(object) {
            return Ok(None);
        }
        names::path_of(&self.root, object).map(Some)
    }

    /// Copies an object that is going to be changed to the directory `above`.
    pub(super) fn lift(&self, object: &Object, above: &Path) -> Result<io::Result<()>> {
        let Some(from) = self.path_of(object, above)? else {
            return Ok(Ok(()));
        };
        let to = names::path_of(above, object)?;
        // Not by fs::copy, which would copy the mode of a read-only file.
        let copy = || io::copy(&mut File::open(&from)?, &mut File::create(&to)?).map(|_| ());
        Ok(copy())
    }

    pub(super) fn remove(&self, object: &Object) {
        self.removed.lock().insert(object.clone());
    }
}
