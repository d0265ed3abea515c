//! A bounded part of a collection, whatever encoding it was read from.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::stream;
use crate::double;

/// The most elements in a command, and in a piece that does not come from one packed string.
pub(super) const PIECE_ELEMENTS: usize = 512;

/// Some elements of a collection, in the order of the file.
#[derive(Clone, Debug, PartialEq)]
pub enum Piece {
    /// Elements of a list.
    List(Vec<Bytes>),
    /// Members of a set.
    Set(Vec<Bytes>),
    /// Members of a sorted set, with their scores.
    SortedSet(Vec<(Bytes, f64)>),
    /// Fields of a hash, with their values.
    Hash(Vec<(Bytes, Bytes)>),
    /// A part of a stream.
    Stream(stream::Piece),
}

/// When a field of a hash or a member of a set expires.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ElementDeadline {
    /// The field or the member.
    pub name: Bytes,
    /// In milliseconds since 1970. It may have passed.
    pub deadline_ms: u64,
}

impl Piece {
    /// Removes the fields or members that have expired by `now_ms`.
    pub fn remove_expired(&mut self, deadlines: &[ElementDeadline], now_ms: u64) {
        let expired: BTreeSet<&Bytes> = deadlines
            .iter()
            .filter(|element| element.deadline_ms <= now_ms)
            .map(|element| &element.name)
            .collect();
        self.retain(|name| !expired.contains(name));
    }

    /// Keeps the fields or members that `keeps` selects.
    pub(crate) fn retain(&mut self, mut keeps: impl FnMut(&Bytes) -> bool) {
        match self {
            Self::Hash(fields) => fields.retain(|(field, _)| keeps(field)),
            Self::Set(members) => members.retain(keeps),
            Self::SortedSet(members) => members.retain(|(member, _)| keeps(member)),
            Self::List(_) | Self::Stream(_) => {}
        }
    }

    /// The words of the commands that add it to `key`, which has the pieces before it.
    pub fn commands(&self, key: &Bytes) -> Vec<Vec<Bytes>> {
        match self {
            Self::List(elements) => commands("RPUSH", key, elements, |element| [element.clone()]),
            Self::Set(members) => commands("SADD", key, members, |member| [member.clone()]),
            Self::SortedSet(members) => commands("ZADD", key, members, |(member, score)| {
                [double::text(*score), member.clone()]
            }),
            Self::Hash(fields) => {
                commands("HSET", key, fields, |pair| <[Bytes; 2]>::from(pair.clone()))
            }
            Self::Stream(piece) => piece.commands(key),
        }
    }
}

fn commands<T, const N: usize>(
    name: &'static str,
    key: &Bytes,
    elements: &[T],
    words: fn(&T) -> [Bytes; N],
) -> Vec<Vec<Bytes>> {
    let command = |some: &[T]| {
        let head = [Bytes::from(name), key.clone()];
        head.into_iter()
            .chain(some.iter().flat_map(words))
            .collect()
    };
    elements.chunks(PIECE_ELEMENTS).map(command).collect()
}
