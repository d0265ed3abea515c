//! A tree whose first and last entries lie in the header.
//!
//! ```text
//! descriptor = tree · length varint · head run · length varint · tail run
//! ```
//!
//! Most pushes and pops change only the header. A full end becomes a leaf of the tree, and an empty end takes a leaf
//! back when it is popped from, so the tree changes once a leaf.

use std::ops::Range;

use bytes::{Buf, Bytes};

use super::buffer::Buffer;
use super::overflow::{Contents, NewPart};
use super::paging::within;
use super::run::{Pair, Part, Run, Visitor};
use super::tree::{Tree, new_key, search};
use super::{Damaged, End, Nodes};
use trilith_store::abort::Abort;
use trilith_store::codec::{Decoder, put_bytes};

/// An end has at most this many entries: a pop at the back walks all of them.
const END_LEN_MAX: usize = 48;

/// With both ends full, the header is still too short for the store to separate it from its key.
fn end_bytes_max(buffer: &Buffer) -> usize {
    let eighths = if buffer.is_legacy() { 3 } else { 12 };
    buffer.limits().node_bytes / 8 * eighths
}

/// Values overflow early: an inline one is rewritten with every change while it is in an end.
fn new_value<'a>(buffer: &mut Buffer, value: &'a [u8]) -> NewPart<'a> {
    buffer.new_part(value, buffer.limits().node_bytes / 8, &[])
}

/// See the module.
#[derive(Clone, Debug, Default)]
pub(super) struct Deque {
    head: Run,
    middle: Tree,
    tail: Run,
}

impl Deque {
    /// Reads the descriptor that begins `left` bytes before the end of `header`.
    #[cfg_attr(not(target_family = "wasm"), inline(always))]
    pub(super) fn decode(mut header: Bytes, left: usize) -> Result<Self, Damaged> {
        let mut decoder = Decoder::new(&header[header.len() - left..]);
        let middle = Tree::decode(&mut decoder)?;
        let head = header.slice_ref(decoder.bytes().ok_or(Damaged)?);
        let tail_len = decoder.bytes().ok_or(Damaged)?.len();
        // Another slice would cost two atomic operations.
        header.advance(header.len() - decoder.rest().len() - tail_len);
        header.truncate(tail_len);
        Ok(Self {
            head: Run::decode(head)?,
            middle,
            tail: Run::decode(header)?,
        })
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        self.middle.encode(out);
        put_bytes(out, self.head.bytes());
        put_bytes(out, self.tail.bytes());
    }

    pub(super) fn len(&self) -> u64 {
        self.tail_rank() + self.tail.len() as u64
    }

    /// The bytes of its ends.
    pub(super) fn inline_bytes(&self) -> u64 {
        (self.head.size() + self.tail.size()) as u64
    }

    fn tail_rank(&self) -> u64 {
        self.head.len() as u64 + self.middle.len()
    }

    fn end(&mut self, end: End) -> &mut Run {
        match end {
            End::Front => &mut self.head,
            End::Back => &mut self.tail,
        }
    }

    /// The shares of `ranks` in the head, the middle and the tail.
    fn shares(&self, ranks: &Range<u64>) -> [Range<u64>; 3] {
        let head = self.head.len() as u64;
        [
            within(ranks, 0, head),
            within(ranks, head, self.middle.len()),
            within(ranks, self.tail_rank(), self.tail.len() as u64),
        ]
    }

    /// The number of keys below `key`, and whether it is there itself.
    pub(super) fn rank(
        &self,
        nodes: &dyn Nodes,
        buffer: &Buffer,
        key: &[u8],
    ) -> Result<(u64, bool), Abort> {
        let span = search(nodes, buffer, &self.tail, key)?;
        if span.index + span.len > 0 {
            return Ok((self.tail_rank() + span.index as u64, span.len == 1));
        }
        let span = search(nodes, buffer, &self.head, key)?;
        if span.index < self.head.len() {
            return Ok((span.index as u64, span.len == 1));
        }
        let (rank, is_there) = self.middle.rank(nodes, buffer, key)?;
        Ok((self.head.len() as u64 + rank, is_there))
    }

    /// Loads the paths to these keys.
    pub(super) fn prefetch(
        &self,
        nodes: &dyn Nodes,
        buffer: &Buffer,
        keys: &[impl AsRef<[u8]>],
    ) -> Result<(), Abort> {
        self.middle.prefetch(nodes, buffer, keys)
    }

    /// Visits the entries at `ranks`, in order.
    pub(super) fn visit(
        &self,
        nodes: &dyn Nodes,
        buffer: &Buffer,
        ranks: Range<u64>,
        visitor: &mut Visitor<'_>,
    ) -> Result<(), Abort> {
        let [head, middle, tail] = self.shares(&ranks);
        self.head.visit(head, visitor)?;
        self.middle.visit(nodes, buffer, middle, visitor)?;
        Ok(self.tail.visit(tail, visitor)?)
    }

    /// The keys and values at `ranks`, before overflow nodes are read.
    pub(super) fn contents(
        &self,
        nodes: &dyn Nodes,
        buffer: &Buffer,
        ranks: Range<u64>,
    ) -> Result<Contents, Abort> {
        let mut contents = Contents::for_ranks(nodes, &ranks, self.len())?;
        self.visit(nodes, buffer, ranks, &mut |run, entry| {
            contents.push(run, entry)
        })?;
        Ok(contents)
    }

