//! The store that all ranges of a node share. It holds the entries, applied state and hard state of their replicas.
//!
//! The ranges share one WAL and one LSM tree. A record is appended immediately, survives a crash once it is durable, and
//! takes effect when the range's replica declares it committed; the store itself never commits a record. Opening the store
//! returns everything that was durable, and marks the ranges that may have lost records.
//!
//! A WAL that fails or runs out of space is repaired online. Pending records keep their order and become durable after the
//! repair, and until then [`RangeStore::transient_error`] signals that no more work should be submitted. Operations that
//! lack free space wait for it. If the repair fails, pending requests fail with its error, no more are accepted, and on the
//! next open every range is marked as having possibly lost entries (rule 9). A failure to apply an entry stops its range,
//! because later entries depend on it.

mod backup;
mod deferred;
mod encode;
mod expiring_hashes;
pub(super) mod incoming;
mod key_locks;
mod keys;
mod lost;
mod measure;
mod members;
mod overlay;
mod piggyback;
mod prepare;
mod read;
mod recreate;
mod replay;
mod retention;
mod searches;
mod snapshot;
mod space;
mod sweep;
#[cfg(test)]
mod tests;
mod victims;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use bytes::Bytes;
use parking_lot::Mutex;

use super::effect::Record;
use super::entry::{Entry, EntryExt as _};
use super::ids::{Index, LogId, META, NodeId, RangeId};
use super::membership::{Configuration, Member};
use super::replica::RecoveredReplica;
use trilith_redis::Mode;
use trilith_redis::archiver::Archiver;
use trilith_redis::collection::Limits;
use trilith_redis::command::{CommandMachine, Reply, is_clock_step_back};
use trilith_redis::slot::RANGE_COUNT;
use trilith_store::db::{Db, Options};
use trilith_store::fifo_lock::FifoLock;
use trilith_store::ranges::{
    Counts, EntryMeta, Ingest, LogOperation, MAX_APPLY_BATCH_ENTRIES, OpeningRanges, RangeDb,
    Ranges, Replacement, Span, StoredHardState, StoredRange,
};
use trilith_store::sorted::SortedMap;
use trilith_store::storage::Operation;
use trilith_store::{Error, ErrorKind, Result, Runtime, Storage};

pub use backup::{BackupItem, Position, RangeBackup, StoreBackup};
pub use keys::KeyBudget;
pub use lost::LOST_WRITES_FILE;
pub use members::ManifestNodes;
pub(crate) use overlay::Overlay;
use piggyback::Side;
pub use piggyback::{PiggybackedRead, PositionedRead, ReadPosition};
pub use read::ReadResult;
pub(super) use recreate::recreation_log_id;
pub use snapshot::RangeSnapshot;
pub use sweep::SweepCursor;
pub use trilith_store::db::WalAppendEnd;
pub use trilith_store::ranges::LocalEntry;
pub(super) use victims::{ClockHand, Victim};

/// The commands of [`LocalEntry`]s and their replies, which are complete after [`RangeDb::await_applied`].
pub type Submission<S, R> = trilith_store::ranges::Submission<S, R, CommandMachine>;

/// A handle to a node's store of replicas. Clones share the store, whose background work ends when the last is dropped.
pub struct RangeStore<S: Storage, R: Runtime> {
    inner: Arc<Inner<S, R>>,
}

impl<S: Storage, R: Runtime> Clone for RangeStore<S, R> {
    fn clone(&self) -> Self {
        Self {
            inner: Arc::clone(&self.inner),
        }
    }
}

struct Inner<S: Storage, R: Runtime> {
    db: Db<S, R, Ranges<CommandMachine>>,
    ranges: RangeDb<S, R, CommandMachine>,
    archiver: Arc<Archiver<S, R>>,
    storage: S,
    /// Received snapshots, complete or partial, that are not installed yet.
    incoming: Mutex<SortedMap<RangeId, Ingest<S, R>>>,
    lost: Arc<lost::LostWrites>,
    space_waiters: Mutex<space::SpaceWaiters>,
    /// The collection size limits that are recorded in new entries.
    limits: Mutex<Limits>,
    read_ahead: prepare::ReadAhead,
    /// The number of times that any range's expiry clock was set back. Incremented before applying the entry that sets the
    /// clock back.
    backward_clock_steps: AtomicU64,
    /// The maximum WAL bytes by which a follower may lag and still catch up from the log.
    wal_retention: AtomicU64,
    replay: replay::ReplayState,
    key_locks: key_locks::KeyLockTable,
    searches: searches::RecentSearches,
    /// Held while the expiring hashes of a range are counted.
    expiring_hash_count_lock: FifoLock,
}

