//! A client that hears of changes.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;
use trilith_redis::command::Author;

use super::TrackedKeys;
use crate::clients::{Entry, Push};

/// See the module.
#[derive(Debug)]
pub struct Listener {
    keys: Arc<TrackedKeys>,
    entry: Arc<Entry>,
    how: Mutex<How>,
}

/// How it hears of them.
#[derive(Clone, Debug, Default)]
pub struct How {
    /// The connection that is told in its place, and that one's number.
    pub redirect: Option<(u64, Weak<Entry>)>,
    /// What keys begin with that it hears of without having read them.
    pub prefixes: Vec<Bytes>,
    /// The author of its own writes, with NOLOOP.
    pub author: Option<Author>,
}

impl Listener {
    /// One that hears of nothing yet.
    pub fn new(keys: &Arc<TrackedKeys>, entry: &Arc<Entry>) -> Arc<Self> {
        let listener = Arc::new(Self {
            keys: Arc::clone(keys),
            entry: Arc::clone(entry),
            how: Mutex::default(),
        });
        keys.join(&listener);
        listener
    }

    /// The number of its connection.
    pub fn id(&self) -> u64 {
        self.entry.id
    }

    /// How it hears.
    pub fn how(&self) -> How {
        self.how.lock().clone()
    }

    /// Changes that.
    pub fn set(self: &Arc<Self>, how: How) {
        let broadcasts = !how.prefixes.is_empty();
        *self.how.lock() = how;
        if broadcasts {
            self.keys.broadcast_to(self);
        }
    }

    /// It reads a key, and is to hear when that changes.
    pub fn remember(self: &Arc<Self>, key: &[u8], max_bytes: usize) {
        self.keys.remember(key, self, max_bytes);
    }

    /// No client here hears when a key changes: one that has read it should not keep it.
    pub fn forget(&self, key: &[u8], max_bytes: usize) {
        self.keys.invalidate(key, None, max_bytes);
    }

    /// The author of its own writes, with NOLOOP.
    pub fn author(&self) -> Option<Author> {
        self.how.lock().author
    }

    /// Whether a change is its own, and it has asked not to be notified of those.
    pub fn ignores(&self, author: Option<Author>) -> bool {
        author.is_some() && self.author() == author
    }

    /// Whether it hears of this key without having read it.
    pub fn hears_of(&self, key: &[u8]) -> bool {
        let how = self.how.lock();
        how.prefixes.iter().any(|prefix| key.starts_with(prefix))
    }

    /// Tells it that keys have changed; `None` if any may have.
    pub fn tell(&self, keys: Option<Vec<Bytes>>, max_bytes: usize) {
        let redirect = self.how.lock().redirect.clone();
        let push = Push::Invalidate(keys);
        match redirect.map(|(id, to)| (id, to.upgrade())) {
            None => self.entry.outbox.post(push, max_bytes),
            Some((_, Some(to))) => to.outbox.post(push, max_bytes),
            Some((id, None)) => self.entry.outbox.post(Push::RedirectBroken(id), max_bytes),
        }
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.keys.leave();
    }
}
