//! Streams: entries in the order of their IDs, and consumer groups.
//!
//! ```text
//! header     counters · first ID · groups · entries
//! entries    deque: ID -> fields and values
//! groups     tree: name -> position · pending · consumers · idle
//! pending    tree: ID -> time · count · consumer's name
//! consumers  tree: name -> time seen · owned · time active
//! owned      tree: ID -> nothing
//! idle       tree: time · ID -> nothing
//! ```
//!
//! A nested tree's descriptor lies in its parent's value, so neither the header nor a write grows with the number of
//! entries, groups, consumers or pending entries. A stream always has a header, and keeps its key when it is empty.

mod dump;
mod groups;
mod idle;
mod pending;
mod records;
mod references;
mod restore;
#[cfg(test)]
mod tests;

use std::ops::{Range, RangeInclusive};

use bytes::Bytes;

pub use crate::archive::rdb::stream::{Activity, Counters, Delivery, Entry, Id, Position};
pub use dump::Dump;
pub use records::{Consumer, Group, Pending};

use super::buffer::Buffer;
use super::deque::Deque;
use super::overflow::Contents;
use super::paging::within;
use super::tree::Tree;
use super::{Collection, Context, End, Nodes, Saved, Stored, Type, page_len, take_page};
use crate::archive::rdb::stream::commands::{self, Words};
use trilith_store::abort::Abort;

/// A handle of a stream.
pub struct Stream {
    buffer: Box<Buffer>,
    counters: Counters,
    /// The ID of the first entry, or 0-0. It is in the header because every group's read needs it.
    first_id: Id,
    groups: Tree,
    entries: Deque,
}

impl Collection for Stream {
    const TYPE: Type = Type::Stream;

    fn new(context: Context) -> Self {
        Self {
            buffer: Buffer::new(context),
            counters: Counters::default(),
            first_id: Id::MIN,
            groups: Tree::default(),
            entries: Deque::default(),
        }
    }

    fn open(context: Context, stored: Stored) -> Result<Self, Abort> {
        let (buffer, mut decoder) = Buffer::open(context, &stored.bytes)?;
        let counters = records::take_counters(&mut decoder)?;
        let first_id = records::take_id(&mut decoder)?;
        let groups = Tree::decode(&mut decoder)?;
        let left = decoder.rest().len();
        Ok(Self {
            buffer,
            counters,
            first_id,
            groups,
            entries: Deque::decode(stored.bytes, left)?,
        })
    }

    fn len(&self) -> u64 {
        self.entries.len()
    }

    fn bytes(&self) -> u64 {
        self.buffer.node_bytes() + self.entries.inline_bytes()
    }

    fn is_changed(&self) -> bool {
        self.buffer.is_changed()
    }

    fn save(self, new_id: &mut dyn FnMut() -> Result<u64, Abort>) -> Result<Saved, Abort> {
        self.buffer.save_large(new_id, |out| {
            records::put_counters(out, self.counters);
            records::put_id(out, self.first_id);
            self.groups.encode(out);
            self.entries.encode(out);
        })
    }
}

impl Stream {
    /// Whether it was opened for a log entry from before semantics 4, which must keep its results.
    pub fn is_legacy(&self) -> bool {
        self.buffer.is_legacy()
    }

    /// What it records about its history.
    pub fn counters(&self) -> Counters {
        self.counters
    }

    /// The ID of the first entry, or 0-0.
    pub fn first_id(&self) -> Id {
        self.first_id
    }

    /// The ranks of the entries with these IDs.
    pub fn ranks(&self, nodes: &dyn Nodes, ids: RangeInclusive<Id>) -> Result<Range<u64>, Abort> {
        // A reader that has caught up needs no node.
        if *ids.start() > self.counters.last_id {
            return Ok(self.len()..self.len());
        }
        ranks_of(ids, self.len(), |key| {
            self.entries.rank(nodes, &self.buffer, key)
        })
    }

