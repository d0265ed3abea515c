//! A B+ tree with a count per child, which finds an entry by key or by rank in O(log n).
//!
//! ```text
//! descriptor  = entries varint · root varint · height varint      height 0: the root is a leaf
//! leaf        = run of key, value
//! inner chunk = run of separator, (entries below the child varint · child varint)
//! ```
//!
//! A child contains the keys from its separator up to the next separator. A chunk's first separator is ignored. A list's
//! keys are all empty, so it uses only ranks. Empty chunks are removed, but underfull chunks are never merged.

mod batch;
mod detach;
mod rekey;
mod write;

use std::cmp::Ordering;
use std::ops::Range;

use bytes::Bytes;

use super::buffer::{Buffer, read_count};
use super::overflow::EntryCollector;
use super::paging::relative_range;
use super::run::{Entry, Part, Run, Span, Visitor, compare_keys};
use super::{Chunks, Corrupt, End, Pairs};
use trilith_store::abort::Abort;
use trilith_store::codec::{Decoder, put_varint};

pub(super) use write::new_key;

/// A height that no valid tree reaches. It bounds a descent through corrupt chunks that form a cycle.
const MAX_HEIGHT: u64 = 128;

/// The descriptor of a counted B+ tree. An empty tree has no chunks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Tree {
    root: Child,
    height: u64,
}

/// A reference to a subtree: its root chunk and its number of leaf entries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Child {
    chunk: u64,
    len: u64,
}

impl Child {
    #[inline]
    fn from_entry(entry: &Entry<'_>) -> Result<Self, Corrupt> {
        Self::decode(&mut Decoder::new(entry.value.bytes))
    }

    #[cfg_attr(not(target_family = "wasm"), inline(always))]
    fn decode(decoder: &mut Decoder<'_>) -> Result<Self, Corrupt> {
        Ok(Self {
            len: read_count(decoder)?,
            chunk: decoder.varint().ok_or(Corrupt)?,
        })
    }

    /// Decodes only `len`, which is all that a descent needs for the children it skips.
    #[inline]
    fn decode_len(entry: &Entry<'_>) -> Result<u64, Corrupt> {
        read_count(&mut Decoder::new(entry.value.bytes))
    }

    #[inline]
    fn read_leaf(self, chunks: &dyn Chunks, buffer: &Buffer) -> Result<Run, Abort> {
        let run = buffer.read_run(chunks, self.chunk)?;
        if run.is_empty() || run.len() as u64 != self.len {
            return Err(Corrupt.into());
        }
        Ok(run)
    }

    fn encode(self, out: &mut Vec<u8>) {
        put_varint(out, self.len);
        put_varint(out, self.chunk);
    }
}

