//! The simulated disk, which tracks each object's visible contents and the contents that survive a power failure.
//!
//! A live map and a durable map resolve names to files. Objects are append-only, so a file needs only one image, whose
//! durable part is a prefix. While a truncation is not yet durable, the tail that could reappear is stored separately.

use bytes::Bytes;

use crate::sorted::{SortedMap, SortedSet};
use crate::storage::memory::missing_error;
use crate::storage::{Durability, Object};
use crate::{Error, ErrorKind, Result};

pub(super) type FileId = u64;

#[derive(Clone, Default)]
pub(super) struct File {
    /// The written bytes, which are visible to readers.
    pub(super) written: Vec<u8>,
    /// Bytes appended after `written`, which readers cannot see yet.
    pub(super) buffer: Vec<u8>,
    /// The length of the synced prefix of `written`.
    pub(super) synced_len: usize,
    /// Synced bytes that a truncation removed, kept until the truncation is durable.
    pub(super) truncated_tail: Option<Vec<u8>>,
    /// The end offset of each unsynced append.
    pub(super) append_ends: Vec<usize>,
    /// The offsets up to which a write, and a sync, have been requested.
    pub(super) write_target: usize,
    pub(super) sync_target: usize,
    /// The ID of the only writer that may append.
    pub(super) writer: u64,
    /// The error of a failed write, after which the current writer is unusable.
    pub(super) write_error: Option<Error>,
    pub(super) sync_error: Option<Error>,
    /// Whether the file's name is durable.
    pub(super) name_is_durable: bool,
    /// The number of writers, readers and pending writes or syncs that have the file open.
    pub(super) handles: u32,
    /// The space that the file occupies until it is closed, if that exceeds its length.
    pub(super) allocated: u64,
}

#[derive(Clone)]
pub(super) struct Disk {
    pub(super) files: SortedMap<FileId, File>,
    pub(super) live_names: SortedMap<Object, FileId>,
    pub(super) durable_names: SortedMap<Object, FileId>,
    /// Names removed since the last commit.
    pub(super) removed: SortedSet<(Object, FileId)>,
    pub(super) meta: Option<Bytes>,
    pub(super) boot_id: u128,
    pub(super) capacity_bytes: Option<u64>,
    pub(super) is_full: bool,
    /// The result of `Storage::keeps_reserve`.
    pub(super) keeps_reserve: bool,
    /// The result of `Storage::allocation_bytes`.
    pub(super) allocation_bytes: u64,
    pub(super) syncs: u64,
    pub(super) last_id: u64,
}

impl Default for Disk {
    fn default() -> Self {
        Self {
            files: SortedMap::new(),
            live_names: SortedMap::new(),
            durable_names: SortedMap::new(),
            removed: SortedSet::new(),
            meta: None,
            boot_id: 1,
            capacity_bytes: None,
            is_full: false,
            keeps_reserve: false,
            allocation_bytes: 0,
            syncs: 0,
            last_id: 0,
        }
    }
}

impl File {
    /// Creates a file whose contents and name are durable.
    pub(super) fn fully_synced(written: Vec<u8>) -> Self {
        Self {
            synced_len: written.len(),
            written,
            name_is_durable: true,
            ..Self::default()
        }
    }

    pub(super) fn appended_len(&self) -> usize {
        self.written.len() + self.buffer.len()
    }

    /// Returns the bytes that are guaranteed to survive a power failure.
    pub(super) fn durable_bytes(&self) -> Vec<u8> {
        let tail = self.truncated_tail.as_deref().unwrap_or_default();
        [&self.written[..self.synced_len], tail].concat()
    }

    /// Returns an error if `writer` has been superseded.
    pub(super) fn superseded_error(&self, writer: u64) -> Option<Error> {
        let detail = "superseded by another writer";
        (self.writer != writer).then(|| Error::new(ErrorKind::Invalid, "appending", detail))
    }

    pub(super) fn append(&mut self, bytes: &[u8]) -> u64 {
        self.buffer.extend_from_slice(bytes);
        self.append_ends.push(self.appended_len());
        self.appended_len() as u64
    }

