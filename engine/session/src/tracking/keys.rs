//! Sends invalidations to the clients that track a key.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed, Ordering::SeqCst};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::RwLock;
use trilith_redis::Mode;
use trilith_redis::command::Author;

use super::listener::Listener;
use super::recent::Epoch;
use super::table::{Table, Tracked, is_alive};
use crate::hash::Secret;

/// The most keys that one read evicts. After the limit is lowered, the table shrinks gradually, so that the
/// invalidations do not overflow the clients' buffers.
const EVICTIONS_PER_READ: usize = 2;

type Listeners = RwLock<Vec<Weak<Listener>>>;

/// The keys that tracking clients have read.
#[derive(Debug)]
pub struct TrackedKeys {
    table: Table,
    /// `tracking-table-max-keys`; 0 for no limit.
    max_keys: AtomicUsize,
    listeners: Listeners,
    /// Clients that hear of keys without having read them.
    broadcasts: Listeners,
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
            listeners: RwLock::default(),
            broadcasts: RwLock::default(),
            clients: AtomicUsize::new(0),
            pending: AtomicUsize::new(0),
            epoch: AtomicU64::new(0),
        }
    }

    /// Whether any client hears of changes.
    pub fn is_any(&self) -> bool {
        self.clients() > 0
    }

    /// How many clients do.
    pub fn clients(&self) -> usize {
        self.clients.load(SeqCst)
    }

    /// How many keys are remembered.
    pub fn keys(&self) -> usize {
        self.table.len()
    }

    /// How many pairs of a key and one of its readers are remembered.
    pub fn items(&self) -> usize {
        self.table.items()
    }

    /// How many prefixes are heard of.
    pub fn prefixes(&self) -> usize {
        let all = upgraded(&self.broadcasts);
        all.iter()
            .map(|listener| listener.how().prefixes.len())
            .sum()
    }

    /// Sets `tracking-table-max-keys`; 0 is no limit.
    pub fn set_max_keys(&self, max_keys: usize) {
        self.max_keys.store(max_keys, Relaxed);
    }

    pub(super) fn join(&self, listener: &Arc<Listener>) {
        self.listeners.write().push(Arc::downgrade(listener));
        self.clients.fetch_add(1, SeqCst);
    }

    pub(super) fn leave(&self) {
        self.listeners.write().retain(is_alive);
        self.broadcasts.write().retain(is_alive);
        if self.clients.fetch_sub(1, SeqCst) == 1 {
            self.table.remove_abandoned();
        }
    }

    pub(super) fn broadcast_to(&self, listener: &Arc<Listener>) {
        let listener = Arc::downgrade(listener);
        let mut broadcasts = self.broadcasts.write();
        if !broadcasts.iter().any(|other| other.ptr_eq(&listener)) {
            broadcasts.push(listener);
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

    pub(super) fn remember(&self, key: &[u8], listener: &Arc<Listener>, max_bytes: usize) {
        if let Some(displaced) = self.table.insert(key, listener) {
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

    /// A key has changed. `max_bytes` is what may wait for a client that does not read, in bytes.
    pub(crate) fn invalidate(&self, key: &[u8], author: Option<Author>, max_bytes: usize) {
        let epoch = || (self.pending.load(SeqCst) > 0).then(|| self.epoch.load(SeqCst));
        let readers = self.table.change(key, author, epoch).into_iter();
        let others = upgraded(&self.broadcasts).into_iter();
        for listener in readers.chain(others.filter(|listener| listener.hears_of(key))) {
            if !listener.ignores(author) {
                listener.tell(Some(vec![Bytes::copy_from_slice(key)]), max_bytes);
            }
        }
    }

    /// Invalidates a key for one of its readers, if it may have changed since an epoch.
    pub(super) fn invalidate_if_changed(
        &self,
        key: &[u8],
        reader: &Arc<Listener>,
        since: Epoch,
        max_bytes: usize,
    ) {
        if self.table.remove_if_changed(key, reader, since) {
            reader.tell(Some(vec![Bytes::copy_from_slice(key)]), max_bytes);
        }
    }

    /// Any key of a range may have changed.
    pub(crate) fn invalidate_all(&self, mode: Mode, range: u32, max_bytes: usize) {
        let mut told: BTreeMap<u64, (Arc<Listener>, Vec<Bytes>)> = BTreeMap::new();
        for tracked in self
            .table
            .change_all(mode, range, || self.epoch.load(SeqCst))
        {
            for listener in tracked.readers() {
                let (_, keys) = told
                    .entry(listener.id())
                    .or_insert_with(|| (listener, Vec::new()));
                keys.push(tracked.key.clone());
            }
        }
        for (listener, keys) in told.into_values() {
            listener.tell(Some(keys), max_bytes);
        }
        for listener in upgraded(&self.broadcasts) {
            listener.tell(None, max_bytes);
        }
    }

    /// Empties the table, and has every tracking client drop its cache.
    pub(crate) fn flush(&self, max_bytes: usize) {
        // The only range of standalone mode spans all shards.
        (self.table).change_all(Mode::Standalone, 0, || self.epoch.load(SeqCst));
        for listener in upgraded(&self.listeners) {
            listener.tell(None, max_bytes);
        }
    }
}

fn invalidate_readers(tracked: &Tracked, max_bytes: usize) {
    for reader in tracked.readers() {
        reader.tell(Some(vec![tracked.key.clone()]), max_bytes);
    }
}

fn upgraded(listeners: &Listeners) -> Vec<Arc<Listener>> {
    listeners.read().iter().filter_map(Weak::upgrade).collect()
}
