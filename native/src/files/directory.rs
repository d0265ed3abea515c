//! The directory: which files there are, which of them have a writer, and the blob.
//!
//! Everything here may wait for the disk. A new name is synced before anything that depends on it is
//! promised; a removed one is not, for a crash may bring it back.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;
use trilith::{Contents, Error, ErrorKind, Object, Result};

use super::append::{AppendFile, FileWriter, Start};
use super::below::Below;
use super::data_dir::DataDir;
use super::durable::{create_folder, folder_of};
use super::failure::failure;
use super::kill_point::{self, Point};
use super::operations::Operations;
use super::read::{FileReader, Source};
use super::tables::{Tables, open_file, with_descriptor};
use super::{lock, names};
use crate::sys::{self, OpenDir, OpenMode};
use crate::workers::Queue;

pub(super) struct Directory {
    root: PathBuf,
    /// A store that is only read, for what `root` does not have.
    below: Option<Below>,
    lock: Mutex<Option<lock::Lock>>,
    /// Taken for each replacement of the blob: two at once would share one temporary file.
    commits: Mutex<()>,
    writers: Mutex<Writers>,
    tables: Tables,
    pub(super) operations: Arc<Operations>,
}

/// The present writer of each object: an object has one.
#[derive(Default)]
pub(super) struct Writers {
    by_object: HashMap<Object, (u64, Weak<AppendFile>)>,
    last_id: u64,
}

impl Directory {
    pub(super) fn new(root: PathBuf, below: Option<Below>) -> Self {
        Self {
            root,
            below,
            lock: Mutex::default(),
            commits: Mutex::default(),
            writers: Mutex::default(),
            tables: Tables::default(),
            operations: Arc::default(),
        }
    }

    pub(super) fn root(&self) -> &Path {
        &self.root
    }

