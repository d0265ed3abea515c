//! The `Layer` trait: the behaviour that each kind of store adds to the WAL and the tree.
//!
//! Opening, appending, applying, flushing and repairing are common to all stores. A layer interprets entries, and decides
//! what the manifest must record so that the WAL can be truncated after a flush. [`Embedded`](super::Embedded) has a single
//! log of batches; [`Ranges`](crate::ranges::Ranges) has the logs of many replicas.
//!
//! The layer is a type rather than a flag so that a program links only the layers that it opens: the plain npm module never
//! references `Ranges`, so it contains none of that code.

use std::collections::VecDeque;

use super::applier::Applier;
use super::context::Policy;
use super::core::Core;
use super::tree::FrozenMemtable;
use super::wal::{AppendResult, PendingEntry};
use crate::log::ReplayedRecord;
use crate::lsm::manifest::Manifest;
use crate::{Contents, Error, MaybeSend, MaybeSync, Object, Result, Runtime, Storage};

/// The state from which the WAL continues after replay.
pub struct ReplayEnd {
    /// The next entry index of a single-log store.
    pub(crate) next_index: u64,
    /// The timestamp of the last entry.
    pub(crate) time_ms: u64,
    /// The start position of a new WAL, if no segment exists.
    pub(crate) start: u64,
    /// Whether the WAL is known to have failed, in which case it must not be synced again.
    pub(crate) has_failed: bool,
}

/// Interprets WAL entries for one kind of store. It cannot be implemented outside this crate.
pub trait Layer<S: Storage, R: Runtime>: MaybeSend + MaybeSync + Sized + 'static {
    /// The receiver of a pending entry's result.
    type Waiter: MaybeSend + MaybeSync + 'static;
    /// Reusable buffers for the task that applies entries.
    type Scratch: Default + MaybeSend;
    /// The layer's state during WAL replay.
    type Replay: MaybeSend;
    /// The result of [`Self::prepare_flush`], passed to [`Self::record_flush`].
    type Prepared: MaybeSend;

    /// The behaviour specific to this kind of store.
    const POLICY: Policy;

    /// Checks that the manifest belongs to this kind of store, or initialises a new one. May move the start of the WAL.
    fn begin_replay(&self, manifest: &mut Manifest, contents: &Contents) -> Result<Self::Replay>;

    /// Replays the WAL record at `start`, and adds to `committed` the entries that no later record can truncate.
    fn replay(
        &self,
        replay: &mut Self::Replay,
        record: ReplayedRecord,
        start: u64,
        committed: &mut VecDeque<PendingEntry<Self::Waiter>>,
    ) -> Result<()>;

    /// Adds the remaining committed entries at the end of replay, and updates the manifest before it is committed.
    fn end_replay(
        core: &Core<S, R, Self>,
        replay: Self::Replay,
        manifest: &mut Manifest,
        committed: &mut VecDeque<PendingEntry<Self::Waiter>>,
    ) -> Result<ReplayEnd>;

    /// Called after each append.
    fn on_append(core: &Core<S, R, Self>, appended: &AppendResult);

    /// `Ok` if there is memory for the next entry, an error if there never will be, and `None` until either is known.
    fn check_memory(core: &Core<S, R, Self>) -> Option<Result<()>>;

    /// Called with the apply lock held, before the lock is released to wait for memory.
    fn before_stall(_core: &Core<S, R, Self>) -> impl Future<Output = Result<()>> + MaybeSend {
        async { Ok(()) }
    }

    /// Applies a non-empty prefix of `entries`, and returns its length. An error stops the store. If the future is dropped,
    /// nothing has been applied.
    fn apply(
        core: &Core<S, R, Self>,
        applier: &mut Applier<Self::Scratch>,
        entries: &[PendingEntry<Self::Waiter>],
    ) -> impl Future<Output = Result<usize>> + MaybeSend;

    /// Called before a memtable is frozen. Returns the position up to which its flush makes the WAL obsolete. `applied` is
    /// the position of the last entry applied from the queue.
    fn before_freeze(_core: &Core<S, R, Self>, _memtable: u64, applied: u64) -> u64 {
        applied
    }

    /// Waits until a flush may start.
    fn before_flush(_core: &Core<S, R, Self>) -> impl Future<Output = Result<()>> + MaybeSend {
        async { Ok(()) }
    }

    /// Persists any state that must be durable before a flush's SSTables are committed.
    fn prepare_flush(
        core: &Core<S, R, Self>,
        frozen: &FrozenMemtable,
    ) -> impl Future<Output = Result<Self::Prepared>> + MaybeSend;

    /// Records in the manifest which entries are in SSTables, and where the WAL starts.
    fn record_flush(
        core: &Core<S, R, Self>,
        frozen: &FrozenMemtable,
        prepared: Self::Prepared,
        manifest: &mut Manifest,
    );

    /// Called after a flush has committed its manifest, and before any other manifest commit.
    fn on_flushed(&self, _frozen: &FrozenMemtable) {}

    /// Returns how many bytes of WAL segments to retain beyond those that replay needs.
    fn log_retention(_core: &Core<S, R, Self>) -> impl Future<Output = u64> + MaybeSend {
        async { 0 }
    }

    /// Whether the manifest covers every applied entry. Called while no memtable is frozen and no apply is running.
    fn is_flushed(core: &Core<S, R, Self>) -> bool;

    /// The lowest sequence number that is reserved for SSTables being ingested.
    fn oldest_ingest(&self) -> Option<u64> {
        None
    }

    /// Called after a WAL failure that may have lost records.
    fn on_log_failure(
        _core: &Core<S, R, Self>,
        _error: &Error,
    ) -> impl Future<Output = ()> + MaybeSend {
        async {}
    }

    /// Removes the segments before the current one, after all memtables were flushed.
    fn drop_flushed_segments(
        core: &Core<S, R, Self>,
    ) -> impl Future<Output = Result<()>> + MaybeSend;

    /// Whether the reserve may be refilled, because the WAL no longer needs the released space.
    fn may_refill_reserve(_core: &Core<S, R, Self>) -> bool {
        true
    }

    /// Repairs a full WAL by truncating it to its durable prefix. Returns `false` if it must be rewritten instead.
    fn truncate_log(
        core: &Core<S, R, Self>,
        cause: &Error,
    ) -> impl Future<Output = Result<bool>> + MaybeSend;

    /// Writes all entries that are not in SSTables to a new segment and switches to it. Returns the old segments.
    fn rewrite_log(
        core: &Core<S, R, Self>,
        segment: u64,
    ) -> impl Future<Output = Result<Vec<Object>>> + MaybeSend;

    /// Called when shutdown of the background tasks is requested.
    fn stop(&self) {}
}
