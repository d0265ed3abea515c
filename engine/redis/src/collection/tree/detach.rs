//! Removes any number of adjacent entries in logarithmic time, by detaching whole subtrees.
//!
//! ```text
//! detached = next node varint (0: none) · tree descriptor*
//! ```
//!
//! Detached subtrees are listed in a chain of nodes that starts in the header. The range's leader then has them
//! [pruned](super::super::prune) in the background.

use std::ops::Range;

use bytes::Bytes;
use trilith_store::abort::Abort;
use trilith_store::codec::{Decoder, put_varint};

use super::write::Outcome;
use super::{Child, Node, Path, Target, Tree, choose};
use crate::collection::buffer::Buffer;
use crate::collection::run::{Run, Span};
use crate::collection::{Damaged, Nodes};

/// One node of the chain.
struct Detached {
    next: u64,
    trees: Vec<Tree>,
}

impl Detached {
    fn pop(nodes: &dyn Nodes, buffer: &mut Buffer) -> Result<Self, Abort> {
        let bytes = buffer.read(nodes, buffer.detached)?;
        buffer.remove(buffer.detached, bytes.len());
        let mut decoder = Decoder::new(&bytes);
        let (next, mut trees) = (decoder.varint().ok_or(Damaged)?, Vec::new());
        while !decoder.is_empty() {
            trees.push(Tree::decode(&mut decoder)?);
        }
        Ok(Self { next, trees })
    }

    fn push(self, buffer: &mut Buffer) {
        buffer.detached = self.next;
        if !self.trees.is_empty() {
            let mut bytes = Vec::new();
            put_varint(&mut bytes, self.next);
            self.trees.iter().for_each(|tree| tree.encode(&mut bytes));
            buffer.detached = buffer.add(bytes.into());
        }
    }
}

impl Tree {
    /// If `ranks` are many, detaches the leaves that lie wholly within them. Returns the ranks that those had.
    pub(in crate::collection) fn detach(
        &mut self,
        nodes: &dyn Nodes,
        buffer: &mut Buffer,
        ranks: &Range<u64>,
    ) -> Result<Range<u64>, Abort> {
        if ranks.end - ranks.start <= buffer.limits().node_bytes.max(16) as u64 / 2
            || buffer.is_legacy()
        {
            return Ok(0..0);
        }
        self.detach_leaves(nodes, buffer, ranks)
    }

    /// Detaches entries that share their leaves with others, by moving them to leaves of their own.
    pub(in crate::collection) fn detach_entries(
        &mut self,
        nodes: &dyn Nodes,
        buffer: &mut Buffer,
        ranks: &Range<u64>,
    ) -> Result<(), Abort> {
        let mut left = ranks.end - ranks.start;
        let mut trees = Vec::new();
        while left > 0 {
            let Path {
                inner,
                leaf,
                before,
                ..
            } = self.descend(nodes, buffer, Target::Rank(ranks.start))?;
            let span = leaf.run.span(ranks.start - before, left)?;
            if span.len == 0 {
                return Err(Damaged.into());
            }
            let (len, kept) = (span.len as u64, leaf.run.splice(span, &[]));
            trees.push(Self::of_leaf(buffer, leaf.run.slice(span)));
            let kept_len = kept.len() as u64;
            let outcome = leaf.rewrite(buffer, kept, kept_len);
            self.ascend(nodes, buffer, inner, outcome, -(len as i64), None)?;
            left -= len;
        }
        let next = buffer.detached;
        Detached { next, trees }.push(buffer);
        Ok(())
    }

    /// As [`Self::detach`], however few the entries are.
    pub(in crate::collection) fn detach_leaves(
        &mut self,
        nodes: &dyn Nodes,
        buffer: &mut Buffer,
        ranks: &Range<u64>,
    ) -> Result<Range<u64>, Abort> {
        let first = self.descend(nodes, buffer, Target::Rank(ranks.start))?;
        let start = match first.before == ranks.start {
            true => ranks.start,
            false => first.before + first.leaf.child.len,
        };
        let (mut end, mut trees) = (start, Vec::new());
        while end < ranks.end {
            let mut path = Vec::new();
            let Some(tree @ Self { root, .. }) =
                self.subtree_at(nodes, buffer, start, ranks.end - end, &mut path)?
            else {
                break;
            };
            trees.push(tree);
            self.ascend(nodes, buffer, path, Outcome::Gone, -(root.len as i64), None)?;
            end += root.len;
        }
        Detached {
            next: buffer.detached,
            trees,
        }
        .push(buffer);
        Ok(start..end)
    }

    fn of_leaf(buffer: &mut Buffer, run: Run) -> Self {
        let root = Child {
            len: run.len() as u64,
            node: buffer.add(run.into_bytes()),
        };
        Self { root, height: 0 }
    }

    /// The largest subtree that begins at `rank` and has at most `max_len` entries. Reads only the `path` above it.
    fn subtree_at(
        &self,
        nodes: &dyn Nodes,
        buffer: &Buffer,
        rank: u64,
        max_len: u64,
        path: &mut Vec<(Node, Span)>,
    ) -> Result<Option<Self>, Abort> {
        let (mut tree, mut before) = (*self, 0);
        while before != rank || !(1..=max_len).contains(&tree.len()) {
            let Some(height) = tree.height.checked_sub(1) else {
                return Ok(None);
            };
            let (child, run) = (tree.root, buffer.read_run(nodes, tree.root.node)?);
            let entry = choose(nodes, buffer, &run, Target::Rank(rank), &mut before)?;
            let (root, span) = (Child::of(&entry)?, entry.span);
            path.push((Node { child, run }, span));
            tree = Self { root, height };
        }
        Ok(Some(tree))
    }

    /// Frees a bounded part of the subtrees that were detached last. Returns the keys of their entries.
    pub(in crate::collection) fn prune(
        nodes: &dyn Nodes,
        buffer: &mut Buffer,
    ) -> Result<Vec<Bytes>, Abort> {
        buffer.is_pruning = true;
        let mut detached = Detached::pop(nodes, buffer)?;
        let (mut keys, mut key_bytes) = (Vec::new(), 0);
        let (max_nodes, max_bytes) = (
            4 + buffer.limits().node_bytes / 16,
            buffer.limits().step_bytes(),
        );
        for left in (1..=max_nodes).rev() {
            // Otherwise frequent small removals would outrun the pruning.
            if detached.trees.is_empty() && detached.next != 0 {
                buffer.detached = detached.next;
                detached = Detached::pop(nodes, buffer)?;
            }
            let upcoming = detached.trees.iter().rev().take(left);
            buffer.prefetch(nodes, upcoming.map(|tree| tree.root.node))?;
            let Some(Self { root, height }) = detached.trees.pop_if(|_| key_bytes <= max_bytes)
            else {
                break;
            };
            let run = buffer.read_run(nodes, root.node)?;
            for entry in run.entries() {
                let entry = entry?;
                if height > 0 {
                    detached.trees.push(Self {
                        root: Child::of(&entry)?,
                        height: height - 1,
                    });
                } else if key_bytes > max_bytes {
                    detached
                        .trees
                        .push(Self::of_leaf(buffer, run.split(entry.span).1));
                    break;
                } else {
                    let key = buffer.content(nodes, &run, entry.key)?;
                    key_bytes += key.len() as u64;
                    keys.push(key);
                }
                buffer.free(entry.key)?;
                buffer.free(entry.value)?;
            }
            buffer.remove(root.node, run.size());
        }
        detached.push(buffer);
        Ok(keys)
    }
}
