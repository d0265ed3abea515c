//! The API that a store of ranges adds to [`Db`].

use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;

use super::layer::update_settings;
use super::{
    ApplyHook, Counts, EntryMeta, LocalEntry, LogOperation, LogProgress, Machine, RangeCore,
    RangeStatus, Ranges, RecordReader, StoredRange, Submission, blind_writes, storage_full,
};
use crate::db::context::{APPLY, SpaceEffect};
use crate::db::wal::PendingEntry;
use crate::db::{
    ApplyGuard, Context, EntryFootprint, Meta, OpeningDb, Pin, ScopedPin, Sync, WalAppendEnd,
    as_rejection, ignore_full,
};
use crate::record::hash_key;
use crate::sorted::SortedMap;
use crate::{Contents, Db, Durability, Error, MaybeSend, Options, Result, Runtime, Storage, Work};

/// A handle to a store of ranges. Unlike a [`Db`], it does not keep background work running, so tasks can hold it.
pub struct RangeDb<S: Storage, R: Runtime, M: Machine> {
    pub(super) core: Arc<RangeCore<S, R, M>>,
}

impl<S: Storage, R: Runtime, M: Machine> Clone for RangeDb<S, R, M> {
    fn clone(&self) -> Self {
        let core = Arc::clone(&self.core);
        Self { core }
    }
}

/// A [`RangeDb`] for the store's own hook, which must not keep the store alive.
pub struct WeakRangeDb<S: Storage, R: Runtime, M: Machine>(Weak<RangeCore<S, R, M>>);

impl<S: Storage, R: Runtime, M: Machine> WeakRangeDb<S, R, M> {
    /// # Errors
    /// `Closed` if the store has been dropped.
    pub fn upgrade(&self) -> Result<RangeDb<S, R, M>> {
        let core = self.0.upgrade().ok_or_else(crate::db::closing_error)?;
        Ok(RangeDb { core })
    }
}

/// A store of ranges that is being opened: its WAL has been read, but no entry has been applied yet.
pub struct OpeningRanges<S: Storage, R: Runtime, M: Machine>(OpeningDb<S, R, Ranges<M>>);

impl<S: Storage, R: Runtime, M: Machine> OpeningRanges<S, R, M> {
    /// Reads the store in `storage`, or creates one there.
    ///
    /// # Errors
    /// As [`Db::open`]; `Invalid` for an embedded store.
    pub async fn begin(storage: S, runtime: R, machine: M, options: Options) -> Result<Self> {
        let opening = OpeningDb::begin(storage, runtime, Ranges::new(machine), options);
        opening.await.map(Self)
    }

    /// Returns a handle to the store.
    pub fn ranges(&self) -> RangeDb<S, R, M> {
        let core = Arc::clone(self.0.db().core());
        RangeDb { core }
    }

    /// The storage's contents before it was opened.
    pub fn contents(&self) -> &Contents {
        self.0.contents()
    }

    /// Sets the hook, which then receives the replayed entries too. Only the first call has an effect.
    pub fn set_hook(&self, hook: Arc<dyn ApplyHook>) {
        self.0.db().core().layer.hook.get_or_init(|| hook);
    }

    /// Applies the entries of ranges whose only voter is this node, and makes the store ready for appends.
    pub async fn finish(self) -> Result<Db<S, R, Ranges<M>>> {
        let core = self.ranges().core;
        self.0.apply_log().await?;
        // Recount keys on the compaction thread, where it delays only compactions.
        core.spawn(Work::Compaction, |core| async move {
            // DBSIZE and flushes wait for the counts.
            let _urgent = core.context.runtime.expedite(Work::Compaction);
            blind_writes::recount_with_retry(&core).await
        });
        let db = self.0.finish().await?;
        if core.keeps_reserve() {
            let writable = storage_full::await_writable(&core).await;
            core.stop_on_error(writable).await?;
        }
        let always_synced = core.context.options.sync == Sync::Always;
        let synced = update_settings(&core, |settings| {
            // A flush during replay may have detected a WAL failure.
            if !core.wal.lock().is_repairing() {
                (settings.always_synced, settings.wal_failed) = (always_synced, false);
            }
        });
        let synced = match synced.await {
            // Keeping the old settings is safe: they assume less about the WAL's durability.
            synced if core.keeps_reserve() => ignore_full(synced),
            synced => synced,
        };
        core.stop_on_error(synced).await?;
        Ok(db)
    }
}

