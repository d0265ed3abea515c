//! The LSM tree of an open store: memtables, SSTables, and the hash table in front of them.
//!
//! [`Tree`] is independent of the WAL. Any task may read it; writes go through the single [`MemtableWriter`], and SSTables
//! are added and removed through a [`ManifestEdit`]. Its caller drives flushes and compactions; it spawns no tasks.

mod compaction;
mod dead_records;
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
use crate::fifo_lock::FifoMutex;
use crate::lsm::cache::BlockCache;
use crate::lsm::corruption::{CorruptReads, Corruption};
use crate::lsm::manifest::Manifest;
use crate::lsm::memtable::Memtable;
use crate::memory::Memory;
use crate::signal::Signal;
use crate::{Result, Runtime, Storage};

pub(crate) use explain::TimedTrace;
pub use explain::{Explanation, Step};
pub use flush::FrozenMemtable;
pub use limits::{EntryFootprint, MIN_COMMAND_BYTES, SIZE_CHECK_THRESHOLD_BYTES};
pub(crate) use manifest::ManifestEdit;
pub(crate) use outputs::OutputWriter;
pub(crate) use read::KeyVersion;
pub use read::Meta;
pub use scan::{Range, Scan};
pub use snapshot::{Pin, ScopedPin, Snapshot};
pub(crate) use view::View;
pub(crate) use writer::MemtableWriter;

/// The LSM tree, with its hash table, block cache, snapshots and manifest.
pub(crate) struct Tree<S: Storage, R> {
    context: Arc<Context<S, R>>,
    memory: Arc<Memory>,
    cache: Arc<BlockCache>,
    corrupt_reads: Arc<CorruptReads>,
    view: view::CurrentView<S>,
    /// The highest sequence number that is visible to readers.
    visible_seq: AtomicU64,
    /// Above this sequence number, SSTables older than the active memtable may still be ingested.
    ingest_horizon: AtomicU64,
    unflushed_deletes: unflushed::UnflushedRangeDeletes,
    miss_streaks: read::MissStreaks,
    snapshots: snapshot::Snapshots,
    /// Memtables waiting to be flushed, oldest first.
    frozen: Mutex<VecDeque<FrozenMemtable>>,
    flush_signal: Signal,
    manifest: FifoMutex<Manifest>,
    obsolete: Mutex<manifest::ObsoleteFiles>,
    compactions: compaction::CompactionState,
    estimates: Mutex<dead_records::Estimates>,
    pressure: pressure::Pressure,
}

/// Allocates the hash table and the arena, and caps `options` to fit them.
pub(crate) fn allocate(options: &mut Options, runtime: &impl Runtime) -> Result<Arc<Memory>> {
    let budget = options.budget();
    let memory = Memory::new(budget.table_bytes, budget.arena_bytes, |start, bytes| {
        if pages::uses_huge_pages(budget.arena_bytes) {
            runtime.advise_huge(start, bytes);
        }
    })?;
    // An inline value must fit in an arena chunk.
    options.large_value_bytes = options.large_value_bytes.min(memory.chunk_bytes() / 2);
    Ok(memory)
}

impl<S: Storage, R: Runtime> Tree<S, R> {
    /// Opens the SSTables listed in the manifest, without modifying the storage.
    pub(crate) async fn open(
        context: Arc<Context<S, R>>,
        memory: Arc<Memory>,
        manifest: Manifest,
    ) -> Result<(Self, MemtableWriter)> {
        let mut writer = MemtableWriter::new(&memory, manifest.applied_seq);
        let complete_upto = writer.reserve_seq_gap(context.policy);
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
            view: view::CurrentView::new(view),
            visible_seq: AtomicU64::new(writer.seq()),
            ingest_horizon: AtomicU64::new(complete_upto),
            unflushed_deletes: Default::default(),
            miss_streaks: Default::default(),
            snapshots: Default::default(),
            frozen: Mutex::default(),
            flush_signal: Signal::default(),
            manifest: FifoMutex::new(manifest),
            obsolete: Mutex::default(),
            compactions: compaction::CompactionState::new(
                context.compaction_options(),
                context.policy,
            ),
            pressure: Default::default(),
            estimates: Mutex::default(),
            context,
        };
        let levels = Arc::clone(&tree.view().levels);
        let tables = levels.all().map(|(_, meta)| &**meta).collect();
        let values = levels.values().keys().copied().collect();
        let opened = tree.open_files(tables, values).await?;
        tree.view.update(|view| opened.add_to(view));
        Ok((tree, writer))
    }

    pub(crate) fn view(&self) -> Arc<View<S>> {
        self.view.get()
    }

    /// The hash table and its arena.
    #[inline]
    pub(crate) fn memory(&self) -> &Memory {
        &self.memory
    }

    /// The highest pinned sequence number, or 0 if there is none.
    pub(crate) fn newest_pin(&self) -> u64 {
        self.snapshots.pause().newest()
    }

    pub(crate) fn cache(&self) -> &BlockCache {
        &self.cache
    }

    /// Returns the tree for a user's read. Fails if the storage is lost.
    #[inline]
    pub(crate) fn check_readable(&self) -> Result<&Self> {
        self.context.health.check_readable().map(|()| self)
    }

    pub(crate) fn corruption(&self) -> Corruption {
        let view = self.view();
        let is_in_use = |file| view.tables.contains(file) || view.values.contains_key(&file);
        self.corrupt_reads.summary(is_in_use)
    }

    #[inline]
    pub(crate) fn visible_seq(&self) -> u64 {
        self.visible_seq.load(Acquire)
    }

    pub(crate) fn has_unflushed_range_deletes(&self) -> bool {
        self.unflushed_deletes.may_exist()
    }

    /// Returns a memtable's fill ratio, from 0 to 1: by bytes or by hash table slots, whichever is higher.
    fn fill_ratio(&self, memtable: &Memtable) -> f64 {
        let bytes = memtable.bytes() as f64 / self.context.budget.flush_bytes() as f64;
        // The slots are shared by one active memtable, up to two frozen ones, and cached records.
        let entries = memtable.entries() as f64 * 5.0 / self.memory.slots() as f64;
        bytes.max(entries)
    }

    /// Whether a memtable has to be frozen.
    pub(crate) fn is_full(&self, memtable: &Memtable) -> bool {
        self.fill_ratio(memtable) >= self.context.jitter(memtable.id)
    }

    /// Wakes the flush and compaction tasks, so that they check for work or shutdown.
    pub(crate) fn wake_workers(&self) {
        self.flush_signal.notify();
        self.compactions.wake();
    }
}
