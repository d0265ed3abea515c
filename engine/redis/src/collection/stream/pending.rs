//! Pending entries. Each is stored in its group's tree and in the tree of exactly one consumer.

use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};

use bytes::Bytes;

use super::super::{Chunks, Corrupt};
use super::commands::xgroup;
use super::records::{decode_all, decode_key};
use super::{
    Consumer, ConsumerTimes, Delivery, Group, Id, PendingEntry, Stream, commands, keys_of, ranks_of,
};
use trilith_store::abort::Abort;

impl Stream {
    /// The ranks of these IDs among the pending entries of a group, or of one of its consumers.
    pub fn pending_ranks(
        &self,
        chunks: &dyn Chunks,
        group: &Group,
        owner: Option<&Consumer>,
        ids: RangeInclusive<Id>,
    ) -> Result<Range<u64>, Abort> {
        let tree = owner.map_or(group.pending, |owner| owner.owned);
        ranks_of(ids, tree.len(), |key| tree.rank(chunks, &self.buffer, key))
    }

    /// The pending entries at `ranks` of a group, or of one of its consumers.
    pub fn pending_range(
        &self,
        chunks: &dyn Chunks,
        group: &Group,
        owner: Option<&Consumer>,
        ranks: Range<u64>,
    ) -> Result<Vec<PendingEntry>, Abort> {
        if let Some(owner) = owner {
            return self.find_pending(chunks, group, &self.owned_ids(chunks, owner, ranks)?);
        }
        let items = group.pending.range(chunks, &self.buffer, ranks)?;
        decode_all(chunks, items, |key, value| {
            PendingEntry::decode(decode_key(key)?, value)
        })
    }

    /// Looks up `ids` in a group, and returns the entries that are pending.
    pub fn find_pending(
        &self,
        chunks: &dyn Chunks,
        group: &Group,
        ids: &[Id],
    ) -> Result<Vec<PendingEntry>, Abort> {
        if let &[first, _, .., last] = ids
            && ids.is_sorted_by(|id, next| id < next)
        {
            // IDs that are delivered or acknowledged together tend to be adjacent.
            let ranks = self.pending_ranks(chunks, group, None, first..=last)?;
            if ranks.end <= ranks.start + 2 * ids.len() as u64 {
                let mut found = self.pending_range(chunks, group, None, ranks)?;
                found.retain(|pending| ids.binary_search(&pending.delivery.id).is_ok());
                return Ok(found);
            }
        }
        if ids.len() > 1 {
            let keys = keys_of(ids);
            group.pending.prefetch(chunks, &self.buffer, &keys)?;
        }
        let mut found = Vec::new();
        for &id in ids {
            if let Some(value) = group.pending.get(chunks, &self.buffer, &id.to_bytes())? {
                found.push(PendingEntry::decode(id, &value)?);
            }
        }
        Ok(found)
    }

    /// Records a consumer's activity, and makes the consumer the owner of `deliveries`, which may be empty. Returns whether
    /// the consumer was created.
    pub fn deliver(
        &mut self,
        chunks: &dyn Chunks,
        group: &mut Group,
        name: &Bytes,
        mut activity: ConsumerTimes,
        deliveries: &[Delivery],
    ) -> Result<bool, Abort> {
        let ids: Vec<Id> = deliveries.iter().map(|delivery| delivery.id).collect();
        let mut reassigned = self.find_pending(chunks, group, &ids)?;
        self.remove_from_idle_index(chunks, group, &reassigned)?;
        self.add_to_idle_index(chunks, group, deliveries)?;
        reassigned.retain(|pending| pending.consumer != name);
        self.remove_from_owners(chunks, group, &reassigned)?;

        let before = self.consumer(chunks, group, name)?.unwrap_or_default();
        activity.active_ms = match self.is_legacy() {
            true => Some(activity.seen_ms),
            false => activity.active_ms.or(before.activity.active_ms),
        };
        let mut owned = before.owned;
        let keys = keys_of(&ids);
        let value = |index: usize| PendingEntry::encode(&deliveries[index], name);
        let buffer = &mut self.buffer;
        group.pending.insert_all(chunks, buffer, &keys, &value)?;
        owned.insert_all(chunks, buffer, &keys, &|_| Vec::new())?;
        let consumer = Consumer {
            name: name.clone(),
            activity,
            owned,
        };
        let is_new = self.put_consumer(chunks, group, &consumer)?;
        self.put_group(chunks, group)?;

        if is_new {
            let create =
                |key: &Bytes| [xgroup("CREATECONSUMER", key, &group.name, [consumer.name])];
            self.journal(chunks, create)?;
        }
        self.journal(chunks, |key| {
            commands::claims(key, &group.name, name, deliveries)
        })?;
        Ok(is_new)
    }

    /// Removes these IDs from a group's pending entries. Returns the number removed.
    pub fn acknowledge(
        &mut self,
        chunks: &dyn Chunks,
        group: &mut Group,
        ids: &[Id],
    ) -> Result<u64, Abort> {
        let found = self.find_pending(chunks, group, ids)?;
        if found.is_empty() {
            return Ok(0);
        }
        self.remove_from_owners(chunks, group, &found)?;
        self.remove_from_idle_index(chunks, group, &found)?;
        let ids = || found.iter().map(|pending| pending.delivery.id);
        let keys: Vec<_> = ids().map(Id::to_bytes).collect();
        let before = group.pending.len();
        group.pending.remove_all(chunks, &mut self.buffer, &keys)?;
        let removed = before.saturating_sub(group.pending.len());
        self.put_group(chunks, group)?;
        self.journal(chunks, |key| {
            let arguments = std::iter::once(group.name.clone()).chain(ids().map(Id::text));
            [commands::command("XACK", key, arguments)]
        })?;
        Ok(removed)
    }

    /// The IDs at `ranks` among a consumer's pending entries.
    pub(super) fn owned_ids(
        &self,
        chunks: &dyn Chunks,
        consumer: &Consumer,
        ranks: Range<u64>,
    ) -> Result<Vec<Id>, Abort> {
        let pairs = consumer.owned.range(chunks, &self.buffer, ranks)?;
        decode_all(chunks, pairs, |key, _| decode_key(key))
    }

    /// Removes pending entries from their owners' trees.
    fn remove_from_owners(
        &mut self,
        chunks: &dyn Chunks,
        group: &mut Group,
        entries: &[PendingEntry],
    ) -> Result<(), Abort> {
        let mut by_owner = BTreeMap::<_, Vec<_>>::new();
        for PendingEntry { delivery, consumer } in entries {
            let keys = by_owner.entry(consumer).or_default();
            keys.push(delivery.id.to_bytes());
        }
        for (name, keys) in by_owner {
            let mut owner = self.consumer(chunks, group, name)?.ok_or(Corrupt)?;
            owner.owned.remove_all(chunks, &mut self.buffer, &keys)?;
            self.put_consumer(chunks, group, &owner)?;
        }
        Ok(())
    }
}
