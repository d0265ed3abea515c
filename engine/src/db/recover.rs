//! Opening a store: the manifest, the tables it names, and the log since.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, Release, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};

use parking_lot::Mutex;

use super::applier::Applier;
use super::archive::Archive;
use super::boxed::boxed;
use super::commit::{Commit, Ticket};
use super::core::{Background, Core, Tree, WritePath};
use super::entry::Entry;
use super::machine::Machine;
use super::options::Options;
use super::pages;
use super::ranges::Ranges;
use super::reserve::unless_full;
use super::resize::WriteBudget;
use super::segments::Segments;
use super::view::{IdMap, Present, View};
use crate::archive::DUMP;
use crate::archive::aof::names;
use crate::log::{Beginning, Log, LogKind, Replayed, SegmentEnd, is_unbegun};
use crate::lsm::cache::BlockCache;
use crate::lsm::manifest::Manifest;
use crate::lsm::memtable::Memtable;
use crate::lsm::sstable::Table;
use crate::lsm::values::ValuesReader;
use crate::memory::Memory;
use crate::signal::Signal;
use crate::sorted::SortedSet;
use crate::storage::{Contents, Durability};
use crate::turns::Lock;
use crate::{Error, ErrorKind, Object, Result, Runtime, Storage, Work};

/// Memtables that may wait to be flushed while the log is replayed.
const FROZEN_MOST: usize = 2;

/// If opening fails or is dropped, asks the tasks that it has started to end: they hold the store, and with it the
/// lock.
pub(super) struct Opening<'a, S: Storage, R: Runtime, M: Machine>(Option<&'a Arc<Core<S, R, M>>>);

impl<'a, S: Storage, R: Runtime, M: Machine> Opening<'a, S, R, M> {
    pub(super) fn begin(core: &'a Arc<Core<S, R, M>>) -> Self {
        Self(Some(core))
    }

    pub(super) fn finish(mut self) {
        self.0 = None;
    }
}

impl<S: Storage, R: Runtime, M: Machine> Drop for Opening<'_, S, R, M> {
    fn drop(&mut self) {
        if let Some(core) = self.0 {
            core.ask_to_stop();
        }
    }
}

impl<S: Storage, R: Runtime, M: Machine> Core<S, R, M> {
    /// Opens the store, or makes one where there is nothing.
    pub(crate) async fn open(
        storage: S,
        runtime: R,
        machine: M,
        options: Options,
    ) -> Result<Arc<Self>> {
        let contents = storage.load().await?;
        if M::HAS_RANGES {
            return boxed(Self::open_ranges(
                storage, runtime, machine, options, contents,
            ))
            .await;
        }
        let mut manifest = match &contents.meta {
            Some(meta) => Manifest::decode(meta)?,
            None => new_store(&contents, &runtime)?,
        };
        super::ranges::refuse_replicated(&manifest)?;
        manifest.clean = false;
        manifest.host_epoch = contents.host_epoch;
        note_objects(&contents, &mut manifest);
        let segments = segments_of(&storage, &contents, &manifest).await?;
        let orphans = orphans(&contents, &manifest, &segments);
        let meta = manifest.encode();

        let core = Self::new(storage, runtime, machine, options, manifest, &segments)?;
        // A store that cannot be opened is left as it is.
        core.open_tables().await?;
        core.find_reserve(&contents).await;
        // A crash from here on is not a clean end.
        let no_room = core.commit_at_all(meta).await?;
        if let Some(error) = no_room.as_ref().filter(|_| contents.meta.is_none()) {
            return Err(error.clone());
        }
        unless_full(core.storage.remove(orphans).await)?;
        let opening = Opening::begin(&core);
        core.spawn(Work::Flush, Self::flush_forever);
        let recovered = core.replay(&segments, no_room).await;
        if let Err(error) = recovered {
            core.stop().await;
            return Err(error);
        }
        core.spawn(Work::Compaction, Self::compact_forever);
        core.spawn(Work::Upkeep, Self::upkeep_forever);
        core.spawn(Work::Upkeep, Self::prepare_pages_forever);
        core.open_warm(&contents);
        opening.finish();
        Ok(core)
    }

