//! Consumer groups, their positions and their consumers.

use std::ops::Range;

use bytes::Bytes;

use super::super::tree::Tree;
use super::super::{Chunks, Collection};
use super::commands::xgroup;
use super::records::decode_all;
use super::{Consumer, Group, Id, Position, Stream, commands, keys_of};
use trilith_store::abort::Abort;

impl Stream {
    /// The number of groups.
    pub fn groups_len(&self) -> u64 {
        self.groups.len()
    }

    /// The group with this name.
    pub fn group(&self, chunks: &dyn Chunks, name: &Bytes) -> Result<Option<Group>, Abort> {
        let value = self.groups.get(chunks, &self.buffer, name)?;
        Ok(value.map(|value| Group::decode(name, &value)).transpose()?)
    }

    /// The groups at `ranks`, in name order.
    pub fn groups(&self, chunks: &dyn Chunks, ranks: Range<u64>) -> Result<Vec<Group>, Abort> {
        let pairs = self.groups.range(chunks, &self.buffer, ranks)?;
        decode_all(chunks, pairs, Group::decode)
    }

    /// Creates a group. Returns false if the name already exists.
    pub fn create_group(
        &mut self,
        chunks: &dyn Chunks,
        name: &Bytes,
        position: Position,
    ) -> Result<bool, Abort> {
        if self.group(chunks, name)?.is_some() {
            return Ok(false);
        }
        let group = Group {
            name: name.clone(),
            position,
            ..Group::default()
        };
        self.put_group(chunks, &group)?;
        self.journal(chunks, |key| [commands::create_group(key, name, position)])?;
        Ok(true)
    }

    /// Removes a group with its consumers and pending entries.
    pub fn remove_group(&mut self, chunks: &dyn Chunks, group: Group) -> Result<(), Abort> {
        for consumer in self.consumers(chunks, &group, 0..group.consumers_len())? {
            self.free(chunks, consumer.owned)?;
        }
        self.free(chunks, group.consumers)?;
        self.free(chunks, group.pending)?;
        self.free(chunks, group.idle.tree)?;
        self.groups.remove(chunks, &mut self.buffer, &group.name)?;
        self.journal(chunks, |key| [xgroup("DESTROY", key, &group.name, [])])
    }

    /// Sets a group's read position.
    pub fn set_position(
        &mut self,
        chunks: &dyn Chunks,
        group: &mut Group,
        position: Position,
    ) -> Result<(), Abort> {
        group.position = position;
        self.journal(chunks, |key| {
            [commands::set_position(key, &group.name, position)]
        })?;
        self.put_group(chunks, group)
    }

    /// The position of a group after it has read `id`, the first entry after `position`.
    pub fn advance(&self, position: Position, id: Id) -> Position {
        let has_skipped = match self.is_legacy() {
            true => self.has_tombstones_from(id),
            false => position.last_id < self.first_id || self.has_tombstones_from(position.last_id),
        };
        let entries_read = match position.entries_read {
            Some(read) if !has_skipped => Some(read.saturating_add(1)),
            _ => self.entries_added_through(id),
        };
        Position {
            last_id: id,
            entries_read,
        }
    }

    /// The number of entries after `position`, in the cases where Redis can derive it from the counters.
    pub fn lag(&self, position: Position) -> Option<i64> {
        if self.is_empty() || position.last_id.max(self.counters.max_deleted_id) < self.first_id {
            return self.len().try_into().ok();
        }
        let read = match position.entries_read {
            Some(read) if !self.has_tombstones_from(position.last_id) => read,
            _ => self.entries_added_through(position.last_id)?,
        };
        Some(self.counters.entries_added.saturating_sub(read))
    }

    fn entries_added_through(&self, id: Id) -> Option<i64> {
        if id < self.counters.max_deleted_id && !self.is_legacy() {
            return None;
        }
        self.counters
            .entries_added_through(id, self.first_id, self.len())
    }

    /// Whether an entry was deleted at or after `id`, other than from the front.
    fn has_tombstones_from(&self, id: Id) -> bool {
        !self.is_empty() && self.counters.max_deleted_id >= id.max(self.first_id)
    }

    /// A group's consumer with this name.
    pub fn consumer(
        &self,
        chunks: &dyn Chunks,
        group: &Group,
        name: &Bytes,
    ) -> Result<Option<Consumer>, Abort> {
        let value = group.consumers.get(chunks, &self.buffer, name)?;
        let consumer = value.map(|value| Consumer::decode(name, &value));
        Ok(consumer.transpose()?)
    }

    /// A group's consumers at `ranks`, in name order.
    pub fn consumers(
        &self,
        chunks: &dyn Chunks,
        group: &Group,
        ranks: Range<u64>,
    ) -> Result<Vec<Consumer>, Abort> {
        let pairs = group.consumers.range(chunks, &self.buffer, ranks)?;
        decode_all(chunks, pairs, Consumer::decode)
    }

    /// Removes a consumer with its pending entries.
    pub fn remove_consumer(
        &mut self,
        chunks: &dyn Chunks,
        group: &mut Group,
        consumer: Consumer,
    ) -> Result<(), Abort> {
        if consumer.pending_len() == group.pending_len() && !self.buffer.is_legacy() {
            self.free(chunks, std::mem::take(&mut group.pending))?;
            self.drop_idle_index(chunks, group)?;
        } else {
            let ids = self.owned_ids(chunks, &consumer, 0..consumer.pending_len())?;
            if group.idle.is_used() {
                let owned = self.find_pending(chunks, group, &ids)?;
                self.remove_from_idle_index(chunks, group, &owned)?;
            }
            let keys = keys_of(&ids);
            group.pending.remove_all(chunks, &mut self.buffer, &keys)?;
        }
        self.free(chunks, consumer.owned)?;
        let name = consumer.name;
        group.consumers.remove(chunks, &mut self.buffer, &name)?;
        self.journal(chunks, |key| {
            [xgroup("DELCONSUMER", key, &group.name, [name])]
        })?;
        self.put_group(chunks, group)
    }

    pub(super) fn put_group(&mut self, chunks: &dyn Chunks, group: &Group) -> Result<(), Abort> {
        self.groups
            .insert(chunks, &mut self.buffer, &group.name, &group.encode())?;
        Ok(())
    }

    /// Writes a consumer, and returns whether it is new. The caller has to write the group.
    pub(super) fn put_consumer(
        &mut self,
        chunks: &dyn Chunks,
        group: &mut Group,
        consumer: &Consumer,
    ) -> Result<bool, Abort> {
        let (name, value) = (&consumer.name, consumer.encode());
        group
            .consumers
            .insert(chunks, &mut self.buffer, name, &value)
    }

    pub(super) fn free(&mut self, chunks: &dyn Chunks, mut tree: Tree) -> Result<(), Abort> {
        tree.remove_range(chunks, &mut self.buffer, 0..tree.len())
    }
}
