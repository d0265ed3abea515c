//! Removes members from a sorted set.
//!
//! Removing a large range only detaches it from the tree. Until it is pruned, the table has *stale* entries for its
//! members, and a table entry is valid only if it is also in the tree.

use std::ops::Range;

use bytes::Bytes;
use trilith_store::abort::Abort;

use super::{Elements, SortedSet};
use crate::collection::deque::splice;
use crate::collection::map::Layout;
use crate::collection::paging::{relative_range, split_off};
use crate::collection::run::Run;
use crate::collection::score::Score;
use crate::collection::tree::Tree;
use crate::collection::{Chunks, Collection, Corrupt, End};

impl SortedSet {
    /// Removes `member`, and returns whether it existed.
    pub fn remove(&mut self, chunks: &dyn Chunks, member: &[u8]) -> Result<bool, Abort> {
        if self.map.is_large() {
            let Some(score) = self.stored_score(chunks, member)? else {
                return Ok(false);
            };
            let key = score.key(member);
            self.tree.remove(chunks, &mut self.map.buffer, &key)?;
        }
        self.map.remove(chunks, "ZREM", member)
    }

    /// Removes the members at `ranks`. Returns their number.
    pub fn remove_range(&mut self, chunks: &dyn Chunks, ranks: Range<u64>) -> Result<u64, Abort> {
        let ranks = relative_range(&ranks, 0, self.len());
        let remaining = self.remove_without_reading(chunks, ranks.clone())?;
        let elements = self.range(chunks, remaining.clone())?;
        self.remove_elements(chunks, remaining, &elements)?;
        Ok(ranks.end - ranks.start)
    }

    /// Removes up to `count` members at one end, and returns them in order from that end.
    pub fn pop(&mut self, chunks: &dyn Chunks, end: End, count: u64) -> Result<Elements, Abort> {
        let (ranks, _) = split_off(0..self.len(), end, count);
        let mut popped = self.range(chunks, ranks.clone())?;
        match self.remove_without_reading(chunks, ranks.clone())? {
            remaining if remaining == ranks => self.remove_elements(chunks, remaining, &popped)?,
            remaining => {
                self.remove_elements(chunks, remaining.clone(), &self.range(chunks, remaining)?)?
            }
        }
        if end == End::Back {
            popped.reverse();
        }
        Ok(popped)
    }

    /// Removes most of `ranks` without reading the members, if they are numerous or long. Returns the new ranks of the
    /// members that still have to be removed.
    fn remove_without_reading(
        &mut self,
        chunks: &dyn Chunks,
        ranks: Range<u64>,
    ) -> Result<Range<u64>, Abort> {
        let removed = match self.map.is_large() {
            false => return Ok(ranks),
            true if self.should_rebuild(chunks, &ranks)? => {
                self.rebuild_without(chunks, &ranks)?;
                ranks.clone()
            }
            true if self.exceeds_increment(chunks, &ranks)? => self.detach_long(chunks, &ranks)?,
            true => self.tree.detach(chunks, &mut self.map.buffer, &ranks)?,
        };
        if !removed.is_empty() {
            self.journal_removal(chunks, &removed)?;
        }
        Ok(ranks.start..ranks.end - (removed.end - removed.start))
    }

    /// Detaches the leaves within `ranks`, and also the members at either edge if those are long. Returns the detached
    /// ranks.
    fn detach_long(
        &mut self,
        chunks: &dyn Chunks,
        ranks: &Range<u64>,
    ) -> Result<Range<u64>, Abort> {
        let buffer = &mut self.map.buffer;
        let increment = buffer.limits().increment_bytes();
        let leaves = self.tree.detach_leaves(chunks, buffer, ranks)?;
        let ends = ranks.start..ranks.end - (leaves.end - leaves.start);
        if self.overflow_bytes(chunks, ends.clone())? <= increment {
            return Ok(leaves);
        }
        self.tree
            .detach_entries(chunks, &mut self.map.buffer, &ends)?;
        Ok(ranks.clone())
    }

    fn overflow_bytes(&self, chunks: &dyn Chunks, ranks: Range<u64>) -> Result<u64, Abort> {
        Ok(self.contents(chunks, ranks)?.overflow_bytes())
    }

    fn exceeds_increment(&self, chunks: &dyn Chunks, ranks: &Range<u64>) -> Result<bool, Abort> {
        let buffer = &self.map.buffer;
        Ok(ranks.end - ranks.start > 1
            && !buffer.is_legacy()
            && self.bytes_at(chunks, ranks)? > buffer.limits().increment_bytes())
    }