    pub(super) fn new(
        storage: S,
        runtime: R,
        machine: M,
        mut options: Options,
        manifest: Manifest,
        segments: &[u64],
    ) -> Result<Arc<Self>> {
        let budget = options.budget();
        let are_huge = pages::are_huge(budget.arena_bytes);
        let memory = Memory::new(budget.table_bytes, budget.arena_bytes, |start, bytes| {
            if are_huge {
                runtime.advise_huge(start, bytes);
            }
        })?;
        // A value that is kept with its key has to fit into a chunk of the arena.
        options.large_value_bytes = options.large_value_bytes.min(memory.chunk_bytes() / 2);
        let chunks = memory.chunk_set();
        let active = Arc::new(Memtable::new(1, Arc::clone(chunks.chunks())));
        let mut compaction = options.compaction();
        // Expired records make a merge worth its while only if the merge may drop them: otherwise a table that is
        // chosen for them would be rewritten for ever.
        compaction.expire &= machine.expires_in_compaction();
        let mut applier = Applier::new(Arc::clone(&active), chunks);
        applier.seq = manifest.applied_seq;
        let complete_upto = applier.leave_out_below::<M>();
        if let Some(range) = manifest.ranges.first() {
            (applier.index, applier.time_ms) = (range.applied_index, range.applied_time_ms);
        }
        let view = View {
            generation: 0,
            active,
            frozen: Vec::new(),
            levels: Arc::new(manifest.levels.clone()),
            tables: Arc::new(IdMap::default()),
            values: Arc::new(IdMap::default()),
        };
        let visible = applier.seq;
        Ok(Arc::new_cyclic(|myself| Self {
            myself: myself.clone(),
            store_id: manifest.store_id,
            storage,
            runtime,
            machine,
            budget: WriteBudget::new(&budget),
            is_resized: AtomicBool::new(false),
            log: WritePath {
                commit: Mutex::new(Commit::replaying(
                    segments.last().copied().unwrap_or(0),
                    &applier,
                )),
                apply_turns: Default::default(),
                applied: AtomicU64::new(0),
                pending_bytes: AtomicUsize::new(0),
                replaying: AtomicBool::new(true),
                blind_writes: Default::default(),
                cuts: Mutex::default(),
                applier: Mutex::new(Some(applier)),
            },
            tree: Tree {
                memory,
                cache: Arc::new(BlockCache::new(budget.cache_bytes as u64)),
                view: Present::new(view),
                visible: AtomicU64::new(visible),
                complete_upto: AtomicU64::new(complete_upto),
                unflushed_ranges: Default::default(),
                snapshots: Default::default(),
                memtables_made: AtomicU64::new(1),
                frozen: Mutex::default(),
                next_id: AtomicU64::new(manifest.next_object),
                manifest: Lock::new(manifest),
                doomed: Mutex::default(),
                checkpoints: AtomicUsize::new(0),
                compaction,
                compacting: Mutex::default(),
                compaction_idle: AtomicBool::new(false),
                manual: Mutex::default(),
            },
            ranges: Ranges::default(),
            archive: Archive::new(options.archive.clone(), options.memory_bytes),
            warm: Default::default(),
            pressure: Default::default(),
            reserve: Default::default(),
            health: Default::default(),
            counters: Default::default(),
            work: Background::default(),
            changed: Default::default(),
            options,
        }))
    }

