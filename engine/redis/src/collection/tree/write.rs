//! Tree modifications. Each changes one leaf, and then the chunks on its path from the bottom up.

use std::ops::Range;

use super::{Child, LoadedChunk, Path, Target, Tree};
use crate::collection::buffer::Buffer;
use crate::collection::overflow::NewPart;
use crate::collection::paging::relative_range;
use crate::collection::run::{Pair, Part, Run, Span};
use crate::collection::{Chunks, Corrupt, End};
use trilith_store::abort::Abort;

/// The result of rewriting a chunk, which its parent has to reflect.
pub(super) enum ChildUpdate {
    Removed,
    Replaced(Child),
    /// The two halves, and the separator between them.
    Split(Child, NewPart<'static>, Child),
}

pub(super) fn max_inline_bytes(buffer: &Buffer) -> usize {
    buffer.limits().chunk_bytes / 4
}

/// Inner chunks are smaller than leaves, because every insertion rewrites one per level to update its count.
fn max_inner_bytes(buffer: &Buffer) -> usize {
    buffer.limits().chunk_bytes / 8 * 3
}

/// Whether a leaf must be split after the insertion of `added`.
///
/// Keys inserted out of order, as in a sorted set, each rewrite a different leaf, so such leaves are split at half the
/// size.
pub(super) fn is_overfull(
    buffer: &Buffer,
    leaf: &Run,
    added: &[Pair<'_>],
    grows_at: Option<End>,
) -> bool {
    let max_bytes = buffer.limits().chunk_bytes;
    let is_member = |(key, value): &Pair<'_>| !key.bytes.is_empty() && value.bytes.is_empty();
    let splits_early = grows_at.is_none()
        && added.iter().any(is_member)
        && leaf.len() >= max_bytes / 128
        && !buffer.is_legacy();
    leaf.len() >= 2 && leaf.size() > max_bytes >> u8::from(splits_early)
}

/// Encodes a tree key, writing an overflow chunk if it is long.
pub(in crate::collection) fn new_key<'a>(buffer: &mut Buffer, key: &'a [u8]) -> NewPart<'a> {
    let max_inline = max_inline_bytes(buffer);
    buffer.new_part(key, max_inline, &key[..key.len().min(max_inline / 4)])
}

impl Tree {
    /// Sets the value of `key`. Returns whether the key is new.
    pub(in crate::collection) fn insert(
        &mut self,
        chunks: &dyn Chunks,
        buffer: &mut Buffer,
        key: &[u8],
        value: &[u8],
    ) -> Result<bool, Abort> {
        let found = self.seek(chunks, buffer, key)?;
        let key = new_key(buffer, key);
        let value = buffer.new_part(value, max_inline_bytes(buffer), &[]);
        let pairs = [(key.part(), value.part())];
        let Some((path, span)) = found else {
            self.push_leaf(chunks, buffer, End::Back, Run::from_pairs(&pairs))?;
            return Ok(true);
        };
        self.splice(chunks, buffer, path, span, &pairs)?;
        Ok(span.len == 0)
    }

    /// Removes `key`, and returns whether it existed.
    pub(in crate::collection) fn remove(
        &mut self,
        chunks: &dyn Chunks,
        buffer: &mut Buffer,
        key: &[u8],
    ) -> Result<bool, Abort> {
        match self.seek(chunks, buffer, key)? {
            Some((path, span)) if span.len == 1 => {
                self.splice(chunks, buffer, path, span, &[]).map(|()| true)
            }
            _ => Ok(false),
        }
    }

    /// Inserts `pair` before the entry at `rank`, or replaces that entry. Only for trees whose keys are empty.
    pub(in crate::collection) fn put(
        &mut self,
        chunks: &dyn Chunks,
        buffer: &mut Buffer,
        rank: u64,
        replaces: bool,
        pair: Pair<'_>,
    ) -> Result<(), Abort> {
        let path = self.descend(chunks, buffer, Target::Rank(rank))?;
        let span = path
            .leaf
            .run
            .span(rank - path.first_rank, replaces.into())?;
        self.splice(chunks, buffer, path, span, &[pair])
    }

    pub(in crate::collection) fn remove_range(
        &mut self,
        chunks: &dyn Chunks,
        buffer: &mut Buffer,
        ranks: Range<u64>,
    ) -> Result<(), Abort> {
        let mut remaining = relative_range(&ranks, 0, self.len());
        let detached = self.detach(chunks, buffer, &remaining)?;
        remaining.end -= detached.end - detached.start;
        if remaining.end - remaining.start > 2 {
            self.leaves(chunks, buffer, &remaining)?;
        }
        while !remaining.is_empty() {
            let path = self.descend(chunks, buffer, Target::Rank(remaining.start))?;
            let len = remaining.end - remaining.start;
            let span = path.leaf.run.span(remaining.start - path.first_rank, len)?;
            if span.len == 0 {
                return Err(Corrupt.into());
            }
            remaining.end -= span.len as u64;
            self.splice(chunks, buffer, path, span, &[])?;
        }
        Ok(())
    }

