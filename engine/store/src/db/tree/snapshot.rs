//! Reading a store as it was.

use std::marker::PhantomData;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Acquire};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};

use super::Tree;
use super::scan::{Range, Scan};
use crate::sorted::SortedMap;
use crate::{Result, Runtime, Storage};

/// The sequence numbers that readers hold: how many hold each, and the oldest of their clocks.
#[derive(Default)]
pub(super) struct Snapshots(Mutex<SortedMap<u64, (usize, u64)>>);

/// Keeps readers from pinning a state while it exists.
pub(super) struct PinsPaused<'a>(MutexGuard<'a, SortedMap<u64, (usize, u64)>>);

impl PinsPaused<'_> {
    /// The newest sequence number that is pinned; 0 for none.
    pub(super) fn newest(&self) -> u64 {
        self.0.keys().next_back().copied().unwrap_or(0)
    }
}

impl Snapshots {
    /// Makes new pins wait. For a few hundred writes to memory at most.
    pub(super) fn pause(&self) -> PinsPaused<'_> {
        PinsPaused(self.0.lock())
    }

    /// Holds what is visible now.
    fn hold(&self, visible: &AtomicU64, now_ms: u64) -> u64 {
        let mut held = self.0.lock();
        // Read under the lock: a flush or compaction that does not see the hold began before it.
        let seq = visible.load(Acquire);
        held.entry(seq).or_insert((0, now_ms)).0 += 1;
        seq
    }

    fn hold_again(&self, seq: u64, now_ms: u64) {
        self.0.lock().entry(seq).or_insert((0, now_ms)).0 += 1;
    }

    fn release(&self, seq: u64) {
        let mut held = self.0.lock();
        if let Some((count, _)) = held.get_mut(&seq) {
            *count -= 1;
            if *count == 0 {
                held.remove(&seq);
            }
        }
    }

    pub(crate) fn seqs(&self) -> Vec<u64> {
        self.0.lock().keys().copied().collect()
    }

    /// The oldest sequence number held (or the largest there is), and the oldest clock (or `now_ms`).
    pub(crate) fn oldest(&self, now_ms: u64) -> (u64, u64) {
        let held = self.0.lock();
        let seq = held.keys().next().copied().unwrap_or(u64::MAX);
        (
            seq,
            held.values()
                .map(|&(_, clock_ms)| clock_ms)
                .fold(now_ms, u64::min),
        )
    }
}

/// A [`Pin`] that borrows the store, which saves a reference count.
pub struct ScopedPin<'a, S: Storage, R: Runtime> {
    tree: &'a Tree<S, R>,
    seq: u64,
}

impl<'a, S: Storage, R: Runtime> ScopedPin<'a, S, R> {
    /// Holds what is visible now.
    pub(crate) fn hold(tree: &'a Tree<S, R>) -> Self {
        // The time only matters to a compaction that drops expired records.
        let now_ms = match tree.context.policy.drops_expired {
            true => tree.context.runtime.wall_ms(),
            false => 0,
        };
        let seq = tree.snapshots.hold(&tree.visible, now_ms);
        Self { tree, seq }
    }

    /// Holds what a pin of the same tree holds.
    pub(crate) fn share(tree: &'a Tree<S, R>, pin: &Pin<S, R>) -> Self {
        tree.snapshots.hold_again(pin.seq, pin.now_ms);
        Self { tree, seq: pin.seq }
    }

    /// The sequence number.
    pub fn seq(&self) -> u64 {
        self.seq
    }

    /// Holds the same sequence number for longer.
    pub(crate) fn keep(&self, tree: &Arc<Tree<S, R>>) -> Pin<S, R> {
        tree.snapshots.hold_again(self.seq, 0);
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

/// Keeps every version that is visible at a sequence number, until it is dropped.
pub struct Pin<S: Storage, R: Runtime> {
    tree: Arc<Tree<S, R>>,
    seq: u64,
    now_ms: u64,
}

impl<S: Storage, R: Runtime> Pin<S, R> {
    /// Pins what is visible now.
    pub(crate) fn new(tree: &Arc<Tree<S, R>>) -> Self {
        let now_ms = tree.context.runtime.wall_ms();
        let seq = tree.snapshots.hold(&tree.visible, now_ms);
        Self {
            tree: Arc::clone(tree),
            seq,
            now_ms,
        }
    }

    /// As [`Pin::new`], for a reader that still sees expired records.
    pub(crate) fn unexpired(tree: &Arc<Tree<S, R>>) -> Self {
        let seq = tree.snapshots.hold(&tree.visible, 0);
        Self {
            tree: Arc::clone(tree),
            seq,
            now_ms: 0,
        }
    }

    /// The sequence number.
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
        self.tree.snapshots.hold_again(self.seq, self.now_ms);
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
        let tree = self.pin.tree.readable()?;
        let found = tree.get(key, self.pin.seq, &mut ()).await?;
        let alive =
            found.filter(|&(_, deadline_ms)| deadline_ms == 0 || deadline_ms > self.pin.now_ms);
        Ok(alive.map(|(value, _)| value))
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