    pub(super) async fn open_tables(&self) -> Result<()> {
        let levels = Arc::clone(&self.view().levels);
        let mut tables: IdMap<Table<S::Reader>> = IdMap::default();
        for (_, meta) in levels.all() {
            tables.insert(meta.id, self.open_table(meta.id).await?);
        }
        let mut values: IdMap<ValuesReader<S::Reader>> = IdMap::default();
        for &id in levels.values().keys() {
            values.insert(id, self.open_values(id).await?);
        }
        self.change_view(|view| {
            view.tables = Arc::new(tables);
            view.values = Arc::new(values);
        });
        Ok(())
    }

    /// Applies what the log holds beyond the tables, then opens the log to append to; that is put off if there is
    /// `no_room` now.
    async fn replay(&self, segments: &[u64], no_room: Option<Error>) -> Result<()> {
        let taken = self.log.applier.lock().take();
        let mut applier = taken
            .ok_or_else(|| Error::new(ErrorKind::Closed, "opening", "nobody else may apply"))?;
        let replayed = self.replay_segments(segments, &mut applier).await;
        let (index, time_ms) = (applier.index, applier.time_ms);
        *self.log.applier.lock() = Some(applier);
        let replayed = replayed?;
        let (log, no_room) = match &replayed {
            Some((segment, end)) => match self.resume_log(*segment, end).await {
                Err(error) if error.kind() == ErrorKind::Full => {
                    (Log::unresumed(*segment, end), Some(error))
                }
                Err(error) if error.kind() == ErrorKind::Failed => {
                    let begun = self.leave_log(end.position, time_ms).await?;
                    (begun, no_room)
                }
                resumed => (resumed?, no_room),
            },
            None => match self.begin_log(self.new_id(), 0, time_ms).await {
                Err(error) if error.kind() == ErrorKind::Full && index > 0 => {
                    (Log::unopened(0), Some(error))
                }
                begun => (begun?, no_room),
            },
        };
        let mut commit = self.log.commit.lock();
        if commit
            .segments
            .back()
            .is_none_or(|&(segment, _)| segment != log.segment())
        {
            commit.segments.push_back((log.segment(), log.start()));
        }
        commit.durable_upto = log.end();
        commit.opened_at = log.end();
        commit.next_index = index + 1;
        commit.last_time_ms = time_ms;
        self.log.applied.store(log.end(), Release);
        commit.log = log;
        drop(commit);
        self.log.replaying.store(false, SeqCst);
        self.changed.notify();
        match no_room {
            Some(error) => self.open_log_later(error),
            None => self.grow_reserve(),
        }
        Ok(())
    }

    async fn replay_segments(
        &self,
        segments: &[u64],
        applier: &mut Applier<S>,
    ) -> Result<Option<(u64, SegmentEnd)>> {
        let mut log = Segments::new(self, segments).await;
        while let Some((_, replayed)) = log.next().await? {
            self.replay_record(applier, replayed).await?;
        }
        Ok(log.end())
    }

    async fn replay_record(&self, applier: &mut Applier<S>, replayed: Replayed) -> Result<()> {
        let fail = |kind, detail: String| Err(Error::new(kind, "replaying the log", detail));
        if replayed.kind != LogKind::Entry || replayed.range != 0 {
            return fail(
                ErrorKind::Newer,
                format!(
                    "a {:?} record of range {}: this store is a ring's",
                    replayed.kind, replayed.range
                ),
            );
        }
        if replayed.index <= applier.index {
            // It is in tables.
            return Ok(());
        }
        if replayed.index != applier.index + 1 {
            return fail(
                ErrorKind::Corrupt,
                format!("entry {} follows entry {}", replayed.index, applier.index),
            );
        }
        let entry = Entry::of_record(&replayed);
        applier.apply(self, 0, &entry).await?;
        applier.position = replayed.position;
        self.log.applied.store(replayed.position, Release);
        applier.freeze_if_full(self);
        if self.tree.frozen.lock().len() >= FROZEN_MOST {
            self.await_flush().await?;
        }
        Ok(())
    }

