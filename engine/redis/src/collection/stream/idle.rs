//! A group's pending entries in the order of their delivery times, for XREADGROUP with CLAIM.
//!
//! Only a group that uses CLAIM pays for this index. Its claims build it in bounded steps, from the lowest ID up, and find
//! only what it covers so far. Deleted entries can never be claimed, so they leave the index when a claim meets them.

use std::collections::BTreeMap;

use super::super::tree::Tree;
use super::super::{Damaged, Nodes};
use super::records::{decode_all, decode_key};
use super::{Delivery, Group, Id, Pending, Stream};
use trilith_store::abort::Abort;

/// How many pending entries a claim indexes, and how many deleted ones it skips, beyond those that it returns.
const STEP_ENTRIES: u64 = 2048;

/// See the module.
#[derive(Clone, Copy, Default)]
pub(super) struct IdleIndex {
    /// The highest ID that it covers.
    pub(super) through: Id,
    pub(super) tree: Tree,
}

impl IdleIndex {
    pub(super) fn is_used(&self) -> bool {
        self.through != Id::MIN
    }
}

impl Stream {
    /// Up to `count` pending entries that exist and were last delivered before `before_ms`, the longest idle first.
    pub fn find_idle(
        &mut self,
        nodes: &dyn Nodes,
        group: &mut Group,
        before_ms: u64,
        count: u64,
    ) -> Result<Vec<Delivery>, Abort> {
        self.extend_index(nodes, group, before_ms, count)?;
        let end = self.idle_len(nodes, group, before_ms)?;
        let (mut found, mut deleted, mut rank) = (Vec::new(), Vec::new(), 0);
        while rank < end && (found.len() as u64) < count && (deleted.len() as u64) < STEP_ENTRIES {
            // A cold page restarts the command, so pages grow while they yield deleted entries.
            let len = (count - found.len() as u64).max(deleted.len() as u64);
            let page = rank..end.min(rank + len.min(STEP_ENTRIES));
            rank = page.end;
            let keys = group.idle.tree.range(nodes, &self.buffer, page)?;
            let ids = decode_all(nodes, keys, |key, _| {
                decode_key(key.get(size_of::<u64>()..).ok_or(Damaged)?)
            })?;
            self.prefetch(nodes, &ids)?;
            for pending in self.pending_among(nodes, group, &ids)? {
                if !self.contains(nodes, pending.delivery.id)? {
                    deleted.push(pending);
                } else if (found.len() as u64) < count {
                    found.push(pending.delivery);
                }
            }
        }
        self.unindex(nodes, group, &deleted)?;
        self.buffer.mark_changed();
        self.put_group(nodes, group)?;
        Ok(found)
    }

    /// Whether [`Self::find_idle`] would find an entry, or make progress towards one.
    pub fn may_have_idle(
        &self,
        nodes: &dyn Nodes,
        group: &Group,
        before_ms: u64,
    ) -> Result<bool, Abort> {
        Ok(group.idle.through != Id::MAX || self.idle_len(nodes, group, before_ms)? > 0)
    }

    fn idle_len(&self, nodes: &dyn Nodes, group: &Group, before_ms: u64) -> Result<u64, Abort> {
        Ok(group
            .idle
            .tree
            .rank(nodes, &self.buffer, &key(before_ms, Id::MIN))?
            .0)
    }

    /// Indexes one step of entries, and more as long as all of them are going to be claimed.
    fn extend_index(
        &mut self,
        nodes: &dyn Nodes,
        group: &mut Group,
        before_ms: u64,
        mut count: u64,
    ) -> Result<(), Abort> {
        while let Some(next) = group.idle.through.successor() {
            let left = self.pending_ranks(nodes, group, None, next.max(self.first_id)..=Id::MAX)?;
            let end = left.start + STEP_ENTRIES;
            let step = self.pending_range(nodes, group, None, left.start..end)?;
            let step: Vec<_> = step.iter().map(|pending| pending.delivery).collect();
            let last = step.last().filter(|_| end < left.end);
            group.idle.through = last.map_or(Id::MAX, |last| last.id);
            self.index(nodes, group, &step)?;
            count = count.saturating_sub(STEP_ENTRIES);
            let entries = self.ranks(nodes, next..=group.idle.through)?;
            let are_idle = step.iter().all(|delivery| delivery.time_ms < before_ms);
            if count == 0 || !are_idle || entries.end - entries.start < STEP_ENTRIES {
                break;
            }
        }
        Ok(())
    }

    /// Adds the deliveries that the index covers. The caller has to write the group.
    pub(super) fn index(
        &mut self,
        nodes: &dyn Nodes,
        group: &mut Group,
        deliveries: &[Delivery],
    ) -> Result<(), Abort> {
        if !group.idle.is_used() {
            return Ok(());
        }
        // Of two deliveries of one entry, the later replaces the earlier.
        let mut times = BTreeMap::new();
        times.extend(deliveries.iter().map(|one| (one.id, one.time_ms)));
        let covered = times.range(..=group.idle.through);
        let keys: Vec<_> = covered.map(|(&id, &time_ms)| key(time_ms, id)).collect();
        group
            .idle
            .tree
            .insert_all(nodes, &mut self.buffer, &keys, &|_| Vec::new())
    }

    /// Removes those of `entries` that are in the index. The caller has to write the group.
    pub(super) fn unindex(
        &mut self,
        nodes: &dyn Nodes,
        group: &mut Group,
        entries: &[Pending],
    ) -> Result<(), Abort> {
        let tree = &mut group.idle.tree;
        if tree.is_empty() {
            return Ok(());
        }
        let keys: Vec<_> = entries
            .iter()
            .map(|one| key(one.delivery.time_ms, one.delivery.id))
            .collect();
        tree.prefetch(nodes, &self.buffer, &keys)?;
        for key in keys {
            tree.remove(nodes, &mut self.buffer, &key)?;
            self.buffer.charge(nodes)?;
        }
        Ok(())
    }

    /// Leaves the index to be built again by the next claims. The caller has to write the group.
    pub(super) fn drop_idle_index(
        &mut self,
        nodes: &dyn Nodes,
        group: &mut Group,
    ) -> Result<(), Abort> {
        self.free(nodes, std::mem::take(&mut group.idle).tree)
    }
}

fn key(time_ms: u64, id: Id) -> [u8; 24] {
    let mut key = [0; 24];
    key[..8].copy_from_slice(&time_ms.to_be_bytes());
    key[8..].copy_from_slice(&id.to_bytes());
    key
}
