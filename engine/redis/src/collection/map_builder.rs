//! Builds a large hash, set or sorted set from sorted entries, so that each chunk is written once.
//!
//! The caller sorts the entries by their position in the table, and passes them twice: once to count them, and once to fill
//! the table. The tree of a sorted set, or of a hash's deadlines, is then filled from keys that the caller has also sorted.

use bytes::Bytes;
use trilith_store::abort::Abort;

use super::buffer::Buffer;
use super::hash::{DEADLINE_BYTES, Deadlines, decode_deadline};
use super::map::Layout;
use super::run::{Part, Run};
use super::score::Score;
use super::table::TableBuilder;
use super::tree::{Tree, new_key};
use super::{ChunkWrites, Chunks, Corrupt, End, Page, Type, ValueBuilder};
use crate::archive::rdb::{Field, Piece};

/// The size of the table position that precedes the field or member in an entry's key.
const POSITION_BYTES: usize = 8;

/// Combines the scores of a member that occurs twice.
pub type Merge = fn(f64, f64) -> f64;

/// A bulk loader for a large hash, set or sorted set.
#[derive(Clone)]
pub struct MapBuilder {
    value: ValueBuilder,
    buffer: Box<Buffer>,
    /// The total length of the counted fields, members and values; `bucket_bytes` is their encoded size in buckets.
    bytes: u64,
    bucket_bytes: u64,
    table: Option<TableBuilder>,
    tree: Tree,
    deadlines: DeadlinesBuilder,
}

/// The counts and the table of the fields that have deadlines.
#[derive(Clone, Default)]
struct DeadlinesBuilder {
    len: u64,
    bucket_bytes: u64,
    first_ms: Option<u64>,
    table: Option<TableBuilder>,
}

/// Splits an entry's value into its deadline and the stored value. Only a hash's entries begin with a deadline.
fn split_value(kind: Type, value: &[u8]) -> (u64, &[u8]) {
    match (kind, decode_deadline(value)) {
        (Type::Hash, Ok(deadline_ms)) => (deadline_ms, &value[DEADLINE_BYTES..]),
        _ => (0, value),
    }
}

impl MapBuilder {
    /// Creates a bulk loader for a value that is still empty.
    pub fn new(value: ValueBuilder) -> Self {
        Self {
            buffer: Buffer::new(value.context.clone()),
            value,
            bytes: 0,
            bucket_bytes: 0,
            table: None,
            tree: Tree::default(),
            deadlines: DeadlinesBuilder::default(),
        }
    }

    /// Calls `add` for each entry of a page, with the two parts of its sort key, and its value.
    pub fn entries(&self, page: &Page, mut add: impl FnMut(&[&[u8]], &[u8])) {
        let mut add = |name: &[u8], value: &[u8]| {
            let position = TableBuilder::position(self.buffer.seed(), name);
            add(&[&position, name], value)
        };
        match page {
            Page::Elements(Piece::Set(set)) => set.iter().for_each(|member| add(member, &[])),
            Page::Elements(Piece::Hash(fields)) => fields.iter().for_each(|field| {
                let value = [&field.deadline_ms.to_be_bytes(), &field.value[..]].concat();
                add(&field.name, &value)
            }),
            Page::Elements(Piece::SortedSet(members)) => members
                .iter()
                .for_each(|(member, score)| add(member, Score::new(*score).short())),
            _ => debug_assert!(false, "not a page of a map"),
        }
    }

    /// Merges the values of two entries with the same key.
    pub fn merge(&self, merge: Merge, first: &Bytes, second: &[u8]) -> Bytes {
        match (self.value.kind, Score::decode(first), Score::decode(second)) {
            (Type::SortedSet, Ok(first), Ok(second)) => {
                Bytes::copy_from_slice(Score::new(merge(first.get(), second.get())).short())
            }
            _ => first.clone(),
        }
    }

    /// Counts entries (the first pass), and calls `add` with the tree key of each entry that has one.
    pub fn count(&mut self, entries: &[(Bytes, Bytes)], mut add: impl FnMut(&[&[u8]])) {
        let limits = self.buffer.limits();
        for (key, value) in entries {
            let name = &key[POSITION_BYTES..];
            let (deadline_ms, value) = split_value(self.value.kind, value);
            if deadline_ms != 0 {
                let (deadlines, encoded) = (&mut self.deadlines, deadline_ms.to_be_bytes());
                deadlines.len += 1;
                deadlines.bucket_bytes += TableBuilder::entry_bytes(limits, name, &encoded);
                deadlines.first_ms = Some(deadline_ms.min(deadlines.first_ms.unwrap_or(u64::MAX)));
                add(&[&encoded, name]);
            }
            self.value.len += 1;
            self.bytes += (name.len() + value.len()) as u64;
            self.bucket_bytes += TableBuilder::entry_bytes(limits, name, value);
            if self.value.kind == Type::SortedSet {
                add(&[value, &[0; size_of::<Score>()][value.len()..], name]);
            }
        }
    }

