//! Manifest updates, and the removal of obsolete files.

use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use super::{FrozenMemtable, Tree, View};
use crate::fifo_lock::FifoMutexGuard;
use crate::lsm::levels::{Edit, TableMeta};
use crate::lsm::manifest::Manifest;
use crate::lsm::open_tables::IdMap;
use crate::lsm::sstable::Table;
use crate::lsm::values::ValuesReader;
use crate::sorted::SortedSet;
use crate::{Error, ErrorKind, Object, Result, Runtime, Storage};

/// A mutable copy of the manifest. Other edits wait until it is committed or dropped.
pub(crate) struct ManifestEdit<'a, S: Storage, R> {
    tree: &'a Tree<S, R>,
    current: FifoMutexGuard<'a, Manifest>,
    next: Manifest,
}

impl<S: Storage, R> Deref for ManifestEdit<'_, S, R> {
    type Target = Manifest;

    fn deref(&self) -> &Manifest {
        &self.next
    }
}

impl<S: Storage, R> DerefMut for ManifestEdit<'_, S, R> {
    fn deref_mut(&mut self) -> &mut Manifest {
        &mut self.next
    }
}

impl<'a, S: Storage, R: Runtime> ManifestEdit<'a, S, R> {
    /// Persists the manifest. Returns the lock guard, for in-memory changes that must follow the order of commits.
    pub(crate) async fn commit(self) -> Result<FifoMutexGuard<'a, Manifest>> {
        self.tree.context.storage.commit(self.next.encode()).await?;
        Ok(self.install())
    }

    /// Installs the edit as the current manifest, without persisting it.
    pub(crate) fn install(mut self) -> FifoMutexGuard<'a, Manifest> {
        debug_assert!(self.current.applied_seq <= self.next.applied_seq);
        debug_assert!(self.current.next_object <= self.next.next_object);
        *self.current = self.next;
        self.current
    }

    /// Like [`Self::commit`], but first applies `edit`, whose SSTables replace the `flushed` memtables for readers. Also
    /// returns the obsolete files.
    pub(crate) async fn commit_tables(
        mut self,
        edit: &Edit,
        opened: OpenedFiles<S>,
        flushed: &[FrozenMemtable],
    ) -> Result<(FifoMutexGuard<'a, Manifest>, Vec<Object>)> {
        let (tree, applied) = (self.tree, self.next.levels.apply(edit)?);
        self.next.levels = applied.levels;
        let manifest = self.commit().await?;
        tree.view.update(|view| {
            let is_flushed = |id| flushed.iter().any(|frozen| frozen.memtable.id == id);
            view.frozen.retain(|memtable| !is_flushed(memtable.id));
            view.levels = Arc::new(manifest.levels.clone());
            opened.add_to(view);
        });
        let added: SortedSet<u64> = edit.add.iter().map(|(_, meta)| meta.id).collect();
        let removed = edit.remove.iter().filter(|id| !added.contains(id));
        let obsolete = removed.chain(&applied.dead_values);
        Ok((manifest, obsolete.map(|&id| Object::Table(id)).collect()))
    }
}

/// Newly opened SSTables and value files that are not yet visible to readers.
pub(crate) struct OpenedFiles<S: Storage> {
    tables: Vec<Table<S::Reader>>,
    values: Vec<ValuesReader<S::Reader>>,
}

impl<S: Storage> OpenedFiles<S> {
    /// Adds the files to `view`, and removes those that its levels no longer reference.
    pub(super) fn add_to(self, view: &mut View<S>) {
        let mut values: IdMap<_> = IdMap::clone(&view.values);
        values.extend(self.values.into_iter().map(|file| (file.id(), file)));
        values.retain(|id, _| view.levels.values().contains_key(id));
        view.tables = Arc::new(view.tables.updated(&view.levels, self.tables));
        view.values = Arc::new(values);
    }
}

/// Obsolete files whose removal is deferred because a checkpoint may be copying them.
#[derive(Default)]
pub(super) struct ObsoleteFiles {
    objects: Vec<Object>,
    checkpoints: usize,
}

/// Defers the removal of obsolete files until it is dropped.
pub(crate) struct KeepFilesGuard<'a, S: Storage, R>(&'a Tree<S, R>);

impl<S: Storage, R> Drop for KeepFilesGuard<'_, S, R> {
    fn drop(&mut self) {
        self.0.obsolete.lock().checkpoints -= 1;
    }
}

impl<S: Storage, R: Runtime> Tree<S, R> {
    pub(crate) async fn edit_manifest(&self) -> ManifestEdit<'_, S, R> {
        let current = self.manifest.lock().await;
        let next = Manifest {
            next_object: self.context.next_id(),
            ..current.clone()
        };
        ManifestEdit {
            tree: self,
            current,
            next,
        }
    }

    /// Opens the files that an edit adds.
    pub(crate) async fn open_added(&self, edit: &Edit) -> Result<OpenedFiles<S>> {
        let view = self.view();
        let tables = edit.add.iter().map(|(_, meta)| &**meta);
        let tables = tables.filter(|meta| !view.tables.contains(meta.id));
        let values = edit.values.iter().map(|file| file.id).collect();
        self.open_files(tables.collect(), values).await
    }

    pub(super) async fn open_files(
        &self,
        tables: Vec<&TableMeta>,
        values: Vec<u64>,
    ) -> Result<OpenedFiles<S>> {
        let mut opened = OpenedFiles {
            tables: Vec::new(),
            values: Vec::new(),
        };
        for meta in tables {
            let reader = self.context.storage.open(Object::Table(meta.id)).await?;
            let (cache, corrupt) = (Arc::clone(&self.cache), Arc::clone(&self.corrupt_reads));
            let table = Table::open_shifted(reader, meta.id, cache, corrupt, meta.largest_seq);
            opened.tables.push(table.await?);
        }
        for id in values {
            opened.values.push(self.open_values(id).await?);
        }
        Ok(opened)
    }

    pub(crate) async fn open_values(&self, id: u64) -> Result<ValuesReader<S::Reader>> {
        let reader = self.context.storage.open(Object::Table(id)).await?;
        ValuesReader::open(reader, id).await
    }

    /// Removes an edit's new files after `error`, unless a committed manifest may reference them.
    pub(crate) async fn discard_unless_committed(&self, edit: &Edit, error: &Error) {
        if matches!(error.kind(), ErrorKind::Full | ErrorKind::OutOfDescriptors) {
            self.context.discard(edit.added_files()).await;
        }
    }

    /// Defers [`Self::remove`] for the duration of a checkpoint.
    pub(crate) fn keep_files(&self) -> KeepFilesGuard<'_, S, R> {
        self.obsolete.lock().checkpoints += 1;
        KeepFilesGuard(self)
    }

    /// Removes files that the committed manifest no longer references. During a checkpoint, they are left for a later call.
    pub(crate) async fn remove(&self, objects: Vec<Object>) -> Result<()> {
        let objects = {
            let mut obsolete = self.obsolete.lock();
            obsolete.objects.extend(objects);
            if obsolete.checkpoints > 0 || obsolete.objects.is_empty() {
                return Ok(());
            }
            std::mem::take(&mut obsolete.objects)
        };
        self.context.storage.remove(objects).await
    }
}
