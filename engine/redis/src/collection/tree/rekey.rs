//! Replaces one key of a tree with another, for changing the score of a sorted set's member.
//!
//! An insertion and a removal would each rewrite a whole path. Instead, both paths are walked together: the chunks above
//! the point where they diverge keep their counts and are not rewritten, and the CPU cache misses of the two leaves
//! overlap.

use bytes::Bytes;

use super::write::{is_overfull, max_inline_bytes};
use super::{Child, Target, Tree, choose_child, search};
use crate::collection::Chunks;
use crate::collection::buffer::Buffer;
use crate::collection::run::Part;
use trilith_store::abort::Abort;

/// New content for a chunk.
struct Rewrite {
    chunk: u64,
    old_size: usize,
    bytes: Bytes,
}

/// The position of the descent towards one of the two keys.
struct Cursor<'a> {
    key: &'a [u8],
    /// The chunk to read next.
    child: Child,
    /// The change in the number of entries on this side of the fork.
    delta: i8,
}

/// Collects the chunk rewrites without applying them, so that the plan can be abandoned.
struct RekeyPlan<'a> {
    chunks: &'a dyn Chunks,
    buffer: &'a Buffer,
    rewrites: Vec<Rewrite>,
}

impl Tree {
    /// Removes the key `old` and adds the key `new`, of the same length. Neither has a value.
    pub(in crate::collection) fn rekey(
        &mut self,
        chunks: &dyn Chunks,
        buffer: &mut Buffer,
        old: &[u8],
        new: &[u8],
    ) -> Result<(), Abort> {
        let Some(rewrites) = self.plan_rekey(chunks, buffer, old, new)? else {
            self.insert(chunks, buffer, new, &[])?;
            return self.remove(chunks, buffer, old).map(drop);
        };
        for rewrite in rewrites {
            buffer.replace(rewrite.chunk, rewrite.old_size, rewrite.bytes);
        }
        Ok(())
    }

    /// Returns the chunks to rewrite, or `None` if the tree's structure might have to change.
    fn plan_rekey(
        &self,
        chunks: &dyn Chunks,
        buffer: &Buffer,
        old: &[u8],
        new: &[u8],
    ) -> Result<Option<Vec<Rewrite>>, Abort> {
        // Log entries from earlier versions must produce the same chunks as they originally did.
        if buffer.is_legacy() || self.is_empty() || new.len() > max_inline_bytes(buffer) {
            return Ok(None);
        }
        let mut plan = RekeyPlan {
            chunks,
            buffer,
            rewrites: Vec::with_capacity(2 * self.height as usize + 1),
        };
        let child = self.root;
        let mut cursors = [(old, -1), (new, 1)].map(|(key, delta)| Cursor { key, child, delta });
        for _ in 0..self.height {
            let [from, to] = &mut cursors;
            let fits = match from.child.chunk == to.child.chunk {
                true => plan.descend_inner([from, to])?,
                false => plan.descend_inner([from])? && plan.descend_inner([to])?,
            };
            if !fits {
                return Ok(None);
            }
        }
        Ok(plan.change_leaves(&cursors)?.then_some(plan.rewrites))
    }
}

impl RekeyPlan<'_> {
    /// Advances cursors that share an inner chunk to its children, and adjusts the children's counts. Returns false if a
    /// count cannot be changed in place.
    #[inline]
    fn descend_inner<const N: usize>(
        &mut self,
        mut cursors: [&mut Cursor<'_>; N],
    ) -> Result<bool, Abort> {
        let chunk = cursors[0].child.chunk;
        let run = self.buffer.read_run(self.chunks, chunk)?;
        let mut offsets = [0; N];
        for (cursor, offset) in cursors.iter_mut().zip(&mut offsets) {
            let target = Target::Key(cursor.key);
            let entry = choose_child(self.chunks, self.buffer, &run, target, &mut 0)?;
            (cursor.child, *offset) = (Child::from_entry(&entry)?, entry.value_offset());
        }
        if matches!(offsets[..], [a, b] if a == b) {
            return Ok(true);
        }
        // This copies the bytes only if they are shared.
        let mut bytes = Vec::from(run.into_bytes());
        for (cursor, offset) in cursors.iter().zip(offsets) {
            if !add_to_varint(&mut bytes[offset], cursor.delta) {
                return Ok(false);
            }
        }
        self.push(chunk, bytes.len(), bytes.into());
        Ok(true)
    }

    /// Moves the entry to its new position. Returns false if a leaf would have to be removed or split.
    fn change_leaves(&mut self, [from, to]: &[Cursor<'_>; 2]) -> Result<bool, Abort> {
        let (chunks, buffer) = (self.chunks, self.buffer);
        buffer.hint(chunks, [from.child.chunk, to.child.chunk]);
        let source = from.child.read_leaf(chunks, buffer)?;
        let is_other_leaf = from.child.chunk != to.child.chunk;
        let target = is_other_leaf.then(|| to.child.read_leaf(chunks, buffer));
        let target = target.transpose()?;
        let old = search(chunks, buffer, &source, from.key)?;
        let new = search(chunks, buffer, target.as_ref().unwrap_or(&source), to.key)?;
        if (old.len, new.len) != (1, 0) || source.entry_at(old)?.key.overflows {
            return Ok(false);
        }
        let pair = (Part::inline(to.key), Part::EMPTY);
        let changed = match target {
            None => source.relocate(old, new, pair),
            Some(target) => {
                let grown = target.splice(new, &[pair]);
                if source.len() == 1 || is_overfull(buffer, &grown, &[pair], None) {
                    return Ok(false);
                }
                self.push(to.child.chunk, target.size(), grown.into_bytes());
                source.splice(old, &[])
            }
        };
        self.push(from.child.chunk, source.size(), changed.into_bytes());
        Ok(true)
    }

    fn push(&mut self, chunk: u64, old_size: usize, bytes: Bytes) {
        self.rewrites.push(Rewrite {
            chunk,
            old_size,
            bytes,
        });
    }
}

/// Adds `delta` to a varint, given its first byte. Returns false if that would carry into the next byte.
fn add_to_varint(first: &mut u8, delta: i8) -> bool {
    let before = std::mem::replace(first, first.wrapping_add_signed(delta));
    (before ^ *first) & 0x80 == 0
}