    /// Truncates the file to `cut_at` bytes and assigns it to a new writer.
    fn truncate(&mut self, cut_at: usize, writer: u64) {
        self.buffer.clear();
        if cut_at < self.synced_len {
            let mut tail = self.written[cut_at..self.synced_len].to_vec();
            tail.extend(self.truncated_tail.take().unwrap_or_default());
            self.truncated_tail = Some(tail);
            self.synced_len = cut_at;
        }
        self.written.truncate(cut_at);
        self.append_ends.retain(|&end| end <= cut_at);
        self.writer = writer;
        self.write_error = None;
        self.write_target = 0;
        self.sync_target = 0;
    }

    pub(super) fn request_durability(&mut self, upto: usize, to: Durability) {
        self.write_target = self.write_target.max(upto);
        if to == Durability::Synced {
            self.sync_target = self.sync_target.max(upto);
        }
    }

    pub(super) fn tamper(&mut self, change: impl FnOnce(&mut Vec<u8>)) {
        let all_synced = self.synced_len == self.written.len();
        change(&mut self.written);
        let len = self.written.len();
        self.synced_len = if all_synced {
            len
        } else {
            self.synced_len.min(len)
        };
        self.append_ends.retain(|&end| end <= len);
    }

    fn used_bytes(&self) -> u64 {
        self.allocated.max(self.written.len() as u64)
    }

    /// Returns the number of bytes that were requested to be written but are still buffered.
    fn unwritten(&self) -> usize {
        self.write_target.saturating_sub(self.written.len())
    }

    fn write(&mut self, bytes: usize) {
        if bytes > 0 {
            self.written.extend(self.buffer.drain(..bytes));
            // The truncation becomes durable before any later append does.
            self.truncated_tail = None;
        }
    }
}

impl Disk {
    pub(super) fn file_named(&self, object: &Object) -> Option<&File> {
        self.files.get(self.live_names.get(object)?)
    }

    pub(super) fn file_named_mut(&mut self, object: &Object) -> Option<&mut File> {
        self.files.get_mut(self.live_names.get(object)?)
    }

    pub(super) fn objects(&self) -> Vec<(Object, u64)> {
        let len = |id| self.files[id].written.len() as u64;
        let live = self.live_names.iter();
        live.map(|(object, id)| (object.clone(), len(id))).collect()
    }

    pub(super) fn durable_objects(&self) -> Vec<(Object, u64)> {
        let len = |id| self.files[id].durable_bytes().len() as u64;
        let names = self.durable_names.iter();
        names.map(|(name, id)| (name.clone(), len(id))).collect()
    }

    pub(super) fn durable_bytes_of(&self, object: &Object) -> Option<Vec<u8>> {
        Some(
            self.files
                .get(self.durable_names.get(object)?)?
                .durable_bytes(),
        )
    }

    fn used_bytes(&self) -> u64 {
        let ids = self.live_names.values();
        let files: u64 = ids.map(|id| self.files[id].used_bytes()).sum();
        files + self.meta.as_ref().map_or(0, |meta| meta.len() as u64)
    }

    /// Returns the free space in bytes, or `None` if the capacity is unlimited.
    pub(super) fn free_space(&self) -> Option<u64> {
        if self.is_full {
            return Some(0);
        }
        let capacity_bytes = self.capacity_bytes?;
        Some(capacity_bytes.saturating_sub(self.used_bytes()))
    }

    fn check_free_space(&self, bytes: u64, operation: &'static str) -> Result<()> {
        match self.free_space() {
            Some(free) if free < bytes => Err(full_error(operation, free)),
            _ => Ok(()),
        }
    }

