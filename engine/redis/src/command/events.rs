//! Keyspace events: the changes of keys by commands, under Redis's names.
//!
//! A command records its events while it runs, whether or not a watcher is on: one may come on before the writes are
//! visible, and must not miss them. Watchers are told once they are.
//!
//! ```text
//! event   range u16 · class u8 · database u8 · type u8 (255: none) · name bytes · key bytes
//!         range u16 · 0                        any key of the range may have changed
//!         range u16 · 1 · is shard u8 · channel bytes · message bytes      a Pub/Sub message
//!         0 u16 · 2 · author u64               the author of the following changes (0: none)
//!         range u16 · 3                        FLUSHDB or FLUSHALL has run, even if there were no keys
//! ```

use std::borrow::Cow;
use std::fmt;
use std::ops::Range;

use super::{Author, Published};
use crate::collection::{Home, Type};
use trilith_store::codec::{Decoder, put_bytes};
use trilith_store::storage::{MaybeSend, MaybeSync};

/// A receiver of key changes, on every replica.
pub trait Watcher: fmt::Debug + MaybeSend + MaybeSync {
    /// Whether events are wanted at present. Called for each entry, so it must cost next to nothing.
    fn is_on(&self) -> bool;

    /// Takes a change of a key of a range. Called in the order of the range's log; must return soon.
    fn saw(&self, range: u32, event: Event<'_>);

    /// Any key of a range may have changed: all were removed, or this replica was replaced or removed.
    fn saw_all(&self, range: u32);

    /// FLUSHDB or FLUSHALL has run, beginning with this range. Returns whether the watcher now treats all keys of all
    /// ranges as changed. [`saw_all`](Self::saw_all) is then skipped for the writes that are already visible.
    fn saw_flush(&self, _range: u32) -> bool {
        false
    }

    /// Whether logged Pub/Sub messages are wanted. This does not depend on [`is_on`](Self::is_on).
    fn wants_messages(&self) -> bool {
        false
    }

    /// Takes a message, in order with the changes of keys.
    fn saw_message(&self, _range: u32, _message: Message<'_>) {}

    /// Entries were skipped with their messages: this replica was replaced or removed.
    fn missed_messages(&self) {}
}

/// A Pub/Sub message of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Message<'a> {
    /// The channel's name.
    pub channel: &'a [u8],
    /// The message.
    pub message: &'a [u8],
    /// Whether the channel is a shard channel.
    pub is_shard: bool,
}

/// One of an entry's events.
#[derive(Clone, Copy, Debug)]
pub(super) enum Recorded<'a> {
    Change(Event<'a>),
    /// Any key of the range may have changed.
    Clear,
    /// FLUSHDB or FLUSHALL has run.
    Flush,
    Message(Message<'a>),
}

/// The values of the class byte that are no letter.
const CLEAR: u8 = 0;
const MESSAGE: u8 = 1;
const AUTHOR: u8 = 2;
const FLUSH: u8 = 3;

/// A change of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Event<'a> {
    /// The letter of its class in `notify-keyspace-events`: `g` for any type, `$` for strings, `x` for expired keys.
    pub class: char,
    /// Its name, such as `set` or `expired`; empty for a change that is no keyspace event.
    pub name: &'a str,
    /// The key.
    pub key: &'a [u8],
    /// The key's database.
    pub database: u8,
    /// The type that the key has now; `None` if it was removed.
    pub of: Option<Type>,
    /// The connection whose command caused it, if that has asked to be identified.
    pub author: Option<Author>,
}

/// The class and the name of an [`Event`].
pub type EventKind = (char, &'static str);

pub(super) const SET: EventKind = ('$', "set");
pub(super) const DELETED: EventKind = ('g', "del");
pub(super) const EXPIRE: EventKind = ('g', "expire");
pub(super) const PERSIST: EventKind = ('g', "persist");
pub(super) const UNNAMED: EventKind = ('g', "");

#[inline]
pub(super) fn put_change(
    out: &mut Vec<u8>,
    home: Home,
    key: &[u8],
    (class, name): EventKind,
    of: Option<Type>,
) {
    let [low, high] = home.range.to_le_bytes();
    let of = of.map_or(u8::MAX, |of| of as u8);
    out.extend_from_slice(&[low, high, class as u8, home.database, of]);
    put_bytes(out, name.as_bytes());
    put_bytes(out, key);
}

pub(super) fn put_clear(out: &mut Vec<u8>, range: u16) {
    out.extend_from_slice(&range.to_le_bytes());
    out.push(CLEAR);
}

pub(super) fn put_flush(out: &mut Vec<u8>, range: u16) {
    out.extend_from_slice(&range.to_le_bytes());
    out.push(FLUSH);
}

pub(super) fn put_message(out: &mut Vec<u8>, range: u16, published: &Published) {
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
pub(super) fn attribute(events: &mut Vec<u8>, start: usize, author: Author) {
    if start < events.len() {
        let own = events.split_off(start);
        put_authored(events, author, &own);
    }
}

/// Marks spans of events with their authors. The spans are disjoint and in order.
pub(super) fn with_authors<'a>(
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

/// The recorded events with their ranges.
pub(super) fn decode(events: &[u8]) -> impl Iterator<Item = (u32, Recorded<'_>)> {
    let mut from = Decoder::new(events);
    let mut author = None;
    std::iter::from_fn(move || {
        loop {
            let range = u16::from_le_bytes([from.u8()?, from.u8()?]).into();
            let recorded = match from.u8()? {
                AUTHOR => {
                    author = Author::new(from.u64()?);
                    continue;
                }
                CLEAR => Recorded::Clear,
                FLUSH => Recorded::Flush,
                MESSAGE => Recorded::Message(Message {
                    is_shard: from.u8()? != 0,
                    channel: from.bytes()?,
                    message: from.bytes()?,
                }),
                class => Recorded::Change(Event {
                    class: class.into(),
                    database: from.u8()?,
                    of: Type::ALL.get(usize::from(from.u8()?)).copied(),
                    name: str::from_utf8(from.bytes()?).ok()?,
                    key: from.bytes()?,
                    author,
                }),
            };
            return Some((range, recorded));
        }
    })
}

/// Whether a flush is among the recorded events.
pub(super) fn has_flush(events: &[u8]) -> bool {
    decode(events).any(|(_, recorded)| matches!(recorded, Recorded::Flush))
}

/// The changes of single keys among the recorded events.
pub(super) fn changes(events: &[u8]) -> impl Iterator<Item = Event<'_>> {
    decode(events).filter_map(|(_, recorded)| match recorded {
        Recorded::Change(event) => Some(event),
        Recorded::Clear | Recorded::Flush | Recorded::Message(_) => None,
    })
}

#[cfg(test)]
mod tests {
    use super::super::testing::Store;
    use super::*;

    #[test]
    fn an_author_applies_only_to_its_own_events() {
        let (mut one, home) = (
            Vec::new(),
            Home {
                range: 0,
                database: 0,
            },
        );
        put_change(&mut one, home, b"k", SET, None);
        let (len, author) = (one.len(), |number| Author::new(number).unwrap());
        let spans = [(author(7), len..2 * len), (author(8), 2 * len..3 * len)];
        let mut events = with_authors(&one.repeat(4), &spans).into_owned();
        let start = events.len();
        events.extend(&one);
        attribute(&mut events, start, author(9));
        events.extend(&one);
        let authors = changes(&events).map(|event| Author::number(event.author));
        assert_eq!(Vec::from_iter(authors), [0, 7, 8, 0, 9, 0]);
    }

    #[test]
    fn events_have_the_names_of_redis() {
        let mut store = Store::at(1_000);
        for (line, expected) in [
            ("SET k 1", "$ set k"),
            ("SET k 1 EX 5", "$ set k, g expire k"),
            ("SET k 1 KEEPTTL", "$ set k"),
            ("GETEX k PERSIST", "g persist k"),
            ("GETEX k EX 5", "g expire k"),
            ("RENAME k l", "g rename_from k, g rename_to l"),
            ("COPY l k", "g copy_to k"),
            ("INCR k", "$ incrby k"),
            ("APPEND k v", "$ append k"),
            ("EXPIRE k 5", "g expire k"),
            ("PERSIST k", "g persist k"),
            ("EXPIRE k 0", "g del k"),
            ("DEL k l", "g del l"),
            ("DEL k l", ""),
            (
                "SET k v; INCR k; APPEND k v; DEL k",
                "$ set k, $ append k, g del k",
            ),
        ] {
            store.run(line);
            assert_eq!(store.events(), expected, "{line}");
        }
    }
}
