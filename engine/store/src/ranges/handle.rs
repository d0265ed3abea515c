//! The interface of a store of ranges, besides what every [`Db`] has.

use std::sync::atomic::Ordering;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;

use super::layer::update_settings;
use super::{
    Applied, ApplyHook, Counts, LocalEntry, LogOperation, Lookups, Machine, Progress, RangeCore,
    RangeStatus, Ranges, StoredRange, Submission, blind, full,
};
use crate::db::context::{APPLY, Effect};
use crate::db::wal::Pending;
use crate::db::{
    Applying, Context, Meta, Needs, Opening, Pin, ScopedPin, Sync, Ticket, as_rejection,
    unless_full,
};
use crate::record::hash_key;
use crate::sorted::SortedMap;
use crate::{Contents, Db, Durability, Error, MaybeSend, Options, Result, Runtime, Storage, Work};

/// A handle on a store of ranges. Unlike a [`Db`] it does not keep background work running, so tasks can hold it.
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
    /// `Closed` if the store is gone.
    pub fn upgrade(&self) -> Result<RangeDb<S, R, M>> {
        let core = self.0.upgrade().ok_or_else(crate::db::closing)?;
        Ok(RangeDb { core })
    }
}

/// A store of ranges whose log has been read, and of which nothing is applied yet.
pub struct OpeningRanges<S: Storage, R: Runtime, M: Machine>(Opening<S, R, Ranges<M>>);

impl<S: Storage, R: Runtime, M: Machine> OpeningRanges<S, R, M> {
    /// Reads the store in `storage`, or creates one there.
    ///
    /// # Errors
    /// As [`Db::open`]; `Invalid` for an embedded store.
    pub async fn begin(storage: S, runtime: R, machine: M, options: Options) -> Result<Self> {
        Opening::begin(storage, runtime, Ranges::new(machine), options)
            .await
            .map(Self)
    }

    /// The store.
    pub fn ranges(&self) -> RangeDb<S, R, M> {
        let core = Arc::clone(self.0.db().core());
        RangeDb { core }
    }

    /// What the storage contained before it was opened.
    pub fn contents(&self) -> &Contents {
        self.0.contents()
    }

    /// Sets the hook, which then receives the replayed entries too. Only the first call has an effect.
    pub fn set_hook(&self, hook: Arc<dyn ApplyHook>) {
        self.0.db().core().layer.hook.get_or_init(|| hook);
    }

    /// Applies the entries of ranges in which no other node votes, and makes the store ready for appends.
    pub async fn finish(self) -> Result<Db<S, R, Ranges<M>>> {
        let core = self.ranges().core;
        self.0.apply_log().await?;
        // As this kind of work it delays only compactions.
        core.spawn(Work::Compaction, |core| async move {
            // DBSIZE and flushes wait for the counts.
            let _urgent = core.context.runtime.expedite(Work::Compaction);
            blind::count_forever(&core).await
        });
        let db = self.0.finish().await?;
        if core.keeps_reserve() {
            core.stop_on_error(full::await_writable(&core).await)
                .await?;
        }
        let always = core.context.options.sync == Sync::Always;
        let synced = update_settings(&core, |settings| {
            // A flush during replay may have found that the log fails.
            if !core.wal.lock().is_repairing() {
                (settings.always, settings.failed) = (always, false);
            }
        });
        let synced = match synced.await {
            // The old settings only assume less of the log.
            synced if core.keeps_reserve() => unless_full(synced),
            synced => synced,
        };
        core.stop_on_error(synced).await?;
        Ok(db)
    }
}

/// What the manifest records for the store's owner.
impl<S: Storage, R: Runtime, M: Machine> RangeDb<S, R, M> {
    /// Whether the owner keeps all keys in one range.
    #[inline]
    pub fn has_single_range(&self) -> bool {
        self.core.layer.single_range.load(Ordering::Relaxed)
    }

    /// Records that durably. Existing keys are not moved, so the store must have no replicas.
    pub async fn set_single_range(&self, single_range: bool) -> Result<()> {
        update_settings(&self.core, |settings| settings.single_range = single_range).await?;
        (self.core.layer.single_range).store(single_range, Ordering::Relaxed);
        Ok(())
    }
}

