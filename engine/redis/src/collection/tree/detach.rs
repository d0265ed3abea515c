//! Removes any number of adjacent entries in logarithmic time, by detaching whole subtrees.
//!
//! ```text
//! detached = next chunk varint (0: none) · tree descriptor*
//! ```
//!
//! Detached subtrees are listed in a chain of chunks that starts in the header. The range's leader then has them
//! [pruned](super::super::prune) in the background.

use std::ops::Range;

use bytes::Bytes;
use trilith_store::abort::Abort;
use trilith_store::codec::{Decoder, put_varint};

use super::write::ChildUpdate;
use super::{Child, LoadedChunk, Target, Tree, choose_child};
use crate::collection::buffer::Buffer;
use crate::collection::run::{Run, Span};
use crate::collection::{Chunks, Corrupt};

/// One chunk in the chain of detached subtrees.
struct DetachedList {
    next: u64,
    trees: Vec<Tree>,
}

impl DetachedList {
    fn pop(chunks: &dyn Chunks, buffer: &mut Buffer) -> Result<Self, Abort> {
        let bytes = buffer.read(chunks, buffer.detached_head)?;
        buffer.remove(buffer.detached_head, bytes.len());
        let mut decoder = Decoder::new(&bytes);
        let (next, mut trees) = (decoder.varint().ok_or(Corrupt)?, Vec::new());
        while !decoder.is_empty() {
            trees.push(Tree::decode(&mut decoder)?);
        }
        Ok(Self { next, trees })
    }

    fn push(self, buffer: &mut Buffer) {
        buffer.detached_head = self.next;
        if !self.trees.is_empty() {
            let mut bytes = Vec::new();
            put_varint(&mut bytes, self.next);
            self.trees.iter().for_each(|tree| tree.encode(&mut bytes));
            buffer.detached_head = buffer.add(bytes.into());
        }
    }
}

impl Tree {
    /// If `ranks` is long enough, detaches the leaves that are entirely within it. Returns the ranks of the detached
    /// entries.
    pub(in crate::collection) fn detach(
        &mut self,
        chunks: &dyn Chunks,
        buffer: &mut Buffer,
        ranks: &Range<u64>,
    ) -> Result<Range<u64>, Abort> {
        let max_removed_directly = buffer.limits().chunk_bytes.max(16) as u64 / 2;
        if ranks.end - ranks.start <= max_removed_directly || buffer.is_legacy() {
            return Ok(0..0);
        }
        self.detach_leaves(chunks, buffer, ranks)
    }

    /// Detaches entries that share a leaf with retained entries, by moving them to separate leaves.
    pub(in crate::collection) fn detach_entries(
        &mut self,
        chunks: &dyn Chunks,
        buffer: &mut Buffer,
        ranks: &Range<u64>,
    ) -> Result<(), Abort> {
        let mut remaining = ranks.end - ranks.start;
        let mut trees = Vec::new();
        while remaining > 0 {
            let path = self.descend(chunks, buffer, Target::Rank(ranks.start))?;
            let leaf = path.leaf;
            let span = leaf.run.span(ranks.start - path.first_rank, remaining)?;
            if span.len == 0 {
                return Err(Corrupt.into());
            }
            let (len, kept) = (span.len as u64, leaf.run.splice(span, &[]));
            trees.push(Self::from_leaf(buffer, leaf.run.slice(span)));
            let kept_len = kept.len() as u64;
            let update = leaf.rewrite(buffer, kept, kept_len);
            self.propagate(chunks, buffer, path.inner, update, -(len as i64), None)?;
            remaining -= len;
        }
        let next = buffer.detached_head;
        DetachedList { next, trees }.push(buffer);
        Ok(())
    }

