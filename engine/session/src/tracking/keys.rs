//! Sends invalidations to the clients that track a key.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed, Ordering::SeqCst};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::RwLock;
use trilith_redis::Mode;
use trilith_redis::command::Author;

use super::recent::Epoch;
use super::table::{Table, TrackedKey, is_alive};
use super::tracker::Tracker;
use crate::hash::Secret;

/// The maximum number of keys that one read evicts. After the limit is lowered, the table shrinks gradually, so that the
/// invalidations do not overflow the clients' buffers.
const EVICTIONS_PER_READ: usize = 2;

type Trackers = RwLock<Vec<Weak<Tracker>>>;

/// The keys that tracking clients have read.
#[derive(Debug)]
pub struct TrackedKeys {
    table: Table,
    /// `tracking-table-max-keys`; 0 for no limit.
    max_keys: AtomicUsize,
    trackers: Trackers,
    /// The clients in BCAST mode.
    broadcast_trackers: Trackers,
    clients: AtomicUsize,
    /// The number of [`PendingReads`](super::PendingReads). Changes are recorded while there are any.
    pending: AtomicUsize,
    epoch: AtomicU64,
}

impl TrackedKeys {
    pub(crate) fn new(secret: Secret) -> Self {
        Self {
            table: Table::new(secret),
            max_keys: AtomicUsize::new(0),
            trackers: RwLock::default(),
            broadcast_trackers: RwLock::default(),
            clients: AtomicUsize::new(0),
            pending: AtomicUsize::new(0),
            epoch: AtomicU64::new(0),
        }
    }

    /// Whether any client has tracking enabled.
    pub fn has_clients(&self) -> bool {
        self.clients() > 0
    }

    /// The number of tracking clients.
    pub fn clients(&self) -> usize {
        self.clients.load(SeqCst)
    }

    /// The number of tracked keys.
    pub fn keys(&self) -> usize {
        self.table.len()
    }

    /// The number of (key, reader) pairs.
    pub fn items(&self) -> usize {
        self.table.items()
    }

    /// The total number of BCAST prefixes.
    pub fn prefixes(&self) -> usize {
        let all = live_trackers(&self.broadcast_trackers).into_iter();
        all.map(|tracker| tracker.options().prefixes.len()).sum()
    }

    /// Sets `tracking-table-max-keys`; 0 is no limit.
    pub fn set_max_keys(&self, max_keys: usize) {
        self.max_keys.store(max_keys, Relaxed);
    }

    pub(super) fn register(&self, tracker: &Arc<Tracker>) {
        self.trackers.write().push(Arc::downgrade(tracker));
        self.clients.fetch_add(1, SeqCst);
    }

    pub(super) fn unregister(&self) {
        self.trackers.write().retain(is_alive);
        self.broadcast_trackers.write().retain(is_alive);
        if self.clients.fetch_sub(1, SeqCst) == 1 {
            self.table.remove_abandoned();
        }
    }

    pub(super) fn register_broadcast(&self, tracker: &Arc<Tracker>) {
        let tracker = Arc::downgrade(tracker);
        let mut trackers = self.broadcast_trackers.write();
        if !trackers.iter().any(|other| other.ptr_eq(&tracker)) {
            trackers.push(tracker);
        }
    }

    /// Records changes until [`end_recording`](Self::end_recording), and returns the epoch that begins now.
    pub(super) fn begin_recording(&self) -> Epoch {
        self.pending.fetch_add(1, SeqCst);
        self.epoch.fetch_add(1, SeqCst) + 1
    }

    pub(super) fn end_recording(&self) {
        self.pending.fetch_sub(1, SeqCst);
    }

    pub(super) fn track(&self, key: &[u8], tracker: &Arc<Tracker>, max_bytes: usize) {
        if let Some(displaced) = self.table.insert(key, tracker) {
            invalidate_readers(&displaced, max_bytes);
        }
        self.evict(EVICTIONS_PER_READ, max_bytes);
    }

    /// Invalidates up to `count` keys while the table exceeds its limit.
    pub(crate) fn evict(&self, count: usize, max_bytes: usize) {
        let is_over_limit =
            |_: &usize| (1..self.table.len()).contains(&self.max_keys.load(Relaxed));
        let evictions = (0..count).take_while(is_over_limit);
        for evicted in evictions.map_while(|_| self.table.evict()) {
            invalidate_readers(&evicted, max_bytes);
        }
    }

    /// Invalidates a changed key. `max_bytes` is the limit on a client's push backlog.
    pub(crate) fn invalidate(&self, key: &[u8], author: Option<Author>, max_bytes: usize) {
        let epoch = || (self.pending.load(SeqCst) > 0).then(|| self.epoch.load(SeqCst));
        let readers = self.table.on_key_change(key, author, epoch).into_iter();
        let broadcast = live_trackers(&self.broadcast_trackers).into_iter();
        for tracker in readers.chain(broadcast.filter(|tracker| tracker.matches_prefix(key))) {
            if !tracker.ignores(author) {
                tracker.notify(Some(vec![Bytes::copy_from_slice(key)]), max_bytes);
            }
        }
    }

    /// Invalidates a key for one of its readers, if it may have changed since an epoch.
    pub(super) fn invalidate_if_changed(
        &self,
        key: &[u8],
        reader: &Arc<Tracker>,
        since: Epoch,
        max_bytes: usize,
    ) {
        if self.table.remove_if_changed(key, reader, since) {
            reader.notify(Some(vec![Bytes::copy_from_slice(key)]), max_bytes);
        }
    }

    /// Invalidates all keys of a range.
    pub(crate) fn invalidate_all(&self, mode: Mode, range: u32, max_bytes: usize) {
        let mut keys_by_client: BTreeMap<u64, (Arc<Tracker>, Vec<Bytes>)> = BTreeMap::new();
        let epoch = || self.epoch.load(SeqCst);
        for tracked in self.table.on_range_change(mode, range, epoch) {
            for tracker in tracked.readers() {
                let entry = keys_by_client.entry(tracker.id());
                let (_, keys) = entry.or_insert_with(|| (tracker, Vec::new()));
                keys.push(tracked.key.clone());
            }
        }
        for (tracker, keys) in keys_by_client.into_values() {
            tracker.notify(Some(keys), max_bytes);
        }
        for tracker in live_trackers(&self.broadcast_trackers) {
            tracker.notify(None, max_bytes);
        }
    }

    /// Empties the table, and invalidates the entire cache of every tracking client.
    pub(crate) fn flush(&self, max_bytes: usize) {
        // The only range of standalone mode spans all shards.
        (self.table).on_range_change(Mode::Standalone, 0, || self.epoch.load(SeqCst));
        for tracker in live_trackers(&self.trackers) {
            tracker.notify(None, max_bytes);
        }
    }
}

fn invalidate_readers(tracked: &TrackedKey, max_bytes: usize) {
    for reader in tracked.readers() {
        reader.notify(Some(vec![tracked.key.clone()]), max_bytes);
    }
}

fn live_trackers(trackers: &Trackers) -> Vec<Arc<Tracker>> {
    trackers.read().iter().filter_map(Weak::upgrade).collect()
}
