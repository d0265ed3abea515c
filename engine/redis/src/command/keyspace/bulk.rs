//! Converts the values of a snapshot into records for an empty store, without running commands.

use super::{
    deadline_key, field_deadline_key, garbage_key, internal_key, range_meta_key, split_key,
};
use crate::Mode;
use crate::archive::rdb::Piece;
use crate::collection::{
    AppendPage, ByteString, ChunkKey, ChunkWrites, Chunks, Collection, Context, Hash, Limits, List,
    Namespace, NoChunks, Page, SavedChanges, Set, SortedSet, StoredValue, Stream, Type,
    ValueBuilder,
};
use crate::command::entry::effects;
use crate::command::{RangeMeta, Value};
use bytes::Bytes;
use trilith_store::abort::Abort;
use trilith_store::db::Meta;
use trilith_store::random::Random;
use trilith_store::ranges::{Counts, WriteOp};

/// A callback that receives records, in no particular order.
pub type Emit<'a> = &'a mut dyn FnMut(&[u8], &[u8], Meta);

/// Encodes snapshot values as store records, and counts them per range.
pub struct BulkEncoder {
    mode: Mode,
    random: Random,
    ranges: Vec<RangeTotals>,
    /// The collection that is being loaded.
    collection: Option<Box<dyn CollectionBuilder>>,
    /// The long string that is being loaded.
    string: Option<ValueBuilder>,
}

/// The [`Chunks`] for appending to a string: every lookup finds nothing.
struct EmptyChunks;

impl Chunks for EmptyChunks {
    fn find(&self, _: ChunkKey) -> Result<Option<Bytes>, Abort> {
        Ok(None)
    }

    fn prefetch(&self, _: &[ChunkKey]) -> Result<(), Abort> {
        Ok(())
    }
}

/// The key counts and garbage markers to record for a range after loading.
#[derive(Clone, Default)]
struct RangeTotals {
    counts: Counts,
    meta: RangeMeta,
    garbage_markers: Vec<Vec<u8>>,
}

/// A type-erased builder for a new collection.
trait CollectionBuilder: Send + Sync {
    /// Adds a page, and returns the collection's new size in bytes.
    fn add(&mut self, page: &Page) -> Result<u64, Abort>;

    fn finish(self: Box<Self>, last_id: &mut u64) -> Result<(Type, SavedChanges), Abort>;
}

impl<C: AppendPage + Send + Sync> CollectionBuilder for C {
    fn add(&mut self, page: &Page) -> Result<u64, Abort> {
        self.append_page(&NoChunks, page).map(|_| self.bytes())
    }

    fn finish(self: Box<Self>, last_id: &mut u64) -> Result<(Type, SavedChanges), Abort> {
        let saved = self.save(&mut || {
            *last_id += 1;
            Ok(*last_id)
        });
        Ok((C::TYPE, saved?))
    }
}

impl BulkEncoder {
    pub fn new(mode: Mode, seed: u64) -> Self {
        Self {
            mode,
            random: Random::new(seed),
            ranges: vec![RangeTotals::default(); mode.range_count().into()],
            collection: None,
            string: None,
        }
    }

    /// Encodes a string.
    #[inline]
    pub fn put_string(
        &mut self,
        (database, key): (u8, &[u8]),
        value: &[u8],
        deadline_ms: u64,
        emit: Emit<'_>,
    ) -> Result<(), Abort> {
        if value.len() > Limits::default().max_unchunked_bytes() {
            let bytes = Bytes::copy_from_slice(value);
            let mut string = ByteString::from_bytes(Context::default(), bytes);
            string.split_into_extents();
            self.collection = Some(Box::new(string));
            return self.end_value((database, key), deadline_ms, emit);
        }
        let meta = Meta {
            value_type: Type::String.encode(false),
            deadline_ms,
        };
        let namespace = self.mode.namespace_of(database, key);
        emit_key(namespace, key, value, meta, emit);
        Ok(())
    }

    /// Encodes the next part of a long string, starting a new string if necessary. Every part but the last must be one
    /// extent.
    pub fn add_string_part(
        &mut self,
        (database, key): (u8, &[u8]),
        part: Bytes,
        emit: Emit<'_>,
    ) -> Result<(), Abort> {
        let namespace = self.mode.namespace_of(database, key);
        let string = self.string.get_or_insert_with(|| {
            let last_id = &mut self.ranges[usize::from(namespace.range)].meta.last_id;
            *last_id += 1;
            ValueBuilder {
                kind: Type::String,
                context: Context::default(),
                id: *last_id,
                record: None,
                len: 0,
            }
        });
        let chunks = string.append(&EmptyChunks, &[Page::Bytes(part)])?;
        emit_chunks(namespace, string.id, &chunks, emit);
        Ok(())
    }