/// Settings that the manifest stores for the store's owner.
impl<S: Storage, R: Runtime, M: Machine> RangeDb<S, R, M> {
    /// Whether the owner keeps all keys in one range.
    #[inline]
    pub fn has_single_range(&self) -> bool {
        self.core.layer.single_range.load(Relaxed)
    }

    /// Persists whether all keys are in one range. Existing keys are not moved, so the store must have no replicas.
    pub async fn set_single_range(&self, single_range: bool) -> Result<()> {
        update_settings(&self.core, |settings| settings.single_range = single_range).await?;
        self.core.layer.single_range.store(single_range, Relaxed);
        Ok(())
    }
}

/// WAL operations.
impl<S: Storage, R: Runtime, M: Machine> RangeDb<S, R, M> {
    /// Appends a range's operations to the WAL. Their order is fixed when this returns. During a repair they are kept in
    /// memory, and become durable with the new WAL.
    pub fn append(
        &self,
        range: u32,
        incarnation: u128,
        operations: Vec<LogOperation>,
    ) -> Result<WalAppendEnd> {
        let core = &*self.core;
        if let Some(error) = core.context.health.failure() {
            return Err(error);
        }
        let mut table = core.layer.table.lock();
        let mut wal = core.wal.lock();
        table.append(range, incarnation, operations, &mut wal)?;
        drop(table);
        core.end_append(wal)
    }

    /// Logs entries that are applied as soon as they are durable, also while the store [is delete-only](Self::is_delete_only).
    ///
    /// # Errors
    /// `Full` or `ReadOnly` during a repair; permanent if the store [has stopped](Self::has_stopped). `entries` is not
    /// consumed.
    pub fn append_local(
        &self,
        entries: impl Iterator<Item = LocalEntry>,
        submission: &Submission<S, R, M>,
    ) -> Result<WalAppendEnd> {
        let entries = entries.map(|local| PendingEntry {
            atomic_with_next: local.atomic_with_next,
            ..PendingEntry::new(local.range, local.entry, Some(submission.clone()))
        });
        let appended = self.core.append(SpaceEffect::Frees, |_| entries);
        let fatal_error = || self.core.wal.lock().check_not_broken().err();
        appended.map_err(|error| fatal_error().unwrap_or(error))
    }

    /// Waits until the local entries up to `append_end` are durable and applied.
    pub async fn await_applied(&self, append_end: WalAppendEnd) -> Result<()> {
        self.core.await_applied(append_end).await
    }

    /// Waits until the WAL up to `append_end` has the configured durability, and at least `min_durability`.
    pub async fn await_durable(
        &self,
        append_end: WalAppendEnd,
        min_durability: Durability,
    ) -> Result<()> {
        let durability = self.core.wal.durability().max(min_durability);
        self.core.await_durable(append_end, durability).await
    }

    /// Syncs the whole WAL.
    pub async fn sync_log(&self) -> Result<()> {
        self.core.sync_all().await
    }

    /// Returns the WAL's durable position, according to the configured durability, and its synced position.
    pub fn log_positions(&self) -> (u64, u64) {
        let wal = self.core.wal.lock();
        (wal.durable().position, wal.synced_upto())
    }

    /// Completes as soon as `append_end` is blocked by a WAL repair, or by an error that stalls applying.
    pub async fn await_interruption(&self, append_end: WalAppendEnd) {
        let (core, counters) = (&*self.core, &self.core.context.counters);
        let has_failed = || {
            let wal = core.wal.lock();
            !wal.is_intact_since(append_end) || wal.check_not_broken().is_err()
        };
        let is_stalled = || {
            counters.error_of(APPLY).is_some()
                || (self.flush_error().is_some() && core.tree.lacks_memory())
        };
        let check = || (has_failed() || is_stalled()).then_some(());
        core.context.wait_until(check).await;
    }

