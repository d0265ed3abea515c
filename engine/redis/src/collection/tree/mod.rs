//! A B+ tree with a count per child, which finds an entry by key or by rank in O(log n).
//!
//! ```text
//! descriptor = entries varint · root varint · height varint      height 0: the root is a leaf
//! leaf       = run of key, value
//! inner node = run of separator, (entries below the child varint · child varint)
//! ```
//!
//! A child has the keys from its separator up to the next. The first separator of a node is ignored. A list's keys are
//! all empty: it uses ranks only. Empty nodes are dropped, and none are merged.

mod batch;
mod detach;
mod rekey;
mod write;

use std::cmp::Ordering;
use std::ops::Range;

use bytes::Bytes;

use super::buffer::{Buffer, read_count};
use super::overflow::Contents;
use super::paging::within;
use super::run::{Entry, Part, Run, Span, Visitor, order};
use super::{Damaged, End, Nodes};
use trilith_store::abort::Abort;
use trilith_store::codec::{Decoder, put_varint};

pub(super) use write::new_key;

/// No real tree is this high. The bound ends a descent through damaged nodes that form a cycle.
const HEIGHT_MAX: u64 = 128;

/// See the module. An empty tree has no nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Tree {
    root: Child,
    height: u64,
}

/// A node, and the number of entries in the leaves below it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Child {
    node: u64,
    len: u64,
}

impl Child {
    #[inline]
    fn of(entry: &Entry<'_>) -> Result<Self, Damaged> {
        Self::decode(&mut Decoder::new(entry.value.bytes))
    }

    #[cfg_attr(not(target_family = "wasm"), inline(always))]
    fn decode(decoder: &mut Decoder<'_>) -> Result<Self, Damaged> {
        Ok(Self {
            len: read_count(decoder)?,
            node: decoder.varint().ok_or(Damaged)?,
        })
    }

    /// The `len` alone, which is all that a descent needs of the children that it passes.
    #[inline]
    fn len_of(entry: &Entry<'_>) -> Result<u64, Damaged> {
        read_count(&mut Decoder::new(entry.value.bytes))
    }

    #[inline]
    fn read_leaf(self, nodes: &dyn Nodes, buffer: &Buffer) -> Result<Run, Abort> {
        let run = buffer.read_run(nodes, self.node)?;
        if run.is_empty() || run.len() as u64 != self.len {
            return Err(Damaged.into());
        }
        Ok(run)
    }

    fn encode(self, out: &mut Vec<u8>) {
        put_varint(out, self.len);
        put_varint(out, self.node);
    }
}

