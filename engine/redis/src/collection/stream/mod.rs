//! The Redis stream type: entries ordered by ID, and consumer groups.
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
//! A nested tree's descriptor is stored in its parent's value, so neither the header nor a write grows with the number of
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

pub use crate::archive::rdb::stream::{ConsumerTimes, Counters, Delivery, Entry, Id, Position};
pub use dump::Dump;
pub use records::{Consumer, Group, PendingEntry};

use super::buffer::Buffer;
use super::deque::Deque;
use super::overflow::EntryCollector;
use super::paging::relative_range;
use super::tree::Tree;
use super::{
    Chunks, Collection, Context, End, SavedChanges, StoredValue, Type, page_len, take_page,
};
use crate::archive::rdb::stream::commands::{self, Argv};
use trilith_store::abort::Abort;

/// A handle for a stream.
pub struct Stream {
    buffer: Box<Buffer>,
    counters: Counters,
    /// The ID of the first entry, or 0-0. Kept in the header because every group read needs it.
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

    fn open(context: Context, stored: StoredValue) -> Result<Self, Abort> {
        let (buffer, mut decoder) = Buffer::open(context, &stored.bytes)?;
        let counters = records::take_counters(&mut decoder)?;
        let first_id = records::take_id(&mut decoder)?;
        let groups = Tree::decode(&mut decoder)?;
        let remaining = decoder.rest().len();
        Ok(Self {
            buffer,
            counters,
            first_id,
            groups,
            entries: Deque::decode(stored.bytes, remaining)?,
        })
    }

    fn len(&self) -> u64 {
        self.entries.len()
    }

    fn bytes(&self) -> u64 {
        self.buffer.chunk_bytes() + self.entries.inline_bytes()
    }

    fn is_changed(&self) -> bool {
        self.buffer.is_changed()
    }

    fn save(self, new_id: &mut dyn FnMut() -> Result<u64, Abort>) -> Result<SavedChanges, Abort> {
        self.buffer.save_large(new_id, |out| {
            records::put_counters(out, self.counters);
            records::put_id(out, self.first_id);
            self.groups.encode(out);
            self.entries.encode(out);
        })
    }
}

impl Stream {
    /// Whether the stream was opened for a log entry from before semantics 4, whose results must not change.
    pub fn is_legacy(&self) -> bool {
        self.buffer.is_legacy()
    }

    /// The stream's last ID, highest deleted ID and count of entries added.
    pub fn counters(&self) -> Counters {
        self.counters
    }

    /// The ID of the first entry, or 0-0.
    pub fn first_id(&self) -> Id {
        self.first_id
    }

    /// The ranks of the entries with these IDs.
    pub fn ranks(&self, chunks: &dyn Chunks, ids: RangeInclusive<Id>) -> Result<Range<u64>, Abort> {
        // A reader that has caught up does not need to load any chunk.
        if *ids.start() > self.counters.last_id {
            return Ok(self.len()..self.len());
        }
        ranks_of(ids, self.len(), |key| {
            self.entries.rank(chunks, &self.buffer, key)
        })
    }

    /// The entries with these ranks.
    pub fn range(&self, chunks: &dyn Chunks, ranks: Range<u64>) -> Result<Vec<Entry>, Abort> {
        self.decode(chunks, self.entries.contents(chunks, &self.buffer, ranks)?)
    }

    fn decode(&self, chunks: &dyn Chunks, contents: EntryCollector) -> Result<Vec<Entry>, Abort> {
        let pairs = contents.finish(chunks, &self.buffer)?;
        let decode = |key: &Bytes, value: &Bytes| records::decode_entry(chunks, key, value);
        records::decode_all(chunks, pairs, decode)
    }

    /// Reads a page of entries from one end of `remaining`, in order from that end, and shrinks `remaining`.
    pub fn page(
        &self,
        chunks: &dyn Chunks,
        remaining: &mut Range<u64>,
        from: End,
    ) -> Result<Vec<Entry>, Abort> {
        *remaining = relative_range(remaining, 0, self.len());
        let len = page_len(self.bytes(), self.len());
        take_page(remaining, from, len, |ranks| {
            let contents = self.entries.contents(chunks, &self.buffer, ranks)?;
            self.decode(chunks, contents.page(&self.buffer, from))
        })
    }

    /// The first or the last entry.
    pub fn end_entry(&self, chunks: &dyn Chunks, end: End) -> Result<Option<Entry>, Abort> {
        let rank = match end {
            End::Front => 0,
            End::Back => self.len().saturating_sub(1),
        };
        Ok(self.range(chunks, rank..rank + 1)?.pop())
    }

    /// The entry with this ID.
    pub fn get(&self, chunks: &dyn Chunks, id: Id) -> Result<Option<Entry>, Abort> {
        match self.entries.rank(chunks, &self.buffer, &id.to_bytes())? {
            (rank, true) => Ok(self.range(chunks, rank..rank + 1)?.pop()),
            (_, false) => Ok(None),
        }
    }

    /// Whether there is an entry with this ID.
    pub fn contains(&self, chunks: &dyn Chunks, id: Id) -> Result<bool, Abort> {
        Ok(self.entries.rank(chunks, &self.buffer, &id.to_bytes())?.1)
    }

