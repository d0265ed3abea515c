//! The recipient of a client's invalidations.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;
use trilith_redis::command::Author;

use super::TrackedKeys;
use crate::clients::{ClientEntry, Push};

/// A tracking client, as referenced by the tracking table.
#[derive(Debug)]
pub struct Tracker {
    keys: Arc<TrackedKeys>,
    entry: Arc<ClientEntry>,
    options: Mutex<TrackingOptions>,
}

/// The settings that filter and route a client's invalidations.
#[derive(Clone, Debug, Default)]
pub struct TrackingOptions {
    /// The ID and entry of the client that receives the invalidations instead (REDIRECT).
    pub redirect: Option<(u64, Weak<ClientEntry>)>,
    /// The key prefixes to track in BCAST mode.
    pub prefixes: Vec<Bytes>,
    /// The author of the client's own writes, with NOLOOP.
    pub author: Option<Author>,
}

impl Tracker {
    /// Creates and registers a tracker without keys or prefixes.
    pub fn new(keys: &Arc<TrackedKeys>, entry: &Arc<ClientEntry>) -> Arc<Self> {
        let tracker = Arc::new(Self {
            keys: Arc::clone(keys),
            entry: Arc::clone(entry),
            options: Mutex::default(),
        });
        keys.register(&tracker);
        tracker
    }

    /// The client ID.
    pub fn id(&self) -> u64 {
        self.entry.id
    }

    pub fn options(&self) -> TrackingOptions {
        self.options.lock().clone()
    }

    pub fn set_options(self: &Arc<Self>, options: TrackingOptions) {
        let is_broadcast = !options.prefixes.is_empty();
        *self.options.lock() = options;
        if is_broadcast {
            self.keys.register_broadcast(self);
        }
    }

    /// Registers the client as a reader of `key`.
    pub fn track(self: &Arc<Self>, key: &[u8], max_bytes: usize) {
        self.keys.track(key, self, max_bytes);
    }

    /// Invalidates a key whose changes this node cannot observe, so that no client caches it.
    pub fn invalidate_unobservable(&self, key: &[u8], max_bytes: usize) {
        self.keys.invalidate(key, None, max_bytes);
    }

    /// The author of the client's own writes, with NOLOOP.
    pub fn author(&self) -> Option<Author> {
        self.options.lock().author
    }

    /// Whether NOLOOP suppresses invalidations for changes by `author`.
    pub fn ignores(&self, author: Option<Author>) -> bool {
        author.is_some() && self.author() == author
    }

    /// Whether `key` has one of the client's BCAST prefixes.
    pub fn matches_prefix(&self, key: &[u8]) -> bool {
        let prefixes = &self.options.lock().prefixes;
        prefixes.iter().any(|prefix| key.starts_with(prefix))
    }

    /// Sends an invalidation for `keys`, or for all keys if `None`.
    pub fn notify(&self, keys: Option<Vec<Bytes>>, max_bytes: usize) {
        let redirect = self.options.lock().redirect.clone();
        let push = Push::Invalidate(keys);
        match redirect.map(|(id, target)| (id, target.upgrade())) {
            None => self.entry.outbox.post(push, max_bytes),
            Some((_, Some(target))) => target.outbox.post(push, max_bytes),
            Some((id, None)) => self.entry.outbox.post(Push::RedirectBroken(id), max_bytes),
        }
    }
}

impl Drop for Tracker {
    fn drop(&mut self) {
        self.keys.unregister();
    }
}
