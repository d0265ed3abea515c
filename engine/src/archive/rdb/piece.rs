//! A bounded part of a collection, whatever encoding it was read from.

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

impl Piece {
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