    /// Adds a non-empty leaf at one end.
    pub(in crate::collection) fn push_leaf(
        &mut self,
        chunks: &dyn Chunks,
        buffer: &mut Buffer,
        end: End,
        run: Run,
    ) -> Result<(), Abort> {
        let leaf = Self::from_leaf(buffer, run.clone());
        if self.is_empty() {
            *self = leaf;
            return Ok(());
        }
        let child = leaf.root;
        let path = self.descend(chunks, buffer, end_target(end))?;
        let (left, right) = match end {
            End::Front => (LoadedChunk { child, run }, path.leaf),
            End::Back => (path.leaf, LoadedChunk { child, run }),
        };
        let separator = separator(chunks, buffer, &left.run, &right.run)?;
        let update = ChildUpdate::Split(left.child, separator, right.child);
        let delta = child.len as i64;
        self.propagate(chunks, buffer, path.inner, update, delta, Some(end))
    }

    /// Removes and returns the leaf at one end, without freeing its overflow chunks. The tree must not be empty.
    pub(in crate::collection) fn pop_leaf(
        &mut self,
        chunks: &dyn Chunks,
        buffer: &mut Buffer,
        end: End,
    ) -> Result<Run, Abort> {
        let Path { inner, leaf, .. } = self.descend(chunks, buffer, end_target(end))?;
        let update = leaf.rewrite(buffer, Run::default(), 0);
        let delta = -(leaf.child.len as i64);
        self.propagate(chunks, buffer, inner, update, delta, None)?;
        Ok(leaf.run)
    }

    /// Replaces `span` in the path's leaf with `pairs`.
    fn splice(
        &mut self,
        chunks: &dyn Chunks,
        buffer: &mut Buffer,
        path: Path,
        span: Span,
        pairs: &[Pair<'_>],
    ) -> Result<(), Abort> {
        let grows_at = path.end_at(span).filter(|_| span.len == 0);
        let Path { inner, leaf, .. } = path;
        buffer.free_entries(&leaf.run, span)?;
        let run = leaf.run.splice(span, pairs);
        let len = run.len() as u64;
        let update = if is_overfull(buffer, &run, pairs, grows_at) {
            let (left, right) = split(&run, grows_at)?;
            let separator = separator(chunks, buffer, &left, &right)?;
            let right_len = right.len() as u64;
            let left_len = len - right_len;
            leaf.rewrite_split(buffer, (left, left_len), separator, (right, right_len))
        } else {
            leaf.rewrite(buffer, run, len)
        };
        let delta = pairs.len() as i64 - span.len as i64;
        self.propagate(chunks, buffer, inner, update, delta, grows_at)
    }

    /// Propagates a leaf's `update`, and the change `delta` in its entry count, up to the root.
    pub(super) fn propagate(
        &mut self,
        chunks: &dyn Chunks,
        buffer: &mut Buffer,
        inner: Vec<(LoadedChunk, Span)>,
        mut update: ChildUpdate,
        delta: i64,
        grows_at: Option<End>,
    ) -> Result<(), Abort> {
        let mut scratch = Vec::with_capacity(32);
        let mut has_one_child = false;
        for (chunk, span) in inner.into_iter().rev() {
            let key = chunk.run.entry_at(span)?.key;
            match update {
                ChildUpdate::Replaced(_) if delta == 0 => return Ok(()),
                ChildUpdate::Removed => buffer.free(key)?,
                _ => {}
            }
            let run = update.apply_to(&chunk.run, span, key, &mut scratch);
            has_one_child = run.len() == 1;
            let len = chunk.child.len.checked_add_signed(delta).ok_or(Corrupt)?;
            update = chunk.rewrite_inner(buffer, run, len, grows_at)?;
        }
        match update {
            ChildUpdate::Removed => *self = Self::default(),
            ChildUpdate::Replaced(root) => self.root = root,
            ChildUpdate::Split(left, _, right) => {
                let empty = Run::default();
                let run = update.apply_to(&empty, empty.end(End::Back), Part::EMPTY, &mut scratch);
                self.root = Child {
                    chunk: buffer.add(run.into_bytes()),
                    len: left.len + right.len,
                };
                self.height += 1;
            }
        }
        if has_one_child {
            self.collapse_root(chunks, buffer)?;
        }
        Ok(())
    }

    /// Removes roots that have a single child, so that a queue's tree does not grow taller with use.
    fn collapse_root(&mut self, chunks: &dyn Chunks, buffer: &mut Buffer) -> Result<(), Abort> {
        while self.height > 0 {
            let run = buffer.read_run(chunks, self.root.chunk)?;
            if run.len() > 1 {
                break;
            }
            let only_child = run.entry(0)?;
            buffer.free(only_child.key)?;
            buffer.remove(self.root.chunk, run.size());
            self.root.chunk = Child::from_entry(&only_child)?.chunk;
            self.height -= 1;
        }
        Ok(())
    }
}

impl ChildUpdate {
    /// Returns a copy of `parent` with `span` replaced by the updated children, the first of them under `key`.
    #[cfg_attr(not(target_family = "wasm"), inline(always))]
    fn apply_to(&self, parent: &Run, span: Span, key: Part<'_>, scratch: &mut Vec<u8>) -> Run {
        scratch.clear();
        match self {
            Self::Removed => parent.splice(span, &[]),
            Self::Replaced(child) => {
                child.encode(scratch);
                parent.splice(span, &[(key, Part::inline(scratch))])
            }
            Self::Split(left, separator, right) => {
                left.encode(scratch);
                let middle = scratch.len();
                right.encode(scratch);
                let (left, right) = scratch.split_at(middle);
                let (left, right) = (Part::inline(left), Part::inline(right));
                parent.splice(span, &[(key, left), (separator.part(), right)])
            }
        }
    }
}

impl LoadedChunk {
    /// Replaces the chunk's content with `run`. `len` is the new number of leaf entries in its subtree.
    pub(super) fn rewrite(&self, buffer: &mut Buffer, run: Run, len: u64) -> ChildUpdate {
        if run.is_empty() {
            buffer.remove(self.child.chunk, self.run.size());
            return ChildUpdate::Removed;
        }
        buffer.replace(self.child.chunk, self.run.size(), run.into_bytes());
        ChildUpdate::Replaced(Child { len, ..self.child })
    }