    /// Like [`Self::detach`], but for any number of entries.
    pub(in crate::collection) fn detach_leaves(
        &mut self,
        chunks: &dyn Chunks,
        buffer: &mut Buffer,
        ranks: &Range<u64>,
    ) -> Result<Range<u64>, Abort> {
        let first = self.descend(chunks, buffer, Target::Rank(ranks.start))?;
        let start = match first.first_rank == ranks.start {
            true => ranks.start,
            false => first.first_rank + first.leaf.child.len,
        };
        let (mut end, mut trees) = (start, Vec::new());
        while end < ranks.end {
            let (mut path, max_len) = (Vec::new(), ranks.end - end);
            let Some(tree) = self.subtree_at(chunks, buffer, start, max_len, &mut path)? else {
                break;
            };
            trees.push(tree);
            let delta = -(tree.len() as i64);
            self.propagate(chunks, buffer, path, ChildUpdate::Removed, delta, None)?;
            end += tree.len();
        }
        let next = buffer.detached_head;
        DetachedList { next, trees }.push(buffer);
        Ok(start..end)
    }

    pub(super) fn from_leaf(buffer: &mut Buffer, run: Run) -> Self {
        let root = Child {
            len: run.len() as u64,
            chunk: buffer.add(run.into_bytes()),
        };
        Self { root, height: 0 }
    }

    /// Finds the largest subtree that begins at `rank` and has at most `max_len` entries. Reads only the `path` above it.
    fn subtree_at(
        &self,
        chunks: &dyn Chunks,
        buffer: &Buffer,
        rank: u64,
        max_len: u64,
        path: &mut Vec<(LoadedChunk, Span)>,
    ) -> Result<Option<Self>, Abort> {
        let (mut tree, mut before) = (*self, 0);
        while before != rank || !(1..=max_len).contains(&tree.len()) {
            let Some(height) = tree.height.checked_sub(1) else {
                return Ok(None);
            };
            let (child, run) = (tree.root, buffer.read_run(chunks, tree.root.chunk)?);
            let entry = choose_child(chunks, buffer, &run, Target::Rank(rank), &mut before)?;
            let (root, span) = (Child::from_entry(&entry)?, entry.span);
            path.push((LoadedChunk { child, run }, span));
            tree = Self { root, height };
        }
        Ok(Some(tree))
    }

    /// Frees a bounded part of the most recently detached subtrees. Returns the keys of the freed entries.
    pub(in crate::collection) fn prune(
        chunks: &dyn Chunks,
        buffer: &mut Buffer,
    ) -> Result<Vec<Bytes>, Abort> {
        buffer.is_pruning = true;
        let mut detached = DetachedList::pop(chunks, buffer)?;
        let (mut keys, mut key_bytes) = (Vec::new(), 0);
        let max_chunks = 4 + buffer.limits().chunk_bytes / 16;
        let max_bytes = buffer.limits().increment_bytes();
        for remaining in (1..=max_chunks).rev() {
            // Continue with the next list in the chain; otherwise frequent small removals would outrun the pruning.
            if detached.trees.is_empty() && detached.next != 0 {
                buffer.detached_head = detached.next;
                detached = DetachedList::pop(chunks, buffer)?;
            }
            let upcoming = detached.trees.iter().rev().take(remaining);
            buffer.prefetch(chunks, upcoming.map(|tree| tree.root.chunk))?;
            let Some(Self { root, height }) = detached.trees.pop_if(|_| key_bytes <= max_bytes)
            else {
                break;
            };
            let run = buffer.read_run(chunks, root.chunk)?;
            for entry in run.entries() {
                let entry = entry?;
                if height > 0 {
                    detached.trees.push(Self {
                        root: Child::from_entry(&entry)?,
                        height: height - 1,
                    });
                } else if key_bytes > max_bytes {
                    let (_, rest) = run.split(entry.span);
                    detached.trees.push(Self::from_leaf(buffer, rest));
                    break;
                } else {
                    let key = buffer.content(chunks, &run, entry.key)?;
                    key_bytes += key.len() as u64;
                    keys.push(key);
                }
                buffer.free(entry.key)?;
                buffer.free(entry.value)?;
            }
            buffer.remove(root.chunk, run.size());
        }
        detached.push(buffer);
        Ok(keys)
    }
}
