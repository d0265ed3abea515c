//! Serialises a collection as an RDB value, for an RDB file or DUMP, a page at a time.

use std::ops::Range;

use super::dump_string::StringDump;
use super::{
    ByteString, Chunks, Collection, Context, End, Hash, List, Pager, Set, SortedSet, StoredValue,
    Stream, Type, stream,
};
use crate::archive::rdb::stream::BackLength;
use crate::archive::rdb::{
    Field, REDIS_8_VERSION, StringEncoder, VALKEY_9_VERSION, put_length, value_type,
};
use trilith_store::abort::Abort;

/// The number of elements to load per cache miss.
const PREFETCH_LEN: usize = 1 << 16;

/// An immutable collection that is being serialised, with the current position.
pub(crate) enum Dump {
    String(StringDump),
    List(List, Range<u64>),
    Set(Set, Pager),
    SortedSet(SortedSet, Range<u64>),
    Hash(Hash, Pager),
    /// A hash with field deadlines, in Valkey's encoding.
    ValkeyHash(Hash, Pager),
    Stream(Stream, Box<stream::Dump>),
}

impl Dump {
    /// Starts a dump from a key's record.
    pub(crate) fn open(kind: Type, context: Context, stored: StoredValue) -> Result<Self, Abort> {
        Ok(match kind {
            Type::String => Self::String(StringDump::new(ByteString::open(context, stored)?)),
            Type::List => {
                let list = List::open(context, stored)?;
                let remaining = 0..list.len();
                Self::List(list, remaining)
            }
            Type::Set => Self::Set(Set::open(context, stored)?, Pager::default()),
            Type::SortedSet => {
                let set = SortedSet::open(context, stored)?;
                let remaining = 0..set.len();
                Self::SortedSet(set, remaining)
            }
            Type::Hash => Self::Hash(Hash::open(context, stored)?, Pager::default()),
            Type::Stream => Self::Stream(Stream::open(context, stored)?, Box::default()),
        })
    }

    /// Limits the page size. DUMP does not use this, because it would change the quota charges of its log entries.
    pub(crate) fn with_bounded_pages(mut self) -> Self {
        if let Self::Set(_, pager) | Self::Hash(_, pager) = &mut self {
            *pager = Pager::BOUNDED;
        }
        self
    }

    /// Selects the encodings that readers of an RDB version require.
    pub(crate) fn with_version(self, version: u16) -> Self {
        match self {
            Self::Hash(hash, pager)
                if version == VALKEY_9_VERSION && hash.first_deadline_ms().is_some() =>
            {
                Self::ValkeyHash(hash, pager)
            }
            Self::Stream(stream, mut dump) if version >= REDIS_8_VERSION => {
                dump.back_length = BackLength::Shortest;
                Self::Stream(stream, dump)
            }
            other => other,
        }
    }

    /// The RDB type code of the value.
    pub(crate) fn value_type(&self) -> u8 {
        match self {
            Self::String(_) => value_type::STRING,
            Self::List(..) => value_type::LIST,
            Self::Set(..) => value_type::SET,
            Self::SortedSet(..) => value_type::SORTED_SET,
            Self::Hash(hash, _) if hash.first_deadline_ms().is_some() => value_type::EXPIRING_HASH,
            Self::ValkeyHash(..) => value_type::VALKEY_EXPIRING_HASH,
            Self::Hash(..) => value_type::HASH,
            Self::Stream(..) => value_type::STREAM,
        }
    }

    /// The approximate size of the collection in the store.
    pub(crate) fn bytes(&self) -> u64 {
        match self {
            Self::String(dump) => dump.string.bytes(),
            Self::List(list, _) => list.bytes(),
            Self::Set(set, _) => set.bytes(),
            Self::SortedSet(set, _) => set.bytes(),
            Self::Hash(hash, _) | Self::ValkeyHash(hash, _) => hash.bytes(),
            Self::Stream(stream, _) => stream.bytes(),
        }
    }

