//! A store in a directory of files, through a [`FileHost`]: node:fs, or sync access handles of the origin private file
//! system in a worker. The files are those of the native storage.

mod append;
mod file;
mod host;
mod names;

use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};

use bytes::Bytes;
use js_sys::{Array, Uint8Array};
use trilith_store::sorted::SortedMap;
use trilith_store::{Contents, Error, ErrorKind, Object, Result, Storage as _, Writer as _};
use wasm_bindgen::prelude::*;

pub use append::{DurabilityFuture, HostWriter};
pub use file::HostReader;
pub use host::FileHost;

use super::WebStorage;
use crate::host::property;
use append::Appender;
use file::HostFile;
use host::{file_list, host_error, resolve};
use names::{name_of, object_of};

/// A [`trilith_store::Storage`] in one directory. Clones share the same state.
#[derive(Clone)]
pub struct HostFiles(Rc<Shared>);

struct Shared {
    host: FileHost,
    loaded: Cell<bool>,
    abandoned: Rc<Cell<bool>>,
    objects: RefCell<SortedMap<Object, Rc<Entry>>>,
}

#[derive(Default)]
struct Entry {
    len: Rc<Cell<u64>>,
    /// The open file, while a reader or writer uses it.
    file: RefCell<Weak<HostFile>>,
    writer: RefCell<Weak<Appender>>,
}

impl Entry {
    /// Invalidates the object's writer, if any.
    fn invalidate(&self) {
        if let Some(writer) = self.writer.take().upgrade() {
            writer.invalidate();
        }
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        if self.loaded.get() && !self.abandoned.get() && !crate::panic::is_poisoned() {
            let _ = self.host.release();
        }
    }
}

impl HostFiles {
    /// Creates a storage on `host`, and appends the host's `release` function to `releases`.
    pub fn new(host: FileHost, releases: &Array) -> Self {
        if let Some(release) = property(&host, "release").dyn_ref::<js_sys::Function>() {
            releases.push(&release.bind0(&host));
        }
        Self(Rc::new(Shared {
            host,
            loaded: Cell::new(false),
            abandoned: Rc::default(),
            objects: RefCell::default(),
        }))
    }

    pub(super) fn abandon(&self) {
        if !self.0.abandoned.replace(true) {
            let _ = self.0.host.release();
        }
    }

    fn check_loaded(&self) -> Result<()> {
        let detail = match (self.0.abandoned.get(), self.0.loaded.get()) {
            (true, _) => "the storage has been released",
            (false, false) => "the storage is not loaded",
            (false, true) => return Ok(()),
        };
        Err(Error::new(ErrorKind::Closed, "accessing the store", detail))
    }

    fn entry(&self, object: &Object) -> Option<Rc<Entry>> {
        self.0.objects.borrow().get(object).cloned()
    }

    fn register_file(&self, handle: JsValue, object: Object, entry: &Entry) -> Rc<HostFile> {
        let (host, abandoned) = (self.0.host.clone(), self.0.abandoned.clone());
        let len = entry.len.clone();
        let file = Rc::new(HostFile::new(host, handle, object, len, abandoned));
        *entry.file.borrow_mut() = Rc::downgrade(&file);
        file
    }

    /// Returns the object's file, opening it if necessary.
    async fn file(
        &self,
        object: &Object,
        operation: &'static str,
    ) -> Result<(Rc<HostFile>, Rc<Entry>)> {
        let Some(entry) = self.entry(object) else {
            let detail = "no such file";
            return Err(Error::new(ErrorKind::Missing, operation, detail).on(object.clone()));
        };
        let open = entry.file.borrow().upgrade();
        if let Some(file) = open {
            return Ok((file, entry));
        }
        let handle = resolve(self.0.host.open(&name_of(object))).await;
        let handle = handle.map_err(|thrown| host_error(operation, &thrown).on(object.clone()))?;
        // Another task may have opened it meanwhile.
        let open = entry.file.borrow().upgrade();
        if let Some(file) = open {
            let _ = self.0.host.close(&handle);
            return Ok((file, entry));
        }
        Ok((self.register_file(handle, object.clone(), &entry), entry))
    }

    fn writer(&self, file: Rc<HostFile>, entry: &Entry, len: u64) -> HostWriter {
        let writer = HostWriter::new(file, len);
        *entry.writer.borrow_mut() = Rc::downgrade(writer.shared());
        writer
    }

    pub(super) async fn load(&self) -> Result<Contents> {
        const OPERATION: &str = "opening the store";
        if self.0.loaded.get() {
            let detail = "it is already open";
            return Err(Error::new(ErrorKind::Locked, OPERATION, detail));
        }
        let contents = resolve(self.0.host.load()).await;
        let contents = contents.map_err(|thrown| host_error(OPERATION, &thrown))?;
        self.0.loaded.set(true);
        let meta = property(&contents, "meta").dyn_into::<Uint8Array>().ok();
        let boot = property(&contents, "boot").as_string();
        let mut objects = self.0.objects.borrow_mut();
        for (name, len) in file_list(&contents) {
            if let Some(object) = object_of(&name) {
                let entry = Rc::new(Entry::default());
                entry.len.set(len);
                objects.insert(object, entry);
            }
        }
        Ok(Contents {
            meta: meta.map(|meta| meta.to_vec().into()),
            objects: objects
                .iter()
                .map(|(object, entry)| (object.clone(), entry.len.get()))
                .collect(),
            host_epoch: boot.and_then(|boot| u128::from_str_radix(&boot, 16).ok()),
        })
    }