    /// Adds a piece to the current collection, starting a new one if necessary. Returns the collection's size in bytes.
    pub fn add_piece(&mut self, piece: Piece) -> Result<u64, Abort> {
        let builder = self.collection.get_or_insert_with(|| {
            let context = Context {
                seed: self.random.next(),
                ..Context::default()
            };
            match piece {
                Piece::List(_) => Box::new(List::new(context)),
                Piece::Set(_) => Box::new(Set::new(context)),
                Piece::SortedSet(_) => Box::new(SortedSet::new(context)),
                Piece::Hash(_) => Box::new(Hash::new(context)),
                Piece::Stream(_) => Box::new(Stream::new(context)),
            }
        });
        builder.add(&Page::Elements(piece))
    }

    /// Finishes the current collection or long string, if any, and emits its records.
    pub fn end_value(
        &mut self,
        (database, key): (u8, &[u8]),
        deadline_ms: u64,
        emit: Emit<'_>,
    ) -> Result<(), Abort> {
        let namespace = self.mode.namespace_of(database, key);
        let (kind, record) = match self.collection.take() {
            Some(builder) => {
                let last_id = &mut self.ranges[usize::from(namespace.range)].meta.last_id;
                let (kind, saved) = builder.finish(last_id)?;
                emit_chunks(namespace, *last_id, &saved.chunks, emit);
                (kind, saved.record)
            }
            None => (
                Type::String,
                self.string.take().and_then(|string| string.record),
            ),
        };
        if let Some(record) = record {
            let value = Value::from_record(kind, record, deadline_ms);
            emit_key(namespace, key, &value.bytes, value.meta(), emit);
            if let first_ms @ 1.. = value.field_deadline_ms() {
                let range_meta = &mut self.ranges[usize::from(namespace.range)].meta;
                range_meta.field_deadlines |= 1 << namespace.database;
                let index_key = field_deadline_key(namespace, key, first_ms);
                emit(&index_key, &[], Meta::default());
            }
        }
        Ok(())
    }

    /// Counts a record that has been stored.
    #[inline]
    pub fn count(&mut self, internal_key: &[u8], meta: Meta) {
        if let Some((namespace, totals)) = self.range_of(internal_key) {
            let delta = Counts {
                keys: 1,
                with_deadline: (meta.deadline_ms != 0).into(),
            };
            totals.counts = totals.counts.plus(delta);
            if namespace.database != 0 {
                let counts = &mut totals.meta.counts[usize::from(namespace.database)];
                *counts = counts.plus(delta);
            }
        }
    }

    /// Handles a record that is dropped because a later record has the same key: any chunks of its value become garbage.
    pub fn discard(&mut self, internal_key: &[u8], value: &[u8], meta: Meta) {
        let record = StoredValue {
            bytes: Bytes::copy_from_slice(value),
            is_large: matches!(Type::decode(meta.value_type), Ok((_, true))),
        };
        if let Some(((namespace, totals), id)) = self.range_of(internal_key).zip(record.id()) {
            totals.garbage_markers.push(garbage_key(namespace, id));
            totals.meta.garbage_count += 1;
        }
    }

    fn range_of(&mut self, internal_key: &[u8]) -> Option<(Namespace, &mut RangeTotals)> {
        let (database, _) = split_key(internal_key)?;
        let range = u16::from_be_bytes(*internal_key.first_chunk()?);
        let totals = self.ranges.get_mut(usize::from(range))?;
        Some((Namespace { range, database }, totals))
    }

    /// Returns, for each range that has keys, the payload that records the key counts once the keys are stored.
    pub fn into_payloads(self) -> impl Iterator<Item = (u32, Bytes)> {
        let ranges = (0..)
            .zip(self.ranges)
            .filter(|(_, totals)| totals.counts.keys > 0);
        ranges.map(|(range, totals)| {
            let put = |value| WriteOp::Put(value, Meta::default());
            // Always write or delete the metadata record: an entry without a write would not change the key counts.
            let range_meta = match totals.meta == RangeMeta::default() {
                true => WriteOp::Delete,
                false => put(totals.meta.encode()),
            };
            let marker = |key| (key, put(Bytes::from_static(&[0; 8])));
            let markers = totals.garbage_markers.into_iter().map(marker);
            let writes = markers.chain([(range_meta_key(range).to_vec(), range_meta)]);
            (range.into(), effects::load_payload(writes, totals.counts))
        })
    }
}

fn emit_chunks(namespace: Namespace, collection: u64, chunks: &ChunkWrites, emit: Emit<'_>) {
    for &(chunk, ref bytes) in chunks {
        if let Some(bytes) = bytes {
            let key = ChunkKey {
                namespace,
                collection,
                chunk,
            };
            emit(&key.internal_key(), bytes, Meta::default());
        }
    }
}

fn emit_key(namespace: Namespace, key: &[u8], value: &[u8], meta: Meta, emit: Emit<'_>) {
    emit(&internal_key(namespace, key), value, meta);
    if meta.deadline_ms != 0 {
        let index_key = deadline_key(namespace, key, meta.deadline_ms);
        emit(&index_key, &[], Meta::default());
    }
}
