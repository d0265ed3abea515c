//! Snapshots and pins, for point-in-time reads.

use std::marker::PhantomData;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Acquire};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};

use super::Tree;
use super::scan::{Range, Scan};
use crate::sorted::SortedMap;
use crate::{Result, Runtime, Storage};

/// The pinned sequence numbers, each with its reference count and its readers' oldest clock.
#[derive(Default)]
pub(super) struct Snapshots(Mutex<SortedMap<u64, (usize, u64)>>);

/// A guard that blocks new pins.
pub(super) struct PinPauseGuard<'a>(MutexGuard<'a, SortedMap<u64, (usize, u64)>>);

impl PinPauseGuard<'_> {
    /// The highest pinned sequence number, or 0 if there is none.
    pub(super) fn newest(&self) -> u64 {
        self.0.keys().next_back().copied().unwrap_or(0)
    }
}

impl Snapshots {
    /// Blocks new pins. Hold the guard for at most a few hundred in-memory writes.
    pub(super) fn pause(&self) -> PinPauseGuard<'_> {
        PinPauseGuard(self.0.lock())
    }

    /// Pins the currently visible sequence number, and returns it.
    fn pin(&self, visible: &AtomicU64, now_ms: u64) -> u64 {
        let mut pins = self.0.lock();
        // Read under the lock, so that any flush or compaction that misses this pin started before it.
        let seq = visible.load(Acquire);
        pins.entry(seq).or_insert((0, now_ms)).0 += 1;
        seq
    }

    fn add_ref(&self, seq: u64, now_ms: u64) {
        self.0.lock().entry(seq).or_insert((0, now_ms)).0 += 1;
    }

    fn release(&self, seq: u64) {
        let mut pins = self.0.lock();
        if let Some((count, _)) = pins.get_mut(&seq) {
            *count -= 1;
            if *count == 0 {
                pins.remove(&seq);
            }
        }
    }

    pub(crate) fn seqs(&self) -> Vec<u64> {
        self.0.lock().keys().copied().collect()
    }

    /// Returns the oldest pinned sequence number (or `u64::MAX`), and the oldest reader's clock (or `now_ms`).
    pub(crate) fn oldest(&self, now_ms: u64) -> (u64, u64) {
        let pins = self.0.lock();
        let seq = pins.keys().next().copied().unwrap_or(u64::MAX);
        let clocks = pins.values().map(|&(_, clock_ms)| clock_ms);
        (seq, clocks.fold(now_ms, u64::min))
    }
}

/// A [`Pin`] that borrows the store, which saves a reference count.
pub struct ScopedPin<'a, S: Storage, R: Runtime> {
    tree: &'a Tree<S, R>,
    seq: u64,
}

impl<'a, S: Storage, R: Runtime> ScopedPin<'a, S, R> {
    /// Pins the currently visible state.
    pub(crate) fn new(tree: &'a Tree<S, R>) -> Self {
        // The time only matters to a compaction that drops expired records.
        let now_ms = match tree.context.policy.drops_expired {
            true => tree.context.runtime.wall_ms(),
            false => 0,
        };
        let seq = tree.snapshots.pin(&tree.visible_seq, now_ms);
        Self { tree, seq }
    }

    /// Pins the same sequence number as `pin`, which must belong to `tree`.
    pub(crate) fn share(tree: &'a Tree<S, R>, pin: &Pin<S, R>) -> Self {
        tree.snapshots.add_ref(pin.seq, pin.now_ms);
        Self { tree, seq: pin.seq }
    }

    /// The pinned sequence number.
    pub fn seq(&self) -> u64 {
        self.seq
    }

    /// Returns an owned pin on the same sequence number.
    pub(crate) fn to_pin(&self, tree: &Arc<Tree<S, R>>) -> Pin<S, R> {
        tree.snapshots.add_ref(self.seq, 0);
        Pin {
            tree: Arc::clone(tree),
            seq: self.seq,
            now_ms: 0,
        }
    }
}

