//! Keyspace events: changes of keys as messages on channels of this node.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use trilith::command::{Event, Watcher};

use crate::server::live::{Events, Setting};
use crate::server::shared::Shared;
use crate::server::tracking::TrackedKeys;
use crate::server::watched_keys::WatchedKeys;

/// Whether this node leads a range: followers see the same changes, and stay silent.
type Leads = Box<dyn Fn(u32) -> bool + Send + Sync>;

/// A server's subscription to what the store tells of changes of keys.
pub struct KeyEvents {
    notifier: Arc<Notifier>,
    leads: Leads,
}

/// Turns what the store tells into messages.
#[derive(Debug)]
pub struct Notifier {
    /// Whether changes are wanted as messages.
    is_on: AtomicBool,
    watched_keys: Arc<WatchedKeys>,
    tracked_keys: Arc<TrackedKeys>,
    shared: Weak<Shared>,
}

impl KeyEvents {
    /// For the clients of a server. The notifier is what the store is to tell.
    pub fn new(
        shared: &Arc<Shared>,
        leads: impl Fn(u32) -> bool + Send + Sync + 'static,
    ) -> (Self, Arc<Notifier>) {
        let notifier = Arc::new(Notifier {
            is_on: AtomicBool::new(false),
            watched_keys: Arc::clone(&shared.watched_keys),
            tracked_keys: Arc::clone(&shared.tracked_keys),
            shared: Arc::downgrade(shared),
        });
        let this = Self {
            notifier: Arc::clone(&notifier),
            leads: Box::new(leads),
        };
        (this, notifier)
    }

    /// Turns the messages on or off.
    pub fn turn(&self, on: bool) {
        self.notifier.is_on.store(on, Relaxed);
    }
}

impl std::fmt::Debug for KeyEvents {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.notifier.is_on.fmt(f)
    }
}

impl Notifier {
    /// What may wait for a client that does not read, in bytes.
    fn most(&self) -> Option<usize> {
        let shared = self.shared.upgrade()?;
        Some(shared.live.size(Setting::PubSubBufferLimit))
    }
}

impl Watcher for Notifier {
    fn is_on(&self) -> bool {
        self.is_on.load(Relaxed) || self.watched_keys.is_any() || self.tracked_keys.is_any()
    }

    fn saw_all(&self, range: u32) {
        if let Some(most) = self.most() {
            self.tracked_keys.invalidate_all(range, most);
        }
    }

    fn saw(&self, range: u32, event: Event<'_>) {
        self.watched_keys.touch(event.database, event.key);
        if self.tracked_keys.is_any()
            && let Some(most) = self.most()
        {
            self.tracked_keys.invalidate(range, event.key, most);
        }
        if !self.is_on.load(Relaxed) || event.name.is_empty() {
            return;
        }
        let Some(shared) = self.shared.upgrade() else {
            return;
        };
        let Some(events) = shared.key_events.get() else {
            return;
        };
        let wanted = Events::of_bits(shared.live.get(Setting::NotifyKeyspaceEvents));
        if !wanted.has(event.class) || !(events.leads)(range) {
            return;
        }
        let most = shared.live.size(Setting::PubSubBufferLimit);
        let (name, key) = (
            Bytes::copy_from_slice(event.name.as_bytes()),
            Bytes::copy_from_slice(event.key),
        );
        if wanted.has('K') {
            let prefix = format!("__keyspace@{}__:", event.database);
            let channel = [prefix.as_bytes(), event.key].concat().into();
            shared.channels.publish(&channel, &name, most);
        }
        if wanted.has('E') {
            let channel = format!("__keyevent@{}__:{}", event.database, event.name).into();
            shared.channels.publish(&channel, &key, most);
        }
    }
}
