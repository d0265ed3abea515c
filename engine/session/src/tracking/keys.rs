//! Which clients have read which keys and hear when they change.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use trilith_redis::Mode;
use trilith_redis::command::Author;
use trilith_redis::slot::RANGE_COUNT;

use super::listener::Listener;
use crate::hash::{KeyMap, Secret};

/// Keys of one range that are remembered; for one more, another is said to have changed. A million in all.
const KEYS_OF_RANGE_MAX: usize = 4096;

type Readers = Vec<Weak<Listener>>;

/// The keys that tracking clients have read.
#[derive(Debug)]
pub struct TrackedKeys {
    /// By their range in cluster mode. In standalone mode the division only spreads the locks.
    ranges: Vec<Mutex<KeyMap<Readers>>>,
    /// Clients that hear of keys without having read them.
    broadcasts: RwLock<Readers>,
    clients: AtomicUsize,
}

impl TrackedKeys {
    pub(crate) fn new(secret: Secret) -> Self {
        let range = |_| Mutex::new(KeyMap::with_hasher(secret));
        Self {
            ranges: (0..RANGE_COUNT).map(range).collect(),
            broadcasts: RwLock::default(),
            clients: AtomicUsize::new(0),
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
        self.ranges.iter().map(|keys| keys.lock().len()).sum()
    }

    /// How many pairs of a key and one of its readers are remembered.
    pub fn items(&self) -> usize {
        let of_range =
            |keys: &Mutex<KeyMap<Readers>>| keys.lock().values().map(Vec::len).sum::<usize>();
        self.ranges.iter().map(of_range).sum()
    }

    /// How many prefixes are heard of.
    pub fn prefixes(&self) -> usize {
        let all = self.broadcasting();
        all.iter()
            .map(|listener| listener.how().prefixes.len())
            .sum()
    }

    pub(super) fn join(&self) {
        self.clients.fetch_add(1, SeqCst);
    }

    pub(super) fn leave(&self) {
        self.broadcasts.write().retain(is_there);
        if self.clients.fetch_sub(1, SeqCst) == 1 {
            // What the last client has read; others that come just now keep theirs.
            for keys in &self.ranges {
                keys.lock()
                    .retain(|_, readers| readers.iter().any(is_there));
            }
        }
    }

    pub(super) fn broadcast_to(&self, listener: &Arc<Listener>) {
        let listener = Arc::downgrade(listener);
        let mut broadcasts = self.broadcasts.write();
        if !broadcasts.iter().any(|other| other.ptr_eq(&listener)) {
            broadcasts.push(listener);
        }
    }

    pub(super) fn remember(&self, key: &[u8], listener: &Arc<Listener>, max_bytes: usize) {
        let listener = Arc::downgrade(listener);
        let mut keys = self.range_of(key).lock();
        if let Some(readers) = keys.get_mut(key) {
            if !readers.iter().any(|other| other.ptr_eq(&listener)) {
                readers.retain(is_there);
                readers.push(listener);
            }
            return;
        }
        let is_full = keys.len() >= KEYS_OF_RANGE_MAX;
        let other = keys.keys().next().filter(|_| is_full).cloned();
        // What was read may be a part of something large.
        keys.insert(Bytes::copy_from_slice(key), vec![listener]);
        drop(keys);
        if let Some(other) = other {
            self.invalidate(&other, None, max_bytes);
        }
    }

    /// A key has changed. `max_bytes` is what may wait for a client that does not read, in bytes.
    pub(crate) fn invalidate(&self, key: &[u8], author: Option<Author>, max_bytes: usize) {
        let readers = self.take_readers(key, author).into_iter();
        let others = self.broadcasting().into_iter();
        for listener in readers.chain(others.filter(|listener| listener.hears_of(key))) {
            if !listener.ignores(author) {
                listener.tell(Some(vec![Bytes::copy_from_slice(key)]), max_bytes);
            }
        }
    }

    /// Removes and returns the readers of a key. One that ignores this change also stays registered: it keeps the key
    /// in its cache, and has to learn of the next change by another client.
    fn take_readers(&self, key: &[u8], author: Option<Author>) -> Vec<Arc<Listener>> {
        let mut keys = self.range_of(key).lock();
        let Some((key, readers)) = keys.remove_entry(key) else {
            return Vec::new();
        };
        // No listener may be dropped while the lock is held: that would take it again.
        let readers: Vec<_> = readers.iter().filter_map(Weak::upgrade).collect();
        if let Some(own) = readers.iter().find(|reader| reader.ignores(author)) {
            keys.insert(key, vec![Arc::downgrade(own)]);
        }
        readers
    }

    /// Any key of a range may have changed.
    pub(crate) fn invalidate_all(&self, mode: Mode, range: u32, max_bytes: usize) {
        let parts = usize::from(RANGE_COUNT / mode.range_count());
        let Some(parts) = self.ranges.chunks(parts).nth(range as usize) else {
            return;
        };
        let keys = parts.iter().flat_map(|keys| {
            let mut locked = keys.lock();
            let empty = KeyMap::with_hasher(*locked.hasher());
            std::mem::replace(&mut *locked, empty)
        });
        let mut told: BTreeMap<u64, (Arc<Listener>, Vec<Bytes>)> = BTreeMap::new();
        for (key, readers) in keys {
            for listener in readers.iter().filter_map(Weak::upgrade) {
                let (_, keys) = told
                    .entry(listener.id())
                    .or_insert_with(|| (listener, Vec::new()));
                keys.push(key.clone());
            }
        }
        for (listener, keys) in told.into_values() {
            listener.tell(Some(keys), max_bytes);
        }
        for listener in self.broadcasting() {
            listener.tell(None, max_bytes);
        }
    }

    fn range_of(&self, key: &[u8]) -> &Mutex<KeyMap<Readers>> {
        &self.ranges[Mode::Cluster.range_of(key) as usize]
    }

    fn broadcasting(&self) -> Vec<Arc<Listener>> {
        let broadcasts = self.broadcasts.read();
        broadcasts.iter().filter_map(Weak::upgrade).collect()
    }
}

fn is_there(listener: &Weak<Listener>) -> bool {
    listener.strong_count() > 0
}
