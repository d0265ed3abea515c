//! An index of a group's pending entries by delivery time, for XREADGROUP with CLAIM.
//!
//! Only a group that uses CLAIM pays for this index. Each claim extends it by a bounded amount, from the lowest ID up, and
//! finds only the entries indexed so far. Deleted entries can never be claimed, so a claim removes those it encounters from
//! the index.

use std::collections::BTreeMap;

use super::super::tree::Tree;
use super::super::{Chunks, Corrupt};
use super::records::{decode_all, decode_key};
use super::{Delivery, Group, Id, PendingEntry, Stream};
use trilith_store::abort::Abort;

/// The number of pending entries that a claim indexes, and of deleted entries that it skips, in addition to those it
/// returns.
const INCREMENT_ENTRIES: u64 = 2048;

/// A group's pending entries by delivery time, built incrementally in ID order.
#[derive(Clone, Copy, Default)]
pub(super) struct IdleIndex {
    /// The highest ID that the index covers.
    pub(super) max_indexed_id: Id,
    pub(super) tree: Tree,
}

impl IdleIndex {
    pub(super) fn is_used(&self) -> bool {
        self.max_indexed_id != Id::MIN
    }
}

impl Stream {
    /// Finds up to `count` pending entries that still exist and were last delivered before `before_ms`, longest idle first.
    pub fn find_idle(
        &mut self,
        chunks: &dyn Chunks,
        group: &mut Group,
        before_ms: u64,
        count: u64,
    ) -> Result<Vec<Delivery>, Abort> {
        self.extend_index(chunks, group, before_ms, count)?;
        let end = self.idle_len(chunks, group, before_ms)?;
        let (mut found, mut deleted, mut rank) = (Vec::new(), Vec::new(), 0);
        while rank < end
            && (found.len() as u64) < count
            && (deleted.len() as u64) < INCREMENT_ENTRIES
        {
            // A cache miss restarts the command, so the page size grows with the number of deleted entries found.
            let len = (count - found.len() as u64).max(deleted.len() as u64);
            let page = rank..end.min(rank + len.min(INCREMENT_ENTRIES));
            rank = page.end;
            let keys = group.idle.tree.range(chunks, &self.buffer, page)?;
            let ids = decode_all(chunks, keys, |key, _| {
                decode_key(key.get(size_of::<u64>()..).ok_or(Corrupt)?)
            })?;
            self.prefetch(chunks, &ids)?;
            for pending in self.find_pending(chunks, group, &ids)? {
                if !self.contains(chunks, pending.delivery.id)? {
                    deleted.push(pending);
                } else if (found.len() as u64) < count {
                    found.push(pending.delivery);
                }
            }
        }
        self.remove_from_idle_index(chunks, group, &deleted)?;
        self.buffer.mark_changed();
        self.put_group(chunks, group)?;
        Ok(found)
    }

    /// Whether [`Self::find_idle`] would find an entry, or make progress towards one.
    pub fn may_have_idle(
        &self,
        chunks: &dyn Chunks,
        group: &Group,
        before_ms: u64,
    ) -> Result<bool, Abort> {
        Ok(group.idle.max_indexed_id != Id::MAX || self.idle_len(chunks, group, before_ms)? > 0)
    }

    fn idle_len(&self, chunks: &dyn Chunks, group: &Group, before_ms: u64) -> Result<u64, Abort> {
        let key = idle_key(before_ms, Id::MIN);
        Ok(group.idle.tree.rank(chunks, &self.buffer, &key)?.0)
    }

    /// Indexes the next `INCREMENT_ENTRIES` pending entries, and repeats as long as all of them will be claimed.
    fn extend_index(
        &mut self,
        chunks: &dyn Chunks,
        group: &mut Group,
        before_ms: u64,
        mut count: u64,
    ) -> Result<(), Abort> {
        while let Some(next) = group.idle.max_indexed_id.successor() {
            let ids = next.max(self.first_id)..=Id::MAX;
            let remaining = self.pending_ranks(chunks, group, None, ids)?;
            let end = remaining.start + INCREMENT_ENTRIES;
            let increment = self.pending_range(chunks, group, None, remaining.start..end)?;
            let increment: Vec<_> = increment.iter().map(|pending| pending.delivery).collect();
            let last = increment.last().filter(|_| end < remaining.end);
            group.idle.max_indexed_id = last.map_or(Id::MAX, |last| last.id);
            self.add_to_idle_index(chunks, group, &increment)?;
            count = count.saturating_sub(INCREMENT_ENTRIES);
            let entries = self.ranks(chunks, next..=group.idle.max_indexed_id)?;
            let all_idle = increment.iter().all(|entry| entry.time_ms < before_ms);
            if count == 0 || !all_idle || entries.end - entries.start < INCREMENT_ENTRIES {
                break;
            }
        }
        Ok(())
    }

    /// Adds to the idle index the deliveries within the ID range that it covers. The caller must write the group.
    pub(super) fn add_to_idle_index(
        &mut self,
        chunks: &dyn Chunks,
        group: &mut Group,
        deliveries: &[Delivery],
    ) -> Result<(), Abort> {
        if !group.idle.is_used() {
            return Ok(());
        }
        // If an entry is delivered twice, the later delivery wins.
        let mut times = BTreeMap::new();
        times.extend(deliveries.iter().map(|entry| (entry.id, entry.time_ms)));
        let covered = times.range(..=group.idle.max_indexed_id);
        let keys = Vec::from_iter(covered.map(|(&id, &time_ms)| idle_key(time_ms, id)));
        let tree = &mut group.idle.tree;
        tree.insert_all(chunks, &mut self.buffer, &keys, &|_| Vec::new())
    }

    /// Removes `entries` from the idle index, if present. The caller must write the group.
    pub(super) fn remove_from_idle_index(
        &mut self,
        chunks: &dyn Chunks,
        group: &mut Group,
        entries: &[PendingEntry],
    ) -> Result<(), Abort> {
        let tree = &mut group.idle.tree;
        if tree.is_empty() {
            return Ok(());
        }
        let key = |pending: &PendingEntry| idle_key(pending.delivery.time_ms, pending.delivery.id);
        let keys: Vec<_> = entries.iter().map(key).collect();
        tree.prefetch(chunks, &self.buffer, &keys)?;
        for key in keys {
            tree.remove(chunks, &mut self.buffer, &key)?;
            self.buffer.charge(chunks)?;
        }
        Ok(())
    }

    /// Drops the idle index; later claims rebuild it. The caller must write the group.
    pub(super) fn drop_idle_index(
        &mut self,
        chunks: &dyn Chunks,
        group: &mut Group,
    ) -> Result<(), Abort> {
        self.free(chunks, std::mem::take(&mut group.idle).tree)
    }
}

fn idle_key(time_ms: u64, id: Id) -> [u8; 24] {
    let mut key = [0; 24];
    key[..8].copy_from_slice(&time_ms.to_be_bytes());
    key[8..].copy_from_slice(&id.to_bytes());
    key
}
