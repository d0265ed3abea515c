//! Passes the store's key changes on to client tracking and to keyspace notifications, and its messages to
//! subscribers.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use trilith_redis::Mode;
use trilith_redis::command::{Event, KeyspaceListener, Message, PubSubMessage};
use trilith_store::{MaybeSend, MaybeSync};

use super::Events;
use crate::Hub;

/// Reports whether this node publishes the change of a range that is being applied: in cluster mode if it leads the
/// range, and in standalone mode unless it is replaying.
trait Publishes: Fn(u32) -> bool + MaybeSend + MaybeSync {}

impl<F: Fn(u32) -> bool + MaybeSend + MaybeSync> Publishes for F {}

/// Keyspace notifications are published while this exists. It is separate from the [`Notifier`] so that the store,
/// which owns the notifier, is not kept alive by it.
pub struct KeyEvents {
    _publishes: Arc<dyn Publishes>,
}

/// The [`KeyspaceListener`] to register with the store.
#[derive(Debug)]
pub struct Notifier {
    hub: Arc<Hub>,
    mode: Mode,
    publishes: Weak<dyn Publishes>,
}

impl KeyEvents {
    /// Creates the watcher for a hub. `publishes` reports whether this node publishes the events of a range.
    pub fn new(
        hub: &Arc<Hub>,
        mode: Mode,
        publishes: impl Fn(u32) -> bool + MaybeSend + MaybeSync + 'static,
    ) -> (Self, Arc<Notifier>) {
        let publishes: Arc<dyn Publishes> = Arc::new(publishes);
        let notifier = Notifier {
            hub: Arc::clone(hub),
            mode,
            publishes: Arc::downgrade(&publishes),
        };
        (
            Self {
                _publishes: publishes,
            },
            Arc::new(notifier),
        )
    }
}

impl fmt::Debug for KeyEvents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("KeyEvents")
    }
}

impl Notifier {
    fn publishes(&self, range: u32) -> bool {
        (self.publishes.upgrade()).is_some_and(|publishes| publishes(range))
    }
}

impl KeyspaceListener for Notifier {
    fn is_enabled(&self) -> bool {
        let hub = &self.hub;
        hub.publishes_events.load(Relaxed) || hub.tracked_keys.is_any()
    }

    fn on_range_reset(&self, range: u32) {
        self.hub.invalidate_range(self.mode, range);
    }

    fn on_flush(&self, range: u32) -> bool {
        // In cluster mode, a flush has an entry in each range that its node leads. The first stands for all of them.
        let is_first = self.mode == Mode::Standalone
            || self.publishes(range) && !(0..range).rev().any(|lower| self.publishes(lower));
        if is_first {
            self.hub.tracked_keys.flush(self.hub.max_push_bytes());
        }
        is_first
    }

    fn wants_messages(&self) -> bool {
        self.mode == Mode::Standalone
    }

    fn on_message(&self, range: u32, message: Message<'_>) {
        let (channel, is_shard) = (Bytes::copy_from_slice(message.channel), message.is_shard);
        if self.publishes(range) {
            self.hub.publish(&PubSubMessage {
                channel,
                message: Bytes::copy_from_slice(message.message),
                is_shard,
            });
        } else {
            // Only a client that subscribed while there was no leader is here so early. The message may be newer.
            let lost = BTreeSet::from([(channel, is_shard)]);
            self.hub.channels.report_gap(Some(&lost));
        }
    }

    fn on_messages_lost(&self) {
        self.hub.channels.report_gap(None);
    }

    fn on_change(&self, range: u32, event: Event<'_>) {
        let (hub, max_bytes) = (&self.hub, self.hub.max_push_bytes());
        if hub.tracked_keys.is_any() {
            // A command may come across expired data, but its client has not made that change.
            let author = (event.author).filter(|_| !matches!(event.name, "expired" | "hexpired"));
            hub.tracked_keys.invalidate(event.key, author, max_bytes);
        }
        if !hub.publishes_events.load(Relaxed) || event.name.is_empty() {
            return;
        }
        let wanted = Events::of_bits(hub.keyspace_events.load(Relaxed));
        if !wanted.has(event.class) || !self.publishes(range) {
            return;
        }
        let (name, key) = (
            Bytes::copy_from_slice(event.name.as_bytes()),
            Bytes::copy_from_slice(event.key),
        );
        if wanted.has('K') {
            let prefix = format!("__keyspace@{}__:", event.database);
            let channel = [prefix.as_bytes(), event.key].concat().into();
            hub.channels.publish(&channel, &name, max_bytes);
        }
        if wanted.has('E') {
            let channel = format!("__keyevent@{}__:{}", event.database, event.name).into();
            hub.channels.publish(&channel, &key, max_bytes);
        }
    }
}
