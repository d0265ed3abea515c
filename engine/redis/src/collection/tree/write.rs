//! Changes of a tree. Each changes one leaf, and then the nodes on its path from the bottom up.

use std::ops::Range;

use super::{Child, Node, Path, Target, Tree};
use crate::collection::buffer::Buffer;
use crate::collection::overflow::NewPart;
use crate::collection::paging::within;
use crate::collection::run::{Pair, Part, Run, Span};
use crate::collection::{Damaged, End, Nodes};
use trilith_store::abort::Abort;

/// What a node has become.
pub(super) enum Outcome {
    Gone,
    One(Child),
    /// Two nodes, and the separator between them.
    Two(Child, NewPart<'static>, Child),
}

pub(super) fn inline_max(buffer: &Buffer) -> usize {
    buffer.limits().node_bytes / 4
}

/// Inner nodes are smaller than leaves: every insertion rewrites one of each level, for its count.
fn inner_bytes_max(buffer: &Buffer) -> usize {
    buffer.limits().node_bytes / 8 * 3
}

/// Whether a leaf has to be split after `added` were put into it.
///
/// Keys that arrive out of order, as a sorted set's do, each rewrite another leaf. Those leaves are split at half the size.
pub(super) fn is_overfull(
    buffer: &Buffer,
    leaf: &Run,
    added: &[Pair<'_>],
    grows_at: Option<End>,
) -> bool {
    let max_bytes = buffer.limits().node_bytes;
    let is_member = |(key, value): &Pair<'_>| !key.bytes.is_empty() && value.bytes.is_empty();
    let splits_early = grows_at.is_none()
        && added.iter().any(is_member)
        && leaf.len() >= max_bytes / 128
        && !buffer.is_legacy();
    leaf.len() >= 2 && leaf.size() > max_bytes >> u8::from(splits_early)
}

/// The part for a key of a tree.
pub(in crate::collection) fn new_key<'a>(buffer: &mut Buffer, key: &'a [u8]) -> NewPart<'a> {
    let inline_max = inline_max(buffer);
    buffer.new_part(key, inline_max, &key[..key.len().min(inline_max / 4)])
}

impl Tree {
    /// Sets the value of `key`. Returns whether the key is new.
    pub(in crate::collection) fn insert(
        &mut self,
        nodes: &dyn Nodes,
        buffer: &mut Buffer,
        key: &[u8],
        value: &[u8],
    ) -> Result<bool, Abort> {
        let found = self.seek(nodes, buffer, key)?;
        let key = new_key(buffer, key);
        let value = buffer.new_part(value, inline_max(buffer), &[]);
        let pairs = [(key.part(), value.part())];
        let Some((path, span)) = found else {
            self.push_leaf(nodes, buffer, End::Back, Run::of(&pairs))?;
            return Ok(true);
        };
        self.splice(nodes, buffer, path, span, &pairs)?;
        Ok(span.len == 0)
    }

    /// Returns whether `key` was there.
    pub(in crate::collection) fn remove(
        &mut self,
        nodes: &dyn Nodes,
        buffer: &mut Buffer,
        key: &[u8],
    ) -> Result<bool, Abort> {
        match self.seek(nodes, buffer, key)? {
            Some((path, span)) if span.len == 1 => {
                self.splice(nodes, buffer, path, span, &[]).map(|()| true)
            }
            _ => Ok(false),
        }
    }

    /// Puts `pair` before the entry at `rank`, or in its place. Only for trees without keys.
    pub(in crate::collection) fn put(
        &mut self,
        nodes: &dyn Nodes,
        buffer: &mut Buffer,
        rank: u64,
        replaces: bool,
        pair: Pair<'_>,
    ) -> Result<(), Abort> {
        let path = self.descend(nodes, buffer, Target::Rank(rank))?;
        let span = path.leaf.run.span(rank - path.before, replaces.into())?;
        self.splice(nodes, buffer, path, span, &[pair])
    }

    pub(in crate::collection) fn remove_range(
        &mut self,
        nodes: &dyn Nodes,
        buffer: &mut Buffer,
        ranks: Range<u64>,
    ) -> Result<(), Abort> {
        let mut left = within(&ranks, 0, self.len());
        let detached = self.detach(nodes, buffer, &left)?;
        left.end -= detached.end - detached.start;
        if left.end - left.start > 2 {
            self.leaves(nodes, buffer, &left)?;
        }
        while !left.is_empty() {
            let path = self.descend(nodes, buffer, Target::Rank(left.start))?;
            let span = path
                .leaf
                .run
                .span(left.start - path.before, left.end - left.start)?;
            if span.len == 0 {
                return Err(Damaged.into());
            }
            left.end -= span.len as u64;
            self.splice(nodes, buffer, path, span, &[])?;
        }
        Ok(())
    }