    pub(super) fn commit(&mut self, meta: Bytes) -> Result<()> {
        let before = self.meta.as_ref().map_or(0, Bytes::len);
        let growth = meta.len().saturating_sub(before) as u64;
        // A full disk has no space for the new copy of the blob, even if it is no larger than the old one.
        self.check_free_space(growth.max(u64::from(self.is_full)), "writing the manifest")?;
        self.meta = Some(meta);
        for (object, id) in std::mem::take(&mut self.removed) {
            if self.durable_names.get(&object) == Some(&id) {
                self.durable_names.remove(&object);
            }
        }
        self.collect_garbage();
        Ok(())
    }

    pub(super) fn create(&mut self, object: Object) -> Result<(FileId, u64)> {
        object.check_name()?;
        self.check_free_space(u64::from(self.is_full), "creating an object")?;
        let id = self.next_id();
        let writer = self.next_id();
        let file = File {
            writer,
            handles: 1,
            ..File::default()
        };
        self.files.insert(id, file);
        self.live_names.insert(object, id);
        self.collect_garbage();
        Ok((id, writer))
    }

    pub(super) fn resume(&mut self, object: &Object, cut_at: u64) -> Result<(FileId, u64)> {
        const OPERATION: &str = "reopening an object";
        let (id, len) = self.find(object, OPERATION)?;
        if cut_at > len {
            let detail = format!("object has only {len} bytes");
            return Err(Error::new(ErrorKind::Invalid, OPERATION, detail).at(cut_at));
        }
        let writer = self.next_id();
        let file = self.file(id);
        file.truncate(cut_at as usize, writer);
        file.handles += 1;
        Ok((id, writer))
    }

    pub(super) fn open(&mut self, object: &Object) -> Result<(FileId, u64)> {
        let found = self.find(object, "opening an object")?;
        self.file(found.0).handles += 1;
        Ok(found)
    }

    fn find(&self, object: &Object, operation: &'static str) -> Result<(FileId, u64)> {
        match self.live_names.get(object) {
            Some(id) => Ok((*id, self.files[id].written.len() as u64)),
            None => Err(missing_error(operation, object)),
        }
    }

    pub(super) fn replace(&mut self, from: &Object, to: Object) -> Result<()> {
        to.check_name()?;
        let (id, _) = self.find(from, "renaming an object")?;
        self.live_names.remove(from);
        self.durable_names.remove(from);
        self.live_names.insert(to.clone(), id);
        self.durable_names.insert(to, id);
        self.file(id).name_is_durable = true;
        self.collect_garbage();
        Ok(())
    }

    pub(super) fn remove(&mut self, objects: &[Object]) {
        for object in objects {
            if let Some(id) = self.live_names.remove(object) {
                self.removed.insert((object.clone(), id));
            }
        }
    }

    pub(super) fn copy_prefixes(
        &self,
        objects: &[(Object, u64)],
    ) -> Result<Vec<(Object, Vec<u8>)>> {
        const OPERATION: &str = "creating a checkpoint";
        let copy = |(object, len): &(Object, u64)| {
            let (id, actual_len) = self.find(object, OPERATION)?;
            if *len > actual_len {
                let detail = format!("expected {len} bytes, found {actual_len}");
                return Err(Error::new(ErrorKind::Invalid, OPERATION, detail).on(object.clone()));
            }
            let bytes = self.files[&id].written[..*len as usize].to_vec();
            Ok((object.clone(), bytes))
        };
        objects.iter().map(copy).collect()
    }

    /// Stores a checkpoint on this disk. A `meta` of `None` simulates a checkpoint that a crash interrupted.
    pub(super) fn store_checkpoint(
        &mut self,
        copies: Vec<(Object, Vec<u8>)>,
        meta: Option<Bytes>,
    ) -> Result<()> {
        const OPERATION: &str = "creating a checkpoint";
        if self.meta.is_some() || !self.live_names.is_empty() {
            let detail = "destination is not empty";
            return Err(Error::new(ErrorKind::Invalid, OPERATION, detail));
        }
        let bytes: usize = copies.iter().map(|(_, bytes)| bytes.len()).sum();
        let meta_bytes = meta.as_ref().map_or(0, Bytes::len);
        self.check_free_space((bytes + meta_bytes) as u64, OPERATION)?;
        for (object, live) in copies {
            let id = self.next_id();
            self.files.insert(id, File::fully_synced(live));
            self.live_names.insert(object.clone(), id);
            self.durable_names.insert(object, id);
        }
        self.meta = meta;
        Ok(())
    }