/// What a descent looks for.
#[derive(Clone, Copy)]
enum Target<'a> {
    Key(&'a [u8]),
    /// A key and its rank, for which the counts of all earlier children have to be added up.
    RankedKey(&'a [u8]),
    Rank(u64),
    Last,
}

/// A node as it was read.
struct Node {
    child: Child,
    run: Run,
}

/// The way from the root to a leaf.
struct Path {
    /// The inner nodes, each with the entry that was followed.
    inner: Vec<(Node, Span)>,
    leaf: Node,
    /// The number of entries in the leaves before this one; 0 for [`Target::Key`] and [`Target::Last`].
    before: u64,
}

impl Path {
    /// The end of the tree at which a position in the leaf lies, if it does.
    fn end_at(&self, position: Span) -> Option<End> {
        let mut inner = self.inner.iter();
        if position.index == 0 {
            return inner.all(|(_, span)| span.index == 0).then_some(End::Front);
        }
        let is_last = |(node, span): &(Node, Span)| span.index + 1 == node.run.len();
        (position.index == self.leaf.run.len() && inner.all(is_last)).then_some(End::Back)
    }
}

impl Tree {
    pub(super) fn decode(decoder: &mut Decoder<'_>) -> Result<Self, Damaged> {
        let root = Child::decode(decoder)?;
        let height = decoder.varint().filter(|&height| height <= HEIGHT_MAX);
        Ok(Self {
            root,
            height: height.ok_or(Damaged)?,
        })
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

    /// The tree must not be empty.
    fn descend(
        &self,
        nodes: &dyn Nodes,
        buffer: &Buffer,
        target: Target<'_>,
    ) -> Result<Path, Abort> {
        let mut inner = Vec::with_capacity(self.height as usize);
        let (mut child, mut before) = (self.root, 0);
        for _ in 0..self.height {
            let run = buffer.read_run(nodes, child.node)?;
            let entry = choose(nodes, buffer, &run, target, &mut before)?;
            let (next, span) = (Child::of(&entry)?, entry.span);
            inner.push((Node { child, run }, span));
            child = next;
        }
        let run = child.read_leaf(nodes, buffer)?;
        if before.saturating_add(child.len) > self.len() {
            return Err(Damaged.into());
        }
        Ok(Path {
            inner,
            leaf: Node { child, run },
            before,
        })
    }

    /// The leaf for `key`, and in it the key's entry or the position for one. `None` if the tree is empty.
    fn seek(
        &self,
        nodes: &dyn Nodes,
        buffer: &Buffer,
        key: &[u8],
    ) -> Result<Option<(Path, Span)>, Abort> {
        if self.is_empty() {
            return Ok(None);
        }
        let path = self.descend(nodes, buffer, Target::Key(key))?;
        let span = search(nodes, buffer, &path.leaf.run, key)?;
        Ok(Some((path, span)))
    }

    pub(super) fn get(
        &self,
        nodes: &dyn Nodes,
        buffer: &Buffer,
        key: &[u8],
    ) -> Result<Option<Bytes>, Abort> {
        match self.seek(nodes, buffer, key)? {
            Some((Path { leaf, .. }, span)) if span.len == 1 => buffer
                .content(nodes, &leaf.run, leaf.run.entry_at(span)?.value)
                .map(Some),
            _ => Ok(None),
        }
    }

    /// The number of keys below `key`, and whether it is there itself.
    pub(super) fn rank(
        &self,
        nodes: &dyn Nodes,
        buffer: &Buffer,
        key: &[u8],
    ) -> Result<(u64, bool), Abort> {
        if self.is_empty() {
            return Ok((0, false));
        }
        let path = self.descend(nodes, buffer, Target::RankedKey(key))?;
        let span = search(nodes, buffer, &path.leaf.run, key)?;
        Ok((path.before + span.index as u64, span.len == 1))
    }

    /// Loads the paths to these keys, with one halt a level.
    pub(super) fn prefetch(
        &self,
        nodes: &dyn Nodes,
        buffer: &Buffer,
        keys: &[impl AsRef<[u8]>],
    ) -> Result<(), Abort> {
        if keys.len() < 2 {
            return Ok(());
        }
        let mut level = vec![self.root.node; keys.len()];
        for _ in 0..self.height {
            for (node, key) in level.iter_mut().zip(keys) {
                let run = buffer.read_run(nodes, *node)?;
                let entry = choose(nodes, buffer, &run, Target::Key(key.as_ref()), &mut 0)?;
                *node = Child::of(&entry)?.node;
            }
            buffer.prefetch(nodes, level.iter().copied())?;
        }
        Ok(())
    }

    /// Loads the leaves that have `ranks`, with one halt a level. Returns each with the rank of its first entry.
    fn leaves(
        &self,
        nodes: &dyn Nodes,
        buffer: &Buffer,
        ranks: &Range<u64>,
    ) -> Result<Vec<(u64, Child)>, Abort> {
        if within(ranks, 0, self.len()).is_empty() {
            return Ok(Vec::new());
        }
        let (mut level, mut below) = (vec![(0, self.root)], Vec::new());
        for _ in 0..self.height {
            for (mut rank, parent) in level.drain(..) {
                let end = rank + parent.len;
                let run = buffer.read_run(nodes, parent.node)?;
                let mut entries = run.entries();
                while rank < end.min(ranks.end) {
                    let entry = entries.next().ok_or(Damaged)??;
                    let next = rank + Child::len_of(&entry)?;
                    if next > end {
                        return Err(Damaged.into());
                    }
                    if next > ranks.start {
                        below.push((rank, Child::of(&entry)?));
                    }
                    rank = next;
                }
            }
            std::mem::swap(&mut level, &mut below);
            buffer.prefetch(nodes, level.iter().map(|(_, child)| child.node))?;
        }
        Ok(level)
    }

    /// Visits the entries at `ranks`, in order.
    pub(super) fn visit(
        &self,
        nodes: &dyn Nodes,
        buffer: &Buffer,
        ranks: Range<u64>,
        visitor: &mut Visitor<'_>,
    ) -> Result<(), Abort> {
        for (rank, leaf) in self.leaves(nodes, buffer, &ranks)? {
            let run = buffer.read_run(nodes, leaf.node)?;
            if run.len() as u64 != leaf.len {
                return Err(Damaged.into());
            }
            run.visit(within(&ranks, rank, leaf.len), visitor)?;
        }
        Ok(())
    }

    /// The keys and values at `ranks`.
    pub(super) fn range(
        &self,
        nodes: &dyn Nodes,
        buffer: &Buffer,
        ranks: Range<u64>,
    ) -> Result<Vec<(Bytes, Bytes)>, Abort> {
        self.contents(nodes, buffer, ranks)?.finish(nodes, buffer)
    }

    /// The same, before overflow nodes are read.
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
}

/// The entry of an inner node that leads to `target`. Adds the counts of the entries before it to `before`, unless the
/// target has no use for them.
#[cfg_attr(not(target_family = "wasm"), inline(always))]
fn choose<'a>(
    nodes: &dyn Nodes,
    buffer: &Buffer,
    run: &'a Run,
    target: Target<'_>,
    before: &mut u64,
) -> Result<Entry<'a>, Abort> {
    let first = match target {
        Target::Last => return Ok(run.entry(run.len().wrapping_sub(1))?),
        // Every child before the last separator that is certainly lower can be passed unseen.
        Target::Key(key) => run.skip_below(1, key)?.0,
        Target::RankedKey(_) | Target::Rank(_) => run.end(End::Front),
    };
    let mut chosen = run.entry_after(first)?.ok_or(Damaged)?;
    while let Some(next) = run.entry_after(chosen.span.after())? {
        let passed = match target {
            Target::Key(_) | Target::Last => 0,
            Target::RankedKey(_) | Target::Rank(_) => Child::len_of(&chosen)?,
        };
        let next_rank = before.saturating_add(passed);
        let is_beyond = match target {
            Target::Key(key) | Target::RankedKey(key) => {
                compare(nodes, buffer, next.key, key)?.is_gt()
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

/// The entry of `key` in a leaf, or the position for one.
pub(super) fn search(
    nodes: &dyn Nodes,
    buffer: &Buffer,
    leaf: &Run,
    key: &[u8],
) -> Result<Span, Abort> {
    let (_, mut position) = leaf.skip_below(0, key)?;
    while let Some(entry) = leaf.entry_after(position)? {
        match compare(nodes, buffer, entry.key, key)? {
            Ordering::Less => position = entry.span.after(),
            Ordering::Equal => return Ok(entry.span),
            Ordering::Greater => break,
        }
    }
    Ok(position)
}

#[inline(always)]
fn compare(
    nodes: &dyn Nodes,
    buffer: &Buffer,
    stored: Part<'_>,
    key: &[u8],
) -> Result<Ordering, Abort> {
    Ok(match stored.overflow()? {
        None => order(stored.bytes, key),
        Some(overflow) if key.starts_with(overflow.hint) => {
            buffer.read(nodes, overflow.node)?[..].cmp(key)
        }
        Some(overflow) => overflow.hint.cmp(key),
    })
}
