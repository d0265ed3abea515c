//! What a read reads: the memtables and the tables as they were at one moment.

use std::ops::Deref;
use std::sync::Arc;

use arc_swap::ArcSwap;
use parking_lot::Mutex;

use crate::Storage;
use crate::lsm::levels::Levels;
use crate::lsm::memtable::Memtable;
use crate::lsm::open_tables::{IdMap, OpenTables};
use crate::lsm::values::ValuesReader;

/// One consistent set of everything that holds records. Immutable; a change makes a new one.
pub(crate) struct View<S: Storage> {
    /// Counts the views of a store, so that a long scan notices that its own is old.
    pub generation: u64,
    /// Being written to.
    pub active: Arc<Memtable>,
    /// Being flushed, the newest first.
    pub frozen: Vec<Arc<Memtable>>,
    pub levels: Arc<Levels>,
    /// Every table of `levels`, open.
    pub tables: Arc<OpenTables<S::Reader>>,
    /// Every file of large values of `levels`, open.
    pub values: Arc<IdMap<ValuesReader<S::Reader>>>,
}

/// The present view: readers take it without a lock, changes are made one after the other.
pub(crate) struct Present<S: Storage> {
    view: ArcSwap<View<S>>,
    changing: Mutex<()>,
}

impl<S: Storage> Present<S> {
    pub(crate) fn new(view: View<S>) -> Self {
        Self {
            view: ArcSwap::from_pointee(view),
            changing: Mutex::new(()),
        }
    }

    /// The view, for as long as the caller needs it.
    pub(crate) fn get(&self) -> Arc<View<S>> {
        self.view.load_full()
    }

    /// The view for a short time, without a reference count.
    #[inline]
    pub(crate) fn borrow(&self) -> impl Deref<Target = Arc<View<S>>> {
        self.view.load()
    }

    /// Replaces the view by a changed copy.
    pub(crate) fn change(&self, change: impl FnOnce(&mut View<S>)) {
        let _changing = self.changing.lock();
        let mut next = View::clone(&self.view.load());
        next.generation += 1;
        change(&mut next);
        self.view.store(Arc::new(next));
    }
}

impl<S: Storage> Clone for View<S> {
    fn clone(&self) -> Self {
        Self {
            generation: self.generation,
            active: Arc::clone(&self.active),
            frozen: self.frozen.clone(),
            levels: Arc::clone(&self.levels),
            tables: Arc::clone(&self.tables),
            values: Arc::clone(&self.values),
        }
    }
}

impl<S: Storage> View<S> {
    /// The memtables, the newest first.
    pub(crate) fn memtables(&self) -> impl Iterator<Item = &Arc<Memtable>> {
        std::iter::once(&self.active).chain(&self.frozen)
    }
}
