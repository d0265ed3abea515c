//! Builds a large hash, set or sorted set from sorted entries, so that each node is written once.
//!
//! The caller sorts the entries by their position in the table, and passes them twice: to be counted, and to fill the
//! table. The tree of a sorted set, or of a hash's deadlines, is then filled from keys that the caller has sorted too.

use bytes::Bytes;
use trilith_store::abort::Abort;

use super::buffer::Buffer;
use super::hash::{DEADLINE_BYTES, Deadlines, deadline_in};
use super::map::Layout;
use super::run::{Part, Run};
use super::score::Score;
use super::table::TableFiller;
use super::tree::{Tree, new_key};
use super::{Damaged, Draft, End, NodeWrites, Nodes, Page, Type};
use crate::archive::rdb::{Field, Piece};

/// The length of the position that precedes a field or member in the key of an entry.
const POSITION_BYTES: usize = 8;

/// Combines the scores of a member that occurs twice.
pub type Merge = fn(f64, f64) -> f64;

/// See the module.
#[derive(Clone)]
pub struct MapDraft {
    draft: Draft,
    buffer: Box<Buffer>,
    /// The length of the counted fields, members and values, and what they take in buckets.
    bytes: u64,
    bucket_bytes: u64,
    table: Option<TableFiller>,
    tree: Tree,
    deadlines: DeadlineDraft,
}

/// The counts and the table of the fields that have deadlines.
#[derive(Clone, Default)]
struct DeadlineDraft {
    len: u64,
    bucket_bytes: u64,
    first_ms: Option<u64>,
    table: Option<TableFiller>,
}

/// The deadline and the stored value in the value of an entry. Only those of a hash begin with a deadline.
fn split_value(of: Type, value: &[u8]) -> (u64, &[u8]) {
    match (of, deadline_in(value)) {
        (Type::Hash, Ok(deadline_ms)) => (deadline_ms, &value[DEADLINE_BYTES..]),
        _ => (0, value),
    }
}

impl MapDraft {
    /// Continues an empty draft.
    pub fn new(draft: Draft) -> Self {
        Self {
            buffer: Buffer::new(draft.context.clone()),
            draft,
            bytes: 0,
            bucket_bytes: 0,
            table: None,
            tree: Tree::default(),
            deadlines: DeadlineDraft::default(),
        }
    }

    /// Passes the entries of a page to `add`: the two parts of the key to sort by, and the value.
    pub fn entries(&self, page: &Page, mut add: impl FnMut(&[&[u8]], &[u8])) {
        let mut add = |name: &[u8], value: &[u8]| {
            add(
                &[&TableFiller::position(self.buffer.seed(), name), name],
                value,
            )
        };
        match page {
            Page::Elements(Piece::Set(all)) => all.iter().for_each(|member| add(member, &[])),
            Page::Elements(Piece::Hash(all)) => all.iter().for_each(|field| {
                add(
                    &field.name,
                    &[&field.deadline_ms.to_be_bytes(), &field.value[..]].concat(),
                )
            }),
            Page::Elements(Piece::SortedSet(all)) => all
                .iter()
                .for_each(|(member, score)| add(member, Score::new(*score).short())),
            _ => debug_assert!(false, "not a page of a map"),
        }
    }

    /// The value for two entries with the same key.
    pub fn merge(&self, merge: Merge, first: &Bytes, second: &[u8]) -> Bytes {
        match (self.draft.of, Score::decode(first), Score::decode(second)) {
            (Type::SortedSet, Ok(first), Ok(second)) => {
                Bytes::copy_from_slice(Score::new(merge(first.get(), second.get())).short())
            }
            _ => first.clone(),
        }
    }

    /// Counts entries. Passes their keys in the tree to `add`, if there is a tree.
    pub fn count(&mut self, entries: &[(Bytes, Bytes)], mut add: impl FnMut(&[&[u8]])) {
        for (key, value) in entries {
            let name = &key[POSITION_BYTES..];
            let (deadline_ms, value) = split_value(self.draft.of, value);
            if deadline_ms != 0 {
                let (deadlines, stored) = (&mut self.deadlines, deadline_ms.to_be_bytes());
                deadlines.len += 1;
                deadlines.bucket_bytes +=
                    TableFiller::entry_bytes(self.buffer.limits(), name, &stored);
                deadlines.first_ms = Some(deadline_ms.min(deadlines.first_ms.unwrap_or(u64::MAX)));
                add(&[&stored, name]);
            }
            self.draft.len += 1;
            self.bytes += (name.len() + value.len()) as u64;
            self.bucket_bytes += TableFiller::entry_bytes(self.buffer.limits(), name, value);
            if self.draft.of == Type::SortedSet {
                add(&[value, &[0; size_of::<Score>()][value.len()..], name]);
            }
        }
    }

