//! Many ranges in one store, which keeps the entries, the applied state and the hard state of their replicas.
//!
//! The ranges share one log and one tree. A record is logged at once, is safe when it is durable, and takes effect when
//! the range's replica says that it is committed; the store itself never decides that. When it is opened, it returns
//! everything that was durable, and says what may have been forgotten.
//!
//! A log that fails, or has no room, is repaired while the store goes on: pending records keep their order and become
//! durable once it is repaired, and [`RangeStore::trouble`] says that nothing more should be asked for until then.
//! Operations that have no room wait for it. If the repair fails, pending requests end with its error, nothing more is
//! taken, and when the store is opened again every range is marked as one that may have forgotten something (rule 9). A
//! failure to apply an entry is an error of its range, which has to stop, as the next entry cannot be applied without
//! this one.

mod backup;
mod deferred;
mod due;
mod encode;
mod expiring_hashes;
mod history;
mod holds;
pub(super) mod incoming;
mod keys;
mod lost;
mod measure;
mod members;
mod overlay;
mod prepare;
mod read;
mod recreate;
mod retention;
mod riders;
mod room;
mod searches;
mod snapshot;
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
use super::replica::Recovered;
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

pub use backup::{BackedUp, Position, RangeBackup, StoreBackup};
pub use due::SweepCursor;
pub use keys::KeyBudget;
pub use lost::LOST_WRITES;
pub use members::Named;
pub(crate) use overlay::Overlay;
pub use read::Seen;
pub(super) use recreate::anew_at;
pub use riders::{PlacedRider, Rider};
pub use snapshot::RangeSnapshot;
pub use trilith_store::db::Ticket;
pub use trilith_store::ranges::LocalEntry;
pub(super) use victims::{Hand, Victim};

/// The commands of [`LocalEntry`]s and their answers, which are complete once the append is [finished](RangeDb::finish).
pub type Submission<S, R> = trilith_store::ranges::Submission<S, R, CommandMachine>;

/// A store of ranges. See the [module](self). Clones share it; its background work ends when the last one is dropped.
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
    /// Stored parts of leaders' snapshots that are yet to be installed.
    incoming: Mutex<SortedMap<RangeId, Ingest<S, R>>>,
    lost: Arc<lost::LostWrites>,
    /// Operations that wait for room.
    waits: Mutex<room::Waits>,
    /// The sizes of collections that new entries state.
    limits: Mutex<Limits>,
    read_ahead: prepare::ReadAhead,
    /// Counts the steps back of ranges' clocks, each before it is applied.
    steps_back: AtomicU64,
    /// The most bytes of the log that a follower may lag by and still be served from it.
    wal_retention: AtomicU64,
    history: history::History,
    holds: holds::Holds,
    searches: searches::RecentSearches,
    /// Held while the expiring hashes of a range are counted.
    counting: FifoLock,
}

/// The internal keys that a range spans.
fn span_of(range: RangeId) -> Result<Span> {
    if range < RangeId::from(RANGE_COUNT) || range == META {
        return Ok(trilith_redis::command::span_of(range));
    }
    Err(invalid(format!("range {range} does not exist")))
}

/// Entries of one range that are applied before other ranges have their turn: a range that catches up must not hold up
/// those that clients wait for.
const APPLIED_AT_ONCE: usize = 64;
/// The same in standalone mode, where only the meta range waits. A yield moves the rest to another thread.
const APPLIED_AT_ONCE_ALONE: usize = 2048;

/// The internal key of the state of [`META`].
const META_KEY: &[u8] = &[0xff, 0xff, 0];

fn invalid(detail: impl Into<String>) -> Error {
    Error::new(ErrorKind::Invalid, "accessing a range", detail)
}

impl<S: Storage, R: Runtime> RangeStore<S, R> {
    /// Opens the store in `storage`, or makes one there, and returns what it holds of each range. Entries that were not
    /// in tables are not applied yet.
    ///
    /// # Errors
    /// As [`Db::open`]; `Invalid` if the store was not made by a ring.
    pub async fn open(storage: S, runtime: R, options: Options) -> Result<(Self, Vec<Recovered>)> {
        let commands = CommandMachine::for_ranges(encode::votes_alone);
        let opening = OpeningRanges::begin(storage.clone(), runtime, commands, options).await?;
        let (ranges, archiver) = (opening.ranges(), Archiver::open(&opening).await);
        let db = opening.finish().await?;
        let found = ranges.stored();
        let live = found.into_iter().filter(|found| !found.destroyed);
        let recovered: Result<Vec<Recovered>> = live.map(encode::recovered).collect();
        let recovered = recovered?;
        let incoming = ranges.staged_ingests(span_of).await?;
        let inner = Arc::new(Inner {
            history: history::History::of(&recovered),
            db,
            ranges,
            archiver,
            storage,
            incoming: Mutex::new(incoming.into_iter().collect()),
            lost: Arc::default(),
            holds: holds::Holds::default(),
            waits: Mutex::default(),
            limits: Mutex::default(),
            read_ahead: prepare::ReadAhead::default(),
            searches: searches::RecentSearches::default(),
            counting: FifoLock::default(),
            steps_back: AtomicU64::new(0),
            wal_retention: AtomicU64::new(0),
        });
        Ok((Self { inner }, recovered))
    }