    fn journal_removal(&mut self, chunks: &dyn Chunks, ranks: &Range<u64>) -> Result<(), Abort> {
        let (first, last) = (ranks.start.to_string(), (ranks.end - 1).to_string());
        let args = [first.as_bytes(), last.as_bytes()];
        self.map.buffer.journal(chunks, "ZREMRANGEBYRANK", &args)
    }

    /// Removes `elements`, which must be the elements at `ranks`.
    fn remove_elements(
        &mut self,
        chunks: &dyn Chunks,
        ranks: Range<u64>,
        elements: &[(Bytes, f64)],
    ) -> Result<(), Abort> {
        let members = elements.iter().map(|(member, _)| member);
        if let Layout::Packed(run) = &mut self.map.layout {
            let buffer = &mut self.map.buffer;
            for member in members {
                buffer.journal_variadic(chunks, "ZREM", &[member])?;
            }
            return Ok(splice(buffer, run, ranks, &[])?);
        }
        self.prefetch(chunks, members.clone())?;
        let buffer = &mut self.map.buffer;
        self.tree.remove_range(chunks, buffer, ranks.clone())?;
        let bytes: usize = members.clone().map(Bytes::len).sum();
        // Journalling long members by name would take more memory than removing them.
        if bytes as u64 > buffer.limits().increment_bytes()
            && !buffer.is_legacy()
            && let Layout::Large(table) = &mut self.map.layout
        {
            for member in members {
                table.remove(chunks, buffer, member)?;
            }
            return self.journal_removal(chunks, &ranks);
        }
        for member in members {
            self.map.remove(chunks, "ZREM", member)?;
        }
        Ok(())
    }

    /// Whether `ranks` cover so much of a large set that rebuilding it from the other members is cheaper than removing
    /// them.
    fn should_rebuild(&self, chunks: &dyn Chunks, ranks: &Range<u64>) -> Result<bool, Abort> {
        let kept = self.len() - (ranks.end - ranks.start);
        if kept * 4 >= self.len() {
            return Ok(false);
        }
        let estimated_bytes = kept * (self.bytes() / self.map.len());
        self.map.buffer.may_rebuild(estimated_bytes, || {
            let before = self.overflow_bytes(chunks, 0..ranks.start)?;
            Ok(before.saturating_add(self.overflow_bytes(chunks, ranks.end..self.len())?))
        })
    }

    /// Rebuilds the set without the members at `ranks`, which are not read. The old chunks are left to the background
    /// sweep.
    fn rebuild_without(&mut self, chunks: &dyn Chunks, ranks: &Range<u64>) -> Result<(), Abort> {
        let before = self.range(chunks, 0..ranks.start)?;
        let after = self.range(chunks, ranks.end..self.len())?;
        self.map.buffer.abandon_chunks();
        self.map.layout = Layout::Packed(Run::default());
        self.tree = Tree::default();
        for (member, score) in before.iter().chain(&after) {
            self.put(chunks, member, Score::new(*score))?;
        }
        Ok(())
    }

    #[inline]
    pub(super) fn has_stale_entries(&self) -> bool {
        self.map.buffer.detached_head != 0
    }

    /// Returns the table's `score` for `member`, or `None` if that entry is stale.
    #[inline]
    pub(super) fn filter_stale(
        &self,
        chunks: &dyn Chunks,
        member: &[u8],
        score: Option<Score>,
    ) -> Result<Option<Score>, Abort> {
        match score {
            Some(score) if self.has_stale_entries() => {
                let entry = self
                    .tree
                    .get(chunks, &self.map.buffer, &score.key(member))?;
                Ok(entry.map(|_| score))
            }
            score => Ok(score),
        }
    }

    /// Frees a bounded part of the detached subtrees, and their stale table entries. See
    /// [`prune`](crate::collection::prune).
    pub(in crate::collection) fn prune(&mut self, chunks: &dyn Chunks) -> Result<(), Abort> {
        let keys = Tree::prune(chunks, &mut self.map.buffer)?;
        let members = keys.iter().filter_map(|key| key.get(size_of::<Score>()..));
        self.map.prefetch(chunks, members)?;
        self.tree.prefetch(chunks, &self.map.buffer, &keys)?;
        for key in &keys {
            let (score, member) = key.split_at_checked(size_of::<Score>()).ok_or(Corrupt)?;
            // The member may have been added again, with this score or another.
            if self.map_score(chunks, member)? == Some(Score::decode(score)?)
                && self.tree.get(chunks, &self.map.buffer, key)?.is_none()
                && let Layout::Large(table) = &mut self.map.layout
            {
                table.remove(chunks, &mut self.map.buffer, member)?;
            }
        }
        Ok(())
    }
}