/// The log.
impl<S: Storage, R: Runtime, M: Machine> RangeDb<S, R, M> {
    /// Logs a range's operations. Their order is fixed when this returns. During a repair they are kept in memory, and
    /// become durable with the new log.
    pub fn append(
        &self,
        range: u32,
        incarnation: u128,
        operations: Vec<LogOperation>,
    ) -> Result<Ticket> {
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
    /// `Full` or `ReadOnly` during a repair; final if the store [has stopped](Self::has_stopped). `entries` is not read.
    pub fn append_local(
        &self,
        entries: impl Iterator<Item = LocalEntry>,
        submission: &Submission<S, R, M>,
    ) -> Result<Ticket> {
        let entries = entries.map(|local| Pending {
            continues: local.continues,
            ..Pending::new(local.range, local.entry, Some(submission.clone()))
        });
        let appended = self.core.append(Effect::Frees, |_| entries);
        appended.map_err(|error| {
            self.core
                .wal
                .lock()
                .check_not_broken()
                .err()
                .unwrap_or(error)
        })
    }

    /// Waits until such entries are durable and applied, up to the ticket.
    pub async fn finish(&self, ticket: Ticket) -> Result<()> {
        self.core.finish(ticket).await
    }

    /// Waits until everything up to the ticket is as durable as the options require, and at least `at_least`.
    pub async fn await_durable(&self, ticket: Ticket, at_least: Durability) -> Result<()> {
        let to = self.core.wal.durability().max(at_least);
        self.core.await_durable(ticket, to).await
    }

    /// Syncs everything that has been logged.
    pub async fn sync_log(&self) -> Result<()> {
        self.core.sync_all().await
    }

    /// The positions up to which the log is durable as the options require, and up to which it is synced.
    pub fn log_positions(&self) -> (u64, u64) {
        let wal = self.core.wal.lock();
        (wal.durable().position, wal.synced_upto())
    }

    /// Returns as soon as the ticket has to wait for a repair of the log, or for an error that stalls applying.
    pub async fn await_interruption(&self, ticket: Ticket) {
        let (core, counters) = (&*self.core, &self.core.context.counters);
        let has_failed = || {
            let wal = core.wal.lock();
            !wal.is_intact_since(ticket) || wal.check_not_broken().is_err()
        };
        let is_stalled = || {
            counters.error_of(APPLY).is_some()
                || (self.flush_error().is_some() && core.tree.lacks_memory())
        };
        core.context
            .wait_until(|| (has_failed() || is_stalled()).then_some(()))
            .await;
    }

    /// Why entries cannot be logged or applied at present, or will not be once memory is full.
    pub fn write_error(&self) -> Option<Error> {
        let Context {
            health, counters, ..
        } = &*self.core.context;
        let stall = || self.flush_error().or_else(|| counters.error_of(APPLY));
        health.stopped().or_else(|| stall().map(as_rejection))
    }

    /// Whether the store has stopped for good, so that no error will pass.
    pub fn has_stopped(&self) -> bool {
        let context = &self.core.context;
        context.is_stopping()
            || context.health.failure().is_some()
            || self.core.wal.lock().check_not_broken().is_err()
    }

    /// Fails if an entry that writes this could never be applied within the memory budget.
    pub fn check_size(&self, payload_bytes: usize, needs: &Needs) -> Result<()> {
        self.core.tree.check_size(payload_bytes, needs)
    }

    /// The most memory that the records of one entry may take.
    pub fn max_entry_bytes(&self) -> usize {
        self.core.tree.entry_bytes_max()
    }

    /// The most memory that one command, transaction or script may take.
    pub fn max_command_bytes(&self) -> usize {
        self.core.tree.command_bytes_max()
    }
}

/// Applying and reading.
impl<S: Storage, R: Runtime, M: Machine> RangeDb<S, R, M> {
    /// The host, the options and the background tasks.
    #[inline]
    pub fn context(&self) -> &Arc<Context<S, R>> {
        &self.core.context
    }

    /// The interpreter of entries.
    #[inline]
    pub fn machine(&self) -> &M {
        &self.core.layer.machine
    }

    /// See [`WeakRangeDb`].
    pub fn downgrade(&self) -> WeakRangeDb<S, R, M> {
        WeakRangeDb(Arc::downgrade(&self.core))
    }

    /// Limits the number of entries in a step. It has no effect on what entries do, which tests check by varying it.
    pub fn set_max_step_entries(&self, entries: usize) {
        self.core.layer.max_step_entries.store(entries, Relaxed);
    }

    /// Waits for the right to apply.
    pub async fn begin_apply(&self) -> Result<Applying<'_, S, R, Ranges<M>>> {
        self.core.begin_apply().await
    }

    /// Lets other tasks apply. For a task that has much to apply, and does not hold the right now.
    pub async fn yield_apply(&self) {
        self.core.yield_apply().await;
    }