    /// Returns the error that prevents logging or applying entries, either now or once memory is full.
    pub fn write_error(&self) -> Option<Error> {
        let context = &self.core.context;
        let stall = || (self.flush_error()).or_else(|| context.counters.error_of(APPLY));
        let read_only = context.health.read_only_error();
        read_only.or_else(|| stall().map(as_rejection))
    }

    /// Whether the store has stopped permanently, so that no error is transient.
    pub fn has_stopped(&self) -> bool {
        let context = &self.core.context;
        context.is_stopping()
            || context.health.failure().is_some()
            || self.core.wal.lock().check_not_broken().is_err()
    }

    /// Fails if an entry of this size could never be applied within the memory budget.
    pub fn check_size(&self, payload_bytes: usize, footprint: &EntryFootprint) -> Result<()> {
        self.core.tree.check_size(payload_bytes, footprint)
    }

    /// The memory limit for the records of one entry.
    pub fn max_entry_bytes(&self) -> usize {
        self.core.tree.max_entry_bytes()
    }

    /// The memory limit for one command, transaction or script.
    pub fn max_command_bytes(&self) -> usize {
        self.core.tree.max_command_bytes()
    }
}

/// Applying and reading.
impl<S: Storage, R: Runtime, M: Machine> RangeDb<S, R, M> {
    /// The host, the options and the background tasks.
    #[inline]
    pub fn context(&self) -> &Arc<Context<S, R>> {
        &self.core.context
    }

    /// The state machine that interprets entries.
    #[inline]
    pub fn machine(&self) -> &M {
        &self.core.layer.machine
    }

    /// Returns a handle that does not keep the store alive.
    pub fn downgrade(&self) -> WeakRangeDb<S, R, M> {
        WeakRangeDb(Arc::downgrade(&self.core))
    }

    /// Limits the number of entries in an apply batch. This must not affect their results, which tests check by varying it.
    pub fn set_max_apply_batch_entries(&self, entries: usize) {
        self.core.layer.max_batch_entries.store(entries, Relaxed);
    }

    /// Acquires the apply lock.
    pub async fn begin_apply(&self) -> Result<ApplyGuard<'_, S, R, Ranges<M>>> {
        self.core.begin_apply().await
    }

    /// Lets other tasks apply. For a task that has a large backlog, and does not currently hold the apply lock.
    pub async fn yield_apply(&self) {
        self.core.yield_apply().await;
    }

    /// Runs `work` under the apply lock. Every task that applies waits for it, so it runs at normal priority even if the
    /// caller does not.
    pub async fn with_apply_lock<T: MaybeSend + 'static>(
        &self,
        work: impl FnOnce(&mut ApplyGuard<'_, S, R, Ranges<M>>) -> Result<T> + MaybeSend + 'static,
    ) -> Result<T> {
        let slot = Arc::new(Mutex::new(None));
        let result = Arc::clone(&slot);
        self.core.spawn(Work::Ring, move |core| async move {
            let applying = core.begin_apply().await;
            let outcome = applying.and_then(|mut applying| work(&mut applying));
            *result.lock() = Some(outcome);
        });
        self.core.context.wait_until(|| slot.lock().take()).await
    }

    /// Bytes appended to the WAL since the store was opened.
    pub fn logged_bytes(&self) -> u64 {
        self.core.context.counters.log_bytes.load(Relaxed)
    }

    /// The WAL position up to which entries from the apply queue have been applied.
    pub fn applied_position(&self) -> u64 {
        self.core.wal.applied_upto()
    }

    /// The number of times that applying an entry had to wait for a disk read.
    pub fn apply_reads(&self) -> u64 {
        self.core.context.counters.apply_reads.load(Relaxed)
    }

    /// The time spent applying entries, which only one task can do at a time.
    pub fn apply_time(&self) -> Duration {
        Duration::from_nanos(self.core.context.counters.apply_ns.load(Relaxed))
    }

    /// Pins the currently visible state, including expired records.
    pub fn pin(&self) -> Pin<S, R> {
        Pin::including_expired(&self.core.tree)
    }

    /// Like [`Self::pin`], but the pin borrows this handle.
    pub fn scoped_pin(&self) -> ScopedPin<'_, S, R> {
        ScopedPin::new(&self.core.tree)
    }

    /// Returns a scoped pin of the same state as `pin`, which must belong to this store.
    pub fn share_pin(&self, pin: &Pin<S, R>) -> ScopedPin<'_, S, R> {
        ScopedPin::share(&self.core.tree, pin)
    }

    /// Returns an owned pin of the same state as a scoped pin.
    pub fn to_owned_pin(&self, pin: &ScopedPin<'_, S, R>) -> Pin<S, R> {
        pin.to_pin(&self.core.tree)
    }

    /// Returns a reader of the state at `seq`, which the caller must have pinned.
    pub fn reader(&self, seq: u64) -> RecordReader<'_, S, R, M> {
        RecordReader::new(&self.core, seq)
    }

    /// Like [`Db::try_get`]. `is_alive` checks whether a record is live, or returns `None` to defer to a caller that can
    /// wait.
    #[inline]
    pub fn try_get(
        &self,
        key: &[u8],
        out: &mut Vec<u8>,
        is_alive: impl Fn(Meta) -> Option<bool>,
    ) -> Result<Option<bool>> {
        let found = self.core.tree.try_get(key, out, is_alive);
        if self.core.layer.accesses.is_enabled() && matches!(found, Ok(Some(true))) {
            self.core.layer.record_read(hash_key(key), key);
        }
        found
    }

    /// Loads the newest version of a record that has just caused a cache miss, so that later reads find it in memory.
    ///
    /// # Errors
    /// Storage errors.
    pub async fn preload(&self, key: &[u8]) -> Result<()> {
        // As in `RecordReader::load`.
        self.core.context.runtime.let_others_go().await;
        self.core.tree.memory().expect_reuse(hash_key(key));
        self.core.tree.preload(key, &mut Vec::new()).await.map(drop)
    }

    /// Prefetches the records with these key hashes into the CPU cache.
    pub fn prefetch(&self, hashes: impl Iterator<Item = u64>) {
        self.core.tree.memory().prefetch(hashes);
    }

    /// The total size of the SSTables and value files.
    pub fn stored_bytes(&self) -> u64 {
        let levels = Arc::clone(&self.core.tree.view().levels);
        levels.total_bytes() + levels.values().values().map(|file| file.bytes).sum::<u64>()
    }
}