    /// Adds a whole leaf, which is not empty, at one end.
    pub(in crate::collection) fn push_leaf(
        &mut self,
        nodes: &dyn Nodes,
        buffer: &mut Buffer,
        end: End,
        run: Run,
    ) -> Result<(), Abort> {
        let child = Child {
            len: run.len() as u64,
            node: buffer.add(run.bytes().clone()),
        };
        if self.is_empty() {
            *self = Self {
                root: child,
                height: 0,
            };
            return Ok(());
        }
        let path = self.descend(nodes, buffer, outermost(end))?;
        let (left, right) = match end {
            End::Front => (Node { child, run }, path.leaf),
            End::Back => (path.leaf, Node { child, run }),
        };
        let separator = separator(nodes, buffer, &left.run, &right.run)?;
        let outcome = Outcome::Two(left.child, separator, right.child);
        self.ascend(
            nodes,
            buffer,
            path.inner,
            outcome,
            child.len as i64,
            Some(end),
        )
    }

    /// Takes out the leaf at one end, with its overflow nodes. The tree must not be empty.
    pub(in crate::collection) fn pop_leaf(
        &mut self,
        nodes: &dyn Nodes,
        buffer: &mut Buffer,
        end: End,
    ) -> Result<Run, Abort> {
        let Path { inner, leaf, .. } = self.descend(nodes, buffer, outermost(end))?;
        let outcome = leaf.rewrite(buffer, Run::default(), 0);
        self.ascend(
            nodes,
            buffer,
            inner,
            outcome,
            -(leaf.child.len as i64),
            None,
        )?;
        Ok(leaf.run)
    }

    /// Replaces `span` of the path's leaf.
    fn splice(
        &mut self,
        nodes: &dyn Nodes,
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
        let outcome = if is_overfull(buffer, &run, pairs, grows_at) {
            let (left, right) = split(&run, grows_at)?;
            let separator = separator(nodes, buffer, &left, &right)?;
            let right_len = right.len() as u64;
            leaf.rewrite_as_two(
                buffer,
                (left, len - right_len),
                separator,
                (right, right_len),
            )
        } else {
            leaf.rewrite(buffer, run, len)
        };
        let growth = pairs.len() as i64 - span.len as i64;
        self.ascend(nodes, buffer, inner, outcome, growth, grows_at)
    }

    /// Carries a leaf's `outcome`, which has `growth` more entries than the leaf had, up to the root.
    pub(super) fn ascend(
        &mut self,
        nodes: &dyn Nodes,
        buffer: &mut Buffer,
        inner: Vec<(Node, Span)>,
        mut outcome: Outcome,
        growth: i64,
        grows_at: Option<End>,
    ) -> Result<(), Abort> {
        let mut scratch = Vec::with_capacity(32);
        let mut has_one_child = false;
        for (node, span) in inner.into_iter().rev() {
            let key = node.run.entry_at(span)?.key;
            match outcome {
                Outcome::One(_) if growth == 0 => return Ok(()),
                Outcome::Gone => buffer.free(key)?,
                _ => {}
            }
            let run = outcome.enter(&node.run, span, key, &mut scratch);
            has_one_child = run.len() == 1;
            let len = node.child.len.checked_add_signed(growth).ok_or(Damaged)?;
            outcome = node.rewrite_inner(buffer, run, len, grows_at)?;
        }
        match outcome {
            Outcome::Gone => *self = Self::default(),
            Outcome::One(root) => self.root = root,
            Outcome::Two(left, _, right) => {
                let empty = Run::default();
                let run = outcome.enter(&empty, empty.end(End::Back), Part::EMPTY, &mut scratch);
                self.root = Child {
                    node: buffer.add(run.into_bytes()),
                    len: left.len + right.len,
                };
                self.height += 1;
            }
        }
        if has_one_child {
            self.lower_root(nodes, buffer)?;
        }
        Ok(())
    }