    /// Aborts with a cache miss until all elements are in memory. Otherwise a command that writes all pages would abort at
    /// each page, and restart from the first.
    pub(crate) fn prefetch(&self, chunks: &dyn Chunks) -> Result<(), Abort> {
        let by_rank = |len: u64, read: &dyn Fn(Range<u64>) -> Result<(), Abort>| {
            let mut starts = (0..len).step_by(PREFETCH_LEN);
            starts.try_for_each(|start| read(start..start + PREFETCH_LEN as u64))
        };
        let by_cursor = |scan: &dyn Fn(u64) -> Result<u64, Abort>| {
            let mut cursor = scan(0)?;
            while cursor != 0 {
                cursor = scan(cursor)?;
            }
            Ok(())
        };
        match self {
            Self::String(dump) => dump
                .string
                .search(chunks, 0..dump.string.size(), |_, _| None::<()>)
                .map(drop),
            Self::List(list, _) => {
                by_rank(list.len(), &|ranks| list.range(chunks, ranks).map(drop))
            }
            Self::Set(set, _) => by_cursor(&|cursor| Ok(set.scan(chunks, cursor, PREFETCH_LEN)?.0)),
            Self::SortedSet(set, _) => {
                by_rank(set.len(), &|ranks| set.range(chunks, ranks).map(drop))
            }
            Self::Hash(hash, _) | Self::ValkeyHash(hash, _) => by_cursor(&|cursor| {
                let (cursor, pairs) = hash.scan(chunks, cursor, PREFETCH_LEN)?;
                hash.with_deadlines(chunks, pairs).map(|_| cursor)
            }),
            Self::Stream(stream, _) => {
                by_rank(stream.len(), &|ranks| stream.range(chunks, ranks).map(drop))
            }
        }
    }

    /// Appends the header that precedes the first page.
    pub(crate) fn put_header(&self, out: &mut Vec<u8>) {
        match self {
            Self::List(list, _) => put_length(out, list.len()),
            Self::Set(set, _) => put_length(out, set.len()),
            Self::SortedSet(set, _) => put_length(out, set.len()),
            Self::Hash(hash, _) => put_hash_header(out, hash.len(), hash.first_deadline_ms()),
            Self::ValkeyHash(hash, _) => put_length(out, hash.len()),
            Self::String(_) | Self::Stream(..) => {}
        }
    }

    /// Appends the next page, and returns whether there may be more. An abort leaves the position and `out` unchanged.
    pub(crate) fn put_page(
        &mut self,
        chunks: &dyn Chunks,
        strings: &mut StringEncoder,
        out: &mut Vec<u8>,
    ) -> Result<bool, Abort> {
        let begin = out.len();
        match self {
            Self::String(dump) => return dump.next(chunks, strings, out),
            Self::List(list, remaining) => {
                for element in list.page(chunks, remaining, End::Front)? {
                    strings.put(out, &element);
                }
            }
            Self::Set(set, pager) => {
                for member in set.page(chunks, pager)? {
                    strings.put(out, &member);
                }
            }
            Self::SortedSet(set, remaining) => {
                for (member, score) in set.page(chunks, remaining, End::Front)? {
                    strings.put(out, &member);
                    out.extend_from_slice(&score.to_le_bytes());
                }
            }
            Self::Hash(hash, pager) => {
                for field in hash.page_with_deadlines(chunks, pager)? {
                    put_field(out, strings, &field, hash.first_deadline_ms());
                }
            }
            Self::ValkeyHash(hash, pager) => {
                for field in hash.page_with_deadlines(chunks, pager)? {
                    strings.put(out, &field.name);
                    strings.put(out, &field.value);
                    let stored = match field.deadline_ms {
                        0 => u64::MAX,
                        deadline_ms => deadline_ms,
                    };
                    out.extend_from_slice(&stored.to_le_bytes());
                }
            }
            Self::Stream(stream, dump) => {
                let has_more = dump.next(stream, chunks, out);
                return has_more.inspect_err(|_| out.truncate(begin));
            }
        }
        Ok(out.len() > begin)
    }
}

/// Encodes the RDB type code and value of a hash with these fields.
pub(crate) fn dump_fields(fields: &[Field], strings: &mut StringEncoder) -> Vec<u8> {
    let deadlines = fields.iter().map(|field| field.deadline_ms);
    let first_ms = deadlines.filter(|&deadline_ms| deadline_ms != 0).min();
    let mut out = vec![first_ms.map_or(value_type::HASH, |_| value_type::EXPIRING_HASH)];
    put_hash_header(&mut out, fields.len() as u64, first_ms);
    for field in fields {
        put_field(&mut out, strings, field, first_ms);
    }
    out
}

fn put_hash_header(out: &mut Vec<u8>, len: u64, first_ms: Option<u64>) {
    out.extend(first_ms.into_iter().flat_map(u64::to_le_bytes));
    put_length(out, len);
}

/// Appends a field of a hash whose earliest deadline is `first_ms`.
fn put_field(out: &mut Vec<u8>, strings: &mut StringEncoder, field: &Field, first_ms: Option<u64>) {
    if let Some(first_ms) = first_ms {
        // Deadlines are relative: 0 means none, and 1 means `first_ms`.
        let relative = field.deadline_ms.saturating_sub(first_ms.saturating_sub(1));
        put_length(out, relative);
    }
    strings.put(out, &field.name);
    strings.put(out, &field.value);
}
