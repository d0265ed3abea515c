//! A bounded part of a collection, whatever encoding it was read from.

use bytes::Bytes;

use super::stream;
use crate::double;
use trilith_store::sorted::SortedSet;

/// The most elements in a command and in a piece.
pub(super) const PIECE_ELEMENTS: usize = 512;
/// A piece ends once it has so many bytes.
pub(super) const PIECE_BYTES: usize = 256 << 10;

/// Where pieces end.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum PieceSize {
    /// Wherever they reach their limits.
    #[default]
    Bounded,
    /// Never within a packed string. The records that older RESTORE entries write depend on that.
    WholePacks,
}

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
    Hash(Vec<Field>),
    /// A part of a stream.
    Stream(stream::Piece),
}

/// The latest deadline of a field that Redis accepts, in the year 4199.
pub const MAX_FIELD_DEADLINE_MS: u64 = (1 << 46) - 1;

/// A field of a hash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Field {
    /// Its name.
    pub name: Bytes,
    /// Its value.
    pub value: Bytes,
    /// When it expires, in milliseconds since 1970; 0 is never. It may have passed.
    pub deadline_ms: u64,
}

impl Field {
    /// The names of the fields that expire, in runs with the same deadline.
    pub(crate) fn by_deadline(
        fields: &[Self],
    ) -> impl Iterator<Item = (u64, impl Iterator<Item = &Bytes>)> {
        fields
            .chunk_by(|one, next| one.deadline_ms == next.deadline_ms)
            .filter(|run| run[0].deadline_ms != 0)
            .map(|run| (run[0].deadline_ms, run.iter().map(|field| &field.name)))
    }
}

/// The words of the commands that give fields a deadline.
pub fn field_deadline_commands(
    key: &Bytes,
    deadline_ms: u64,
    names: &[Bytes],
) -> impl Iterator<Item = Vec<Bytes>> {
    names.chunks(PIECE_ELEMENTS).map(move |names| {
        let mut words = vec![
            "HPEXPIREAT".into(),
            key.clone(),
            deadline_ms.to_string().into(),
        ];
        words.extend(["FIELDS".into(), names.len().to_string().into()]);
        words.extend_from_slice(names);
        words
    })
}

/// When a member of a set expires. Trilith does not store that.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ElementDeadline {
    /// The member.
    pub name: Bytes,
    /// In milliseconds since 1970. It may have passed.
    pub deadline_ms: u64,
}

impl Piece {
    /// Removes the fields or members that have expired by `now_ms`.
    pub fn remove_expired(&mut self, deadlines: &[ElementDeadline], now_ms: u64) {
        if let Self::Hash(fields) = self {
            return fields.retain(|field| !(1..=now_ms).contains(&field.deadline_ms));
        }
        let expired = deadlines
            .iter()
            .filter(|element| element.deadline_ms <= now_ms)
            .map(|element| &element.name);
        let expired = SortedSet::from_vec(expired.collect());
        self.retain(|name| !expired.contains(name));
    }

    /// Keeps the fields or members that `keeps` selects.
    pub(crate) fn retain(&mut self, mut keeps: impl FnMut(&Bytes) -> bool) {
        match self {
            Self::Hash(fields) => fields.retain(|field| keeps(&field.name)),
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
                let mut all = commands("HSET", key, fields, |field| {
                    [field.name.clone(), field.value.clone()]
                });
                for (deadline_ms, names) in Field::by_deadline(fields) {
                    all.extend(field_deadline_commands(
                        key,
                        deadline_ms,
                        &Vec::from_iter(names.cloned()),
                    ));
                }
                all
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