    /// The IDs of the entries with these ranks.
    fn ids(&self, chunks: &dyn Chunks, ranks: Range<u64>) -> Result<Vec<Id>, Abort> {
        let contents = self.entries.contents(chunks, &self.buffer, ranks)?;
        let pairs = contents
            .without_long_values()
            .finish(chunks, &self.buffer)?;
        let ids = pairs.iter().map(|(key, _)| records::decode_key(key));
        Ok(ids.collect::<Result<_, _>>()?)
    }

    /// Prefetches the entries with these IDs, before they are read or removed.
    pub fn prefetch(&self, chunks: &dyn Chunks, ids: &[Id]) -> Result<(), Abort> {
        self.entries.prefetch(chunks, &self.buffer, &keys_of(ids))
    }

    /// Appends an entry. Its ID must be above the last ID.
    pub fn append(&mut self, chunks: &dyn Chunks, id: Id, fields: &[Bytes]) -> Result<(), Abort> {
        if self.is_empty() {
            self.first_id = id;
        }
        let value = records::encode_fields(fields);
        self.entries
            .push(chunks, &mut self.buffer, End::Back, &id.to_bytes(), &value)?;
        self.counters.last_id = id;
        self.counters.entries_added = self.counters.entries_added.saturating_add(1);
        let (key, id) = (self.buffer.key().clone(), id.text());
        let args = [&b"XADD"[..], &key, &id].into_iter();
        let args: Vec<&[u8]> = args.chain(fields.iter().map(|field| &field[..])).collect();
        self.buffer.journal_command(chunks, &args)
    }

    /// Removes an entry, and returns whether it existed. Its ID stays in any group's pending entries.
    pub fn remove(&mut self, chunks: &dyn Chunks, id: Id) -> Result<bool, Abort> {
        let (rank, is_present) = self.entries.rank(chunks, &self.buffer, &id.to_bytes())?;
        if is_present {
            self.remove_ranks(chunks, rank..rank + 1)?;
            self.counters.max_deleted_id = self.counters.max_deleted_id.max(id);
            self.journal(chunks, |key| [commands::command("XDEL", key, [id.text()])])?;
        }
        Ok(is_present)
    }

    /// Removes the first `count` entries.
    pub fn trim(&mut self, chunks: &dyn Chunks, count: u64) -> Result<(), Abort> {
        if count > 0 {
            self.remove_ranks(chunks, 0..count)?;
            let len = self.len();
            self.journal(chunks, |key| [commands::trim(key, len)])?;
        }
        Ok(())
    }

    /// Trims the entries in these ascending rank ranges. Unlike a deletion, a trim does not change the counters.
    pub fn trim_ranges(&mut self, chunks: &dyn Chunks, ranges: &[Range<u64>]) -> Result<(), Abort> {
        let (front, inner) = match ranges {
            [first, rest @ ..] if first.start == 0 => (first.end, rest),
            _ => (0, ranges),
        };
        for range in inner.iter().rev() {
            let ids = self.ids(chunks, range.clone())?.into_iter();
            self.remove_ranks(chunks, range.clone())?;
            self.journal(chunks, |key| {
                [commands::command("XDEL", key, ids.map(Id::text))]
            })?;
        }
        if !inner.is_empty() {
            let counters = self.counters;
            self.journal(chunks, |key| commands::reset_max_deleted_id(key, counters))?;
        }
        self.trim(chunks, front)
    }

    /// Replaces the counters, which must be consistent with the existing entries.
    pub fn set_counters(&mut self, chunks: &dyn Chunks, counters: Counters) -> Result<(), Abort> {
        if counters.last_id < self.counters.last_id && !self.is_legacy() {
            // Removed IDs can now be added again, and the idle indexes may have dropped them.
            for mut group in self.groups(chunks, 0..u64::MAX)? {
                if group.idle.is_used() {
                    self.drop_idle_index(chunks, &mut group)?;
                    self.put_group(chunks, &group)?;
                }
            }
        }
        self.counters = counters;
        self.journal(chunks, |key| commands::set_counters(key, counters))
    }

    fn remove_ranks(&mut self, chunks: &dyn Chunks, ranks: Range<u64>) -> Result<(), Abort> {
        let removes_first = ranks.start == 0;
        self.entries.remove_range(chunks, &mut self.buffer, ranks)?;
        if removes_first {
            self.first_id = self.read_first_id(chunks)?.unwrap_or(Id::MIN);
        }
        Ok(())
    }

    fn read_first_id(&self, chunks: &dyn Chunks) -> Result<Option<Id>, Abort> {
        // A log entry from before semantics 4 is also charged for reading the fields.
        if self.buffer.is_legacy() {
            return Ok(self.end_entry(chunks, End::Front)?.map(|entry| entry.id));
        }
        Ok(self.ids(chunks, 0..1)?.pop())
    }

    /// Journals the commands that `commands` builds from the stream's key.
    fn journal<C: IntoIterator<Item = Argv>>(
        &mut self,
        chunks: &dyn Chunks,
        commands: impl FnOnce(&Bytes) -> C,
    ) -> Result<(), Abort> {
        self.buffer.mark_changed();
        let mut commands = commands(self.buffer.key()).into_iter();
        commands.try_for_each(|args| self.buffer.journal_command(chunks, &args))
    }
}

/// The rank range of `ids` among `len` IDs. `rank` returns the number of keys below a key, and whether that key exists.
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