    async fn await_flush(&self) -> Result<()> {
        self.changed
            .wait(|| {
                if self.tree.frozen.lock().len() < FROZEN_MOST {
                    return Some(Ok(()));
                }
                let error = self.counters.flush_error()?;
                // All of it was in memory before the restart, too.
                let goes_on = error.kind() == ErrorKind::Full;
                Some(if goes_on { Ok(()) } else { Err(error) })
            })
            .await
    }

    pub(super) async fn resume_log(
        &self,
        segment: u64,
        end: &SegmentEnd,
    ) -> Result<Log<S::Writer>> {
        let writer = self
            .storage
            .resume(Object::Segment(segment), end.bytes)
            .await?;
        let mut log = Log::resume(writer, segment, end);
        // Entries that were only written before the restart have now been served from: sync them.
        log.settle(log.end(), Durability::Synced).await?;
        log.note_synced(log.end());
        Ok(log)
    }

    /// The last segment can no longer be synced, but what it holds is served from now on: applied entries go to tables,
    /// and everything else to a new log.
    pub(super) async fn leave_log(&self, start: u64, time_ms: u64) -> Result<Log<S::Writer>> {
        tracing::warn!("the log cannot be synced: it is written anew");
        let applying = self.flush_applied().await?;
        let (log, left) = self.rewrite_log(start, time_ms).await?;
        drop(applying);
        self.remove(left).await?;
        self.log.commit.lock().pending_is_in(&log);
        Ok(log)
    }

    /// Begins a segment that has no predecessor.
    pub(crate) async fn begin_log(
        &self,
        segment: u64,
        start: u64,
        base_time_ms: u64,
    ) -> Result<Log<S::Writer>> {
        let writer = self.storage.create(Object::Segment(segment)).await?;
        let beginning = Beginning {
            segment,
            start,
            base_time_ms,
            store: self.store_id,
            synced_upto: start,
        };
        let mut log = Log::begin(writer, beginning)?;
        log.settle(log.end(), Durability::Synced).await?;
        log.note_synced(log.end());
        log.release()?;
        Ok(log)
    }

    /// Asks the background tasks to end.
    pub(crate) fn ask_to_stop(&self) {
        self.work.stopping.store(true, SeqCst);
        let signals = [
            &self.work.woken,
            &self.work.flush_wanted,
            &self.work.compaction_wanted,
            &self.changed,
        ];
        signals.into_iter().for_each(Signal::notify);
        if M::HAS_RANGES {
            self.archive.wake();
        }
    }

    /// Ends the background tasks and waits for them.
    pub(crate) async fn stop(&self) {
        self.ask_to_stop();
        self.work.tasks.ended().await;
    }
}

impl<S: Storage, M: Machine> Commit<S, M> {
    /// The write path before the log has been replayed.
    fn replaying(last_segment: u64, applier: &Applier<S>) -> Self {
        Self {
            log: Log::unopened(last_segment),
            previous: None,
            segments: VecDeque::new(),
            pending: VecDeque::new(),
            next_index: applier.index + 1,
            last_time_ms: applier.time_ms,
            durable_upto: 0,
            epoch: 0,
            repaired: Ticket::default(),
            taken_back: None,
            rotating: false,
            repairing: false,
            broken: None,
            behind: Default::default(),
            opened_at: 0,
        }
    }
}

/// The manifest of a store that is yet to be made.
pub(super) fn new_store<R: Runtime>(contents: &Contents, runtime: &R) -> Result<Manifest> {
    let ours = |object: &&(Object, u64)| !matches!(object.0, Object::Archive(_));
    if let Some((object, _)) = contents.objects.iter().find(ours) {
        return Err(Error::new(
            ErrorKind::Missing,
            "opening the store",
            "its manifest is missing, but there is data: restore the manifest, or recover from an archive",
        )
        .on(object.clone()));
    }
    let archive = [names::manifest(), Object::Archive(DUMP.into())];
    let archived = |object: &&(Object, u64)| archive.contains(&object.0);
    if let Some((object, _)) = contents.objects.iter().find(archived) {
        return Err(Error::new(
            ErrorKind::Missing,
            "opening the store",
            "its manifest is missing, but there is an archive: recover from that",
        )
        .on(object.clone()));
    }
    Ok(Manifest {
        store_id: u128::from(runtime.seed()) << 64 | u128::from(runtime.seed()),
        next_object: 1,
        ..Manifest::default()
    })
}