/// The search target of a descent.
#[derive(Clone, Copy)]
enum Target<'a> {
    Key(&'a [u8]),
    /// A key whose rank is also needed, which requires summing the counts of all earlier children.
    RankedKey(&'a [u8]),
    Rank(u64),
    Last,
}

/// A tree chunk with its content, as read during a descent.
struct LoadedChunk {
    child: Child,
    run: Run,
}

/// The path from the root to a leaf.
struct Path {
    /// The inner chunks, each with the entry that was followed.
    inner: Vec<(LoadedChunk, Span)>,
    leaf: LoadedChunk,
    /// The number of entries in the leaves before this one; 0 for [`Target::Key`] and [`Target::Last`].
    first_rank: u64,
}

impl Path {
    /// Returns the end of the tree that a position in the leaf coincides with, if any.
    fn end_at(&self, position: Span) -> Option<End> {
        let mut inner = self.inner.iter();
        if position.index == 0 {
            return inner.all(|(_, span)| span.index == 0).then_some(End::Front);
        }
        let is_last = |(chunk, span): &(LoadedChunk, Span)| span.index + 1 == chunk.run.len();
        (position.index == self.leaf.run.len() && inner.all(is_last)).then_some(End::Back)
    }
}

impl Tree {
    pub(super) fn decode(decoder: &mut Decoder<'_>) -> Result<Self, Corrupt> {
        let root = Child::decode(decoder)?;
        let height = decoder.varint().filter(|&height| height <= MAX_HEIGHT);
        let height = height.ok_or(Corrupt)?;
        Ok(Self { root, height })
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        self.root.encode(out);
        put_varint(out, self.height);
    }

    pub(super) fn len(&self) -> u64 {
        self.root.len
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Descends from the root to the leaf for `target`. The tree must not be empty.
    fn descend(
        &self,
        chunks: &dyn Chunks,
        buffer: &Buffer,
        target: Target<'_>,
    ) -> Result<Path, Abort> {
        let mut inner = Vec::with_capacity(self.height as usize);
        let (mut child, mut first_rank) = (self.root, 0);
        for _ in 0..self.height {
            let run = buffer.read_run(chunks, child.chunk)?;
            let entry = choose_child(chunks, buffer, &run, target, &mut first_rank)?;
            let (next, span) = (Child::from_entry(&entry)?, entry.span);
            inner.push((LoadedChunk { child, run }, span));
            child = next;
        }
        let run = child.read_leaf(chunks, buffer)?;
        if first_rank.saturating_add(child.len) > self.len() {
            return Err(Corrupt.into());
        }
        Ok(Path {
            inner,
            leaf: LoadedChunk { child, run },
            first_rank,
        })
    }

    /// Returns the path to the leaf for `key`, and the key's entry or insertion position in it. `None` if the tree is
    /// empty.
    fn seek(
        &self,
        chunks: &dyn Chunks,
        buffer: &Buffer,
        key: &[u8],
    ) -> Result<Option<(Path, Span)>, Abort> {
        if self.is_empty() {
            return Ok(None);
        }
        let path = self.descend(chunks, buffer, Target::Key(key))?;
        let span = search(chunks, buffer, &path.leaf.run, key)?;
        Ok(Some((path, span)))
    }

    pub(super) fn get(
        &self,
        chunks: &dyn Chunks,
        buffer: &Buffer,
        key: &[u8],
    ) -> Result<Option<Bytes>, Abort> {
        match self.seek(chunks, buffer, key)? {
            Some((Path { leaf, .. }, span)) if span.len == 1 => buffer
                .content(chunks, &leaf.run, leaf.run.entry_at(span)?.value)
                .map(Some),
            _ => Ok(None),
        }
    }

    /// Returns the number of keys below `key`, and whether `key` exists.
    pub(super) fn rank(
        &self,
        chunks: &dyn Chunks,
        buffer: &Buffer,
        key: &[u8],
    ) -> Result<(u64, bool), Abort> {
        if self.is_empty() {
            return Ok((0, false));
        }
        let path = self.descend(chunks, buffer, Target::RankedKey(key))?;
        let span = search(chunks, buffer, &path.leaf.run, key)?;
        Ok((path.first_rank + span.index as u64, span.len == 1))
    }

    /// Prefetches the paths to `keys`, with one cache miss per level.
    pub(super) fn prefetch(
        &self,
        chunks: &dyn Chunks,
        buffer: &Buffer,
        keys: &[impl AsRef<[u8]>],
    ) -> Result<(), Abort> {
        if keys.len() < 2 {
            return Ok(());
        }
        let mut level = vec![self.root.chunk; keys.len()];
        for _ in 0..self.height {
            for (chunk, key) in level.iter_mut().zip(keys) {
                let run = buffer.read_run(chunks, *chunk)?;
                let entry = choose_child(chunks, buffer, &run, Target::Key(key.as_ref()), &mut 0)?;
                *chunk = Child::from_entry(&entry)?.chunk;
            }
            buffer.prefetch(chunks, level.iter().copied())?;
        }
        Ok(())
    }

    /// Loads the leaves that cover `ranks`, with one cache miss per level. Returns each leaf with the rank of its first
    /// entry.
    fn leaves(
        &self,
        chunks: &dyn Chunks,
        buffer: &Buffer,
        ranks: &Range<u64>,
    ) -> Result<Vec<(u64, Child)>, Abort> {
        if relative_range(ranks, 0, self.len()).is_empty() {
            return Ok(Vec::new());
        }
        let (mut level, mut next_level) = (vec![(0, self.root)], Vec::new());
        for _ in 0..self.height {
            for (mut rank, parent) in level.drain(..) {
                let end = rank + parent.len;
                let run = buffer.read_run(chunks, parent.chunk)?;
                let mut entries = run.entries();
                while rank < end.min(ranks.end) {
                    let entry = entries.next().ok_or(Corrupt)??;
                    let next = rank + Child::decode_len(&entry)?;
                    if next > end {
                        return Err(Corrupt.into());
                    }
                    if next > ranks.start {
                        next_level.push((rank, Child::from_entry(&entry)?));
                    }
                    rank = next;
                }
            }
            std::mem::swap(&mut level, &mut next_level);
            buffer.prefetch(chunks, level.iter().map(|(_, child)| child.chunk))?;
        }
        Ok(level)
    }

    /// Visits the entries at `ranks`, in order.
    pub(super) fn visit(
        &self,
        chunks: &dyn Chunks,
        buffer: &Buffer,
        ranks: Range<u64>,
        visitor: &mut Visitor<'_>,
    ) -> Result<(), Abort> {
        for (rank, leaf) in self.leaves(chunks, buffer, &ranks)? {
            let run = buffer.read_run(chunks, leaf.chunk)?;
            if run.len() as u64 != leaf.len {
                return Err(Corrupt.into());
            }
            run.visit(relative_range(&ranks, rank, leaf.len), visitor)?;
        }
        Ok(())
    }

    /// The keys and values at `ranks`.
    pub(super) fn range(
        &self,
        chunks: &dyn Chunks,
        buffer: &Buffer,
        ranks: Range<u64>,
    ) -> Result<Pairs, Abort> {
        self.contents(chunks, buffer, ranks)?.finish(chunks, buffer)
    }

    /// Like [`Self::range`], but without reading overflow chunks yet.
    pub(super) fn contents(
        &self,
        chunks: &dyn Chunks,
        buffer: &Buffer,
        ranks: Range<u64>,
    ) -> Result<EntryCollector, Abort> {
        let mut contents = EntryCollector::for_ranks(chunks, &ranks, self.len())?;
        self.visit(chunks, buffer, ranks, &mut |run, entry| {
            contents.push(run, entry)
        })?;
        Ok(contents)
    }
}

/// Selects the entry of an inner chunk that leads to `target`. If the target needs a rank, adds the counts of the skipped
/// entries to `before`.
#[cfg_attr(not(target_family = "wasm"), inline(always))]
fn choose_child<'a>(
    chunks: &dyn Chunks,
    buffer: &Buffer,
    run: &'a Run,
    target: Target<'_>,
    before: &mut u64,
) -> Result<Entry<'a>, Abort> {
    let first = match target {
        Target::Last => return Ok(run.entry(run.len().wrapping_sub(1))?),
        // All children before the last separator that is certainly below the key can be skipped without a full comparison.
        Target::Key(key) => run.skip_below(1, key, |_| ())?.0,
        Target::RankedKey(key) => {
            let mut last_len = 0;
            let count = |child: Part<'_>| {
                *before = before.saturating_add(last_len);
                // `descend` rejects the rank that results from a corrupt count.
                last_len = Decoder::new(child.bytes).varint().unwrap_or(u64::MAX);
            };
            run.skip_below(1, key, count)?.0
        }
        Target::Rank(_) => run.end(End::Front),
    };
    let mut chosen = run.entry_after(first)?.ok_or(Corrupt)?;
    while let Some(next) = run.entry_after(chosen.span.after())? {
        let skipped = match target {
            Target::Key(_) | Target::Last => 0,
            Target::RankedKey(_) | Target::Rank(_) => Child::decode_len(&chosen)?,
        };
        let next_rank = before.saturating_add(skipped);
        let is_beyond = match target {
            Target::Key(key) | Target::RankedKey(key) => {
                compare(chunks, buffer, next.key, key)?.is_gt()
            }
            Target::Rank(rank) => next_rank > rank,
            Target::Last => false,
        };
        if is_beyond {
            break;
        }
        (chosen, *before) = (next, next_rank);
    }
    Ok(chosen)
}

/// Finds the entry for `key` in a leaf, or its insertion position.
pub(super) fn search(
    chunks: &dyn Chunks,
    buffer: &Buffer,
    leaf: &Run,
    key: &[u8],
) -> Result<Span, Abort> {
    let (_, mut position) = leaf.skip_below(0, key, |_| ())?;
    while let Some(entry) = leaf.entry_after(position)? {
        match compare(chunks, buffer, entry.key, key)? {
            Ordering::Less => position = entry.span.after(),
            Ordering::Equal => return Ok(entry.span),
            Ordering::Greater => break,
        }
    }
    Ok(position)
}

#[inline(always)]
fn compare(
    chunks: &dyn Chunks,
    buffer: &Buffer,
    stored: Part<'_>,
    key: &[u8],
) -> Result<Ordering, Abort> {
    Ok(match stored.overflow()? {
        None => compare_keys(stored.bytes, key),
        Some(overflow) if key.starts_with(overflow.hint) => {
            buffer.read(chunks, overflow.chunk)?[..].cmp(key)
        }
        Some(overflow) => overflow.hint.cmp(key),
    })
}