impl<S: Storage, R: Runtime> Drop for ScopedPin<'_, S, R> {
    fn drop(&mut self) {
        self.tree.snapshots.release(self.seq);
    }
}

/// Keeps the state at one sequence number readable until it is dropped.
pub struct Pin<S: Storage, R: Runtime> {
    tree: Arc<Tree<S, R>>,
    seq: u64,
    now_ms: u64,
}

impl<S: Storage, R: Runtime> Pin<S, R> {
    /// Pins the currently visible state.
    pub(crate) fn new(tree: &Arc<Tree<S, R>>) -> Self {
        Self::at_time(tree, tree.context.runtime.wall_ms())
    }

    /// Like [`Pin::new`], but expired records remain visible.
    pub(crate) fn including_expired(tree: &Arc<Tree<S, R>>) -> Self {
        Self::at_time(tree, 0)
    }

    fn at_time(tree: &Arc<Tree<S, R>>, now_ms: u64) -> Self {
        Self {
            seq: tree.snapshots.pin(&tree.visible_seq, now_ms),
            tree: Arc::clone(tree),
            now_ms,
        }
    }

    /// The pinned sequence number.
    pub fn seq(&self) -> u64 {
        self.seq
    }

    /// Scans the pinned state.
    pub fn scan(&self, range: Range) -> Result<Scan<S, R>> {
        Scan::new(self.clone(), range)
    }

    pub(super) fn tree(&self) -> &Tree<S, R> {
        &self.tree
    }

    pub(crate) fn now_ms(&self) -> u64 {
        self.now_ms
    }
}

impl<S: Storage, R: Runtime> Clone for Pin<S, R> {
    fn clone(&self) -> Self {
        self.tree.snapshots.add_ref(self.seq, self.now_ms);
        Self {
            tree: Arc::clone(&self.tree),
            seq: self.seq,
            now_ms: self.now_ms,
        }
    }
}

impl<S: Storage, R: Runtime> Drop for Pin<S, R> {
    fn drop(&mut self) {
        self.tree.snapshots.release(self.seq);
    }
}

/// A read-only, point-in-time view of a store, created by [`Db::snapshot`](crate::Db::snapshot).
///
/// A snapshot does not see later writes, and keys that expire after it was taken remain visible in it. Snapshots are
/// cheap to create and clone, but compaction cannot reclaim the versions that a snapshot sees until it is dropped.
pub struct Snapshot<S: Storage, R: Runtime, L> {
    pin: Pin<S, R>,
    layer: PhantomData<fn() -> L>,
}

impl<S: Storage, R: Runtime, L> Clone for Snapshot<S, R, L> {
    fn clone(&self) -> Self {
        Self {
            pin: self.pin.clone(),
            layer: PhantomData,
        }
    }
}

impl<S: Storage, R: Runtime, L> Snapshot<S, R, L> {
    pub(crate) fn new(tree: &Arc<Tree<S, R>>) -> Self {
        Self {
            pin: Pin::new(tree),
            layer: PhantomData,
        }
    }

    /// Returns the value that `key` had when the snapshot was taken.
    ///
    /// # Errors
    /// See [`Db::get`](crate::Db::get).
    pub async fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let tree = self.pin.tree.check_readable()?;
        let found = tree.get(key, self.pin.seq, &mut ()).await?;
        let is_alive = |deadline_ms| deadline_ms == 0 || deadline_ms > self.pin.now_ms;
        Ok(found.and_then(|(value, deadline_ms)| is_alive(deadline_ms).then_some(value)))
    }

    /// Starts a scan over `range` in this snapshot.
    ///
    /// # Errors
    /// See [`Db::get`](crate::Db::get).
    pub fn scan(&self, range: Range) -> Result<Scan<S, R, L>> {
        Scan::new(self.pin.clone(), range)
    }

    /// Returns the sequence number of the last write that this snapshot sees.
    pub fn seq(&self) -> u64 {
        self.pin.seq
    }
}
