//! The directory: which files there are, which of them have a writer, and the blob.
//!
//! Everything here may wait for the disk. A new name is synced before anything that depends on it is
//! promised; a removed one is not, for a crash may bring it back.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock, Weak};

use bytes::Bytes;
use parking_lot::Mutex;
use trilith::{Contents, Error, ErrorKind, Object, Result};

use super::append::{AppendFile, FileWriter, Start};
use super::below::Below;
use super::failure::failure;
use super::kill_point::{self, Point};
use super::read::{FileReader, Source};
use super::tables::{Tables, with_descriptor};
use super::{lock, names};
use crate::sys;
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
    /// `root`, kept open so that no sync fails for lack of a descriptor.
    open_root: OnceLock<sys::OpenDir>,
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
            open_root: OnceLock::new(),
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
        let open_root = sys::OpenDir::open(&self.root).map_err(fail)?;
        self.open_root.get_or_init(|| open_root);
        *held = Some(lock);
        Ok(Contents {
            meta,
            objects,
            host_epoch: sys::boot_id(),
        })
    }

    /// Makes the names in a folder of the store survive a power loss.
    pub(super) fn sync_folder(&self, folder: &Path) -> io::Result<()> {
        match self.open_root.get().filter(|_| folder == self.root) {
            Some(root) => root.sync(),
            None => with_descriptor(|| sys::sync_dir(folder)),
        }
    }

    /// Lets the readers of an object continue when its file at `path` is removed, or else renamed.
    fn detach_readers(&self, object: &Object, path: &Path, is_removed: bool) -> io::Result<()> {
        match object {
            Object::Table(id) => self.tables.detach(*id, path, is_removed),
            Object::Segment(_) | Object::Archive(_) => Ok(()),
        }
    }

    /// Removes the file of an object, if there is one. Its readers continue.
    fn unlink(&self, object: &Object, path: &Path) -> io::Result<()> {
        self.detach_readers(object, path, true)?;
        names::ignore_missing(fs::remove_file(path))
    }

    /// Nothing may be changed without the lock.
    fn check_held(&self) -> Result<()> {
        if self.lock.lock().is_some() {
            return Ok(());
        }
        let detail = "the storage is not locked; call Storage::load first";
        Err(Error::new(
            ErrorKind::Invalid,
            "writing to the store",
            detail,
        ))
    }

    pub(super) fn commit(&self, meta: &[u8]) -> Result<()> {
        self.check_held()?;
        let _alone = self.commits.lock();
        let doing = "writing the manifest (META)";
        let new = self.root.join(names::META_NEW);
        if let Err(error) = write_synced(&new, meta) {
            // The old blob is in place; of the new one nothing should stay.
            let _ = fs::remove_file(&new);
            return Err(failure(doing, &error));
        }
        kill_point::reach(Point::Prepare);
        fs::rename(&new, self.root.join(names::META)).map_err(|error| failure(doing, &error))?;
        kill_point::reach(Point::Commit);
        // From here on either blob may be found after a crash.
        self.sync_folder(&self.root)
            .map_err(|error| failure(doing, &error).into_kind(ErrorKind::Unknown))
    }

    pub(super) fn create(
        self: &Arc<Self>,
        object: Object,
        syncs: Arc<Queue>,
    ) -> Result<FileWriter> {
        self.check_held()?;
        let path = names::path_of(&self.root, &object)?;
        let fail = |error: io::Error| failure("creating the file", &error).on(object.clone());
        self.take_over(&object);
        if matches!(object, Object::Archive(_)) {
            create_folder(folder_of(&path)).map_err(fail)?;
        }
        // Not truncated but removed: readers of the old file, and checkpoints linked to it, keep it.
        self.unlink(&object, &path).map_err(fail)?;
        let mut options = File::options();
        options.read(true).write(true).create_new(true);
        let file = with_descriptor(|| options.open(&path)).map_err(fail)?;
        if matches!(object, Object::Segment(_)) {
            kill_point::reach(Point::Rotation);
        }
        Ok(self.writer(file, object, &path, 0, syncs))
    }

    pub(super) fn resume(
        self: &Arc<Self>,
        object: Object,
        cut_at: u64,
        syncs: Arc<Queue>,
    ) -> Result<FileWriter> {
        self.check_held()?;
        let path = names::path_of(&self.root, &object)?;
        let fail = |error: io::Error| failure("reopening the file", &error).on(object.clone());
        if let Some(below) = &self.below {
            below.lift(&object, &path)?.map_err(fail)?;
        }
        let file = with_descriptor(|| sys::open(&path, true)).map_err(fail)?;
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
        file.sync_all().map_err(fail)?;
        self.sync_folder(folder_of(&path)).map_err(fail)?;
        Ok(self.writer(file, object, &path, cut_at, syncs))
    }

    fn writer(
        self: &Arc<Self>,
        file: File,
        object: Object,
        path: &Path,
        len: u64,
        syncs: Arc<Queue>,
    ) -> FileWriter {
        let id = {
            let mut writers = self.writers.lock();
            writers.last_id += 1;
            writers.last_id
        };
        let start = Start {
            id,
            file,
            object: object.clone(),
            folder: folder_of(path).to_owned(),
            len,
        };
        let file = Arc::new(AppendFile::new(start, self.clone(), syncs));
        let entry = (id, Arc::downgrade(&file));
        self.writers.lock().by_object.insert(object, entry);
        FileWriter::new(file)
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

    /// Where an object is read from.
    pub(super) fn path_of(&self, object: &Object) -> Result<PathBuf> {
        let path = names::path_of(&self.root, object)?;
        match &self.below {
            Some(below) => below.path_of(object, path),
            None => Ok(path),
        }
    }

    pub(super) fn open(&self, object: Object, reads: Arc<Queue>) -> Result<FileReader> {
        let path = self.path_of(&object)?;
        let fail = |error: io::Error| failure("opening the file", &error).on(object.clone());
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
            Object::Table(id) => Source::Table(self.tables.get(id, path)),
            Object::Segment(_) | Object::Archive(_) => {
                let file = with_descriptor(|| sys::open(&path, false)).map_err(fail)?;
                Source::Open(Arc::new(file))
            }
        };
        let file = source.open().map_err(fail)?;
        let len = match written {
            Some(written) => written,
            None => file.metadata().map_err(fail)?.len(),
        };
        Ok(FileReader::new(source, object, len, reads))
    }

    pub(super) fn replace(&self, from: Object, to: Object) -> Result<()> {
        self.check_held()?;
        let old = names::path_of(&self.root, &from)?;
        let new = names::path_of(&self.root, &to)?;
        let fail = |error: io::Error| failure("renaming the file", &error).on(from.clone());
        self.take_over(&to);
        // The writer of `from` goes on, in the same file under its new name.
        self.writers.lock().by_object.remove(&from);
        if matches!(to, Object::Archive(_)) {
            create_folder(folder_of(&new)).map_err(fail)?;
        }
        self.detach_readers(&from, &old, false).map_err(fail)?;
        self.detach_readers(&to, &new, false).map_err(fail)?;
        fs::rename(&old, &new).map_err(fail)?;
        self.sync_folder(folder_of(&new)).map_err(fail)?;
        if folder_of(&old) != folder_of(&new) {
            self.sync_folder(folder_of(&old)).map_err(fail)?;
        }
        Ok(())
    }

    pub(super) fn remove(&self, objects: Vec<Object>) -> Result<()> {
        self.check_held()?;
        for object in objects {
            let path = names::path_of(&self.root, &object)?;
            self.take_over(&object);
            if let Some(below) = &self.below {
                below.remove(&object);
            }
            self.unlink(&object, &path)
                .map_err(|error| failure("removing the file", &error).on(object))?;
        }
        Ok(())
    }
}

/// The folder that holds the name; a path without one is in the current directory.
pub(super) fn folder_of(path: &Path) -> &Path {
    match path.parent() {
        Some(folder) if folder != Path::new("") => folder,
        _ => Path::new("."),
    }
}

/// Creates the folder and those above it that are missing, each under a synced name.
pub(super) fn create_folder(path: &Path) -> io::Result<()> {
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

/// Writes a small file whole and syncs it, but not its name.
pub(super) fn write_synced(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let file = with_descriptor(|| File::create(path))?;
    sys::write_all_at(&file, bytes, 0)?;
    file.sync_data()
}