/// The internal keys that a range spans.
fn key_span_of(range: RangeId) -> Result<Span> {
    if range < RangeId::from(RANGE_COUNT) || range == META {
        return Ok(trilith_redis::command::span_of(range));
    }
    Err(invalid_error(format!("range {range} does not exist")))
}

/// The maximum entries of one range to apply before yielding, so that a range that is catching up does not delay the ranges
/// that clients wait for.
const MAX_ENTRIES_PER_YIELD: usize = 64;
/// The maximum entries per yield in standalone mode, where the only other range is the meta range. Each yield moves the
/// remaining work to another thread.
const MAX_ENTRIES_PER_YIELD_STANDALONE: usize = 2048;

/// The internal key of the state of [`META`].
const META_KEY: &[u8] = &[0xff, 0xff, 0];

fn invalid_error(detail: impl Into<String>) -> Error {
    Error::new(ErrorKind::Invalid, "accessing a range", detail)
}

impl<S: Storage, R: Runtime> RangeStore<S, R> {
    /// Opens or creates the store in `storage`, and returns the recovered state of each replica. Entries that had not been
    /// flushed to SSTables are not applied yet.
    ///
    /// # Errors
    /// As [`Db::open`]; `Invalid` if the store was not created by a ring node.
    pub async fn open(
        storage: S,
        runtime: R,
        options: Options,
    ) -> Result<(Self, Vec<RecoveredReplica>)> {
        let commands = CommandMachine::for_ranges(encode::is_sole_voter);
        let opening = OpeningRanges::begin(storage.clone(), runtime, commands, options).await?;
        let (ranges, archiver) = (opening.ranges(), Archiver::open(&opening).await);
        let db = opening.finish().await?;
        let stored = ranges.stored_ranges().into_iter();
        let live = stored.filter(|stored| !stored.destroyed);
        let recovered = live
            .map(encode::recovered_replica)
            .collect::<Result<Vec<_>>>()?;
        let incoming = ranges.staged_ingests(key_span_of).await?;
        let inner = Arc::new(Inner {
            replay: replay::ReplayState::new(&recovered),
            db,
            ranges,
            archiver,
            storage,
            incoming: Mutex::new(incoming.into_iter().collect()),
            lost: Arc::default(),
            key_locks: key_locks::KeyLockTable::default(),
            space_waiters: Mutex::default(),
            limits: Mutex::default(),
            read_ahead: prepare::ReadAhead::default(),
            searches: searches::RecentSearches::default(),
            expiring_hash_count_lock: FifoLock::default(),
            backward_clock_steps: AtomicU64::new(0),
            wal_retention: AtomicU64::new(0),
        });
        Ok((Self { inner }, recovered))
    }

    /// The replicas that were destroyed on this node. They are never recreated with the same incarnation.
    pub fn destroyed(&self) -> Vec<(RangeId, Member)> {
        let stored = self.ranges().stored_ranges().into_iter();
        stored
            .filter(|stored| stored.destroyed)
            .map(|stored| (stored.range, encode::member_of(&stored)))
            .collect()
    }

    /// The node's id, derived from the store's unique id.
    pub fn node_id(&self) -> NodeId {
        members::node_id_of_store(self.ranges().context().store_id())
    }

    /// The store's mode, which determines how keys are divided among ranges.
    #[inline]
    pub fn mode(&self) -> Mode {
        Mode::of_store(self.ranges().has_single_range())
    }

    /// Whether the store has ever had a replica, which fixes its mode.
    pub(crate) fn has_had_replica(&self) -> bool {
        !self.ranges().stored_ranges().is_empty()
    }

    /// Sets the mode of a store that has never had a replica. Durable on return.
    ///
    /// # Errors
    /// `Invalid` if the store has had a replica; storage errors.
    pub async fn set_mode(&self, mode: Mode) -> Result<()> {
        if self.has_had_replica() {
            return Err(invalid_error(
                "the mode of an existing store cannot be changed",
            ));
        }
        let ranges = self.ranges();
        self.retry_when_full(|| ranges.set_single_range(mode == Mode::Standalone))
            .await
    }

    /// The underlying store.
    pub fn db(&self) -> &Db<S, R, Ranges<CommandMachine>> {
        &self.inner.db
    }

    /// The range-level interface of the underlying store.
    #[inline]
    pub fn ranges(&self) -> &RangeDb<S, R, CommandMachine> {
        &self.inner.ranges
    }

    #[inline]
    pub(crate) fn key_locks(&self) -> &key_locks::KeyLockTable {
        &self.inner.key_locks
    }

    /// The oldest I/O operation in progress on the store's own files.
    pub fn oldest_operation(&self) -> Option<Operation> {
        self.inner.storage.oldest_operation()
    }

