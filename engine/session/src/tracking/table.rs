//! The tracking table: the keys that clients have read, with their readers.
//!
//! No tracker may be dropped while a shard is locked, because dropping the last one locks every shard.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;
use trilith_redis::Mode;
use trilith_redis::command::Author;
use trilith_redis::slot::RANGE_COUNT;

use super::recent::{Epoch, RecentChanges};
use super::tracker::Tracker;
use crate::hash::Secret;

/// The tracked keys, sharded by their range in cluster mode. In standalone mode the shards only spread the locks.
#[derive(Debug)]
pub(super) struct Table {
    shards: Vec<Mutex<Shard>>,
    secret: Secret,
    len: AtomicUsize,
    /// The clock hand: the shard and hash at which eviction continues. It sweeps the whole table, so all keys last about
    /// equally long.
    hand: Mutex<(usize, u64)>,
}

#[derive(Debug, Default)]
struct Shard {
    by_hash: BTreeMap<u64, TrackedKey>,
    recent: RecentChanges,
}

impl Shard {
    fn get_mut(&mut self, key: &[u8], hash: u64) -> Option<&mut TrackedKey> {
        let tracked = self.by_hash.get_mut(&hash)?;
        (tracked.key == key).then_some(tracked)
    }
}

/// A key and its readers.
#[derive(Debug)]
pub(super) struct TrackedKey {
    pub(super) key: Bytes,
    readers: Vec<Weak<Tracker>>,
}

impl TrackedKey {
    /// The readers that still have tracking enabled.
    pub(super) fn readers(&self) -> impl Iterator<Item = Arc<Tracker>> {
        self.readers.iter().filter_map(Weak::upgrade)
    }
}

impl Table {
    pub(super) fn new(secret: Secret) -> Self {
        Self {
            shards: (0..RANGE_COUNT).map(|_| Mutex::default()).collect(),
            secret,
            len: AtomicUsize::new(0),
            hand: Mutex::default(),
        }
    }

    pub(super) fn len(&self) -> usize {
        self.len.load(Relaxed)
    }

    /// The number of (key, reader) pairs.
    pub(super) fn items(&self) -> usize {
        let count_shard = |shard: &Mutex<Shard>| -> usize {
            (shard.lock().by_hash.values().map(|it| it.readers.len())).sum()
        };
        self.shards.iter().map(count_shard).sum()
    }

    fn locate(&self, key: &[u8]) -> (&Mutex<Shard>, u64) {
        let shard = &self.shards[Mode::Cluster.range_of(key) as usize];
        (shard, self.secret.hash(key))
    }

    /// Adds a reader. Returns any key displaced by a hash collision, which must be invalidated.
    pub(super) fn insert(&self, key: &[u8], reader: &Arc<Tracker>) -> Option<TrackedKey> {
        let ((shard, hash), reader) = (self.locate(key), Arc::downgrade(reader));
        let mut shard = shard.lock();
        if let Some(TrackedKey { readers, .. }) = shard.get_mut(key, hash) {
            if !readers.iter().any(|other| other.ptr_eq(&reader)) {
                readers.retain(is_alive);
                readers.push(reader);
            }
            return None;
        }
        let tracked = TrackedKey {
            // The caller's bytes may be a slice of a large buffer.
            key: Bytes::copy_from_slice(key),
            readers: vec![reader],
        };
        let displaced = shard.by_hash.insert(hash, tracked);
        self.len.fetch_add(displaced.is_none().into(), Relaxed);
        displaced
    }

    /// Handles a change of a key: removes and returns its readers. A reader that ignores this change (NOLOOP) stays
    /// registered, because it keeps the key cached. The change is recorded if `epoch` returns `Some`.
    pub(super) fn on_key_change(
        &self,
        key: &[u8],
        author: Option<Author>,
        epoch: impl FnOnce() -> Option<Epoch>,
    ) -> Vec<Arc<Tracker>> {
        let (shard, hash) = self.locate(key);
        let mut shard = shard.lock();
        // Read under the lock, so that a shard's changes are in the order of their epochs.
        if let Some(epoch) = epoch() {
            shard.recent.record(hash, author, epoch);
        }
        let Some(tracked) = shard.get_mut(key, hash) else {
            return Vec::new();
        };
        let readers: Vec<_> = tracked.readers().collect();
        if let Some(writer) = readers.iter().find(|reader| reader.ignores(author)) {
            tracked.readers = vec![Arc::downgrade(writer)];
        } else {
            shard.by_hash.remove(&hash);
            self.len.fetch_sub(1, Relaxed);
        }
        readers
    }

    /// Removes a reader of a key that may have changed since an epoch. Returns whether it did.
    pub(super) fn remove_if_changed(
        &self,
        key: &[u8],
        reader: &Arc<Tracker>,
        since: Epoch,
    ) -> bool {
        let ((shard, hash), ignored) = (self.locate(key), reader.author());
        let mut shard = shard.lock();
        if !shard.recent.contains(hash, since, ignored) {
            return false;
        }
        let Some(TrackedKey { readers, .. }) = shard.get_mut(key, hash) else {
            return false;
        };
        let before = readers.len();
        readers.retain(|other| other.as_ptr() != Arc::as_ptr(reader));
        let is_removed = readers.len() < before;
        if readers.is_empty() {
            shard.by_hash.remove(&hash);
            self.len.fetch_sub(1, Relaxed);
        }
        is_removed
    }

    /// Handles a change of all keys of a range: removes and returns those that are tracked.
    pub(super) fn on_range_change(
        &self,
        mode: Mode,
        range: u32,
        epoch: impl Fn() -> Epoch,
    ) -> Vec<TrackedKey> {
        let per_range = usize::from(RANGE_COUNT / mode.range_count());
        let shards = self.shards.chunks(per_range).nth(range as usize);
        let mut removed = Vec::new();
        for shard in shards.unwrap_or_default() {
            let mut shard = shard.lock();
            shard.recent.record_all(epoch());
            self.len.fetch_sub(shard.by_hash.len(), Relaxed);
            removed.extend(std::mem::take(&mut shard.by_hash).into_values());
        }
        removed
    }

    /// Removes the next key in the order of eviction, which must then be invalidated.
    pub(super) fn evict(&self) -> Option<TrackedKey> {
        let (index, from) = &mut *self.hand.lock();
        for _ in 0..=self.shards.len() {
            let mut shard = self.shards[*index].lock();
            if let Some((&hash, _)) = shard.by_hash.range(*from..).next() {
                *from = hash;
                self.len.fetch_sub(1, Relaxed);
                return shard.by_hash.remove(&hash);
            }
            (*index, *from) = ((*index + 1) % self.shards.len(), 0);
        }
        None
    }

    /// Removes the keys whose readers have all stopped tracking.
    pub(super) fn remove_abandoned(&self) {
        for shard in &self.shards {
            let by_hash = &mut shard.lock().by_hash;
            let before = by_hash.len();
            by_hash.retain(|_, tracked| tracked.readers.iter().any(is_alive));
            self.len.fetch_sub(before - by_hash.len(), Relaxed);
        }
    }
}

pub(super) fn is_alive(tracker: &Weak<Tracker>) -> bool {
    tracker.strong_count() > 0
}