/// The range table.
impl<S: Storage, R: Runtime, M: Machine> RangeDb<S, R, M> {
    /// Returns the persisted state of every range, including destroyed ones.
    pub fn stored_ranges(&self) -> Vec<StoredRange> {
        self.core.layer.table.lock().stored_ranges()
    }

    /// Returns a range's last applied entry, and the index and encoding of its configuration at that entry.
    pub fn applied(&self, range: u32) -> Result<(EntryMeta, (u64, Bytes))> {
        self.core.layer.table.lock().applied(range)
    }

    /// The current state of a range.
    pub fn status(&self, range: u32) -> Result<RangeStatus> {
        self.core.layer.table.lock().status(range)
    }

    /// Whether any range [is being replaced](RangeStatus::is_replacing).
    pub fn is_replacing_any(&self) -> bool {
        self.core.layer.table.lock().oldest_replacement().is_some()
    }

    /// Returns the flushed, applied and logged indexes of each live range.
    pub fn progress(&self) -> SortedMap<u32, LogProgress> {
        self.core.layer.table.lock().progress()
    }

    /// Returns a range's key counts, or zeroes if this node has no replica of it.
    pub fn counts(&self, range: u32) -> Counts {
        self.core.layer.table.lock().counts(range)
    }

    /// Returns the key counts summed over all ranges.
    pub fn total_counts(&self) -> Counts {
        self.core.layer.table.lock().total_counts()
    }

    /// Waits until the key counts are exact. After opening, they assume that blindly written keys were absent.
    pub async fn await_counts(&self) -> Result<()> {
        blind_writes::await_counts(&self.core).await
    }

    /// Returns the number of flushes and replacements so far, and each range's last flushed index.
    pub fn flushed_indexes(&self) -> (u64, Vec<(u32, u64)>) {
        let table = self.core.layer.table.lock();
        let ranges = table.progress().into_iter();
        let indexes = ranges.map(|(range, progress)| (range, progress.flushed));
        (table.flush_count(), indexes.collect())
    }
}
