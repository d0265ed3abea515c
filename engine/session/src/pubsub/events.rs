//! Forwards the store's key changes to client tracking and keyspace notifications, and its messages to subscribers.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use trilith_redis::Mode;
use trilith_redis::command::{Event, KeyspaceListener, Message, PubSubMessage};
use trilith_store::{MaybeSend, MaybeSync};

use super::EventClasses;
use crate::Hub;

/// A predicate for whether this node publishes the change being applied to a range: in cluster mode if it leads the range,
/// and in standalone mode unless it is replaying.
trait PublishPredicate: Fn(u32) -> bool + MaybeSend + MaybeSync {}

impl<F: Fn(u32) -> bool + MaybeSend + MaybeSync> PublishPredicate for F {}

/// A guard that enables keyspace notifications while it exists. It is separate from the [`Notifier`] so that the store,
/// which owns the notifier, is not kept alive by it.
pub struct KeyEvents {
    _publishes: Arc<dyn PublishPredicate>,
}

/// The [`KeyspaceListener`] to register with the store.
#[derive(Debug)]
pub struct Notifier {
    hub: Arc<Hub>,
    mode: Mode,
    publishes: Weak<dyn PublishPredicate>,
}

impl KeyEvents {
    /// Creates the guard and the listener for a hub. `publishes` reports whether this node publishes the events of a range.
    pub fn new(
        hub: &Arc<Hub>,
        mode: Mode,
        publishes: impl Fn(u32) -> bool + MaybeSend + MaybeSync + 'static,
    ) -> (Self, Arc<Notifier>) {
        let _publishes: Arc<dyn PublishPredicate> = Arc::new(publishes);
        let notifier = Notifier {
            hub: Arc::clone(hub),
            mode,
            publishes: Arc::downgrade(&_publishes),
        };
        (Self { _publishes }, Arc::new(notifier))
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
        hub.publishes_events.load(Relaxed) || hub.tracked_keys.has_clients()
    }

    fn on_range_reset(&self, range: u32) {
        self.hub.invalidate_range(self.mode, range);
    }

    fn on_flush(&self, range: u32) -> bool {
        // In cluster mode, FLUSHALL logs an entry in each range that this node leads. Invalidate only for the first.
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
            // During replay, the only subscribers are those that subscribed while there was no leader. The message may be
            // newer than their subscription, so report it as lost.
            let lost = BTreeSet::from([(channel, is_shard)]);
            self.hub.channels.report_gap(Some(&lost));
        }
    }

    fn on_messages_lost(&self) {
        self.hub.channels.report_gap(None);
    }

    fn on_change(&self, range: u32, event: Event<'_>) {
        let (hub, max_bytes) = (&self.hub, self.hub.max_push_bytes());
        if hub.tracked_keys.has_clients() {
            // NOLOOP does not suppress expirations, even if the client's own command triggered them.
            let author = (event.author).filter(|_| !matches!(event.name, "expired" | "hexpired"));
            hub.tracked_keys.invalidate(event.key, author, max_bytes);
        }
        if !hub.publishes_events.load(Relaxed) || event.name.is_empty() {
            return;
        }
        let enabled = EventClasses::from_bits(hub.keyspace_events.load(Relaxed));
        if !enabled.has(event.class) || !self.publishes(range) {
            return;
        }
        let name = Bytes::copy_from_slice(event.name.as_bytes());
        let key = Bytes::copy_from_slice(event.key);
        if enabled.has('K') {
            let prefix = format!("__keyspace@{}__:", event.database);
            let channel = [prefix.as_bytes(), event.key].concat().into();
            hub.channels.publish(&channel, &name, max_bytes);
        }
        if enabled.has('E') {
            let channel = format!("__keyevent@{}__:{}", event.database, event.name).into();
            hub.channels.publish(&channel, &key, max_bytes);
        }
    }
}
