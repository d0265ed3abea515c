//! Keyspace events: changes to keys, under Redis's event names.
//!
//! A command records its events while it runs, even if no listener is enabled: a listener may be enabled before the writes
//! become visible, and must not miss them. Listeners are notified once the writes are visible.
//!
//! ```text
//! event   range u16 · class u8 · database u8 · type u8 (255: none) · name bytes · key bytes
//!         range u16 · 0                        any key of the range may have changed
//!         range u16 · 1 · is shard u8 · channel bytes · message bytes      a Pub/Sub message
//!         0 u16 · 2 · author u64               the author of the following changes (0: none)
//!         range u16 · 3                        FLUSHDB or FLUSHALL has run, even if there were no keys
//! ```

use std::borrow::Cow;
use std::ops::Range;

use crate::collection::{Namespace, Type};
use crate::command::{Author, PubSubMessage};
use trilith_store::codec::{Decoder, put_bytes};
use trilith_store::storage::{MaybeSend, MaybeSync};

/// Receives keyspace events, on every replica.
pub trait KeyspaceListener: MaybeSend + MaybeSync {
    /// Whether the listener currently needs events. Called for every entry, so it must be very cheap.
    fn is_enabled(&self) -> bool;

    /// Handles a change to a key in `range`. Called in the range's log order, and must return quickly.
    fn on_change(&self, range: u32, event: Event<'_>);

    /// Reports that any key in `range` may have changed: all were removed, or this replica was replaced or removed.
    fn on_range_reset(&self, range: u32);

    /// Reports a FLUSHDB or FLUSHALL that starts at this range. Returns whether the listener now treats all keys of all
    /// ranges as changed, in which case [`on_range_reset`](Self::on_range_reset) is skipped for writes that are already
    /// visible.
    fn on_flush(&self, _range: u32) -> bool {
        false
    }

    /// Whether the listener needs logged Pub/Sub messages. Independent of [`is_enabled`](Self::is_enabled).
    fn wants_messages(&self) -> bool {
        false
    }

    /// Handles a Pub/Sub message, in order with key changes.
    fn on_message(&self, _range: u32, _message: Message<'_>) {}

    /// Reports that entries and their messages were skipped, because this replica was replaced or removed.
    fn on_messages_lost(&self) {}
}

trilith_store::opaque_debug!(KeyspaceListener);

/// A Pub/Sub message published by a log entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Message<'a> {
    /// The channel's name.
    pub channel: &'a [u8],
    /// The message body.
    pub message: &'a [u8],
    /// Whether the channel is a shard channel.
    pub is_shard: bool,
}

/// A decoded event of a log entry.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RecordedEvent<'a> {
    Change(Event<'a>),
    /// Any key of the range may have changed.
    Clear,
    /// FLUSHDB or FLUSHALL has run.
    Flush,
    Message(Message<'a>),
}

/// Reserved values of the class byte, which is otherwise a letter.
const CLEAR: u8 = 0;
const MESSAGE: u8 = 1;
const AUTHOR: u8 = 2;
const FLUSH: u8 = 3;

/// A keyspace event: a change to one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Event<'a> {
    /// The event's class in `notify-keyspace-events`, such as `g` for generic, `$` for strings or `x` for expired keys.
    pub class: char,
    /// The event name, such as `set` or `expired`. Empty for a change that Redis has no keyspace event for.
    pub name: &'a str,
    /// The key.
    pub key: &'a [u8],
    /// The key's database.
    pub database: u8,
    /// The key's type after the change, or `None` if it was removed.
    pub kind: Option<Type>,
    /// The connection whose command caused the event, if it requested attribution.
    pub author: Option<Author>,
}

/// The class and the name of an [`Event`].
pub type EventKind = (char, &'static str);

pub(crate) const SET: EventKind = ('$', "set");
pub(crate) const DELETED: EventKind = ('g', "del");
pub(crate) const EXPIRE: EventKind = ('g', "expire");
pub(crate) const PERSIST: EventKind = ('g', "persist");
pub(crate) const UNNAMED: EventKind = ('g', "");

#[inline]
pub(crate) fn put_change(
    out: &mut Vec<u8>,
    namespace: Namespace,
    key: &[u8],
    (class, name): EventKind,
    kind: Option<Type>,
) {
    let [low, high] = namespace.range.to_le_bytes();
    let kind = kind.map_or(u8::MAX, |kind| kind as u8);
    out.extend_from_slice(&[low, high, class as u8, namespace.database, kind]);
    put_bytes(out, name.as_bytes());
    put_bytes(out, key);
}

pub(crate) fn put_clear(out: &mut Vec<u8>, range: u16) {
    out.extend_from_slice(&range.to_le_bytes());
    out.push(CLEAR);
}

pub(crate) fn put_flush(out: &mut Vec<u8>, range: u16) {
    out.extend_from_slice(&range.to_le_bytes());
    out.push(FLUSH);
}

pub(crate) fn put_message(out: &mut Vec<u8>, range: u16, published: &PubSubMessage) {
    out.extend_from_slice(&range.to_le_bytes());
    out.extend_from_slice(&[MESSAGE, published.is_shard.into()]);
    put_bytes(out, &published.channel);
    put_bytes(out, &published.message);
}

fn put_authored(out: &mut Vec<u8>, author: Author, events: &[u8]) {
    for (author, events) in [(Some(author), events), (None, &[])] {
        out.extend_from_slice(&[0, 0, AUTHOR]);
        out.extend_from_slice(&Author::number(author).to_le_bytes());
        out.extend_from_slice(events);
    }
}

/// Marks the events from offset `start` on with their author.
#[cold]
pub(crate) fn attribute(events: &mut Vec<u8>, start: usize, author: Author) {
    if start < events.len() {
        let tail = events.split_off(start);
        put_authored(events, author, &tail);
    }
}

/// Marks spans of events with their authors. The spans are disjoint and in order.
pub(crate) fn with_authors<'a>(
    events: &'a [u8],
    authors: &[(Author, Range<usize>)],
) -> Cow<'a, [u8]> {
    if authors.is_empty() {
        return events.into();
    }
    let (mut out, mut copied) = (Vec::with_capacity(events.len()), 0);
    for (author, span) in authors {
        out.extend_from_slice(&events[copied..span.start]);
        put_authored(&mut out, *author, &events[span.clone()]);
        copied = span.end;
    }
    out.extend_from_slice(&events[copied..]);
    out.into()
}