    /// Whether the counted entries may fit in a packed record. If so, the caller must use [`ValueBuilder::append`] instead.
    pub fn may_be_packed(&self) -> bool {
        self.bytes <= self.buffer.limits().packed_bytes as u64
    }

    /// Converts entries back into a page.
    ///
    /// # Errors
    /// `Failed` if the entries do not belong to this builder.
    pub fn to_page(&self, entries: &[(Bytes, Bytes)]) -> Result<Page, Abort> {
        let pairs = entries
            .iter()
            .map(|(key, value)| (key.slice(POSITION_BYTES..), value.clone()));
        let field = |(name, encoded): (Bytes, Bytes)| {
            let (deadline_ms, value) = split_value(Type::Hash, &encoded);
            Field {
                name,
                value: encoded.slice_ref(value),
                deadline_ms,
            }
        };
        Ok(Page::Elements(match self.value.kind {
            Type::Hash => Piece::Hash(pairs.map(field).collect()),
            Type::SortedSet => Piece::SortedSet(super::sorted_set::decode_scores(pairs.collect())?),
            _ => Piece::Set(pairs.map(|(member, _)| member).collect()),
        }))
    }

    /// Adds the next entries to the table, and returns the chunks to store.
    pub fn fill_table(&mut self, entries: &[(Bytes, Bytes)]) -> ChunkWrites {
        let table = self.table.get_or_insert_with(|| {
            TableBuilder::new(&self.buffer, self.value.len, self.bucket_bytes)
        });
        for (key, value) in entries {
            let name = &key[POSITION_BYTES..];
            let (deadline_ms, value) = split_value(self.value.kind, value);
            table.add(&mut self.buffer, name, value);
            if deadline_ms != 0 {
                let (len, bytes) = (self.deadlines.len, self.deadlines.bucket_bytes);
                let table = self.deadlines.table.get_or_insert_with(|| {
                    TableBuilder::new(&self.buffer, len, bytes).into_second()
                });
                table.add(&mut self.buffer, name, &deadline_ms.to_be_bytes());
            }
        }
        self.buffer.take_changed(self.value.id)
    }

    /// Appends the next keys to the tree, and returns the chunks to store, like [`ValueBuilder::append`].
    pub fn fill_tree(
        &mut self,
        chunks: &dyn Chunks,
        entries: &[(Bytes, Bytes)],
    ) -> Result<ChunkWrites, Abort> {
        let (mut buffer, mut tree) = (self.buffer.clone(), self.tree);
        let keys = Vec::from_iter(entries.iter().map(|(key, _)| new_key(&mut buffer, key)));
        let (mut leaf, mut bytes) = (Vec::new(), 0);
        for (index, key) in keys.iter().enumerate() {
            leaf.push((key.part(), Part::EMPTY));
            bytes += key.part().size() + 1;
            // Leave free space in each leaf, so that the first insertion does not split it.
            if bytes >= buffer.limits().chunk_bytes / 4 * 3 || index + 1 == keys.len() {
                tree.push_leaf(chunks, &mut buffer, End::Back, Run::from_pairs(&leaf))?;
                leaf.clear();
                bytes = 0;
            }
        }
        (self.buffer, self.tree) = (buffer, tree);
        Ok(self.buffer.take_changed(self.value.id))
    }

    /// Returns the completed value and the last chunks to store.
    ///
    /// # Errors
    /// `Failed` if the table was not filled.
    pub fn finish(self) -> Result<(ValueBuilder, ChunkWrites), Abort> {
        let (mut builder, mut buffer, tree) = (self.value, self.buffer, self.tree);
        let table = self.table.ok_or(Corrupt)?.finish(&mut buffer);
        let deadlines = self.deadlines.table.zip(self.deadlines.first_ms);
        let deadlines = deadlines.map(|(table, first_ms)| Deadlines {
            first_ms,
            by_field: Layout::Large(table.finish(&mut buffer)),
            by_time: tree,
        });
        let saved = buffer.save_large(&mut || Ok(builder.id), |header| {
            table.encode(header);
            if builder.kind == Type::SortedSet {
                tree.encode(header);
            } else if let Some(deadlines) = deadlines {
                deadlines.encode(header);
            }
        })?;
        builder.record = saved.record;
        Ok((builder, saved.chunks))
    }
}