    pub(super) async fn commit(&self, meta: Bytes) -> Result<()> {
        self.check_loaded()?;
        let result = resolve(self.0.host.commit(&Uint8Array::from(&meta[..]))).await;
        result.map_err(|thrown| host_error("writing the manifest", &thrown))?;
        Ok(())
    }

    pub(super) async fn create(&self, object: Object) -> Result<HostWriter> {
        self.check_loaded()?;
        object.check_name()?;
        if let Some(previous) = self.entry(&object) {
            previous.invalidate();
        }
        let handle = resolve(self.0.host.create(&name_of(&object))).await;
        let handle =
            handle.map_err(|thrown| host_error("creating the file", &thrown).on(object.clone()))?;
        let entry = Rc::new(Entry::default());
        let objects = &self.0.objects;
        objects.borrow_mut().insert(object.clone(), entry.clone());
        let file = self.register_file(handle, object, &entry);
        Ok(self.writer(file, &entry, 0))
    }

    pub(super) async fn resume(&self, object: Object, truncate_at: u64) -> Result<HostWriter> {
        const OPERATION: &str = "reopening the file";
        self.check_loaded()?;
        let (file, entry) = self.file(&object, OPERATION).await?;
        entry.invalidate();
        let len = file.written.get();
        if len < truncate_at {
            let detail = format!("file is truncated: {len} bytes, expected {truncate_at}");
            return Err(Error::corrupt(OPERATION, detail).on(object).at(len));
        }
        let fail = |thrown: JsValue| host_error(OPERATION, &thrown).on(object.clone());
        file.truncate(truncate_at).map_err(fail)?;
        // Sync the whole file, not only the truncation: bytes that an earlier process left unsynced count as synced from
        // now on.
        file.sync().await.map_err(fail)?;
        let synced = resolve(self.0.host.sync_name(&file.name())).await;
        synced.map_err(fail)?;
        Ok(self.writer(file, &entry, truncate_at))
    }

    pub(super) async fn open(&self, object: &Object) -> Result<HostReader> {
        let (file, _) = self.file(object, "opening the file").await?;
        Ok(HostReader::new(file))
    }

    pub(super) async fn replace(&self, from: Object, to: Object) -> Result<()> {
        self.check_loaded()?;
        to.check_name()?;
        if let Some(previous) = self.entry(&to) {
            previous.invalidate();
        }
        let result = resolve(self.0.host.rename(&name_of(&from), &name_of(&to))).await;
        result.map_err(|thrown| host_error("renaming the file", &thrown).on(from.clone()))?;
        let mut objects = self.0.objects.borrow_mut();
        if let Some(entry) = objects.remove(&from) {
            if let Some(file) = entry.file.borrow().upgrade() {
                file.rename(to.clone());
            }
            objects.insert(to, entry);
        }
        Ok(())
    }

    pub(super) async fn remove(&self, objects: Vec<Object>) -> Result<()> {
        self.check_loaded()?;
        for object in objects {
            let Some(entry) = self.0.objects.borrow_mut().remove(&object) else {
                continue;
            };
            entry.invalidate();
            match resolve(self.0.host.remove(&name_of(&object))).await {
                Err(thrown) if host_error("", &thrown).kind() != ErrorKind::Missing => {
                    return Err(host_error("removing the file", &thrown).on(object));
                }
                _ => {}
            }
        }
        Ok(())
    }

    pub(super) fn allocation_bytes(&self) -> u64 {
        let bytes = property(&self.0.host, "allocationBytes").as_f64();
        bytes.unwrap_or_default() as u64
    }

    pub(super) async fn free_space(&self) -> Result<Option<u64>> {
        let free = resolve(self.0.host.room()).await;
        let free = free.map_err(|thrown| host_error("checking free space", &thrown))?;
        Ok(free.as_f64().map(|bytes| bytes as u64))
    }

    /// Copies the objects to another directory, and writes its manifest last.
    pub(super) async fn checkpoint(
        &self,
        to: String,
        objects: Vec<(Object, u64)>,
        meta: Bytes,
    ) -> Result<()> {
        const OPERATION: &str = "creating a checkpoint";
        const COPY_BUFFER_BYTES: u64 = 1 << 20;
        let host = self.0.host.beside(&to);
        let host = host.map_err(|thrown| host_error(OPERATION, &thrown))?;
        let copy = Self::new(host, &Array::new());
        let existing = copy.load().await?;
        if existing.meta.is_some() {
            let detail = format!("{to:?} already contains a store");
            return Err(Error::new(ErrorKind::Invalid, OPERATION, detail));
        }
        let leftovers = existing.objects.into_iter().map(|(object, _)| object);
        copy.remove(leftovers.collect()).await?;
        for (object, len) in objects {
            let reader = self.open(&object).await?;
            let mut writer = WebStorage::Files(copy.clone()).create(object).await?;
            let mut at = 0;
            while at < len {
                let count = (len - at).min(COPY_BUFFER_BYTES);
                writer.append(&reader.read(at, count as u32)?)?;
                at += count;
            }
            writer
                .settle(len, trilith_store::Durability::Synced)
                .await?;
        }
        copy.commit(meta).await
    }
}