    /// The writer of the store's AOF and RDB snapshots.
    pub fn archiver(&self) -> &Archiver<S, R> {
        &self.inner.archiver
    }

    /// The state machine that interprets the store's entries.
    #[inline]
    pub fn commands(&self) -> &CommandMachine {
        self.ranges().machine()
    }

    /// Appends a range's records to the WAL. Their order is fixed on return, but they are not yet durable.
    ///
    /// # Errors
    /// `Invalid` if this node lacks that replica. Any other error is permanent: all later appends fail too.
    pub fn append(
        &self,
        range: RangeId,
        incarnation: LogId,
        records: &[Record],
    ) -> Result<WalAppendEnd> {
        let operations = records.iter().map(encode::log_operation);
        let operations: Vec<LogOperation> = operations.collect::<Result<_>>()?;
        self.ranges()
            .append(range, incarnation.to_u128(), operations)
    }

    /// Applies backpressure: waits until writes are admitted. A leader calls this before it appends a command.
    ///
    /// # Errors
    /// `Full`, `ReadOnly` or `Closed` if the store currently accepts no writes.
    pub async fn admit(&self, bytes: usize) -> Result<()> {
        let ranges = self.ranges();
        let admitted = std::pin::pin!(ranges.admit(bytes));
        match self.cancel_if_unwritable(admitted).await.flatten() {
            // A full store may still accept deletes, so each write is checked when it is appended rather than here.
            Err(error) if error.kind() == ErrorKind::Full && ranges.is_delete_only() => Ok(()),
            admitted => admitted,
        }
    }

    /// Applies committed entries in order, and returns the replies of their commands. An entry takes effect as a whole,
    /// atomically with the range's applied index, or not at all.
    ///
    /// # Errors
    /// An entry could not be applied, so the range must stop. The entries before it have been applied.
    pub async fn apply(
        &self,
        range: RangeId,
        entries: &[Arc<Entry>],
    ) -> Result<Vec<(Index, Reply)>> {
        self.apply_with_reads(range, entries, &[]).await
    }

    /// As [`Self::apply`], and starts each piggybacked read in `reads` at its position. `reads` must be sorted by position.
    pub(crate) async fn apply_with_reads(
        &self,
        range: RangeId,
        entries: &[Arc<Entry>],
        mut reads: &[PositionedRead<S, R>],
    ) -> Result<Vec<(Index, Reply)>> {
        let ranges = self.ranges();
        let mut replies = Vec::with_capacity(entries.len());
        let is_clock_step = |entry: &Arc<Entry>| is_clock_step_back(entry.payload());
        let per_yield = match self.mode() {
            Mode::Cluster => MAX_ENTRIES_PER_YIELD,
            Mode::Standalone => MAX_ENTRIES_PER_YIELD_STANDALONE,
        };
        for (i, entries) in entries.chunks(per_yield).enumerate() {
            if i > 0 {
                ranges.yield_apply().await;
            }
            if self.should_read_ahead(entries.len()) {
                Box::pin(self.read_ahead_for_entries(entries)).await;
            }
            let (mut applying, mut remaining) = (ranges.begin_apply().await?, entries);
            while let [first, others @ ..] = remaining {
                applying = applying.await_memory().await?;
                if is_clock_step(first) {
                    self.inner.backward_clock_steps.fetch_add(1, SeqCst);
                }
                // A backward clock step starts a new batch, so that `backward_clock_steps` is incremented only once all
                // earlier entries are visible.
                let is_replay = self.is_replayed(range, first);
                let joins_batch = |next: &&Arc<Entry>| {
                    !is_clock_step(next) && (!is_replay || self.is_replayed(range, next))
                };
                let others = others.iter().take(MAX_APPLY_BATCH_ENTRIES - 1);
                let mut len = 1 + others.take_while(joins_batch).count();
                if !reads.is_empty() {
                    // Within a batch, reads can only run after a command.
                    let no_op = remaining[..len].iter().position(|next| !next.is_command());
                    len = no_op.map_or(len, |position| position + 1);
                    self.run_piggybacked(&mut reads, Side::Before(first), Some(&applying.state()));
                    self.pin_piggybacked(&mut reads, Side::Before(first));
                }
                let batch = &remaining[..len];
                let replay_guard = is_replay.then(|| self.begin_replay());
                let applied = applying.apply(range, batch, |entry, reply, state| {
                    replies.push((entry.index, reply));
                    let next = batch.get((entry.index - first.index) as usize + 1);
                    let mut run = |side| self.run_piggybacked(&mut reads, side, state);
                    run(Side::After(entry)) || next.is_some_and(|next| run(Side::Before(next)))
                });
                let count = applied.await?;
                drop(replay_guard);
                self.pin_piggybacked(&mut reads, Side::After(&remaining[count - 1]));
                remaining = &remaining[count..];
            }
        }
        Ok(replies)
    }

