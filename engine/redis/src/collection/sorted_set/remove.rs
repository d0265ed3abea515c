//! Removes members from a sorted set.
//!
//! A large range is only detached from the tree. Until it is pruned, the table has *stale* entries for its members, and
//! an entry counts only if the tree has it too.

use std::ops::Range;

use bytes::Bytes;
use trilith_store::abort::Abort;

use super::SortedSet;
use crate::collection::deque::splice;
use crate::collection::map::Layout;
use crate::collection::paging::{split_off, within};
use crate::collection::run::Run;
use crate::collection::score::Score;
use crate::collection::tree::Tree;
use crate::collection::{Collection, Damaged, End, Nodes};

impl SortedSet {
    /// Removes `member`. Returns whether it was there.
    pub fn remove(&mut self, nodes: &dyn Nodes, member: &[u8]) -> Result<bool, Abort> {
        if self.map.is_large() {
            let Some(score) = self.stored_score(nodes, member)? else {
                return Ok(false);
            };
            self.tree
                .remove(nodes, &mut self.map.buffer, &score.key(member))?;
        }
        self.map.remove(nodes, "ZREM", member)
    }

    /// Removes the members at `ranks`. Returns their number.
    pub fn remove_range(&mut self, nodes: &dyn Nodes, ranks: Range<u64>) -> Result<u64, Abort> {
        let ranks = within(&ranks, 0, self.len());
        let left = self.remove_unread(nodes, ranks.clone())?;
        let elements = self.range(nodes, left.clone())?;
        self.cut(nodes, left, &elements)?;
        Ok(ranks.end - ranks.start)
    }

    /// Removes up to `count` members at one end, and returns them in order from that end.
    pub fn pop(
        &mut self,
        nodes: &dyn Nodes,
        end: End,
        count: u64,
    ) -> Result<Vec<(Bytes, f64)>, Abort> {
        let (ranks, _) = split_off(0..self.len(), end, count);
        let mut popped = self.range(nodes, ranks.clone())?;
        match self.remove_unread(nodes, ranks.clone())? {
            left if left == ranks => self.cut(nodes, left, &popped)?,
            left => self.cut(nodes, left.clone(), &self.range(nodes, left)?)?,
        }
        if end == End::Back {
            popped.reverse();
        }
        Ok(popped)
    }

    /// Removes most of `ranks` without reading their members, if they are many or long.
    /// Returns the new ranks of the others.
    fn remove_unread(&mut self, nodes: &dyn Nodes, ranks: Range<u64>) -> Result<Range<u64>, Abort> {
        let removed = match self.map.is_large() {
            false => return Ok(ranks),
            true if self.is_mostly(nodes, &ranks)? => {
                self.rebuild_without(nodes, &ranks)?;
                ranks.clone()
            }
            true if self.exceeds_step(nodes, &ranks)? => self.detach_long(nodes, &ranks)?,
            true => self.tree.detach(nodes, &mut self.map.buffer, &ranks)?,
        };
        if !removed.is_empty() {
            self.journal_ranks(nodes, &removed)?;
        }
        Ok(ranks.start..ranks.end - (removed.end - removed.start))
    }

    /// Detaches the leaves within `ranks`, and the members beside them too if those are long. Returns their ranks.
    fn detach_long(&mut self, nodes: &dyn Nodes, ranks: &Range<u64>) -> Result<Range<u64>, Abort> {
        let leaves = self
            .tree
            .detach_leaves(nodes, &mut self.map.buffer, ranks)?;
        let ends = ranks.start..ranks.end - (leaves.end - leaves.start);
        if self.overflow_bytes(nodes, ends.clone())? <= self.map.buffer.limits().step_bytes() {
            return Ok(leaves);
        }
        self.tree
            .detach_entries(nodes, &mut self.map.buffer, &ends)?;
        Ok(ranks.clone())
    }

    fn overflow_bytes(&self, nodes: &dyn Nodes, ranks: Range<u64>) -> Result<u64, Abort> {
        Ok(self.contents(nodes, ranks)?.overflow_bytes())
    }

    fn exceeds_step(&self, nodes: &dyn Nodes, ranks: &Range<u64>) -> Result<bool, Abort> {
        let buffer = &self.map.buffer;
        Ok(ranks.end - ranks.start > 1
            && !buffer.is_legacy()
            && self.bytes_at(nodes, ranks)? > buffer.limits().step_bytes())
    }

