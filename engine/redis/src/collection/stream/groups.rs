//! Consumer groups, their positions and their consumers.

use std::ops::Range;

use bytes::Bytes;

use super::super::tree::Tree;
use super::super::{Collection, Nodes};
use super::records::decode_all;
use super::{Consumer, Group, Id, Position, Stream, commands, keys_of};
use trilith_store::abort::Abort;

impl Stream {
    /// The number of groups.
    pub fn groups_len(&self) -> u64 {
        self.groups.len()
    }

    /// The group with this name.
    pub fn group(&self, nodes: &dyn Nodes, name: &Bytes) -> Result<Option<Group>, Abort> {
        let value = self.groups.get(nodes, &self.buffer, name)?;
        Ok(value.map(|value| Group::decode(name, &value)).transpose()?)
    }

    /// The groups with these ranks in the order of names.
    pub fn groups(&self, nodes: &dyn Nodes, ranks: Range<u64>) -> Result<Vec<Group>, Abort> {
        decode_all(
            nodes,
            self.groups.range(nodes, &self.buffer, ranks)?,
            Group::decode,
        )
    }

    /// Creates a group, unless the name is taken. Returns whether it did.
    pub fn create_group(
        &mut self,
        nodes: &dyn Nodes,
        name: &Bytes,
        position: Position,
    ) -> Result<bool, Abort> {
        if self.group(nodes, name)?.is_some() {
            return Ok(false);
        }
        self.put_group(
            nodes,
            &Group {
                name: name.clone(),
                position,
                ..Group::default()
            },
        )?;
        self.journal(nodes, |key| [commands::create_group(key, name, position)])?;
        Ok(true)
    }

    /// Removes a group with its consumers and pending entries.
    pub fn remove_group(&mut self, nodes: &dyn Nodes, group: Group) -> Result<(), Abort> {
        for consumer in self.consumers(nodes, &group, 0..group.consumers_len())? {
            self.free(nodes, consumer.owned)?;
        }
        self.free(nodes, group.consumers)?;
        self.free(nodes, group.pending)?;
        self.free(nodes, group.idle.tree)?;
        self.groups.remove(nodes, &mut self.buffer, &group.name)?;
        self.journal(nodes, |key| {
            [commands::xgroup("DESTROY", key, &group.name, [])]
        })?;
        Ok(())
    }

    /// Sets how far a group has read.
    pub fn set_position(
        &mut self,
        nodes: &dyn Nodes,
        group: &mut Group,
        position: Position,
    ) -> Result<(), Abort> {
        group.position = position;
        self.journal(nodes, |key| {
            [commands::set_position(key, &group.name, position)]
        })?;
        self.put_group(nodes, group)
    }

    /// The position of a group after it has read `id`, the first entry after `position`.
    pub fn advance(&self, position: Position, id: Id) -> Position {
        let has_skipped = match self.is_legacy() {
            true => self.has_gaps_from(id),
            false => position.last_id < self.first_id || self.has_gaps_from(position.last_id),
        };
        let entries_read = match position.entries_read {
            Some(read) if !has_skipped => Some(read.saturating_add(1)),
            _ => self.added_up_to(id),
        };
        Position {
            last_id: id,
            entries_read,
        }
    }

    /// The number of entries after a position, where Redis can tell it from the counters.
    pub fn lag(&self, position: Position) -> Option<i64> {
        if self.is_empty() || position.last_id.max(self.counters.max_deleted_id) < self.first_id {
            return self.len().try_into().ok();
        }
        let read = match position.entries_read {
            Some(read) if !self.has_gaps_from(position.last_id) => read,
            _ => self.added_up_to(position.last_id)?,
        };
        Some(self.counters.entries_added.saturating_sub(read))
    }

    fn added_up_to(&self, id: Id) -> Option<i64> {
        if id < self.counters.max_deleted_id && !self.is_legacy() {
            return None;
        }
        self.counters.added_up_to(id, self.first_id, self.len())
    }

    /// Whether an entry was deleted at or after `id`, other than from the front.
    fn has_gaps_from(&self, id: Id) -> bool {
        !self.is_empty() && self.counters.max_deleted_id >= id.max(self.first_id)
    }

    /// A group's consumer with this name.
    pub fn consumer(
        &self,
        nodes: &dyn Nodes,
        group: &Group,
        name: &Bytes,
    ) -> Result<Option<Consumer>, Abort> {
        let value = group.consumers.get(nodes, &self.buffer, name)?;
        Ok(value
            .map(|value| Consumer::decode(name, &value))
            .transpose()?)
    }

    /// A group's consumers with these ranks in the order of names.
    pub fn consumers(
        &self,
        nodes: &dyn Nodes,
        group: &Group,
        ranks: Range<u64>,
    ) -> Result<Vec<Consumer>, Abort> {
        decode_all(
            nodes,
            group.consumers.range(nodes, &self.buffer, ranks)?,
            Consumer::decode,
        )
    }

    /// Removes a consumer with its pending entries.
    pub fn remove_consumer(
        &mut self,
        nodes: &dyn Nodes,
        group: &mut Group,
        consumer: Consumer,
    ) -> Result<(), Abort> {
        if consumer.pending_len() == group.pending_len() && !self.buffer.is_legacy() {
            self.free(nodes, std::mem::take(&mut group.pending))?;
            self.drop_idle_index(nodes, group)?;
        } else {
            let ids = self.owned(nodes, &consumer, 0..consumer.pending_len())?;
            if group.idle.is_used() {
                let owned = self.pending_among(nodes, group, &ids)?;
                self.unindex(nodes, group, &owned)?;
            }
            let keys = keys_of(&ids);
            group.pending.remove_all(nodes, &mut self.buffer, &keys)?;
        }
        self.free(nodes, consumer.owned)?;
        group
            .consumers
            .remove(nodes, &mut self.buffer, &consumer.name)?;
        self.journal(nodes, |key| {
            [commands::xgroup(
                "DELCONSUMER",
                key,
                &group.name,
                [consumer.name],
            )]
        })?;
        self.put_group(nodes, group)
    }

    pub(super) fn put_group(&mut self, nodes: &dyn Nodes, group: &Group) -> Result<(), Abort> {
        self.groups
            .insert(nodes, &mut self.buffer, &group.name, &group.encode())?;
        Ok(())
    }

    /// Writes a consumer, and returns whether it is new. The caller has to write the group.
    pub(super) fn put_consumer(
        &mut self,
        nodes: &dyn Nodes,
        group: &mut Group,
        consumer: &Consumer,
    ) -> Result<bool, Abort> {
        group
            .consumers
            .insert(nodes, &mut self.buffer, &consumer.name, &consumer.encode())
    }

    pub(super) fn free(&mut self, nodes: &dyn Nodes, mut tree: Tree) -> Result<(), Abort> {
        tree.remove_range(nodes, &mut self.buffer, 0..tree.len())
    }
}