    /// Drops roots that have a single child, so that a queue's tree does not get higher with use.
    fn lower_root(&mut self, nodes: &dyn Nodes, buffer: &mut Buffer) -> Result<(), Abort> {
        while self.height > 0 {
            let run = buffer.read_run(nodes, self.root.node)?;
            if run.len() > 1 {
                break;
            }
            let only = run.entry(0)?;
            buffer.free(only.key)?;
            buffer.remove(self.root.node, run.size());
            self.root.node = Child::of(&only)?.node;
            self.height -= 1;
        }
        Ok(())
    }
}

impl Outcome {
    /// A copy of `parent` with these nodes in the place of `span`, the first of them under `key`.
    #[cfg_attr(not(target_family = "wasm"), inline(always))]
    fn enter(&self, parent: &Run, span: Span, key: Part<'_>, scratch: &mut Vec<u8>) -> Run {
        scratch.clear();
        match self {
            Self::Gone => parent.splice(span, &[]),
            Self::One(child) => {
                child.encode(scratch);
                parent.splice(span, &[(key, Part::inline(scratch))])
            }
            Self::Two(left, separator, right) => {
                left.encode(scratch);
                let middle = scratch.len();
                right.encode(scratch);
                let (left, right) = scratch.split_at(middle);
                parent.splice(
                    span,
                    &[
                        (key, Part::inline(left)),
                        (separator.part(), Part::inline(right)),
                    ],
                )
            }
        }
    }
}

impl Node {
    /// Gives the node the content `run`, with `len` entries in the leaves.
    pub(super) fn rewrite(&self, buffer: &mut Buffer, run: Run, len: u64) -> Outcome {
        if run.is_empty() {
            buffer.remove(self.child.node, self.run.size());
            return Outcome::Gone;
        }
        buffer.replace(self.child.node, self.run.size(), run.into_bytes());
        Outcome::One(Child { len, ..self.child })
    }

    fn rewrite_as_two(
        &self,
        buffer: &mut Buffer,
        (left, len): (Run, u64),
        separator: NewPart<'static>,
        (right, right_len): (Run, u64),
    ) -> Outcome {
        buffer.replace(self.child.node, self.run.size(), left.into_bytes());
        let right = Child {
            node: buffer.add(right.into_bytes()),
            len: right_len,
        };
        Outcome::Two(Child { len, ..self.child }, separator, right)
    }

    /// As [`Self::rewrite`], but splits an inner node that is too long.
    fn rewrite_inner(
        &self,
        buffer: &mut Buffer,
        run: Run,
        len: u64,
        grows_at: Option<End>,
    ) -> Result<Outcome, Damaged> {
        // Long separators must not make the tree a binary one.
        let children_min = (buffer.limits().node_bytes / 128).max(4);
        if run.size() <= inner_bytes_max(buffer) || run.len() < children_min {
            return Ok(self.rewrite(buffer, run, len));
        }
        let (left, right) = split(&run, grows_at)?;
        let mut left_len = len;
        for entry in right.entries() {
            left_len = left_len
                .checked_sub(Child::len_of(&entry?)?)
                .ok_or(Damaged)?;
        }
        let first = right.entry(0)?;
        let separator = NewPart::moved(first.key);
        let right = right.splice(first.span, &[(Part::EMPTY, first.value)]);
        Ok(self.rewrite_as_two(buffer, (left, left_len), separator, (right, len - left_len)))
    }
}

fn outermost(end: End) -> Target<'static> {
    match end {
        End::Front => Target::Rank(0),
        End::Back => Target::Last,
    }
}

/// Halves a node. A tree that grows at an end splits there instead, which leaves full nodes behind.
fn split(run: &Run, grows_at: Option<End>) -> Result<(Run, Run), Damaged> {
    let index = match grows_at {
        Some(End::Front) => 1,
        Some(End::Back) => run.len() - 1,
        None => run.len() / 2,
    };
    Ok(run.split(run.entry(index)?.span))
}

/// The shortest key that is above all of the leaf `left`, and not above any of `right`.
fn separator(
    nodes: &dyn Nodes,
    buffer: &mut Buffer,
    left: &Run,
    right: &Run,
) -> Result<NewPart<'static>, Abort> {
    let above = buffer.content(nodes, right, right.entry(0)?.key)?;
    if above.is_empty() {
        return Ok(NewPart::moved(Part::EMPTY));
    }
    let below = buffer.content(nodes, left, left.entry(left.len() - 1)?.key)?;
    let common = below
        .iter()
        .zip(&above)
        .take_while(|(one, other)| one == other)
        .count();
    let shortest = above.get(..=common).ok_or(Damaged)?;
    Ok(NewPart::moved(new_key(buffer, shortest).part()))
}