/// Decodes recorded events, each with its range.
pub(crate) fn decode(events: &[u8]) -> impl Iterator<Item = (u32, RecordedEvent<'_>)> {
    let mut decoder = Decoder::new(events);
    let mut author = None;
    std::iter::from_fn(move || {
        loop {
            let range = u16::from_le_bytes([decoder.u8()?, decoder.u8()?]).into();
            let recorded = match decoder.u8()? {
                AUTHOR => {
                    author = Author::new(decoder.u64()?);
                    continue;
                }
                CLEAR => RecordedEvent::Clear,
                FLUSH => RecordedEvent::Flush,
                MESSAGE => RecordedEvent::Message(Message {
                    is_shard: decoder.u8()? != 0,
                    channel: decoder.bytes()?,
                    message: decoder.bytes()?,
                }),
                class => RecordedEvent::Change(Event {
                    class: class.into(),
                    database: decoder.u8()?,
                    kind: Type::ALL.get(usize::from(decoder.u8()?)).copied(),
                    name: str::from_utf8(decoder.bytes()?).ok()?,
                    key: decoder.bytes()?,
                    author,
                }),
            };
            return Some((range, recorded));
        }
    })
}

/// Whether a flush is among the recorded events.
pub(crate) fn has_flush(events: &[u8]) -> bool {
    decode(events).any(|(_, recorded)| matches!(recorded, RecordedEvent::Flush))
}

/// Returns the single-key changes among the recorded events.
pub(crate) fn changes(events: &[u8]) -> impl Iterator<Item = Event<'_>> {
    decode(events).filter_map(|(_, recorded)| match recorded {
        RecordedEvent::Change(event) => Some(event),
        RecordedEvent::Clear | RecordedEvent::Flush | RecordedEvent::Message(_) => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::testing::Store;

    #[test]
    fn an_author_applies_only_to_its_own_events() {
        let namespace = Namespace {
            range: 0,
            database: 0,
        };
        let mut change = Vec::new();
        put_change(&mut change, namespace, b"k", SET, None);
        let (len, author) = (change.len(), |number| Author::new(number).unwrap());
        let spans = [(author(7), len..2 * len), (author(8), 2 * len..3 * len)];
        let mut events = with_authors(&change.repeat(4), &spans).into_owned();
        let start = events.len();
        events.extend(&change);
        attribute(&mut events, start, author(9));
        events.extend(&change);
        let authors = changes(&events).map(|event| Author::number(event.author));
        assert_eq!(Vec::from_iter(authors), [0, 7, 8, 0, 9, 0]);
    }

    #[test]
    fn event_names_match_redis() {
        Store::at(1_000).assert_events(&[
            "SET k 1 => $ set k",
            "SET k 1 EX 5 => $ set k, g expire k",
            "SET k 1 KEEPTTL => $ set k",
            "GETEX k PERSIST => g persist k",
            "GETEX k EX 5 => g expire k",
            "RENAME k l => g rename_from k, g rename_to l",
            "COPY l k => g copy_to k",
            "INCR k => $ incrby k",
            "APPEND k v => $ append k",
            "EXPIRE k 5 => g expire k",
            "PERSIST k => g persist k",
            "EXPIRE k 0 => g del k",
            "DEL k l => g del l",
            "DEL k l =>",
            "SET k v; INCR k; APPEND k v; DEL k => $ set k, $ append k, g del k",
        ]);
    }
}