    /// The entries with these ranks.
    pub fn range(&self, nodes: &dyn Nodes, ranks: Range<u64>) -> Result<Vec<Entry>, Abort> {
        self.decode(nodes, self.entries.contents(nodes, &self.buffer, ranks)?)
    }

    fn decode(&self, nodes: &dyn Nodes, contents: Contents) -> Result<Vec<Entry>, Abort> {
        records::decode_all(
            nodes,
            contents.finish(nodes, &self.buffer)?,
            |key, value| records::decode_entry(nodes, key, value),
        )
    }

    /// Takes a page of entries off one end of the ranks `left`; from the back in descending order.
    pub fn page(
        &self,
        nodes: &dyn Nodes,
        left: &mut Range<u64>,
        from: End,
    ) -> Result<Vec<Entry>, Abort> {
        *left = within(left, 0, self.len());
        let len = page_len(self.bytes(), self.len());
        take_page(left, from, len, |ranks| {
            let contents = self.entries.contents(nodes, &self.buffer, ranks)?;
            self.decode(nodes, contents.page(&self.buffer, from))
        })
    }

    /// The first or the last entry.
    pub fn edge(&self, nodes: &dyn Nodes, end: End) -> Result<Option<Entry>, Abort> {
        let rank = match end {
            End::Front => 0,
            End::Back => self.len().saturating_sub(1),
        };
        Ok(self.range(nodes, rank..rank + 1)?.pop())
    }

    /// The entry with this ID.
    pub fn get(&self, nodes: &dyn Nodes, id: Id) -> Result<Option<Entry>, Abort> {
        match self.entries.rank(nodes, &self.buffer, &id.to_bytes())? {
            (rank, true) => Ok(self.range(nodes, rank..rank + 1)?.pop()),
            (_, false) => Ok(None),
        }
    }

    /// Whether there is an entry with this ID.
    pub fn contains(&self, nodes: &dyn Nodes, id: Id) -> Result<bool, Abort> {
        Ok(self.entries.rank(nodes, &self.buffer, &id.to_bytes())?.1)
    }

    /// The IDs of the entries with these ranks.
    fn ids(&self, nodes: &dyn Nodes, ranks: Range<u64>) -> Result<Vec<Id>, Abort> {
        let contents = self.entries.contents(nodes, &self.buffer, ranks)?;
        let pairs = contents.without_long_values().finish(nodes, &self.buffer)?;
        pairs
            .iter()
            .map(|(key, _)| Ok(records::decode_key(key)?))
            .collect()
    }

    /// Announces that the entries with these IDs are about to be read or removed.
    pub fn prefetch(&self, nodes: &dyn Nodes, ids: &[Id]) -> Result<(), Abort> {
        self.entries.prefetch(nodes, &self.buffer, &keys_of(ids))
    }

    /// Appends an entry. Its ID must be above the last ID.
    pub fn append(&mut self, nodes: &dyn Nodes, id: Id, fields: &[Bytes]) -> Result<(), Abort> {
        if self.is_empty() {
            self.first_id = id;
        }
        let value = records::encode_fields(fields);
        self.entries
            .push(nodes, &mut self.buffer, End::Back, &id.to_bytes(), &value)?;
        self.counters.last_id = id;
        self.counters.entries_added = self.counters.entries_added.saturating_add(1);
        let (key, id) = (self.buffer.key().clone(), id.text());
        let words = [&b"XADD"[..], &key, &id].into_iter();
        let words: Vec<&[u8]> = words.chain(fields.iter().map(|field| &field[..])).collect();
        self.buffer.journal_words(nodes, &words)
    }

    /// Removes an entry, and returns whether it was there. It stays pending in the groups that have it.
    pub fn remove(&mut self, nodes: &dyn Nodes, id: Id) -> Result<bool, Abort> {
        let (rank, is_present) = self.entries.rank(nodes, &self.buffer, &id.to_bytes())?;
        if is_present {
            self.remove_ranks(nodes, rank..rank + 1)?;
            self.counters.max_deleted_id = self.counters.max_deleted_id.max(id);
            self.journal(nodes, |key| [commands::command("XDEL", key, [id.text()])])?;
        }
        Ok(is_present)
    }

