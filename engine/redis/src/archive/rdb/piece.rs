//! Pieces: bounded parts of a collection, independent of the source encoding.

use bytes::Bytes;

use super::stream;
use crate::double;
use trilith_store::sorted::SortedSet;

/// The maximum number of elements per command and per piece.
pub(super) const MAX_PIECE_ELEMENTS: usize = 512;
/// The size at which a piece is complete.
pub(super) const PIECE_BYTES: usize = 256 << 10;

/// The policy for splitting a collection into pieces.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum PieceSize {
    /// Split as soon as a piece reaches its size limits.
    #[default]
    Bounded,
    /// Never split within a packed string. The records written by older RESTORE entries depend on this.
    KeepPacked,
}

/// Consecutive elements of a collection, in file order.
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

/// The latest hash field deadline that Redis accepts, in the year 4199.
pub const MAX_FIELD_DEADLINE_MS: u64 = (1 << 46) - 1;

/// A field of a hash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Field {
    /// The field's name.
    pub name: Bytes,
    /// The field's value.
    pub value: Bytes,
    /// The expiry time in Unix milliseconds, or 0 for none. May be in the past.
    pub deadline_ms: u64,
}

impl Field {
    /// Groups the names of consecutive fields that share a deadline. Fields without a TTL are omitted.
    pub(crate) fn by_deadline(
        fields: &[Self],
    ) -> impl Iterator<Item = (u64, impl Iterator<Item = &Bytes>)> {
        fields
            .chunk_by(|first, next| first.deadline_ms == next.deadline_ms)
            .filter(|run| run[0].deadline_ms != 0)
            .map(|run| (run[0].deadline_ms, run.iter().map(|field| &field.name)))
    }
}

/// Returns the HPEXPIREAT commands that set the deadline of the named fields.
pub fn field_deadline_commands(
    key: &Bytes,
    deadline_ms: u64,
    names: &[Bytes],
) -> impl Iterator<Item = Vec<Bytes>> {
    names.chunks(MAX_PIECE_ELEMENTS).map(move |names| {
        let (deadline, count) = (deadline_ms.to_string(), names.len().to_string());
        let mut args = vec!["HPEXPIREAT".into(), key.clone(), deadline.into()];
        args.extend(["FIELDS".into(), count.into()]);
        args.extend_from_slice(names);
        args
    })
}

/// The TTL of a set member. Trilith does not store member TTLs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ElementDeadline {
    /// The member.
    pub name: Bytes,
    /// The expiry time in Unix milliseconds. May be in the past.
    pub deadline_ms: u64,
}

impl Piece {
    /// Removes the fields or members that have expired by `now_ms`.
    pub fn remove_expired(&mut self, deadlines: &[ElementDeadline], now_ms: u64) {
        if let Self::Hash(fields) = self {
            return fields.retain(|field| !(1..=now_ms).contains(&field.deadline_ms));
        }
        let expired = deadlines.iter().filter(|ttl| ttl.deadline_ms <= now_ms);
        let expired = SortedSet::from_vec(expired.map(|ttl| &ttl.name).collect());
        self.retain(|name| !expired.contains(name));
    }

    /// Retains only the fields or members for which `keep` returns true.
    pub(crate) fn retain(&mut self, mut keep: impl FnMut(&Bytes) -> bool) {
        match self {
            Self::Hash(fields) => fields.retain(|field| keep(&field.name)),
            Self::Set(members) => members.retain(keep),
            Self::SortedSet(members) => members.retain(|(member, _)| keep(member)),
            Self::List(_) | Self::Stream(_) => {}
        }
    }

    /// Returns the commands that add this piece to `key`, which must already contain the preceding pieces.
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
                    let names = Vec::from_iter(names.cloned());
                    all.extend(field_deadline_commands(key, deadline_ms, &names));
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
    to_args: fn(&T) -> [Bytes; N],
) -> Vec<Vec<Bytes>> {
    let command = |chunk: &[T]| {
        let args = chunk.iter().flat_map(to_args);
        [name.into(), key.clone()].into_iter().chain(args).collect()
    };
    elements.chunks(MAX_PIECE_ELEMENTS).map(command).collect()
}
