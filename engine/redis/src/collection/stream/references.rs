//! The references of consumer groups to entries. A group refers to an entry until it has read and acknowledged it.

use std::collections::BTreeSet;
use std::ops::{Range, RangeInclusive};

use super::super::{Damaged, Nodes};
use super::{Group, Id, Stream};
use trilith_store::abort::Abort;

/// Up to this many entries are looked up one by one, instead of being divided further.
const PAGE_ENTRIES: u64 = 128;

/// Among more entries, equal counts are trusted even where some were deleted. That may spare an acknowledged entry for each
/// deleted one that is pending, but a search that had to examine all would never get past them.
const MAX_EXACT_ENTRIES: u64 = 8192;

impl Stream {
    /// Those of `ids` that a group refers to, whether or not the stream has them.
    pub fn referenced_among(
        &self,
        nodes: &dyn Nodes,
        groups: &[Group],
        ids: &[Id],
    ) -> Result<BTreeSet<Id>, Abort> {
        let read = read_by_all(groups);
        let mut referenced = BTreeSet::new();
        referenced.extend(ids.iter().copied().filter(|&id| id > read));
        for group in groups {
            let pending = self.pending_among(nodes, group, ids)?;
            referenced.extend(pending.iter().map(|pending| pending.delivery.id));
        }
        Ok(referenced)
    }

    /// The first `count` entries below the rank `end` that no group refers to, as ascending runs of ranks. The search stops
    /// once it has examined or selected about `effort` entries after the first that is referenced.
    ///
    /// It bisects by the trees' counts, so a long stretch that is all acknowledged or all pending costs a few descents.
    pub fn unreferenced(
        &self,
        nodes: &dyn Nodes,
        end: u64,
        count: u64,
        mut effort: u64,
    ) -> Result<Vec<Range<u64>>, Abort> {
        let groups = self.groups(nodes, 0..u64::MAX)?;
        let end = end.min(self.ranks(nodes, Id::MIN..=read_by_all(&groups))?.end);
        let mut runs = Runs {
            runs: Vec::new(),
            wanted: count,
        };
        let mut stack = vec![count.min(end)..end, 0..count.min(end)];
        while let Some(ranks) = stack.pop().filter(|_| runs.wanted > 0 && effort > 0) {
            let len = ranks.end - ranks.start;
            if len == 0 {
                continue;
            }
            let span = self.span(nodes, ranks.clone())?;
            let pending = self.most_pending(nodes, &groups, &span)?;
            if pending == 0 && ranks.start == count - runs.wanted {
                runs.push(ranks);
            } else if pending == 0 {
                runs.push(ranks.start..ranks.start + len.min(effort));
                effort = effort.saturating_sub(len);
            } else if len <= PAGE_ENTRIES {
                let ids = self.ids(nodes, ranks.clone())?;
                let referenced = self.referenced_among(nodes, &groups, &ids)?;
                for (rank, _) in ranks.zip(ids).filter(|(_, id)| !referenced.contains(id)) {
                    runs.push(rank..rank + 1);
                }
                effort = effort.saturating_sub(len);
            } else if pending != len
                || (*span.start() < self.counters.max_deleted_id && end <= MAX_EXACT_ENTRIES)
            {
                // Equal counts prove that all are pending only where no deleted entry can be.
                let middle = ranks.start + len / 2;
                stack.extend([middle..ranks.end, ranks.start..middle]);
            }
        }
        Ok(runs.runs)
    }

    /// Removes the first `count` entries, at least one, from the pending entries of every group.
    pub fn acknowledge_front(&mut self, nodes: &dyn Nodes, count: u64) -> Result<(), Abort> {
        let span = self.span(nodes, 0..count)?;
        for mut group in self.groups(nodes, 0..u64::MAX)? {
            let ranks = self.pending_ranks(nodes, &group, None, span.clone())?;
            let mut ids = Vec::new();
            for pending in self.pending_range(nodes, &group, None, ranks)? {
                let id = pending.delivery.id;
                if id > self.counters.max_deleted_id || self.contains(nodes, id)? {
                    ids.push(id);
                }
            }
            self.acknowledge(nodes, &mut group, &ids)?;
        }
        Ok(())
    }

    /// The IDs from the first to the last of these ranks, which must not be empty.
    pub fn span(&self, nodes: &dyn Nodes, ranks: Range<u64>) -> Result<RangeInclusive<Id>, Abort> {
        let id = |rank| Ok::<_, Abort>(self.ids(nodes, rank..rank + 1)?.pop().ok_or(Damaged)?);
        Ok(id(ranks.start)?..=id(ranks.end - 1)?)
    }

    /// The highest number of pending entries that one group has in `span`.
    fn most_pending(
        &self,
        nodes: &dyn Nodes,
        groups: &[Group],
        span: &RangeInclusive<Id>,
    ) -> Result<u64, Abort> {
        groups.iter().try_fold(0, |most: u64, group| {
            let ranks = self.pending_ranks(nodes, group, None, span.clone())?;
            Ok(most.max(ranks.end - ranks.start))
        })
    }
}

/// The highest ID that every group has read.
fn read_by_all(groups: &[Group]) -> Id {
    let ids = groups.iter().map(|group| group.position.last_id);
    ids.min().unwrap_or(Id::MAX)
}

/// Collects ascending ranks until no more are wanted.
struct Runs {
    runs: Vec<Range<u64>>,
    wanted: u64,
}

impl Runs {
    fn push(&mut self, ranks: Range<u64>) {
        let len = self.wanted.min(ranks.end - ranks.start);
        self.wanted -= len;
        match self.runs.last_mut() {
            Some(last) if last.end == ranks.start => last.end += len,
            _ if len > 0 => self.runs.push(ranks.start..ranks.start + len),
            _ => {}
        }
    }
}
