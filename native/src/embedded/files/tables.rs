//! A cache of file descriptors, which bounds the number of open SSTables and value files.
//!
//! A reader holds a path, and borrows a descriptor for each read. All stores of a process share the cache, because they
//! share the limit on open files. A file that is removed while it has readers is only renamed, and is unlinked when its
//! last reader is dropped.

use std::collections::HashMap;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, LazyLock, OnceLock, Weak};

use parking_lot::Mutex;
use quick_cache::sync::Cache;
use quick_cache::{OptionsBuilder, UnitWeighter};

use super::data_dir::DataDir;
use super::names;
use crate::embedded::sys::{self, OpenMode};

/// Bounds on the number of open tables, regardless of the process's limit.
const MIN_OPEN_TABLES: u64 = 4;
pub(crate) const MAX_OPEN_TABLES: u64 = 8192;

/// Open descriptors by [`TableFile::key`]. By default, the cache uses at most a quarter of the process's limit.
static OPEN_FILES: LazyLock<Cache<u64, Arc<File>>> = LazyLock::new(|| {
    let tables = sys::descriptor_limit() / 4;
    let tables = tables.clamp(MIN_OPEN_TABLES, MAX_OPEN_TABLES);
    let options = OptionsBuilder::new()
        // Each shard holds at least one file.
        .shards(MIN_OPEN_TABLES as usize)
        .estimated_items_capacity(tables as usize)
        .weight_capacity(tables)
        .build()
        .expect("both capacities are set");
    Cache::with_options(
        options,
        UnitWeighter,
        Default::default(),
        Default::default(),
    )
});

static NEXT_KEY: AtomicU64 = AtomicU64::new(0);

/// Limits the number of SSTables and values files kept open by all stores in this process.
///
/// `tables` is clamped to between 4 and 8,192. The default is a quarter of the soft limit on open files. Files beyond
/// the limit are closed, and reopened on demand.
pub fn set_max_open_tables(tables: u64) {
    OPEN_FILES.set_capacity(tables.clamp(MIN_OPEN_TABLES, MAX_OPEN_TABLES));
}

/// Runs `open`, and closes cached tables and retries for as long as it runs out of descriptors.
pub(super) fn with_descriptor_retry<T>(mut open: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    loop {
        match open() {
            Err(error) if sys::is_out_of_descriptors(&error) => {
                let Some((key, _)) = OPEN_FILES.iter().next() else {
                    return Err(error);
                };
                OPEN_FILES.remove(&key);
            }
            opened => return opened,
        }
    }
}

/// Opens a file of a store, and closes cached tables if it needs their descriptors.
pub(super) fn open_file(dir: &DataDir, name: &Path, mode: OpenMode) -> io::Result<File> {
    dir.run(|dir| with_descriptor_retry(|| dir.open_file(name, mode)))
}

/// The tables of one directory that have readers, by id.
#[derive(Default)]
pub(super) struct TableFiles(Mutex<HashMap<u64, Weak<TableFile>>>);

impl TableFiles {
    /// Returns the handle for table `id` at `path` in `dir`. All readers of a table share one descriptor.
    pub(super) fn get(&self, id: u64, dir: Arc<DataDir>, path: PathBuf) -> Arc<TableFile> {
        let mut tables = self.0.lock();
        let existing = tables.get(&id).and_then(Weak::upgrade);
        if let Some(table) = existing.filter(|table| table.location.lock().path == path) {
            return table;
        }
        let table = Arc::new(TableFile {
            key: NEXT_KEY.fetch_add(1, Relaxed),
            dir,
            location: Mutex::new(Location {
                path,
                is_removed: false,
            }),
            pinned: OnceLock::new(),
        });
        tables.insert(id, Arc::downgrade(&table));
        table
    }

    /// Lets the readers of a table continue when the caller removes, replaces or renames its file at `path`.
    pub(super) fn detach(&self, id: u64, path: &Path, is_removed: bool) -> io::Result<()> {
        let Some(table) = self.0.lock().get(&id).and_then(Weak::upgrade) else {
            self.0.lock().remove(&id);
            return Ok(());
        };
        // A rename can fail on a full disk, where unlinking does not.
        if !is_removed || table.mark_removed(path).is_err() {
            let pinned = table.open().map(|file| drop(table.pinned.set(file)));
            names::ignore_missing(pinned)?;
        }
        self.0.lock().remove(&id);
        Ok(())
    }
}

/// A file that stays readable for the lifetime of this handle, even while its descriptor is closed.
pub(super) struct TableFile {
    /// Unique in the process.
    key: u64,
    dir: Arc<DataDir>,
    /// Locked while the file is opened or renamed.
    location: Mutex<Location>,
    /// Keeps the file open once it can no longer be reopened by its path.
    pinned: OnceLock<Arc<File>>,
}

struct Location {
    path: PathBuf,
    /// Whether the file was removed, and is kept only for its readers.
    is_removed: bool,
}

impl TableFile {
    /// Returns the file if it is already open. Never blocks on the disk.
    pub(super) fn if_open(&self) -> Option<Arc<File>> {
        let pinned = self.pinned.get().cloned();
        pinned.or_else(|| OPEN_FILES.get(&self.key))
    }

    /// Returns the file, and opens it if necessary.
    pub(super) fn open(&self) -> io::Result<Arc<File>> {
        if let Some(file) = self.if_open() {
            return Ok(file);
        }
        let location = self.location.lock();
        if let Some(file) = self.if_open() {
            return Ok(file);
        }
        let file = Arc::new(open_file(&self.dir, &location.path, OpenMode::Read)?);
        sys::skip_access_times(&file);
        OPEN_FILES.insert(self.key, Arc::clone(&file));
        Ok(file)
    }

    /// Renames the file to free the name `path`. A file at another path belongs to a read-only base store, and is not
    /// moved.
    fn mark_removed(&self, path: &Path) -> io::Result<()> {
        let mut location = self.location.lock();
        if location.path == path {
            let removed_path = names::removed_path(path, self.key);
            self.dir.run(|dir| dir.rename(path, &removed_path))?;
            (location.path, location.is_removed) = (removed_path, true);
        }
        Ok(())
    }
}

impl Drop for TableFile {
    fn drop(&mut self) {
        OPEN_FILES.remove(&self.key);
        let Location { path, is_removed } = self.location.get_mut();
        if *is_removed
            && let Err(error) = names::ignore_missing(self.dir.run(|dir| dir.remove_file(path)))
        {
            tracing::warn!(%error, path = %path.display(), "cannot remove an obsolete SSTable; retrying on the next open");
        }
    }
}