    /// Runs `work` between two entries. Every task that applies waits for it, so it runs at normal priority even if
    /// the caller does not.
    pub async fn between_entries<T: MaybeSend + 'static>(
        &self,
        work: impl FnOnce(&mut Applying<'_, S, R, Ranges<M>>) -> Result<T> + MaybeSend + 'static,
    ) -> Result<T> {
        let done = Arc::new(Mutex::new(None));
        let result = Arc::clone(&done);
        self.core.spawn(Work::Ring, move |core| async move {
            let worked = core
                .begin_apply()
                .await
                .and_then(|mut applying| work(&mut applying));
            *result.lock() = Some(worked);
        });
        self.core.context.wait_until(|| done.lock().take()).await
    }

    /// Bytes appended to the log since the store was opened.
    pub fn logged_bytes(&self) -> u64 {
        self.core.context.counters.log_bytes.load(Relaxed)
    }

    /// A number that grows whenever entries from the log's queue are applied.
    pub fn applied_position(&self) -> u64 {
        self.core.wal.applied()
    }

    /// How often an entry had to wait for the disk while it was applied.
    pub fn apply_reads(&self) -> u64 {
        self.core.context.counters.apply_reads.load(Relaxed)
    }

    /// Pins what is visible now, expired records included.
    pub fn pin(&self) -> Pin<S, R> {
        Pin::unexpired(&self.core.tree)
    }

    /// The same for the time of a call.
    pub fn scoped_pin(&self) -> ScopedPin<'_, S, R> {
        ScopedPin::hold(&self.core.tree)
    }

    /// Pins the state of one of this store's pins for the time of a call.
    pub fn share_pin(&self, pin: &Pin<S, R>) -> ScopedPin<'_, S, R> {
        ScopedPin::share(&self.core.tree, pin)
    }

    /// Pins the same state for longer.
    pub fn extend_pin(&self, pin: &ScopedPin<'_, S, R>) -> Pin<S, R> {
        pin.keep(&self.core.tree)
    }

    /// Look-ups in the state at a sequence number that the caller has pinned.
    pub fn lookups(&self, seq: u64) -> Lookups<'_, S, R, M> {
        Lookups::new(&self.core, seq)
    }

    /// As [`Db::get_now`]. `is_alive` judges a record, or returns `None` to leave it to a caller that can wait.
    #[inline]
    pub fn get_now(
        &self,
        key: &[u8],
        out: &mut Vec<u8>,
        is_alive: impl Fn(Meta) -> Option<bool>,
    ) -> Result<Option<bool>> {
        let found = self.core.tree.get_now(key, out, is_alive);
        if self.core.layer.accesses.is_enabled() && matches!(found, Ok(Some(true))) {
            self.core.layer.record_read(hash_key(key), key);
        }
        found
    }

    /// Brings the records with these hashes of their keys into the processor's cache.
    pub fn prefetch(&self, hashes: &[u64]) {
        self.core.tree.memory().prefetch(hashes);
    }

    /// The size of all tables and files of large values.
    pub fn stored_bytes(&self) -> u64 {
        let levels = Arc::clone(&self.core.tree.view().levels);
        levels.total_bytes() + levels.values().values().map(|file| file.bytes).sum::<u64>()
    }
}

/// The range table.
impl<S: Storage, R: Runtime, M: Machine> RangeDb<S, R, M> {
    /// Everything that is stored of every range, destroyed ones included.
    pub fn stored(&self) -> Vec<StoredRange> {
        self.core.layer.table.lock().stored()
    }

    /// The last entry of a range that is in the state, and its configuration then, with that entry's index.
    pub fn applied(&self, range: u32) -> Result<(Applied, (u64, Bytes))> {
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

    /// How far each live range has come.
    pub fn progress(&self) -> SortedMap<u32, Progress> {
        self.core.layer.table.lock().progress()
    }

    /// The keys of a range; none if it is not here.
    pub fn counts(&self, range: u32) -> Counts {
        self.core.layer.table.lock().counts(range)
    }

    /// The keys of all ranges.
    pub fn total_counts(&self) -> Counts {
        self.core.layer.table.lock().total_counts()
    }

    /// Waits until the counts are exact. After opening they rest on keys that replay has assumed to be absent.
    pub async fn await_counts(&self) -> Result<()> {
        blind::await_counts(&self.core).await
    }

    /// How often what is in tables has advanced, and the last index of each range that is in them.
    pub fn flushed(&self) -> (u64, Vec<(u32, u64)>) {
        let table = self.core.layer.table.lock();
        let indexes = table.progress().into_iter();
        (
            table.flushes(),
            indexes
                .map(|(range, progress)| (range, progress.flushed))
                .collect(),
        )
    }
}