    pub(super) fn load(&self) -> Result<Contents> {
        let mut held = self.lock.lock();
        if held.is_some() {
            return Err(lock::locked(&self.root, Some(std::process::id())));
        }
        let fail = |error: io::Error| failure("opening the store", &error);
        // Before the lock, whose file would make the next restore reject the directory.
        if names::is_incomplete(&self.root) {
            let detail = "a restore, import or checkpoint into this directory is still running, or was interrupted \
                          and must be run again";
            return Err(Error::new(ErrorKind::Invalid, "opening the store", detail));
        }
        create_folder(&self.root).map_err(fail)?;
        let lock = lock::take(&self.root)?;
        names::remove_unfinished(&self.root).map_err(fail)?;
        let meta = match &self.below {
            Some(below) => below.meta(),
            None => fs::read(self.root.join(names::META)),
        };
        let meta = match meta {
            Ok(meta) => Some(Bytes::from(meta)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(fail(error)),
        };
        let mut objects = names::list(&self.root).map_err(fail)?;
        if let Some(below) = &self.below {
            below.add_to(&mut objects).map_err(fail)?;
        }
        // All of this went by path.
        lock.dir().check().map_err(fail)?;
        *held = Some(lock);
        Ok(Contents {
            meta,
            objects,
            host_epoch: sys::boot_id(),
        })
    }

    /// Lets the readers of an object continue when its file at `path` is removed, or else renamed.
    fn detach_readers(&self, object: &Object, path: &Path, is_removed: bool) -> io::Result<()> {
        match object {
            Object::Table(id) => self.tables.detach(*id, path, is_removed),
            Object::Segment(_) | Object::Archive(_) => Ok(()),
        }
    }

    /// Removes the file of an object, if there is one. Its readers continue.
    fn unlink(&self, dir: &DataDir, object: &Object, name: &Path) -> io::Result<()> {
        self.detach_readers(object, name, true)?;
        names::ignore_missing(dir.run(|dir| dir.remove_file(name)))
    }

    /// The open directory. Nothing may be changed without the lock.
    pub(super) fn locked(&self) -> Result<Arc<DataDir>> {
        let dir = self.lock.lock().as_ref().map(|lock| Arc::clone(lock.dir()));
        dir.ok_or_else(|| {
            let detail = "the storage is not locked; call Storage::load first";
            Error::new(ErrorKind::Invalid, "writing to the store", detail)
        })
    }

    /// The open directory, for reading, which needs no lock.
    pub(super) fn readable(&self) -> io::Result<Arc<DataDir>> {
        (self.locked()).or_else(|_| DataDir::open(&self.root).map(Arc::new))
    }

    pub(super) fn commit(&self, meta: &[u8]) -> Result<()> {
        let dir = self.locked()?;
        let _alone = self.commits.lock();
        let doing = "writing the manifest (META)";
        let timed = self.operations.begin(doing, None);
        let new = Path::new(names::META_NEW);
        let file = open_file(&dir, new, OpenMode::Create);
        if let Err(error) = file.and_then(|file| fill_and_sync(&file, meta)) {
            // The old blob is in place; of the new one nothing should stay.
            let _ = dir.run(|dir| dir.remove_file(new));
            return Err(failure(doing, &error));
        }
        kill_point::reach(Point::Prepare);
        drop(timed);
        let _timed = self.operations.begin(doing, None);
        dir.run(|dir| dir.rename(new, names::META.as_ref()))
            .map_err(|error| failure(doing, &error))?;
        kill_point::reach(Point::Commit);
        // From here on either blob may be found after a crash.
        sync_folder(&dir, folder_of(new))
            .map_err(|error| failure(doing, &error).into_kind(ErrorKind::Unknown))
    }

    pub(super) fn create(
        self: &Arc<Self>,
        object: Object,
        syncs: Arc<Queue>,
    ) -> Result<FileWriter> {
        let (dir, name) = (self.locked()?, names::name_of(&object)?);
        let fail = |error: io::Error| failure("creating the file", &error).on(object.clone());
        let _timed = self.operations.begin("creating the file", Some(&object));
        self.take_over(&object);
        if matches!(object, Object::Archive(_)) {
            dir.run(|dir| create_folder_in(dir, folder_of(&name)))
                .map_err(fail)?;
        }
        // Not truncated but removed: readers of the old file, and checkpoints linked to it, keep it.
        self.unlink(&dir, &object, &name).map_err(fail)?;
        let file = open_file(&dir, &name, OpenMode::CreateNew).map_err(fail)?;
        if matches!(object, Object::Segment(_)) {
            kill_point::reach(Point::Rotation);
        }
        self.writer(file, object, 0, syncs)
    }

    pub(super) fn resume(
        self: &Arc<Self>,
        object: Object,
        cut_at: u64,
        syncs: Arc<Queue>,
    ) -> Result<FileWriter> {
        let (dir, name) = (self.locked()?, names::name_of(&object)?);
        let fail = |error: io::Error| failure("reopening the file", &error).on(object.clone());
        if let Some(below) = &self.below {
            below.lift(&object, &self.root)?.map_err(fail)?;
        }
        let file = open_file(&dir, &name, OpenMode::ReadWrite).map_err(fail)?;
        self.take_over(&object);
        let len = file.metadata().map_err(fail)?.len();
        if len < cut_at {
            let detail = format!("file is truncated: expected {cut_at} bytes, found {len}");
            return Err(Error::corrupt("reopening the file", detail)
                .on(object)
                .at(len));
        }
        file.set_len(cut_at).map_err(fail)?;
        // The whole file, not the cut alone: what an earlier process merely wrote counts as synced now.
        let timed = || self.operations.begin("reopening the file", Some(&object));
        let first = timed();
        file.sync_all().map_err(fail)?;
        drop(first);
        let _second = timed();
        sync_folder(&dir, folder_of(&name)).map_err(fail)?;
        self.writer(file, object, cut_at, syncs)
    }

    fn writer(
        self: &Arc<Self>,
        file: File,
        object: Object,
        len: u64,
        syncs: Arc<Queue>,
    ) -> Result<FileWriter> {
        let id = {
            let mut writers = self.writers.lock();
            writers.last_id += 1;
            writers.last_id
        };
        let start = Start {
            id,
            file,
            object: object.clone(),
            dir: self.locked()?,
            folder: folder_of(&names::name_of(&object)?).to_owned(),
            len,
        };
        let file = Arc::new(AppendFile::new(start, self.clone(), syncs));
        let entry = (id, Arc::downgrade(&file));
        self.writers.lock().by_object.insert(object, entry);
        Ok(FileWriter::new(file))
    }

    /// Ensures that no earlier writer writes to, or trims, the object's file any more.
    fn take_over(&self, object: &Object) {
        let before = self.writers.lock().by_object.remove(object);
        // Upgraded outside the lock: dropping the last reference takes it.
        if let Some(file) = before.and_then(|(_, file)| file.upgrade()) {
            file.retire();
        }
    }

    /// Runs `trim` if the file with this id still is its object's file. It cannot be taken over meanwhile.
    pub(super) fn writer_gone(&self, object: &Object, id: u64, trim: impl FnOnce()) {
        let mut writers = self.writers.lock();
        if writers
            .by_object
            .get(object)
            .is_some_and(|(now, _)| *now == id)
        {
            trim();
            writers.by_object.remove(object);
        }
    }

    /// Where an object is read from: a name in this directory, or an absolute path in the store below.
    pub(super) fn source_of(&self, object: &Object) -> Result<PathBuf> {
        let below = self.below.as_ref();
        match below.map_or(Ok(None), |below| below.path_of(object, &self.root))? {
            Some(path) => Ok(path),
            None => names::name_of(object),
        }
    }

    pub(super) fn open(&self, object: Object, reads: Arc<Queue>) -> Result<FileReader> {
        let _timed = self.operations.begin("opening the file", Some(&object));
        let path = self.source_of(&object)?;
        let fail = |error: io::Error| failure("opening the file", &error).on(object.clone());
        let dir = self.readable().map_err(fail)?;
        // What a writer has set aside ahead of itself is not yet part of the object.
        let live = self
            .writers
            .lock()
            .by_object
            .get(&object)
            .map(|(_, file)| file.clone());
        let written = live
            .and_then(|file| file.upgrade())
            .map(|file| file.written());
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
        Ok(FileReader::new(
            source,
            object,
            len,
            reads,
            Arc::clone(&self.operations),
        ))
    }

    pub(super) fn replace(&self, from: Object, to: Object) -> Result<()> {
        let dir = self.locked()?;
        let (old, new) = (names::name_of(&from)?, names::name_of(&to)?);
        let fail = |error: io::Error| failure("renaming the file", &error).on(from.clone());
        let _timed = self.operations.begin("renaming the file", Some(&to));
        self.take_over(&to);
        // The writer of `from` goes on, in the same file under its new name.
        self.writers.lock().by_object.remove(&from);
        if matches!(to, Object::Archive(_)) {
            dir.run(|dir| create_folder_in(dir, folder_of(&new)))
                .map_err(fail)?;
        }
        self.detach_readers(&from, &old, false).map_err(fail)?;
        self.detach_readers(&to, &new, false).map_err(fail)?;
        dir.run(|dir| dir.rename(&old, &new)).map_err(fail)?;
        sync_folder(&dir, folder_of(&new)).map_err(fail)?;
        if folder_of(&old) != folder_of(&new) {
            sync_folder(&dir, folder_of(&old)).map_err(fail)?;
        }
        Ok(())
    }

    pub(super) fn remove(&self, objects: Vec<Object>) -> Result<()> {
        let dir = self.locked()?;
        for object in objects {
            let _timed = self.operations.begin("removing the file", Some(&object));
            let name = names::name_of(&object)?;
            self.take_over(&object);
            if let Some(below) = &self.below {
                below.remove(&object);
            }
            self.unlink(&dir, &object, &name)
                .map_err(|error| failure("removing the file", &error).on(object))?;
        }
        Ok(())
    }
}

/// As [`create_folder`], within an open directory.
fn create_folder_in(dir: &OpenDir, folder: &Path) -> io::Result<()> {
    if folder == Path::new(".") || dir.exists(folder) {
        return Ok(());
    }
    let above = folder_of(folder);
    create_folder_in(dir, above)?;
    match dir.create_dir(folder) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
        _ => dir.sync(above),
    }
}

/// Makes the names in a folder of the store survive a power loss.
pub(super) fn sync_folder(dir: &DataDir, folder: &Path) -> io::Result<()> {
    dir.run(|dir| with_descriptor(|| dir.sync(folder)))
}

/// Writes a small file whole and syncs it, but not its name.
pub(super) fn write_synced(path: &Path, bytes: &[u8]) -> io::Result<()> {
    fill_and_sync(&with_descriptor(|| File::create(path))?, bytes)
}

fn fill_and_sync(file: &File, bytes: &[u8]) -> io::Result<()> {
    sys::write_all_at(file, bytes, 0)?;
    file.sync_data()
}