/// Makes sure that no object's number is given out again.
pub(super) fn note_objects(contents: &Contents, manifest: &mut Manifest) {
    let objects = contents.objects.iter().map(|(object, _)| number_of(object));
    manifest.next_object = objects
        .max()
        .unwrap_or(0)
        .max(manifest.next_object.saturating_sub(1))
        + 1;
}

/// The segments to replay, in order. Those that were never begun are not among them.
pub(super) async fn segments_of<S: Storage>(
    storage: &S,
    contents: &Contents,
    manifest: &Manifest,
) -> Result<Vec<u64>> {
    let mut segments: Vec<u64> = contents
        .objects
        .iter()
        .filter_map(|(object, _)| match object {
            Object::Segment(id) if *id >= manifest.log_start => Some(*id),
            _ => None,
        })
        .collect();
    segments.sort_unstable();
    if let Some(&first) = segments.first()
        && first != manifest.log_start
        && manifest.ranges.iter().any(|range| range.applied_index > 0)
        && manifest.log_synced.segment == manifest.log_start
    {
        return Err(Error::new(
            ErrorKind::Missing,
            "opening the store",
            "a segment of the log is missing",
        )
        .on(Object::Segment(manifest.log_start)));
    }
    // A crash may bring back what the last opening removed, so they need not be at the end. Should one of them have
    // held records after all, positions and indexes will not follow each other.
    let mut begun = Vec::with_capacity(segments.len());
    for segment in segments {
        let reader = storage.open(Object::Segment(segment)).await?;
        if !is_unbegun(&reader, segment, manifest.store_id).await? {
            begun.push(segment);
        }
    }
    let segments = begun;
    if segments.is_empty()
        && manifest.log_synced.segment >= manifest.log_start
        && manifest.log_synced.offset > 0
    {
        return Err(Error::new(
            ErrorKind::Missing,
            "opening the store",
            "the log is missing",
        )
        .on(Object::Segment(manifest.log_synced.segment)));
    }
    Ok(segments)
}

/// Objects that neither the manifest nor the log needs: leftovers of work that a crash cut short.
pub(super) fn orphans(contents: &Contents, manifest: &Manifest, segments: &[u64]) -> Vec<Object> {
    let tables = manifest.levels.all().map(|(_, meta)| meta.id);
    let values = manifest.levels.values().keys().copied();
    let tables = SortedSet::of(tables.chain(values).collect());
    contents
        .objects
        .iter()
        .map(|(object, _)| object)
        .filter(|object| match object {
            Object::Table(id) => !tables.contains(id),
            Object::Segment(id) => !segments.contains(id),
            Object::Archive(_) => false,
        })
        .cloned()
        .collect()
}

fn number_of(object: &Object) -> u64 {
    match object {
        Object::Table(id) | Object::Segment(id) => *id,
        Object::Archive(_) => 0,
    }
}

impl<S: Storage, R: Runtime, M: Machine> Core<S, R, M> {
    /// Brings the parts of a manifest that are not about tables up to date.
    pub(crate) fn note_watermark(&self, manifest: &mut Manifest) {
        manifest.next_object = self.tree.next_id.load(Relaxed);
        let commit = self.log.commit.lock();
        if commit.log.synced_upto() > commit.log.start() {
            manifest.log_synced.segment = commit.log.segment();
            manifest.log_synced.offset = commit.log.synced_upto() - commit.log.start();
        }
    }
}
