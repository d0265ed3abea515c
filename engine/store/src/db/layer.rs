//! What a kind of store adds to the log and the tree.
//!
//! Opening, appending, applying, flushing and repairing are the same for all stores. A layer says what entries mean,
//! and what the manifest has to record so that the log before a flush can go. [`Embedded`](super::Embedded) has one
//! sequence of batches; [`Ranges`](crate::ranges::Ranges) has the logs of many replicas. A program contains the code of
//! the layers that it opens.
//!
//! That is why the kind of store is a type and not a flag: the plain npm module never references `Ranges`, so it
//! contains none of that code.

use std::collections::VecDeque;

use super::applier::Applier;
use super::context::Policy;
use super::core::Core;
use super::tree::Frozen;
use super::wal::{Appended, Pending};
use crate::log::Replayed;
use crate::lsm::manifest::Manifest;
use crate::{Contents, Error, MaybeSend, MaybeSync, Object, Result, Runtime, Storage};

/// Where the log continues after it was read.
pub struct ReplayEnd {
    /// The next index of a store with one sequence of entries.
    pub(crate) next_index: u64,
    /// The time of the last entry.
    pub(crate) time_ms: u64,
    /// The position at which a new log begins, if there is no segment.
    pub(crate) start: u64,
    /// The log is known to have failed, so it must not be synced again.
    pub(crate) has_failed: bool,
}

/// See the module. It cannot be implemented outside of this crate.
pub trait Layer<S: Storage, R: Runtime>: MaybeSend + MaybeSync + Sized + 'static {
    /// Where the reply to a pending entry goes.
    type Waiter: MaybeSend + MaybeSync + 'static;
    /// Buffers for the task that applies.
    type Scratch: Default + MaybeSend;
    /// What is known while the log is read.
    type Replay: MaybeSend;
    /// What [`Self::prepare_flush`] has made durable.
    type Prepared: MaybeSend;

    /// The choices in which this kind of store differs from others.
    const POLICY: Policy;

    /// Checks that the manifest is of this kind of store, or completes a new one. May move the start of the log.
    fn begin_replay(&self, manifest: &mut Manifest, contents: &Contents) -> Result<Self::Replay>;

    /// Takes the next record of the log, which begins at `start`. Adds to `committed` what no later record can void.
    fn replay(
        &self,
        replay: &mut Self::Replay,
        record: Replayed,
        start: u64,
        committed: &mut VecDeque<Pending<Self::Waiter>>,
    ) -> Result<()>;

    /// Adds the other committed entries once the log is read, and updates the manifest that is committed next.
    fn end_replay(
        core: &Core<S, R, Self>,
        replay: Self::Replay,
        manifest: &mut Manifest,
        committed: &mut VecDeque<Pending<Self::Waiter>>,
    ) -> Result<ReplayEnd>;

    /// Called after each append.
    fn appended(core: &Core<S, R, Self>, appended: &Appended);

    /// `Ok` if there is memory for the next entry, an error if there never will be, and `None` until either is known.
    fn check_memory(core: &Core<S, R, Self>) -> Option<Result<()>>;

    /// Called with the right to apply before it is released to wait for memory.
    fn before_stall(_core: &Core<S, R, Self>) -> impl Future<Output = Result<()>> + MaybeSend {
        async { Ok(()) }
    }

    /// Applies some of the next entries of the queue, and returns how many: at least one. An error stops the store.
    /// Nothing has been applied if the future is dropped.
    fn apply(
        core: &Core<S, R, Self>,
        applier: &mut Applier<Self::Scratch>,
        entries: &[Pending<Self::Waiter>],
    ) -> impl Future<Output = Result<usize>> + MaybeSend;

    /// Called before a memtable is frozen. Returns the log position that its flush makes unnecessary, given that of
    /// the last entry applied from the queue.
    fn freeze(_core: &Core<S, R, Self>, _memtable: u64, applied: u64) -> u64 {
        applied
    }

    /// Waits until a flush may start.
    fn before_flush(_core: &Core<S, R, Self>) -> impl Future<Output = Result<()>> + MaybeSend {
        async { Ok(()) }
    }

    /// Makes durable what has to be before the tables of a flush are committed.
    fn prepare_flush(
        core: &Core<S, R, Self>,
        frozen: &Frozen,
    ) -> impl Future<Output = Result<Self::Prepared>> + MaybeSend;

    /// Records in the manifest which entries are in tables, and where the log starts.
    fn record_flush(
        core: &Core<S, R, Self>,
        frozen: &Frozen,
        prepared: Self::Prepared,
        manifest: &mut Manifest,
    );

    /// Called once that manifest is committed, before any other can be.
    fn flushed(&self, _frozen: &Frozen) {}

    /// How many bytes of segments to retain that replay no longer needs.
    fn log_retention(_core: &Core<S, R, Self>) -> impl Future<Output = u64> + MaybeSend {
        async { 0 }
    }

    /// Whether the manifest records every applied entry. No memtable is frozen, and nothing is being applied.
    fn is_flushed(core: &Core<S, R, Self>) -> bool;

    /// The lowest sequence number that is reserved for tables which are being ingested.
    fn oldest_ingest(&self) -> Option<u64> {
        None
    }

    /// Called when the log has failed in a way that may have lost records.
    fn log_failed(
        _core: &Core<S, R, Self>,
        _error: &Error,
    ) -> impl Future<Output = ()> + MaybeSend {
        async {}
    }

    /// Removes the segments before the current one, after all memtables were flushed.
    fn drop_flushed_segments(
        core: &Core<S, R, Self>,
    ) -> impl Future<Output = Result<()>> + MaybeSend;

    /// Whether the log can do without the space of the released reserve.
    fn may_refill_reserve(_core: &Core<S, R, Self>) -> bool {
        true
    }

    /// Repairs a log that is out of space by cutting it back to its durable part. False if it has to be rewritten instead.
    fn cut_log(
        core: &Core<S, R, Self>,
        cause: &Error,
    ) -> impl Future<Output = Result<bool>> + MaybeSend;

    /// Writes everything that is not in tables to a new segment and switches to it. Returns the old segments.
    fn rewrite_log(
        core: &Core<S, R, Self>,
        segment: u64,
    ) -> impl Future<Output = Result<Vec<Object>>> + MaybeSend;

    /// Called when background tasks are asked to end.
    fn stop(&self) {}
}