    /// Adds an entry at one end. Its key must lie beyond all others, unless all are empty.
    pub(super) fn push(
        &mut self,
        nodes: &dyn Nodes,
        buffer: &mut Buffer,
        end: End,
        key: &[u8],
        value: &[u8],
    ) -> Result<(), Abort> {
        let (key, value) = (new_key(buffer, key), new_value(buffer, value));
        let (key, value) = (key.part(), value.part());
        self.make_room(nodes, buffer, end, key.size() + value.size())?;
        let run = self.end(end);
        *run = run.splice(run.end(end), &[(key, value)]);
        Ok(())
    }

    /// Removes the entry at one end and returns its value, as [`Self::remove_range`] would, with one search for it.
    pub(super) fn pop(
        &mut self,
        nodes: &dyn Nodes,
        buffer: &mut Buffer,
        end: End,
    ) -> Result<Bytes, Abort> {
        self.refill(nodes, buffer, end)?;
        let run = match (end, self.head.is_empty(), self.tail.is_empty()) {
            (End::Front, false, _) | (End::Back, _, true) => &mut self.head,
            _ => &mut self.tail,
        };
        pop(nodes, buffer, run, end)
    }

    /// Takes a leaf back from the tree if an end is empty.
    #[inline]
    fn refill(&mut self, nodes: &dyn Nodes, buffer: &mut Buffer, end: End) -> Result<(), Abort> {
        if self.end(end).is_empty() && !self.middle.is_empty() {
            *self.end(end) = self.middle.pop_leaf(nodes, buffer, end)?;
        }
        Ok(())
    }

    /// Moves an end into the tree unless it has room for `bytes` more.
    fn make_room(
        &mut self,
        nodes: &dyn Nodes,
        buffer: &mut Buffer,
        end: End,
        bytes: usize,
    ) -> Result<(), Abort> {
        let run = self.end(end);
        if run.is_empty()
            || (run.len() < END_LEN_MAX && run.size() + bytes <= end_bytes_max(buffer))
        {
            return Ok(());
        }
        let leaf = std::mem::take(run);
        self.middle.push_leaf(nodes, buffer, end, leaf)
    }

    /// Puts a value without a key before the entry at `rank`, or in its place.
    pub(super) fn put(
        &mut self,
        nodes: &dyn Nodes,
        buffer: &mut Buffer,
        rank: u64,
        replaces: bool,
        value: &[u8],
    ) -> Result<(), Abort> {
        let value = new_value(buffer, value);
        let pair = (Part::EMPTY, value.part());
        let (end, index) = match rank.checked_sub(self.head.len() as u64) {
            None => (End::Front, rank),
            Some(rank) if rank < self.middle.len() => {
                return self.middle.put(nodes, buffer, rank, replaces, pair);
            }
            Some(rank) => (End::Back, rank - self.middle.len()),
        };
        splice(
            buffer,
            self.end(end),
            index..index + u64::from(replaces),
            &[pair],
        )?;
        self.make_room(nodes, buffer, end, 0)
    }

    pub(super) fn remove_range(
        &mut self,
        nodes: &dyn Nodes,
        buffer: &mut Buffer,
        ranks: Range<u64>,
    ) -> Result<(), Abort> {
        if ranks.is_empty() {
            return Ok(());
        }
        for (end, is_reached) in [
            (End::Front, ranks.start == 0),
            (End::Back, ranks.end >= self.len()),
        ] {
            if is_reached {
                self.refill(nodes, buffer, end)?;
            }
        }
        let [head, middle, tail] = self.shares(&ranks);
        splice(buffer, &mut self.head, head, &[])?;
        splice(buffer, &mut self.tail, tail, &[])?;
        self.middle.remove_range(nodes, buffer, middle)
    }
}

/// Removes the entry at one end of a run that lies in the key's record, and returns its value.
pub(super) fn pop(
    nodes: &dyn Nodes,
    buffer: &mut Buffer,
    run: &mut Run,
    end: End,
) -> Result<Bytes, Abort> {
    let entry = run.entry(match end {
        End::Front => 0,
        End::Back => run.len().wrapping_sub(1),
    })?;
    // A slice would keep the whole record in memory until the reply is sent.
    let value = match entry.value.overflows {
        true => buffer.content(nodes, run, entry.value)?,
        false => Bytes::copy_from_slice(entry.value.bytes),
    };
    buffer.free(entry.key)?;
    buffer.free(entry.value)?;
    *run = run.splice(entry.span, &[]);
    Ok(value)
}

/// Replaces the entries at `indexes` of a run that lies in the key's record.
pub(super) fn splice(
    buffer: &mut Buffer,
    run: &mut Run,
    indexes: Range<u64>,
    pairs: &[Pair<'_>],
) -> Result<(), Damaged> {
    if !(indexes.is_empty() && pairs.is_empty()) {
        let span = run.span(indexes.start, indexes.end - indexes.start)?;
        buffer.free_entries(run, span)?;
        *run = run.splice(span, pairs);
    }
    Ok(())
}
