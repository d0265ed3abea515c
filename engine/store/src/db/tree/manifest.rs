//! Changes the manifest, and removes the files that it no longer names.

use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use super::view::View;
use super::{Frozen, Tree};
use crate::lsm::levels::{Edit, TableMeta};
use crate::lsm::manifest::Manifest;
use crate::lsm::open_tables::IdMap;
use crate::lsm::sstable::Table;
use crate::lsm::values::ValuesReader;
use crate::sorted::SortedSet;
use crate::turns::Locked;
use crate::{Error, ErrorKind, Object, Result, Runtime, Storage};

/// A copy of the manifest to change. Other edits wait until it is committed or dropped.
pub(crate) struct ManifestEdit<'a, S: Storage, R> {
    tree: &'a Tree<S, R>,
    current: Locked<'a, Manifest>,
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
    /// Writes the manifest durably. Returns the lock, for changes in memory that must keep the order of manifests.
    pub(crate) async fn commit(self) -> Result<Locked<'a, Manifest>> {
        self.tree.context.storage.commit(self.next.encode()).await?;
        Ok(self.install())
    }

    /// Makes it the current manifest without writing it.
    pub(crate) fn install(mut self) -> Locked<'a, Manifest> {
        debug_assert!(self.current.applied_seq <= self.next.applied_seq);
        debug_assert!(self.current.next_object <= self.next.next_object);
        *self.current = self.next;
        self.current
    }

    /// As [`Self::commit`], with a change of tables, which readers then see in place of the `flushed` memtables. Also
    /// returns the files that are no longer needed.
    pub(crate) async fn commit_tables(
        mut self,
        edit: &Edit,
        opened: Opened<S>,
        flushed: &[Frozen],
    ) -> Result<(Locked<'a, Manifest>, Vec<Object>)> {
        let (tree, applied) = (self.tree, self.next.levels.apply(edit)?);
        self.next.levels = applied.levels;
        let manifest = self.commit().await?;
        tree.view.change(|view| {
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

/// Tables and files of large values that are open, and that no reader sees yet.
pub(crate) struct Opened<S: Storage> {
    tables: Vec<Table<S::Reader>>,
    values: Vec<ValuesReader<S::Reader>>,
}

impl<S: Storage> Opened<S> {
    /// Adds them to a view, and removes from it what its levels no longer name.
    pub(super) fn add_to(self, view: &mut View<S>) {
        let mut values: IdMap<_> = IdMap::clone(&view.values);
        values.extend(self.values.into_iter().map(|file| (file.id(), file)));
        values.retain(|id, _| view.levels.values().contains_key(id));
        view.tables = Arc::new(view.tables.updated(&view.levels, self.tables));
        view.values = Arc::new(values);
    }
}

/// Files that the manifest no longer names, but that a checkpoint may be copying.
#[derive(Default)]
pub(super) struct Garbage {
    objects: Vec<Object>,
    checkpoints: usize,
}

/// Keeps files from being removed until it is dropped.
pub(crate) struct KeepFiles<'a, S: Storage, R>(&'a Tree<S, R>);

impl<S: Storage, R> Drop for KeepFiles<'_, S, R> {
    fn drop(&mut self) {
        self.0.garbage.lock().checkpoints -= 1;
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
    pub(crate) async fn open_added(&self, edit: &Edit) -> Result<Opened<S>> {
        let view = self.view();
        let tables = edit.add.iter().map(|(_, meta)| &**meta);
        let tables = tables
            .filter(|meta| !view.tables.contains(meta.id))
            .collect();
        let values = edit.values.iter().map(|file| file.id).collect();
        self.open_files(tables, values).await
    }

    pub(super) async fn open_files(
        &self,
        tables: Vec<&TableMeta>,
        values: Vec<u64>,
    ) -> Result<Opened<S>> {
        let mut opened = Opened {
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

    /// Frees the space of an edit's files after `error`, unless a commit may have named them.
    pub(crate) async fn discard_unless_committed(&self, edit: &Edit, error: &Error) {
        if matches!(error.kind(), ErrorKind::Full | ErrorKind::OutOfDescriptors) {
            self.context.discard(edit.added()).await;
        }
    }

    /// Defers [`Self::remove`] for the time of a checkpoint.
    pub(crate) fn keep_files(&self) -> KeepFiles<'_, S, R> {
        self.garbage.lock().checkpoints += 1;
        KeepFiles(self)
    }

    /// Removes files that the committed manifest does not name, now or with the first call after running checkpoints.
    pub(crate) async fn remove(&self, objects: Vec<Object>) -> Result<()> {
        let objects = {
            let mut garbage = self.garbage.lock();
            garbage.objects.extend(objects);
            if garbage.checkpoints > 0 || garbage.objects.is_empty() {
                return Ok(());
            }
            std::mem::take(&mut garbage.objects)
        };
        self.context.storage.remove(objects).await
    }
}
