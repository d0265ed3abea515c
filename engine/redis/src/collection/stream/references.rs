//! Consumer groups' references to entries. A group references an entry until it has read and acknowledged it.

use std::collections::BTreeSet;
use std::ops::{Range, RangeInclusive};

use super::super::{Chunks, Corrupt};
use super::{Group, Id, Stream};
use trilith_store::abort::Abort;

/// A rank range of up to this many entries is checked entry by entry instead of being bisected.
const MAX_LINEAR_SCAN_ENTRIES: u64 = 128;

/// In a search of more entries than this, a range counts as fully pending if its pending and entry counts are equal, even
/// if it has deletions. That may keep one acknowledged entry per deleted pending entry, but an exact search would never get
/// past such a range.
const MAX_EXACT_ENTRIES: u64 = 8192;

impl Stream {
    /// Returns the `ids` that some group references, whether or not the entries still exist.
    pub fn filter_referenced(
        &self,
        chunks: &dyn Chunks,
        groups: &[Group],
        ids: &[Id],
    ) -> Result<BTreeSet<Id>, Abort> {
        let last_read_id = min_last_read_id(groups);
        let mut referenced = BTreeSet::new();
        referenced.extend(ids.iter().copied().filter(|&id| id > last_read_id));
        for group in groups {
            let pending = self.find_pending(chunks, group, ids)?;
            referenced.extend(pending.iter().map(|pending| pending.delivery.id));
        }
        Ok(referenced)
    }

    /// Finds the first `count` entries below rank `end` that no group references, as ascending rank ranges. The search
    /// stops once it has examined or selected about `budget` entries after the first referenced entry.
    ///
    /// The search bisects using the trees' counts, so a long fully acknowledged or fully pending range costs only a few
    /// descents.
    pub fn unreferenced(
        &self,
        chunks: &dyn Chunks,
        end: u64,
        count: u64,
        mut budget: u64,
    ) -> Result<Vec<Range<u64>>, Abort> {
        let groups = self.groups(chunks, 0..u64::MAX)?;
        let end = end.min(self.ranks(chunks, Id::MIN..=min_last_read_id(&groups))?.end);
        let mut collector = RankCollector {
            ranges: Vec::new(),
            remaining: count,
        };
        let mut stack = vec![count.min(end)..end, 0..count.min(end)];
        while collector.remaining > 0
            && budget > 0
            && let Some(ranks) = stack.pop()
        {
            let len = ranks.end - ranks.start;
            if len == 0 {
                continue;
            }
            let span = self.span(chunks, ranks.clone())?;
            let pending = self.max_pending(chunks, &groups, &span)?;
            if pending == 0 && ranks.start == count - collector.remaining {
                collector.push(ranks);
            } else if pending == 0 {
                collector.push(ranks.start..ranks.start + len.min(budget));
                budget = budget.saturating_sub(len);
            } else if len <= MAX_LINEAR_SCAN_ENTRIES {
                let ids = self.ids(chunks, ranks.clone())?;
                let referenced = self.filter_referenced(chunks, &groups, &ids)?;
                for (rank, _) in ranks.zip(ids).filter(|(_, id)| !referenced.contains(id)) {
                    collector.push(rank..rank + 1);
                }
                budget = budget.saturating_sub(len);
            } else if pending != len
                || (*span.start() < self.counters.max_deleted_id && end <= MAX_EXACT_ENTRIES)
            {
                // Equal counts prove that all entries are pending only if the span cannot contain a deleted entry.
                let middle = ranks.start + len / 2;
                stack.extend([middle..ranks.end, ranks.start..middle]);
            }
        }
        Ok(collector.ranges)
    }

    /// Acknowledges the stream's first `count` entries in every group. `count` must be at least 1.
    pub fn acknowledge_front(&mut self, chunks: &dyn Chunks, count: u64) -> Result<(), Abort> {
        let span = self.span(chunks, 0..count)?;
        for mut group in self.groups(chunks, 0..u64::MAX)? {
            let ranks = self.pending_ranks(chunks, &group, None, span.clone())?;
            let mut ids = Vec::new();
            for pending in self.pending_range(chunks, &group, None, ranks)? {
                let id = pending.delivery.id;
                if id > self.counters.max_deleted_id || self.contains(chunks, id)? {
                    ids.push(id);
                }
            }
            self.acknowledge(chunks, &mut group, &ids)?;
        }
        Ok(())
    }

    /// The ID range of the entries at `ranks`, which must not be empty.
    pub fn span(
        &self,
        chunks: &dyn Chunks,
        ranks: Range<u64>,
    ) -> Result<RangeInclusive<Id>, Abort> {
        let id = |rank| Ok::<_, Abort>(self.ids(chunks, rank..rank + 1)?.pop().ok_or(Corrupt)?);
        Ok(id(ranks.start)?..=id(ranks.end - 1)?)
    }

    /// The largest number of pending entries that any one group has in `span`.
    fn max_pending(
        &self,
        chunks: &dyn Chunks,
        groups: &[Group],
        span: &RangeInclusive<Id>,
    ) -> Result<u64, Abort> {
        groups.iter().try_fold(0, |max: u64, group| {
            let ranks = self.pending_ranks(chunks, group, None, span.clone())?;
            Ok(max.max(ranks.end - ranks.start))
        })
    }
}

/// The highest ID that every group has read.
fn min_last_read_id(groups: &[Group]) -> Id {
    let ids = groups.iter().map(|group| group.position.last_id);
    ids.min().unwrap_or(Id::MAX)
}

/// Collects a limited number of ascending ranks, merging adjacent ranges.
struct RankCollector {
    ranges: Vec<Range<u64>>,
    remaining: u64,
}

impl RankCollector {
    fn push(&mut self, ranks: Range<u64>) {
        let len = self.remaining.min(ranks.end - ranks.start);
        self.remaining -= len;
        match self.ranges.last_mut() {
            Some(last) if last.end == ranks.start => last.end += len,
            _ if len > 0 => self.ranges.push(ranks.start..ranks.start + len),
            _ => {}
        }
    }
}
