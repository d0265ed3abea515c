//! Turns the values of a snapshot into the records of an empty store, without running commands.

use super::keyspace::{
    census_key, deadline_key, field_deadline_key, garbage_key, internal_key, split_key,
};
use super::{Census, Value, effects};
use crate::Mode;
use crate::archive::rdb::Piece;
use crate::collection::{
    ByteString, Collection, Context, Draft, Fill, Hash, Home, Limits, List, NoNodes, NodeKey,
    NodeWrites, Nodes, Page, Saved, Set, SortedSet, Stored, Stream, Type,
};
use bytes::Bytes;
use trilith_store::abort::Abort;
use trilith_store::db::Meta;
use trilith_store::random::Random;
use trilith_store::ranges::{Counts, WriteOp};

/// Receives records, in no particular order.
pub type Emit<'a> = &'a mut dyn FnMut(&[u8], &[u8], Meta);

/// See the module.
pub struct BulkEncoder {
    mode: Mode,
    random: Random,
    ranges: Vec<Loaded>,
    /// The collection that is being read.
    open: Option<Box<dyn Growing>>,
    /// The long string that is being read.
    string: Option<Draft>,
}

/// The nodes beyond the end of a string, none of which exists.
struct Unwritten;

impl Nodes for Unwritten {
    fn find(&self, _: NodeKey) -> Result<Option<Bytes>, Abort> {
        Ok(None)
    }

    fn prefetch(&self, _: &[NodeKey]) -> Result<(), Abort> {
        Ok(())
    }
}

/// What a range has to be told about its records.
#[derive(Clone, Default)]
struct Loaded {
    counts: Counts,
    census: Census,
    garbage: Vec<Vec<u8>>,
}

/// A new collection of any type.
trait Growing: Send + Sync {
    /// Returns its size afterwards.
    fn add(&mut self, page: &Page) -> Result<u64, Abort>;

    fn finish(self: Box<Self>, last_id: &mut u64) -> Result<(Type, Saved), Abort>;
}

impl<C: Fill + Send + Sync> Growing for C {
    fn add(&mut self, page: &Page) -> Result<u64, Abort> {
        self.fill(&NoNodes, page).map(|_| self.bytes())
    }

    fn finish(self: Box<Self>, last_id: &mut u64) -> Result<(Type, Saved), Abort> {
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
            ranges: vec![Loaded::default(); mode.range_count().into()],
            open: None,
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
        if value.len() > Limits::default().max_whole_bytes() {
            let mut string = ByteString::of(Context::default(), Bytes::copy_from_slice(value));
            string.chunk();
            self.open = Some(Box::new(string));
            return self.end_value((database, key), deadline_ms, emit);
        }
        emit_key(
            self.mode.home_of(database, key),
            key,
            value,
            Meta {
                value_type: Type::String.stored(false),
                deadline_ms,
            },
            emit,
        );
        Ok(())
    }

    /// Encodes the next part of a long string, or begins one. Every part but the last has to be one extent.
    pub fn add_string_part(
        &mut self,
        (database, key): (u8, &[u8]),
        part: Bytes,
        emit: Emit<'_>,
    ) -> Result<(), Abort> {
        let home = self.mode.home_of(database, key);
        let string = self.string.get_or_insert_with(|| {
            let last_id = &mut self.ranges[usize::from(home.range)].census.last_id;
            *last_id += 1;
            Draft {
                of: Type::String,
                context: Context::default(),
                id: *last_id,
                record: None,
                len: 0,
            }
        });
        let nodes = string.append(&Unwritten, &[Page::Bytes(part)])?;
        emit_nodes(home, string.id, &nodes, emit);
        Ok(())
    }

