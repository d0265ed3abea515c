//! The state of an open store: memtables and tables, and the hash table over them.
//!
//! [`Tree`] knows nothing of the log. Any task may read it; writes go through the one [`MemtableWriter`], and tables
//! come and go through a [`ManifestEdit`]. It runs flushes and compactions for its caller, and starts no task itself.

mod compaction;
mod dead;
mod explain;
mod flush;
mod limits;
mod manifest;
mod outputs;
mod pages;
mod pressure;
mod read;
mod scan;
mod snapshot;
mod sources;
mod unflushed;
mod view;
mod writer;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Acquire};

use parking_lot::Mutex;

use super::context::{Context, Options};
use crate::lsm::cache::BlockCache;
use crate::lsm::corruption::{CorruptReads, Corruption};
use crate::lsm::manifest::Manifest;
use crate::lsm::memtable::Memtable;
use crate::memory::Memory;
use crate::signal::Signal;
use crate::turns::Lock;
use crate::{Result, Runtime, Storage};

pub(crate) use explain::Timed;
pub use explain::{Explanation, Step};
pub use flush::Frozen;
pub use limits::{MIN_COMMAND_BYTES, NEEDS_NO_LOOK_BYTES, Needs};
pub(crate) use manifest::ManifestEdit;
pub(crate) use outputs::Outputs;
pub(crate) use read::Found;
pub use read::Meta;
pub use scan::{Range, Scan};
pub use snapshot::{Pin, ScopedPin, Snapshot};
pub(crate) use view::View;
pub(crate) use writer::MemtableWriter;

/// See the module.
pub(crate) struct Tree<S: Storage, R> {
    context: Arc<Context<S, R>>,
    memory: Arc<Memory>,
    cache: Arc<BlockCache>,
    corrupt_reads: Arc<CorruptReads>,
    view: view::Present<S>,
    /// The sequence number up to which everything is visible.
    visible: AtomicU64,
    /// Above this number, tables may still be ingested that are older than the active memtable.
    complete_upto: AtomicU64,
    unflushed_ranges: unflushed::UnflushedRanges,
    miss_streaks: read::MissStreaks,
    snapshots: snapshot::Snapshots,
    /// Memtables that wait to be flushed, oldest first.
    frozen: Mutex<VecDeque<Frozen>>,
    flush_wanted: Signal,
    manifest: Lock<Manifest>,
    garbage: Mutex<manifest::Garbage>,
    compactions: compaction::Compactions,
    estimates: Mutex<dead::Estimates>,
    pressure: pressure::Pressure,
}

/// Allocates the hash table and the arena, and fits the options to them.
pub(crate) fn allocate(options: &mut Options, runtime: &impl Runtime) -> Result<Arc<Memory>> {
    let budget = options.budget();
    let memory = Memory::new(budget.table_bytes, budget.arena_bytes, |start, bytes| {
        if pages::are_huge(budget.arena_bytes) {
            runtime.advise_huge(start, bytes);
        }
    })?;
    // A value that is kept with its key has to fit into a chunk of the arena.
    options.large_value_bytes = options.large_value_bytes.min(memory.chunk_bytes() / 2);
    Ok(memory)
}

impl<S: Storage, R: Runtime> Tree<S, R> {
    /// Opens the tables that the manifest names. Changes nothing in the storage.
    pub(crate) async fn open(
        context: Arc<Context<S, R>>,
        memory: Arc<Memory>,
        manifest: Manifest,
    ) -> Result<(Self, MemtableWriter)> {
        let mut writer = MemtableWriter::new(&memory, manifest.applied_seq);
        let complete_upto = writer.leave_gap(context.policy);
        let view = View {
            generation: 0,
            active: Arc::clone(writer.active()),
            frozen: Vec::new(),
            levels: Arc::new(manifest.levels.clone()),
            tables: Arc::default(),
            values: Arc::default(),
        };
        let tree = Self {
            memory,
            cache: Arc::new(BlockCache::new(context.options.budget().cache_bytes as u64)),
            corrupt_reads: Arc::default(),
            view: view::Present::new(view),
            visible: AtomicU64::new(writer.seq()),
            complete_upto: AtomicU64::new(complete_upto),
            unflushed_ranges: Default::default(),
            miss_streaks: Default::default(),
            snapshots: Default::default(),
            frozen: Mutex::default(),
            flush_wanted: Signal::default(),
            manifest: Lock::new(manifest),
            garbage: Mutex::default(),
            compactions: compaction::Compactions::new(context.compaction_options(), context.policy),
            pressure: Default::default(),
            estimates: Mutex::default(),
            context,
        };
        let levels = Arc::clone(&tree.view().levels);
        let tables = levels.all().map(|(_, meta)| &**meta).collect();
        let values = levels.values().keys().copied().collect();
        let opened = tree.open_files(tables, values).await?;
        tree.view.change(|view| opened.add_to(view));
        Ok((tree, writer))
    }

    /// The current memtables and tables.
    pub(crate) fn view(&self) -> Arc<View<S>> {
        self.view.get()
    }

    /// The hash table and its arena.
    #[inline]
    pub(crate) fn memory(&self) -> &Memory {
        &self.memory
    }

    /// The newest sequence number that is pinned; 0 for none.
    pub(crate) fn newest_pin(&self) -> u64 {
        self.snapshots.pause().newest()
    }

    pub(crate) fn cache(&self) -> &BlockCache {
        &self.cache
    }

    /// The tree, for a read by the store's user.
    #[inline]
    pub(crate) fn readable(&self) -> Result<&Self> {
        self.context.health.check_readable().map(|()| self)
    }

    pub(crate) fn corruption(&self) -> Corruption {
        let view = self.view();
        let is_in_use = |file| view.tables.contains(file) || view.values.contains_key(&file);
        self.corrupt_reads.summary(is_in_use)
    }

    /// The sequence number up to which everything is visible.
    #[inline]
    pub(crate) fn visible_seq(&self) -> u64 {
        self.visible.load(Acquire)
    }

    /// Whether memtables may hold range deletes.
    pub(crate) fn has_unflushed_range_deletes(&self) -> bool {
        self.unflushed_ranges.any()
    }

    /// How full a memtable is, from 0 to 1: in bytes, or in entries of the hash table.
    fn fullness(&self, memtable: &Memtable) -> f64 {
        let bytes = memtable.bytes() as f64 / self.context.budget.flush_bytes() as f64;
        // One memtable is filled while up to two are flushed, and the cache needs some slots too.
        let entries = memtable.entries() as f64 * 5.0 / self.memory.slots() as f64;
        bytes.max(entries)
    }

    /// Whether a memtable has to be frozen.
    pub(crate) fn is_full(&self, memtable: &Memtable) -> bool {
        self.fullness(memtable) >= self.context.jitter(memtable.id)
    }

    /// Makes the tasks that flush and compact check for work, or for the store's end.
    pub(crate) fn wake_workers(&self) {
        self.flush_wanted.notify();
        self.compactions.wake();
    }
}