    /// The replicas that were destroyed here: they are never made again under the same incarnation.
    pub fn destroyed(&self) -> Vec<(RangeId, Member)> {
        let found = self.ranges().stored().into_iter();
        found
            .filter(|found| found.destroyed)
            .map(|found| (found.range, encode::member(&found)))
            .collect()
    }

    /// The node's id: the store's own identity, which no other store has.
    pub fn node_id(&self) -> NodeId {
        members::node_of(self.ranges().context().store_id())
    }

    /// How its keys are divided among ranges.
    #[inline]
    pub fn mode(&self) -> Mode {
        Mode::of_store(self.ranges().has_single_range())
    }

    /// Whether the store has ever had a replica, which fixes its mode.
    pub(crate) fn is_used(&self) -> bool {
        !self.ranges().stored().is_empty()
    }

    /// Sets the mode of a store that has never had a replica. Durable on return.
    ///
    /// # Errors
    /// `Invalid` if it has had one; those of storage.
    pub async fn set_mode(&self, mode: Mode) -> Result<()> {
        if self.is_used() {
            return Err(invalid("the mode of an existing store cannot be changed"));
        }
        let ranges = self.ranges();
        self.with_room(|| ranges.set_single_range(mode == Mode::Standalone))
            .await
    }

    /// The underlying store.
    pub fn db(&self) -> &Db<S, R, Ranges<CommandMachine>> {
        &self.inner.db
    }

    /// Its ranges.
    #[inline]
    pub fn ranges(&self) -> &RangeDb<S, R, CommandMachine> {
        &self.inner.ranges
    }

    #[inline]
    pub(crate) fn holds_on_keys(&self) -> &holds::Holds {
        &self.inner.holds
    }

    /// The oldest I/O operation in progress on its own files.
    pub fn oldest_operation(&self) -> Option<Operation> {
        self.inner.storage.oldest_operation()
    }

    /// Its AOF and snapshots.
    pub fn archiver(&self) -> &Archiver<S, R> {
        &self.inner.archiver
    }

    /// The interpreter of its entries.
    #[inline]
    pub fn commands(&self) -> &CommandMachine {
        self.ranges().machine()
    }

    /// Logs records of a range. Their order is fixed when this returns; they are safe once they are durable.
    ///
    /// # Errors
    /// `Invalid` if this replica of the range is not here. Any other error is final: nothing is logged any more.
    pub fn append(&self, range: RangeId, incarnation: LogId, records: &[Record]) -> Result<Ticket> {
        let operations = records.iter().map(encode::operation);
        let operations: Vec<LogOperation> = operations.collect::<Result<_>>()?;
        self.ranges()
            .append(range, incarnation.to_number(), operations)
    }

    /// Waits, if necessary, until writes are admitted: a leader asks before it appends a command.
    ///
    /// # Errors
    /// `Full`, `ReadOnly` and `Closed` if no write is taken at present.
    pub async fn admit(&self, bytes: usize) -> Result<()> {
        let ranges = self.ranges();
        let admitted = std::pin::pin!(ranges.admit(bytes));
        match self.unless_unwritable(admitted).await.flatten() {
            // Which writes are accepted is decided when they are appended.
            Err(error) if error.kind() == ErrorKind::Full && ranges.is_delete_only() => Ok(()),
            admitted => admitted,
        }
    }

    /// Applies committed entries in order, and returns the replies of their commands. An entry takes effect as a whole,
    /// atomically with the range's applied index, or not at all.
    ///
    /// # Errors
    /// The range must stop: an entry could not be applied. Those before it have been.
    pub async fn apply(
        &self,
        range: RangeId,
        entries: &[Arc<Entry>],
    ) -> Result<Vec<(Index, Reply)>> {
        self.apply_with_riders(range, entries, &[]).await
    }

