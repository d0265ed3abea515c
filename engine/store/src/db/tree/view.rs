//! Views: the set of memtables and SSTables at one point in time.

use std::ops::Deref;
use std::sync::Arc;

use arc_swap::ArcSwap;
use parking_lot::Mutex;

use crate::Storage;
use crate::lsm::levels::Levels;
use crate::lsm::memtable::Memtable;
use crate::lsm::open_tables::{IdMap, OpenTables};
use crate::lsm::values::ValuesReader;

/// An immutable, consistent set of memtables, SSTables and value files. Each change creates a new view.
pub(crate) struct View<S: Storage> {
    /// Incremented with each new view, so that a long scan can detect that its view is stale.
    pub generation: u64,
    /// The memtable that receives writes.
    pub active: Arc<Memtable>,
    /// The memtables waiting to be flushed, newest first.
    pub frozen: Vec<Arc<Memtable>>,
    pub levels: Arc<Levels>,
    /// Open handles for all SSTables in `levels`.
    pub tables: Arc<OpenTables<S::Reader>>,
    /// Open readers for all value files in `levels`.
    pub values: Arc<IdMap<ValuesReader<S::Reader>>>,
}

/// The tree's current view. Reads are lock-free, and updates are serialised.
pub(crate) struct CurrentView<S: Storage> {
    view: ArcSwap<View<S>>,
    update_lock: Mutex<()>,
}

impl<S: Storage> CurrentView<S> {
    pub(crate) fn new(view: View<S>) -> Self {
        Self {
            view: ArcSwap::from_pointee(view),
            update_lock: Mutex::new(()),
        }
    }

    pub(crate) fn get(&self) -> Arc<View<S>> {
        self.view.load_full()
    }

    /// Borrows the current view briefly, without changing its reference count.
    #[inline]
    pub(crate) fn borrow(&self) -> impl Deref<Target = Arc<View<S>>> {
        self.view.load()
    }

    /// Replaces the view with a modified copy.
    pub(crate) fn update(&self, change: impl FnOnce(&mut View<S>)) {
        let _guard = self.update_lock.lock();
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
    /// Returns all memtables, newest first.
    pub(crate) fn memtables(&self) -> impl Iterator<Item = &Arc<Memtable>> {
        std::iter::once(&self.active).chain(&self.frozen)
    }
}
