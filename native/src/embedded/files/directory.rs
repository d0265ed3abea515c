//! A store's directory: its files, their writers, and the manifest.
//!
//! Everything here may block on the disk. A new directory entry is synced before anything that depends on it is
//! acknowledged. A removal is not synced, so a removed file may reappear after a crash.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;
use trilith::{Contents, Error, ErrorKind, Object, Result};

use super::append::{AppendFile, AppendFileInit, FileWriter};
use super::base_store::BaseStore;
use super::data_dir::DataDir;
use super::durable::{create_dir_durably, parent_dir};
use super::failure::failure;
use super::kill_point::{self, KillPoint};
use super::operations::Operations;
use super::read::{FileReader, Source};
use super::tables::{TableFiles, open_file, with_descriptor_retry};
use super::{is_archive, lock, names};
use crate::embedded::io_pool::Queue;
use crate::embedded::sys::{self, OpenDir, OpenMode};

pub(super) struct Directory {
    root: PathBuf,
    /// A read-only store that supplies the objects that `root` lacks.
    base: Option<BaseStore>,
    lock: Mutex<Option<lock::Lock>>,
    /// Serialises replacements of the manifest, which share one temporary file.
    commit_lock: Mutex<()>,
    writers: Mutex<Writers>,
    tables: TableFiles,
    pub(super) operations: Arc<Operations>,
}

/// The current writer of each object. An object has at most one.
#[derive(Default)]
pub(super) struct Writers {
    by_object: HashMap<Object, (u64, Weak<AppendFile>)>,
    last_id: u64,
}

impl Directory {
    pub(super) fn new(root: PathBuf, base: Option<BaseStore>) -> Self {
        Self {
            root,
            base,
            lock: Mutex::default(),
            commit_lock: Mutex::default(),
            writers: Mutex::default(),
            tables: TableFiles::default(),
            operations: Arc::default(),
        }
    }

    pub(super) fn root(&self) -> &Path {
        &self.root
    }