    /// The same, and starts each rider after its entry. They are in the order of their entries' indexes.
    pub(crate) async fn apply_with_riders(
        &self,
        range: RangeId,
        entries: &[Arc<Entry>],
        mut riders: &[PlacedRider<S, R>],
    ) -> Result<Vec<(Index, Reply)>> {
        let ranges = self.ranges();
        let mut replies = Vec::with_capacity(entries.len());
        let steps_back = |entry: &Arc<Entry>| is_clock_step_back(entry.payload());
        let at_once = match self.mode() {
            Mode::Cluster => APPLIED_AT_ONCE,
            Mode::Standalone => APPLIED_AT_ONCE_ALONE,
        };
        for (slice, entries) in entries.chunks(at_once).enumerate() {
            if slice > 0 {
                ranges.yield_apply().await;
            }
            if self.should_read_ahead(entries.len()) {
                Box::pin(self.read_ahead_of_entries(entries)).await;
            }
            let (mut applying, mut left) = (ranges.begin_apply().await?, entries);
            while let [first, others @ ..] = left {
                applying = applying.await_memory().await?;
                if steps_back(first) {
                    self.inner.steps_back.fetch_add(1, SeqCst);
                }
                // A step back is counted when everything before it is visible.
                let is_history = self.is_history(range, first);
                let joins = |next: &&Arc<Entry>| {
                    !steps_back(next) && (!is_history || self.is_history(range, next))
                };
                let others = others.iter().take(MAX_APPLY_BATCH_ENTRIES - 1);
                let step = &left[..=others.take_while(joins).count()];
                let replaying = is_history.then(|| self.begin_replaying());
                let applied = applying.apply(range, step, |entry, reply, state| {
                    replies.push((entry.index, reply));
                    self.run_riders(&mut riders, entry, state)
                });
                let count = applied.await?;
                drop(replaying);
                self.pin_riders(&mut riders, &left[count - 1]);
                left = &left[count..];
            }
        }
        Ok(replies)
    }

    /// As [`RangeStore::apply`], for [`META`]: `step` makes the next state from the present one and a command.
    ///
    /// # Errors
    /// As [`RangeStore::apply`], and those of `step`.
    pub async fn apply_meta(
        &self,
        entries: &[Arc<Entry>],
        mut step: impl FnMut(Option<Bytes>, &Entry) -> Result<(Bytes, Reply)>,
    ) -> Result<Vec<(Index, Reply)>> {
        let ranges = self.ranges();
        let mut replies = Vec::new();
        let mut state = self.with_room(|| self.meta()).await?;
        for entry in entries {
            if !entry.is_command() {
                let mut applying = ranges.begin_apply().await?.await_memory().await?;
                (applying.apply(META, std::slice::from_ref(entry), |_, _, _| false)).await?;
                continue;
            }
            // This may take long, so it runs before the right to apply is taken, which all ranges need.
            let (next, reply) = step(state, entry)?;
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
    /// Those of storage.
    pub async fn meta(&self) -> Result<Option<Bytes>> {
        self.db().get(META_KEY).await
    }

    /// Begins an empty replica of a range. A founder knows the configuration; a node that was added does not. Durable
    /// on return.
    ///
    /// # Errors
    /// `Invalid` if a replica is here, or if this incarnation was destroyed here.
    pub async fn found(
        &self,
        range: RangeId,
        me: Member,
        configuration: &Configuration,
    ) -> Result<()> {
        self.found_all(&[range], me, configuration).await
    }

    /// As [`RangeStore::found`], for many ranges at once: all of them, or none.
    ///
    /// # Errors
    /// As [`RangeStore::found`].
    pub async fn found_all(
        &self,
        ranges: &[RangeId],
        me: Member,
        configuration: &Configuration,
    ) -> Result<()> {
        self.with_room(|| self.try_to_found(ranges, me, configuration))
            .await
    }

    async fn try_to_found(
        &self,
        ranges: &[RangeId],
        me: Member,
        configuration: &Configuration,
    ) -> Result<()> {
        let configuration = configuration.encode();
        let mut news = Vec::with_capacity(ranges.len());
        for &range in ranges {
            span_of(range)?;
            news.push(Replacement {
                range,
                node: me.node.0,
                incarnation: me.incarnation.to_number(),
                destroyed: false,
                hard_state: StoredHardState::default(),
                config: (0, configuration.clone()),
                applied: EntryMeta::default(),
                counts: Counts::default(),
            });
        }
        self.ranges().create_ranges(news).await
    }

    /// Destroys a replica: its keys, log and hard state are removed; its incarnation is remembered. Takes seconds, so
    /// that others can be destroyed in the same batch; see [`RangeDb::expedite_destroys`].
    ///
    /// # Errors
    /// `Invalid` if it is not here, and those of storage: then it is still here.
    pub async fn destroy(&self, range: RangeId) -> Result<()> {
        self.with_room(|| self.try_to_destroy(range)).await
    }

    async fn try_to_destroy(&self, range: RangeId) -> Result<()> {
        let span = span_of(range)?;
        self.try_to_discard_chunks(range).await?;
        let found = self.stored(range)?;
        let new = Replacement {
            range,
            node: found.node,
            incarnation: found.incarnation,
            destroyed: true,
            hard_state: StoredHardState::default(),
            config: (0, Bytes::new()),
            applied: EntryMeta::default(),
            counts: Counts::default(),
        };
        self.ranges().destroy_range(new, span).await
    }

    /// What is stored of a replica.
    fn stored(&self, range: RangeId) -> Result<StoredRange> {
        let mut all = self.ranges().stored().into_iter();
        all.find(|found| found.range == range && !found.destroyed)
            .ok_or_else(|| invalid(format!("this node has no replica of range {range}")))
    }

    /// Closes the store cleanly. Nothing is forgotten then, whatever happens to the machine.
    ///
    /// # Errors
    /// As [`Db::close`].
    pub async fn close(&self) -> Result<()> {
        self.db().close().await
    }
}