    /// As [`RangeStore::apply`], for [`META`]. `transition` computes the next state from the current state and a command.
    ///
    /// # Errors
    /// As [`RangeStore::apply`], and the errors of `transition`.
    pub async fn apply_meta(
        &self,
        entries: &[Arc<Entry>],
        mut transition: impl FnMut(Option<Bytes>, &Entry) -> Result<(Bytes, Reply)>,
    ) -> Result<Vec<(Index, Reply)>> {
        let ranges = self.ranges();
        let mut replies = Vec::new();
        let mut state = self.retry_when_full(|| self.meta()).await?;
        for entry in entries {
            if !entry.is_command() {
                let mut applying = ranges.begin_apply().await?.await_memory().await?;
                (applying.apply(META, std::slice::from_ref(entry), |_, _, _| false)).await?;
                continue;
            }
            // This may be slow, so it runs before taking the apply lock, which all ranges share.
            let (next, reply) = transition(state, entry)?;
            let mut applying = ranges.begin_apply().await?.await_memory().await?;
            applying.apply_put(META, entry, META_KEY, &next)?;
            state = Some(next);
            replies.push((entry.index, reply));
        }
        Ok(replies)
    }

    /// The state of [`META`]; `None` before its first command.
    ///
    /// # Errors
    /// Storage errors.
    pub async fn meta(&self) -> Result<Option<Bytes>> {
        self.db().get(META_KEY).await
    }

    /// Creates an empty replica of a range. The configuration is known at bootstrap, but not on a node that is added later.
    /// Durable on return.
    ///
    /// # Errors
    /// `Invalid` if this node already has a replica, or has destroyed this incarnation.
    pub async fn create_replica(
        &self,
        range: RangeId,
        me: Member,
        configuration: &Configuration,
    ) -> Result<()> {
        self.create_replicas(&[range], me, configuration).await
    }

    /// As [`RangeStore::create_replica`], for several ranges atomically.
    ///
    /// # Errors
    /// As [`RangeStore::create_replica`].
    pub async fn create_replicas(
        &self,
        ranges: &[RangeId],
        me: Member,
        configuration: &Configuration,
    ) -> Result<()> {
        self.retry_when_full(|| self.try_create_replicas(ranges, me, configuration))
            .await
    }

    async fn try_create_replicas(
        &self,
        ranges: &[RangeId],
        me: Member,
        configuration: &Configuration,
    ) -> Result<()> {
        let configuration = configuration.encode();
        let mut replacements = Vec::with_capacity(ranges.len());
        for &range in ranges {
            key_span_of(range)?;
            replacements.push(Replacement {
                range,
                node: me.node.0,
                incarnation: me.incarnation.to_u128(),
                destroyed: false,
                hard_state: StoredHardState::default(),
                config: (0, configuration.clone()),
                applied: EntryMeta::default(),
                counts: Counts::default(),
            });
        }
        self.ranges().create_ranges(replacements).await
    }

    /// Destroys a replica: removes its keys, log and hard state, and records its incarnation. Waits a few seconds, so that
    /// other replicas can be destroyed in the same batch; see [`RangeDb::expedite_destroys`].
    ///
    /// # Errors
    /// `Invalid` if this node has no such replica; storage errors, which leave the replica in place.
    pub async fn destroy(&self, range: RangeId) -> Result<()> {
        self.retry_when_full(|| self.try_destroy(range)).await
    }

    async fn try_destroy(&self, range: RangeId) -> Result<()> {
        let span = key_span_of(range)?;
        self.try_discard_parts(range).await?;
        let stored = self.stored_range(range)?;
        let replacement = Replacement {
            range,
            node: stored.node,
            incarnation: stored.incarnation,
            destroyed: true,
            hard_state: StoredHardState::default(),
            config: (0, Bytes::new()),
            applied: EntryMeta::default(),
            counts: Counts::default(),
        };
        self.ranges().destroy_range(replacement, span).await
    }

    /// Returns the persisted state of a replica that has not been destroyed.
    fn stored_range(&self, range: RangeId) -> Result<StoredRange> {
        let mut ranges = self.ranges().stored_ranges().into_iter();
        ranges
            .find(|stored| stored.range == range && !stored.destroyed)
            .ok_or_else(|| invalid_error(format!("this node has no replica of range {range}")))
    }

    /// Closes the store cleanly. A power loss after that loses no data.
    ///
    /// # Errors
    /// As [`Db::close`].
    pub async fn close(&self) -> Result<()> {
        self.db().close().await
    }
}