    /// Writes the file's requested bytes, as far as free space allows.
    pub(super) fn write(&mut self, id: FileId) -> Result<()> {
        let (free, allocation_bytes) = (self.free_space(), self.allocation_bytes);
        let file = self.file(id);
        let bytes = file.unwritten();
        if bytes == 0 {
            return Ok(());
        }
        if let Some(error) = &file.write_error {
            return Err(error.clone());
        }
        let end = (file.written.len() + bytes) as u64;
        let allocated = match allocation_bytes {
            0 => 0,
            min => end.next_power_of_two().max(min),
        };
        let needed = allocated.max(end).saturating_sub(file.used_bytes());
        if let Some(free) = free.filter(|&free| free < needed) {
            file.write(if allocated == 0 { free as usize } else { 0 });
            let error = full_error("writing", free).at(file.written.len() as u64);
            file.write_error = Some(error.clone());
            return Err(error);
        }
        file.allocated = allocated;
        file.write(bytes);
        Ok(())
    }

    /// Injects a write failure: writes half of the requested bytes, and makes the writer unusable.
    pub(super) fn break_writer(&mut self, id: FileId, error: &Error) {
        let file = self.file(id);
        if file.write_error.is_none() && file.unwritten() > 0 {
            file.write(file.unwritten() / 2);
            file.write_error = Some(error.clone());
        }
    }

    /// Performs half of a write or sync, to simulate a crash during it.
    pub(super) fn persist_half(&mut self, id: FileId, to: Durability) {
        if to == Durability::Written {
            let file = self.file(id);
            if file.write_error.is_none() {
                file.write(file.unwritten() / 2);
            }
            return;
        }
        // A failed write has still written as many bytes as fit.
        let _ = self.write(id);
        let file = self.file(id);
        let unsynced = file.sync_target.min(file.written.len());
        let half = unsynced.saturating_sub(file.synced_len) / 2;
        if half > 0 && file.sync_error.is_none() {
            file.synced_len += half;
            file.truncated_tail = None;
        }
    }

    /// Syncs the file's requested bytes, and makes its name durable.
    pub(super) fn sync(&mut self, id: FileId) {
        let file = self.file(id);
        let upto = file.sync_target.min(file.written.len());
        if upto <= file.synced_len && file.name_is_durable && file.truncated_tail.is_none() {
            return;
        }
        file.synced_len = file.synced_len.max(upto);
        file.truncated_tail = None;
        file.name_is_durable = true;
        let synced = file.synced_len;
        file.append_ends.retain(|&end| end > synced);
        for (object, _) in self.live_names.iter().filter(|(_, other)| **other == id) {
            self.durable_names.insert(object.clone(), id);
        }
        self.syncs += 1;
        self.collect_garbage();
    }

    pub(super) fn file(&mut self, id: FileId) -> &mut File {
        self.files
            .get_mut(&id)
            .expect("a file exists while it has a name or a handle")
    }

    pub(super) fn close(&mut self, id: FileId) {
        let file = self.file(id);
        file.handles = file.handles.saturating_sub(1);
        if file.handles == 0 {
            file.allocated = 0;
            self.collect_garbage();
        }
    }

    fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    /// Drops files that no name and no handle refers to.
    pub(super) fn collect_garbage(&mut self) {
        let removed = self.removed.iter().map(|(_, id)| id);
        let named = self.live_names.values().chain(self.durable_names.values());
        let named: SortedSet<FileId> = named.chain(removed).copied().collect();
        self.files
            .retain(|id, file| file.handles > 0 || named.contains(id));
    }
}

fn full_error(operation: &'static str, free: u64) -> Error {
    let detail = format!("only {free} bytes free");
    Error::new(ErrorKind::Full, operation, detail)
}