    fn rewrite_split(
        &self,
        buffer: &mut Buffer,
        (left, len): (Run, u64),
        separator: NewPart<'static>,
        (right, right_len): (Run, u64),
    ) -> ChildUpdate {
        buffer.replace(self.child.chunk, self.run.size(), left.into_bytes());
        let right = Child {
            chunk: buffer.add(right.into_bytes()),
            len: right_len,
        };
        ChildUpdate::Split(Child { len, ..self.child }, separator, right)
    }

    /// Like [`Self::rewrite`], but splits an inner chunk that is too large.
    fn rewrite_inner(
        &self,
        buffer: &mut Buffer,
        run: Run,
        len: u64,
        grows_at: Option<End>,
    ) -> Result<ChildUpdate, Corrupt> {
        // Enforce a minimum fan-out, so that long separators do not degrade this to a binary tree.
        let min_children = (buffer.limits().chunk_bytes / 128).max(4);
        if run.size() <= max_inner_bytes(buffer) || run.len() < min_children {
            return Ok(self.rewrite(buffer, run, len));
        }
        let (left, right) = split(&run, grows_at)?;
        let mut left_len = len;
        for entry in right.entries() {
            let moved = Child::decode_len(&entry?)?;
            left_len = left_len.checked_sub(moved).ok_or(Corrupt)?;
        }
        let first = right.entry(0)?;
        let separator = NewPart::adopt(first.key);
        let right = right.splice(first.span, &[(Part::EMPTY, first.value)]);
        Ok(self.rewrite_split(buffer, (left, left_len), separator, (right, len - left_len)))
    }
}

fn end_target(end: End) -> Target<'static> {
    match end {
        End::Front => Target::Rank(0),
        End::Back => Target::Last,
    }
}

/// Splits a chunk in half. A tree that grows at one end splits at that end instead, so that the other chunks stay full.
fn split(run: &Run, grows_at: Option<End>) -> Result<(Run, Run), Corrupt> {
    let index = match grows_at {
        Some(End::Front) => 1,
        Some(End::Back) => run.len() - 1,
        None => run.len() / 2,
    };
    Ok(run.split(run.entry(index)?.span))
}

/// The shortest key that is greater than all keys in the leaf `left`, and not greater than any in `right`.
fn separator(
    chunks: &dyn Chunks,
    buffer: &mut Buffer,
    left: &Run,
    right: &Run,
) -> Result<NewPart<'static>, Abort> {
    let above = buffer.content(chunks, right, right.entry(0)?.key)?;
    if above.is_empty() {
        return Ok(NewPart::adopt(Part::EMPTY));
    }
    let below = buffer.content(chunks, left, left.entry(left.len() - 1)?.key)?;
    let common = below.iter().zip(&above).take_while(|(a, b)| a == b).count();
    let shortest = above.get(..=common).ok_or(Corrupt)?;
    Ok(NewPart::adopt(new_key(buffer, shortest).part()))
}
