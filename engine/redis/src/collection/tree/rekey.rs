//! Replaces one key of a tree by another, which is how a member of a sorted set changes its score.
//!
//! An insertion and a removal would each rewrite a whole path. Here both paths are walked together: the nodes above
//! their fork keep their counts and are not written, and the cache misses of the two leaves overlap.

use bytes::Bytes;

use super::write::{inline_max, is_overfull};
use super::{Child, Target, Tree, choose, search};
use crate::collection::Nodes;
use crate::collection::buffer::Buffer;
use crate::collection::run::Part;
use trilith_store::abort::Abort;

/// New content for a node.
struct Rewrite {
    node: u64,
    old_size: usize,
    bytes: Bytes,
}

/// The way to one of the two keys.
struct Cursor<'a> {
    key: &'a [u8],
    /// The node to read next.
    child: Child,
    /// The change in the number of entries on this side of the fork.
    growth: i8,
}

/// Collects the changed nodes without writing any, so that it can be abandoned.
struct Plan<'a> {
    nodes: &'a dyn Nodes,
    buffer: &'a Buffer,
    rewrites: Vec<Rewrite>,
}

impl Tree {
    /// Removes the key `old` and adds the key `new`, of the same length. Neither has a value.
    pub(in crate::collection) fn rekey(
        &mut self,
        nodes: &dyn Nodes,
        buffer: &mut Buffer,
        old: &[u8],
        new: &[u8],
    ) -> Result<(), Abort> {
        let Some(rewrites) = self.plan_rekey(nodes, buffer, old, new)? else {
            self.insert(nodes, buffer, new, &[])?;
            return self.remove(nodes, buffer, old).map(drop);
        };
        for rewrite in rewrites {
            buffer.replace(rewrite.node, rewrite.old_size, rewrite.bytes);
        }
        Ok(())
    }

    /// The nodes to write; `None` if the tree might have to change its shape.
    fn plan_rekey(
        &self,
        nodes: &dyn Nodes,
        buffer: &Buffer,
        old: &[u8],
        new: &[u8],
    ) -> Result<Option<Vec<Rewrite>>, Abort> {
        // Entries of earlier versions have to produce the same nodes as they did there.
        if buffer.is_legacy() || self.is_empty() || new.len() > inline_max(buffer) {
            return Ok(None);
        }
        let mut plan = Plan {
            nodes,
            buffer,
            rewrites: Vec::with_capacity(2 * self.height as usize + 1),
        };
        let child = self.root;
        let mut cursors = [(old, -1), (new, 1)].map(|(key, growth)| Cursor { key, child, growth });
        for _ in 0..self.height {
            let [from, to] = &mut cursors;
            let fits = match from.child.node == to.child.node {
                true => plan.pass_inner([from, to])?,
                false => plan.pass_inner([from])? && plan.pass_inner([to])?,
            };
            if !fits {
                return Ok(None);
            }
        }
        Ok(plan.change_leaves(&cursors)?.then_some(plan.rewrites))
    }
}

impl Plan<'_> {
    /// Moves the cursors that are at one inner node to its children, and corrects their counts. False if a count
    /// cannot be changed in place.
    #[inline]
    fn pass_inner<const N: usize>(
        &mut self,
        mut cursors: [&mut Cursor<'_>; N],
    ) -> Result<bool, Abort> {
        let node = cursors[0].child.node;
        let run = self.buffer.read_run(self.nodes, node)?;
        let mut offsets = [0; N];
        for (cursor, offset) in cursors.iter_mut().zip(&mut offsets) {
            let target = Target::Key(cursor.key);
            let entry = choose(self.nodes, self.buffer, &run, target, &mut 0)?;
            (cursor.child, *offset) = (Child::of(&entry)?, entry.value_offset());
        }
        if matches!(offsets[..], [one, other] if one == other) {
            return Ok(true);
        }
        // This copies only a node that is shared.
        let mut bytes = Vec::from(run.into_bytes());
        for (cursor, offset) in cursors.iter().zip(offsets) {
            if !add_to_varint(&mut bytes[offset], cursor.growth) {
                return Ok(false);
            }
        }
        self.push(node, bytes.len(), bytes.into());
        Ok(true)
    }

    /// Moves the entry. False if a leaf would have to be dropped or split.
    fn change_leaves(&mut self, [from, to]: &[Cursor<'_>; 2]) -> Result<bool, Abort> {
        let (nodes, buffer) = (self.nodes, self.buffer);
        buffer.hint(nodes, [from.child.node, to.child.node]);
        let source = from.child.read_leaf(nodes, buffer)?;
        let other = (from.child.node != to.child.node).then(|| to.child.read_leaf(nodes, buffer));
        let other = other.transpose()?;
        let old = search(nodes, buffer, &source, from.key)?;
        let new = search(nodes, buffer, other.as_ref().unwrap_or(&source), to.key)?;
        if (old.len, new.len) != (1, 0) || source.entry_at(old)?.key.overflows {
            return Ok(false);
        }
        let pair = (Part::inline(to.key), Part::EMPTY);
        let changed = match other {
            None => source.relocate(old, new, pair),
            Some(target) => {
                let grown = target.splice(new, &[pair]);
                if source.len() == 1 || is_overfull(buffer, &grown, &[pair], None) {
                    return Ok(false);
                }
                self.push(to.child.node, target.size(), grown.into_bytes());
                source.splice(old, &[])
            }
        };
        self.push(from.child.node, source.size(), changed.into_bytes());
        Ok(true)
    }

    fn push(&mut self, node: u64, old_size: usize, bytes: Bytes) {
        self.rewrites.push(Rewrite {
            node,
            old_size,
            bytes,
        });
    }
}

/// Adds to a varint, given its first byte. False if that would carry into the next byte.
fn add_to_varint(first: &mut u8, growth: i8) -> bool {
    let before = std::mem::replace(first, first.wrapping_add_signed(growth));
    (before ^ *first) & 0x80 == 0
}