    /// Removes the first `count` entries.
    pub fn trim(&mut self, nodes: &dyn Nodes, count: u64) -> Result<(), Abort> {
        if count > 0 {
            self.remove_ranks(nodes, 0..count)?;
            let len = self.len();
            self.journal(nodes, |key| [commands::trim(key, len)])?;
        }
        Ok(())
    }

    /// Trims the entries in these ascending runs of ranks. Unlike a deletion, that leaves the counters alone.
    pub fn trim_runs(&mut self, nodes: &dyn Nodes, runs: &[Range<u64>]) -> Result<(), Abort> {
        let (front, inner) = match runs {
            [first, rest @ ..] if first.start == 0 => (first.end, rest),
            _ => (0, runs),
        };
        for run in inner.iter().rev() {
            let ids = self.ids(nodes, run.clone())?.into_iter();
            self.remove_ranks(nodes, run.clone())?;
            self.journal(nodes, |key| {
                [commands::command("XDEL", key, ids.map(Id::text))]
            })?;
        }
        if !inner.is_empty() {
            let counters = self.counters;
            self.journal(nodes, |key| commands::reset_max_deleted_id(key, counters))?;
        }
        self.trim(nodes, front)
    }

    /// Replaces the counters, which must cover the entries.
    pub fn set_counters(&mut self, nodes: &dyn Nodes, counters: Counters) -> Result<(), Abort> {
        if counters.last_id < self.counters.last_id && !self.is_legacy() {
            // Removed IDs can now be added again, and the indexes may have dropped them.
            for mut group in self.groups(nodes, 0..u64::MAX)? {
                if group.idle.is_used() {
                    self.drop_idle_index(nodes, &mut group)?;
                    self.put_group(nodes, &group)?;
                }
            }
        }
        self.counters = counters;
        self.journal(nodes, |key| commands::set_counters(key, counters))
    }

    fn remove_ranks(&mut self, nodes: &dyn Nodes, ranks: Range<u64>) -> Result<(), Abort> {
        let removes_first = ranks.start == 0;
        self.entries.remove_range(nodes, &mut self.buffer, ranks)?;
        if removes_first {
            self.first_id = self.read_first_id(nodes)?.unwrap_or(Id::MIN);
        }
        Ok(())
    }

    fn read_first_id(&self, nodes: &dyn Nodes) -> Result<Option<Id>, Abort> {
        // A legacy entry is charged for the fields too.
        if self.buffer.is_legacy() {
            return Ok(self.edge(nodes, End::Front)?.map(|entry| entry.id));
        }
        Ok(self.ids(nodes, 0..1)?.pop())
    }

    /// Records a change. `commands` gets the key.
    fn journal<C: IntoIterator<Item = Words>>(
        &mut self,
        nodes: &dyn Nodes,
        commands: impl FnOnce(&Bytes) -> C,
    ) -> Result<(), Abort> {
        self.buffer.mark_changed();
        let mut commands = commands(self.buffer.key()).into_iter();
        commands.try_for_each(|words| self.buffer.journal_words(nodes, &words))
    }
}

/// The ranks of `ids` among `len` IDs. `rank` returns how many keys are below a key, and whether that is present.
fn ranks_of(
    ids: RangeInclusive<Id>,
    len: u64,
    rank: impl Fn(&[u8]) -> Result<(u64, bool), Abort>,
) -> Result<Range<u64>, Abort> {
    let start = match *ids.start() {
        Id::MIN => 0,
        id => rank(&id.to_bytes())?.0,
    };
    let end = match ids.end().successor() {
        None => len,
        Some(id) => rank(&id.to_bytes())?.0,
    };
    Ok(start..end.max(start))
}

fn keys_of(ids: &[Id]) -> Vec<[u8; 16]> {
    ids.iter().map(|id| id.to_bytes()).collect()
}