    pub(super) fn load(&self) -> Result<Contents> {
        let mut current_lock = self.lock.lock();
        if current_lock.is_some() {
            return Err(lock::locked_error(&self.root, Some(std::process::id())));
        }
        let fail = |error: io::Error| failure("opening the store", &error);
        // Check before locking, because the lock file would make the next restore reject the directory.
        if names::is_incomplete(&self.root) {
            let detail = "a restore, import or checkpoint into this directory is still running, or was interrupted \
                          and must be run again";
            return Err(Error::new(ErrorKind::Invalid, "opening the store", detail));
        }
        create_dir_durably(&self.root).map_err(fail)?;
        let lock = lock::acquire(&self.root)?;
        names::remove_unfinished(&self.root).map_err(fail)?;
        let meta = match &self.base {
            Some(base) => base.meta(),
            None => fs::read(self.root.join(names::META)),
        };
        let meta = match meta {
            Ok(meta) => Some(Bytes::from(meta)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(fail(error)),
        };
        let mut objects = names::list(&self.root).map_err(fail)?;
        if let Some(base) = &self.base {
            base.merge_into(&mut objects).map_err(fail)?;
        }
        // The operations above used paths, so verify that the directory is still the locked one.
        lock.dir().check().map_err(fail)?;
        *current_lock = Some(lock);
        Ok(Contents {
            meta,
            objects,
            host_epoch: sys::boot_id(),
        })
    }

    /// Keeps an object readable for its open readers when its file at `path` is removed (`is_removed`) or renamed.
    fn detach_readers(&self, object: &Object, path: &Path, is_removed: bool) -> io::Result<()> {
        match object {
            Object::Table(id) => self.tables.detach(*id, path, is_removed),
            Object::Segment(_) | Object::Archive(_) => Ok(()),
        }
    }

    /// Removes an object's file, if it exists. Open readers are not affected.
    fn unlink(&self, dir: &DataDir, object: &Object, name: &Path) -> io::Result<()> {
        self.detach_readers(object, name, true)?;
        names::ignore_missing(dir.run(|dir| dir.remove_file(name)))
    }

    /// Returns the open directory. Fails unless the store is locked, as every modification requires.
    pub(super) fn locked_dir(&self) -> Result<Arc<DataDir>> {
        let dir = self.lock.lock().as_ref().map(|lock| Arc::clone(lock.dir()));
        dir.ok_or_else(|| {
            let detail = "the storage is not locked; call Storage::load first";
            Error::new(ErrorKind::Invalid, "writing to the store", detail)
        })
    }

    /// Returns the directory for reading, which needs no lock.
    pub(super) fn readable_dir(&self) -> io::Result<Arc<DataDir>> {
        (self.locked_dir()).or_else(|_| DataDir::open(&self.root).map(Arc::new))
    }

    pub(super) fn commit(&self, meta: &[u8]) -> Result<()> {
        let dir = self.locked_dir()?;
        let _guard = self.commit_lock.lock();
        let context = "writing the manifest (META)";
        let operation = self.operations.begin(context, None);
        let temp_name = Path::new(names::META_NEW);
        let file = open_file(&dir, temp_name, OpenMode::Create);
        if let Err(error) = file.and_then(|file| write_and_sync(&file, meta)) {
            // The old manifest is intact. Remove the partial new one.
            let _ = dir.run(|dir| dir.remove_file(temp_name));
            return Err(failure(context, &error));
        }
        kill_point::hit(KillPoint::Prepare);
        drop(operation);
        let _operation = self.operations.begin(context, None);
        dir.run(|dir| dir.rename(temp_name, names::META.as_ref()))
            .map_err(|error| failure(context, &error))?;
        kill_point::hit(KillPoint::Commit);
        // If this sync fails, either manifest may be present after a crash.
        sync_dir(&dir, parent_dir(temp_name))
            .map_err(|error| failure(context, &error).into_kind(ErrorKind::Unknown))
    }

    pub(super) fn create(
        self: &Arc<Self>,
        object: Object,
        sync_queue: Arc<Queue>,
    ) -> Result<FileWriter> {
        let (dir, name) = (self.locked_dir()?, names::name_of(&object)?);
        let fail = |error: io::Error| failure("creating the file", &error).on(object.clone());
        let _operation = self.operations.begin("creating the file", Some(&object));
        self.invalidate_writer(&object);
        if is_archive(&object) {
            dir.run(|dir| create_dir_in(dir, parent_dir(&name)))
                .map_err(fail)?;
        }
        // Unlink instead of truncating, so that readers and hard-linked checkpoints keep the old contents.
        self.unlink(&dir, &object, &name).map_err(fail)?;
        let file = open_file(&dir, &name, OpenMode::CreateNew).map_err(fail)?;
        if matches!(object, Object::Segment(_)) {
            kill_point::hit(KillPoint::Rotation);
        }
        self.register_writer(file, object, 0, sync_queue)
    }

    pub(super) fn resume(
        self: &Arc<Self>,
        object: Object,
        cut_at: u64,
        sync_queue: Arc<Queue>,
    ) -> Result<FileWriter> {
        let (dir, name) = (self.locked_dir()?, names::name_of(&object)?);
        let fail = |error: io::Error| failure("reopening the file", &error).on(object.clone());
        if let Some(base) = &self.base {
            base.copy_up(&object, &self.root)?.map_err(fail)?;
        }
        let file = open_file(&dir, &name, OpenMode::ReadWrite).map_err(fail)?;
        self.invalidate_writer(&object);
        let len = file.metadata().map_err(fail)?.len();
        if len < cut_at {
            let detail = format!("file is truncated: expected {cut_at} bytes, found {len}");
            let error = Error::corrupt("reopening the file", detail);
            return Err(error.on(object).at(len));
        }
        file.set_len(cut_at).map_err(fail)?;
        // Sync the whole file, not only the truncation: data that an earlier process left unsynced now counts as synced.
        let begin_operation = || self.operations.begin("reopening the file", Some(&object));
        let first = begin_operation();
        file.sync_all().map_err(fail)?;
        drop(first);
        let _second = begin_operation();
        sync_dir(&dir, parent_dir(&name)).map_err(fail)?;
        self.register_writer(file, object, cut_at, sync_queue)
    }

    fn register_writer(
        self: &Arc<Self>,
        file: File,
        object: Object,
        len: u64,
        sync_queue: Arc<Queue>,
    ) -> Result<FileWriter> {
        let id = {
            let mut writers = self.writers.lock();
            writers.last_id += 1;
            writers.last_id
        };
        let init = AppendFileInit {
            id,
            file,
            object: object.clone(),
            dir: self.locked_dir()?,
            parent: parent_dir(&names::name_of(&object)?).to_owned(),
            len,
        };
        let file = Arc::new(AppendFile::new(init, self.clone(), sync_queue));
        let entry = (id, Arc::downgrade(&file));
        self.writers.lock().by_object.insert(object, entry);
        Ok(FileWriter::new(file))
    }

    /// Ensures that no earlier writer writes to, or trims, the object's file any more.
    fn invalidate_writer(&self, object: &Object) {
        let previous = self.writers.lock().by_object.remove(object);
        // Upgrade the weak reference outside the `writers` lock, because dropping the last strong one takes that lock.
        if let Some(file) = previous.and_then(|(_, file)| file.upgrade()) {
            file.invalidate();
        }
    }

    /// Unregisters writer `id` and runs `trim`, if it is still the object's current writer. No other writer can take over
    /// while `trim` runs.
    pub(super) fn unregister_writer(&self, object: &Object, id: u64, trim: impl FnOnce()) {
        let mut writers = self.writers.lock();
        let current = writers.by_object.get(object);
        if current.is_some_and(|(current, _)| *current == id) {
            trim();
            writers.by_object.remove(object);
        }
    }

    /// Returns the path to read an object from: a name in this directory, or an absolute path in the base store.
    pub(super) fn source_path(&self, object: &Object) -> Result<PathBuf> {
        let base = self.base.as_ref();
        match base.map_or(Ok(None), |base| base.path_of(object, &self.root))? {
            Some(path) => Ok(path),
            None => names::name_of(object),
        }
    }

    pub(super) fn open(&self, object: Object, read_queue: Arc<Queue>) -> Result<FileReader> {
        let _operation = self.operations.begin("opening the file", Some(&object));
        let path = self.source_path(&object)?;
        let fail = |error: io::Error| failure("opening the file", &error).on(object.clone());
        let dir = self.readable_dir().map_err(fail)?;
        // Space that a writer has preallocated is not part of the object.
        let writer = self.writers.lock().by_object.get(&object).cloned();
        let written = writer.and_then(|(_, file)| Some(file.upgrade()?.written()));
        let source = match object {
            Object::Table(id) => Source::Table(self.tables.get(id, dir, path)),
            Object::Segment(_) | Object::Archive(_) => {
                let file = open_file(&dir, &path, OpenMode::Read).map_err(fail)?;
                Source::Open(Arc::new(file))
            }
        };
        let file = source.open().map_err(fail)?;
        let len = match written {
            Some(written) => written,
            None => file.metadata().map_err(fail)?.len(),
        };
        let operations = Arc::clone(&self.operations);
        Ok(FileReader::new(source, object, len, read_queue, operations))
    }

    pub(super) fn replace(&self, from: Object, to: Object) -> Result<()> {
        let dir = self.locked_dir()?;
        let (old, new) = (names::name_of(&from)?, names::name_of(&to)?);
        let fail = |error: io::Error| failure("renaming the file", &error).on(from.clone());
        let _operation = self.operations.begin("renaming the file", Some(&to));
        self.invalidate_writer(&to);
        // The writer of `from` continues with the same file under its new name.
        self.writers.lock().by_object.remove(&from);
        if is_archive(&to) {
            dir.run(|dir| create_dir_in(dir, parent_dir(&new)))
                .map_err(fail)?;
        }
        self.detach_readers(&from, &old, false).map_err(fail)?;
        self.detach_readers(&to, &new, false).map_err(fail)?;
        dir.run(|dir| dir.rename(&old, &new)).map_err(fail)?;
        sync_dir(&dir, parent_dir(&new)).map_err(fail)?;
        if parent_dir(&old) != parent_dir(&new) {
            sync_dir(&dir, parent_dir(&old)).map_err(fail)?;
        }
        Ok(())
    }

    pub(super) fn remove(&self, objects: Vec<Object>) -> Result<()> {
        let dir = self.locked_dir()?;
        for object in objects {
            let _operation = self.operations.begin("removing the file", Some(&object));
            let name = names::name_of(&object)?;
            self.invalidate_writer(&object);
            if let Some(base) = &self.base {
                base.remove(&object);
            }
            self.unlink(&dir, &object, &name)
                .map_err(|error| failure("removing the file", &error).on(object))?;
        }
        Ok(())
    }
}

/// Like [`create_dir_durably`], but relative to an open directory.
fn create_dir_in(dir: &OpenDir, path: &Path) -> io::Result<()> {
    if path == Path::new(".") || dir.exists(path) {
        return Ok(());
    }
    let parent = parent_dir(path);
    create_dir_in(dir, parent)?;
    match dir.create_dir(path) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
        _ => dir.sync(parent),
    }
}

/// Syncs a directory of the store, so that its entries survive a power loss.
pub(super) fn sync_dir(dir: &DataDir, path: &Path) -> io::Result<()> {
    dir.run(|dir| with_descriptor_retry(|| dir.sync(path)))
}

/// Writes a small file and syncs its contents, but not its directory entry.
pub(super) fn write_synced(path: &Path, bytes: &[u8]) -> io::Result<()> {
    write_and_sync(&with_descriptor_retry(|| File::create(path))?, bytes)
}

fn write_and_sync(file: &File, bytes: &[u8]) -> io::Result<()> {
    sys::write_all_at(file, bytes, 0)?;
    file.sync_data()
}