    /// Adds a piece to the open collection, or opens one. Returns its size.
    pub fn add_piece(&mut self, piece: Piece) -> Result<u64, Abort> {
        let open = self.open.get_or_insert_with(|| {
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
        open.add(&Page::Elements(piece))
    }

    /// Ends the open collection or long string, if there is one.
    pub fn end_value(
        &mut self,
        (database, key): (u8, &[u8]),
        deadline_ms: u64,
        emit: Emit<'_>,
    ) -> Result<(), Abort> {
        let home = self.mode.home_of(database, key);
        let (of, record) = match self.open.take() {
            Some(open) => {
                let last_id = &mut self.ranges[usize::from(home.range)].census.last_id;
                let (of, saved) = open.finish(last_id)?;
                emit_nodes(home, *last_id, &saved.nodes, emit);
                (of, saved.record)
            }
            None => (
                Type::String,
                self.string.take().and_then(|string| string.record),
            ),
        };
        if let Some(record) = record {
            let value = Value::of_record(of, record, deadline_ms);
            emit_key(home, key, &value.bytes, value.meta(), emit);
            if let first_ms @ 1.. = value.field_deadline_ms() {
                self.ranges[usize::from(home.range)].census.field_deadlines |= 1 << home.database;
                emit(
                    &field_deadline_key(home, key, first_ms),
                    &[],
                    Meta::default(),
                );
            }
        }
        Ok(())
    }

    /// Counts a record that is stored.
    #[inline]
    pub fn count(&mut self, internal_key: &[u8], meta: Meta) {
        if let Some((home, loaded)) = self.range_of(internal_key) {
            let one = Counts {
                keys: 1,
                with_deadline: (meta.deadline_ms != 0).into(),
            };
            loaded.counts = loaded.counts.plus(one);
            if home.database != 0 {
                let counts = &mut loaded.census.counts[usize::from(home.database)];
                *counts = counts.plus(one);
            }
        }
    }

    /// Reports a record that is not stored, because a later one has the same key.
    pub fn discard(&mut self, internal_key: &[u8], value: &[u8], meta: Meta) {
        let record = Stored {
            bytes: Bytes::copy_from_slice(value),
            is_large: matches!(Type::of(meta.value_type), Ok((_, true))),
        };
        if let Some(((home, loaded), id)) = self.range_of(internal_key).zip(record.id()) {
            loaded.garbage.push(garbage_key(home, id));
            loaded.census.garbage += 1;
        }
    }

    fn range_of(&mut self, internal_key: &[u8]) -> Option<(Home, &mut Loaded)> {
        let (database, _) = split_key(internal_key)?;
        let range = u16::from_be_bytes(*internal_key.first_chunk()?);
        Some((
            Home { range, database },
            self.ranges.get_mut(usize::from(range))?,
        ))
    }

    /// For each range that has keys, the payload that records their counts once they are stored.
    pub fn into_payloads(self) -> impl Iterator<Item = (u32, Bytes)> {
        let ranges = (0..)
            .zip(self.ranges)
            .filter(|(_, loaded)| loaded.counts.keys > 0);
        ranges.map(|(range, loaded)| {
            let put = |value| WriteOp::Put(value, Meta::default());
            // An entry without a write would not change the counts.
            let census = match loaded.census == Census::default() {
                true => WriteOp::Delete,
                false => put(loaded.census.encode()),
            };
            let notes = loaded
                .garbage
                .into_iter()
                .map(|key| (key, put(Bytes::from_static(&[0; 8]))));
            (
                range.into(),
                effects::load_payload(
                    notes.chain([(census_key(range).to_vec(), census)]),
                    loaded.counts,
                ),
            )
        })
    }
}

fn emit_nodes(home: Home, collection: u64, nodes: &NodeWrites, emit: Emit<'_>) {
    for &(node, ref bytes) in nodes {
        if let Some(bytes) = bytes {
            let key = NodeKey {
                home,
                collection,
                node,
            };
            emit(&key.internal_key(), bytes, Meta::default());
        }
    }
}

fn emit_key(home: Home, key: &[u8], value: &[u8], meta: Meta, emit: Emit<'_>) {
    emit(&internal_key(home, key), value, meta);
    if meta.deadline_ms != 0 {
        emit(
            &deadline_key(home, key, meta.deadline_ms),
            &[],
            Meta::default(),
        );
    }
}