    /// Whether the counted entries may fit a packed record. They are then to be [appended](Draft::append) instead.
    pub fn may_be_packed(&self) -> bool {
        self.bytes <= self.buffer.limits().packed_bytes as u64
    }

    /// The page with these entries.
    ///
    /// # Errors
    /// `Failed`: they are not of this draft.
    pub fn page_of(&self, entries: &[(Bytes, Bytes)]) -> Result<Page, Abort> {
        let pairs = entries
            .iter()
            .map(|(key, value)| (key.slice(POSITION_BYTES..), value.clone()));
        let field = |(name, both): (Bytes, Bytes)| {
            let (deadline_ms, value) = split_value(Type::Hash, &both);
            Field {
                name,
                value: both.slice_ref(value),
                deadline_ms,
            }
        };
        Ok(Page::Elements(match self.draft.of {
            Type::Hash => Piece::Hash(pairs.map(field).collect()),
            Type::SortedSet => Piece::SortedSet(super::sorted_set::scored(pairs.collect())?),
            _ => Piece::Set(pairs.map(|(member, _)| member).collect()),
        }))
    }

    /// Adds the next entries to the table, and returns the nodes to store.
    pub fn fill_table(&mut self, entries: &[(Bytes, Bytes)]) -> NodeWrites {
        let table = self.table.get_or_insert_with(|| {
            TableFiller::new(&self.buffer, self.draft.len, self.bucket_bytes)
        });
        for (key, value) in entries {
            let (name, (deadline_ms, value)) =
                (&key[POSITION_BYTES..], split_value(self.draft.of, value));
            table.add(&mut self.buffer, name, value);
            if deadline_ms != 0 {
                let (len, bytes) = (self.deadlines.len, self.deadlines.bucket_bytes);
                let table = self.deadlines.table.get_or_insert_with(|| {
                    TableFiller::new(&self.buffer, len, bytes).into_second()
                });
                table.add(&mut self.buffer, name, &deadline_ms.to_be_bytes());
            }
        }
        self.buffer.take_changed(self.draft.id)
    }

    /// Adds the next keys to the tree, as [`Draft::append`] adds pages.
    ///
    /// # Errors
    /// Those of `nodes`.
    pub fn fill_tree(
        &mut self,
        nodes: &dyn Nodes,
        entries: &[(Bytes, Bytes)],
    ) -> Result<NodeWrites, Abort> {
        let (mut buffer, mut tree) = (self.buffer.clone(), self.tree);
        let keys: Vec<_> = entries
            .iter()
            .map(|(key, _)| new_key(&mut buffer, key))
            .collect();
        let (mut leaf, mut bytes) = (Vec::new(), 0);
        for (index, key) in keys.iter().enumerate() {
            leaf.push((key.part(), Part::EMPTY));
            bytes += key.part().size() + 1;
            // Leaves keep some room, so that the first insertion does not split them.
            if bytes >= buffer.limits().node_bytes / 4 * 3 || index + 1 == keys.len() {
                tree.push_leaf(nodes, &mut buffer, End::Back, Run::of(&leaf))?;
                leaf.clear();
                bytes = 0;
            }
        }
        (self.buffer, self.tree) = (buffer, tree);
        Ok(self.buffer.take_changed(self.draft.id))
    }

    /// The complete draft, and its last nodes.
    ///
    /// # Errors
    /// `Failed`: the table was not filled.
    pub fn finish(self) -> Result<(Draft, NodeWrites), Abort> {
        let Self {
            mut draft,
            mut buffer,
            tree,
            ..
        } = self;
        let table = self.table.ok_or(Damaged)?.finish(&mut buffer);
        let deadlines = self.deadlines.table.zip(self.deadlines.first_ms);
        let deadlines = deadlines.map(|(table, first_ms)| Deadlines {
            first_ms,
            by_field: Layout::Large(table.finish(&mut buffer)),
            by_time: tree,
        });
        let saved = buffer.save_large(&mut || Ok(draft.id), |header| {
            table.encode(header);
            if draft.of == Type::SortedSet {
                tree.encode(header);
            } else if let Some(deadlines) = deadlines {
                deadlines.encode(header);
            }
        })?;
        draft.record = saved.record;
        Ok((draft, saved.nodes))
    }
}
