//! Pending entries. Each is in its group's tree and in the tree of exactly one consumer.

use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};

use bytes::Bytes;

use super::super::{Damaged, Nodes};
use super::records::{decode_all, decode_key};
use super::{
    Activity, Consumer, Delivery, Group, Id, Pending, Stream, commands, keys_of, ranks_of,
};
use trilith_store::abort::Abort;

impl Stream {
    /// The ranks of these IDs among the pending entries of a group, or of one of its consumers.
    pub fn pending_ranks(
        &self,
        nodes: &dyn Nodes,
        group: &Group,
        owner: Option<&Consumer>,
        ids: RangeInclusive<Id>,
    ) -> Result<Range<u64>, Abort> {
        let tree = owner.map_or(group.pending, |owner| owner.owned);
        ranks_of(ids, tree.len(), |key| tree.rank(nodes, &self.buffer, key))
    }

    /// The pending entries of a group, or of one of its consumers, with these ranks.
    pub fn pending_range(
        &self,
        nodes: &dyn Nodes,
        group: &Group,
        owner: Option<&Consumer>,
        ranks: Range<u64>,
    ) -> Result<Vec<Pending>, Abort> {
        if let Some(owner) = owner {
            return self.pending_among(nodes, group, &self.owned(nodes, owner, ranks)?);
        }
        let items = group.pending.range(nodes, &self.buffer, ranks)?;
        decode_all(nodes, items, |key, value| {
            Pending::decode(decode_key(key)?, value)
        })
    }

    /// Those of `ids` that are pending in a group.
    pub fn pending_among(
        &self,
        nodes: &dyn Nodes,
        group: &Group,
        ids: &[Id],
    ) -> Result<Vec<Pending>, Abort> {
        if let &[first, _, .., last] = ids
            && ids.is_sorted_by(|one, next| one < next)
        {
            // IDs that are delivered or acknowledged together tend to be adjacent.
            let ranks = self.pending_ranks(nodes, group, None, first..=last)?;
            if ranks.end <= ranks.start + 2 * ids.len() as u64 {
                let mut found = self.pending_range(nodes, group, None, ranks)?;
                found.retain(|pending| ids.binary_search(&pending.delivery.id).is_ok());
                return Ok(found);
            }
        }
        if ids.len() > 1 {
            group.pending.prefetch(nodes, &self.buffer, &keys_of(ids))?;
        }
        let mut found = Vec::new();
        for &id in ids {
            if let Some(value) = group.pending.get(nodes, &self.buffer, &id.to_bytes())? {
                found.push(Pending::decode(id, &value)?);
            }
        }
        Ok(found)
    }

    /// Records a consumer's activity, and makes it the owner of `deliveries`, which may be none. Returns whether the
    /// consumer had to be created.
    pub fn deliver(
        &mut self,
        nodes: &dyn Nodes,
        group: &mut Group,
        name: &Bytes,
        mut activity: Activity,
        deliveries: &[Delivery],
    ) -> Result<bool, Abort> {
        let ids: Vec<Id> = deliveries.iter().map(|delivery| delivery.id).collect();
        let mut taken_over = self.pending_among(nodes, group, &ids)?;
        self.unindex(nodes, group, &taken_over)?;
        self.index(nodes, group, deliveries)?;
        taken_over.retain(|pending| pending.consumer != name);
        self.disown(nodes, group, &taken_over)?;

        let before = self.consumer(nodes, group, name)?.unwrap_or_default();
        activity.active_ms = match self.is_legacy() {
            true => Some(activity.seen_ms),
            false => activity.active_ms.or(before.activity.active_ms),
        };
        let mut owned = before.owned;
        let keys = keys_of(&ids);
        let value = |index: usize| Pending::encode(&deliveries[index], name);
        group
            .pending
            .insert_all(nodes, &mut self.buffer, &keys, &value)?;
        owned.insert_all(nodes, &mut self.buffer, &keys, &|_| Vec::new())?;
        let consumer = Consumer {
            name: name.clone(),
            activity,
            owned,
        };
        let is_new = self.put_consumer(nodes, group, &consumer)?;
        self.put_group(nodes, group)?;

        if is_new {
            self.journal(nodes, |key| {
                [commands::xgroup(
                    "CREATECONSUMER",
                    key,
                    &group.name,
                    [consumer.name],
                )]
            })?;
        }
        self.journal(nodes, |key| {
            commands::claims(key, &group.name, name, deliveries)
        })?;
        Ok(is_new)
    }

    /// Removes these IDs from a group's pending entries. Returns how many were there.
    pub fn acknowledge(
        &mut self,
        nodes: &dyn Nodes,
        group: &mut Group,
        ids: &[Id],
    ) -> Result<u64, Abort> {
        let found = self.pending_among(nodes, group, ids)?;
        if found.is_empty() {
            return Ok(0);
        }
        self.disown(nodes, group, &found)?;
        self.unindex(nodes, group, &found)?;
        let ids = || found.iter().map(|pending| pending.delivery.id);
        let keys: Vec<_> = ids().map(Id::to_bytes).collect();
        let before = group.pending.len();
        group.pending.remove_all(nodes, &mut self.buffer, &keys)?;
        let removed = before.saturating_sub(group.pending.len());
        self.put_group(nodes, group)?;
        self.journal(nodes, |key| {
            let arguments = std::iter::once(group.name.clone()).chain(ids().map(Id::text));
            [commands::command("XACK", key, arguments)]
        })?;
        Ok(removed)
    }

    /// The IDs with these ranks among those that a consumer owns.
    pub(super) fn owned(
        &self,
        nodes: &dyn Nodes,
        consumer: &Consumer,
        ranks: Range<u64>,
    ) -> Result<Vec<Id>, Abort> {
        decode_all(
            nodes,
            consumer.owned.range(nodes, &self.buffer, ranks)?,
            |key, _| decode_key(key),
        )
    }

    /// Removes pending entries from their owners' trees.
    fn disown(
        &mut self,
        nodes: &dyn Nodes,
        group: &mut Group,
        entries: &[Pending],
    ) -> Result<(), Abort> {
        let mut by_owner = BTreeMap::<_, Vec<_>>::new();
        for Pending { delivery, consumer } in entries {
            by_owner
                .entry(consumer)
                .or_default()
                .push(delivery.id.to_bytes());
        }
        for (name, keys) in by_owner {
            let mut owner = self.consumer(nodes, group, name)?.ok_or(Damaged)?;
            owner.owned.remove_all(nodes, &mut self.buffer, &keys)?;
            self.put_consumer(nodes, group, &owner)?;
        }
        Ok(())
    }
}