    fn journal_ranks(&mut self, nodes: &dyn Nodes, ranks: &Range<u64>) -> Result<(), Abort> {
        let (first, last) = (ranks.start.to_string(), (ranks.end - 1).to_string());
        self.map.buffer.journal(
            nodes,
            "ZREMRANGEBYRANK",
            &[first.as_bytes(), last.as_bytes()],
        )
    }

    /// Removes `elements`, which are those at `ranks`.
    fn cut(
        &mut self,
        nodes: &dyn Nodes,
        ranks: Range<u64>,
        elements: &[(Bytes, f64)],
    ) -> Result<(), Abort> {
        let members = elements.iter().map(|(member, _)| member);
        if let Layout::Packed(run) = &mut self.map.layout {
            for member in members {
                self.map.buffer.journal_variadic(nodes, "ZREM", &[member])?;
            }
            return Ok(splice(&mut self.map.buffer, run, ranks, &[])?);
        }
        self.prefetch(nodes, members.clone())?;
        let buffer = &mut self.map.buffer;
        self.tree.remove_range(nodes, buffer, ranks.clone())?;
        let bytes: usize = members.clone().map(Bytes::len).sum();
        // Naming long members in the AOF would take more memory than removing them.
        if bytes as u64 > buffer.limits().step_bytes()
            && !buffer.is_legacy()
            && let Layout::Large(table) = &mut self.map.layout
        {
            for member in members {
                table.remove(nodes, buffer, member)?;
            }
            return self.journal_ranks(nodes, &ranks);
        }
        for member in members {
            self.map.remove(nodes, "ZREM", member)?;
        }
        Ok(())
    }

    /// Whether `ranks` are so much of a large set that rebuilding it from the others is cheaper than removing them.
    fn is_mostly(&self, nodes: &dyn Nodes, ranks: &Range<u64>) -> Result<bool, Abort> {
        let kept = self.len() - (ranks.end - ranks.start);
        if kept * 4 >= self.len() {
            return Ok(false);
        }
        let by_mean = kept * (self.bytes() / self.map.len());
        self.map.buffer.may_rebuild(by_mean, || {
            let before = self.overflow_bytes(nodes, 0..ranks.start)?;
            Ok(before.saturating_add(self.overflow_bytes(nodes, ranks.end..self.len())?))
        })
    }

    /// Leaves the old nodes to the background sweep, without reading the members at `ranks`.
    fn rebuild_without(&mut self, nodes: &dyn Nodes, ranks: &Range<u64>) -> Result<(), Abort> {
        let before = self.range(nodes, 0..ranks.start)?;
        let after = self.range(nodes, ranks.end..self.len())?;
        self.map.buffer.abandon_nodes();
        self.map.layout = Layout::Packed(Run::default());
        self.tree = Tree::default();
        for (member, score) in before.iter().chain(&after) {
            self.put(nodes, member, Score::new(*score))?;
        }
        Ok(())
    }

    #[inline]
    pub(super) fn has_stale(&self) -> bool {
        self.map.buffer.detached != 0
    }

    /// The score that the table has for `member`, unless that is stale.
    #[inline]
    pub(super) fn unless_stale(
        &self,
        nodes: &dyn Nodes,
        member: &[u8],
        score: Option<Score>,
    ) -> Result<Option<Score>, Abort> {
        match score {
            Some(score) if self.has_stale() => Ok(self
                .tree
                .get(nodes, &self.map.buffer, &score.key(member))?
                .map(|_| score)),
            score => Ok(score),
        }
    }

    /// See [`prune`](crate::collection::prune).
    pub(in crate::collection) fn prune(&mut self, nodes: &dyn Nodes) -> Result<(), Abort> {
        let keys = Tree::prune(nodes, &mut self.map.buffer)?;
        self.map.prefetch(
            nodes,
            keys.iter().filter_map(|key| key.get(size_of::<Score>()..)),
        )?;
        self.tree.prefetch(nodes, &self.map.buffer, &keys)?;
        for key in &keys {
            let (score, member) = key.split_at_checked(size_of::<Score>()).ok_or(Damaged)?;
            // The member may have been added again, with this score or another.
            if self.listed_score(nodes, member)? == Some(Score::decode(score)?)
                && self.tree.get(nodes, &self.map.buffer, key)?.is_none()
                && let Layout::Large(table) = &mut self.map.layout
            {
                table.remove(nodes, &mut self.map.buffer, member)?;
            }
        }
        Ok(())
    }
}
