//! Reads and changes when the fields of a hash expire.
//!
//! An expired field stays stored until a log entry removes it, and a handle only [hides](super::Collection::hide_expired) it.
//! So no command pays for the fields that have expired before it.

use bytes::Bytes;
use trilith_store::abort::Abort;

use super::{Deadlines, Hash};
use crate::archive::rdb::{Field, field_deadline_commands};
use crate::collection::map::Layout;
use crate::collection::{Nodes, Pager, Transient};

impl Hash {
    /// The earliest deadline of a field, hidden or not.
    pub fn first_deadline_ms(&self) -> Option<u64> {
        self.deadlines.as_ref().map(|deadlines| deadlines.first_ms)
    }

    /// When the last field expires, hidden or not. `None` if a field has no deadline.
    pub fn last_deadline_ms(&self, nodes: &dyn Nodes) -> Result<Option<u64>, Abort> {
        let (Some(deadlines), 0) = (&self.deadlines, self.persistent_len()) else {
            return Ok(None);
        };
        let ranks = deadlines.len().saturating_sub(1)..deadlines.len();
        let last = deadlines
            .in_order(&Transient(nodes), &self.map.buffer, ranks)?
            .pop();
        Ok(last.map(|(deadline_ms, _)| deadline_ms))
    }

    /// The number of hidden fields.
    pub fn expired_len(&self) -> u64 {
        self.expired
    }

    /// The number of fields without a deadline.
    pub(super) fn persistent_len(&self) -> u64 {
        let expiring = self.deadlines.as_deref().map_or(0, Deadlines::len);
        self.map.len().saturating_sub(expiring)
    }

    /// When `field` expires: 0 for never, `None` if it does not exist.
    pub fn deadline(&self, nodes: &dyn Nodes, field: &[u8]) -> Result<Option<u64>, Abort> {
        Ok(match self.stored_deadline(nodes, field)? {
            0 => self.map.contains(nodes, field)?.then_some(0),
            deadline_ms => (deadline_ms > self.now_ms).then_some(deadline_ms),
        })
    }

    /// Gives a deadline, or 0 for none, to each of `fields` that exists and that `accepts` selects by its present
    /// [deadline](Self::deadline).
    pub fn set_deadlines<'a>(
        &mut self,
        nodes: &dyn Nodes,
        fields: impl Iterator<Item = &'a Bytes>,
        deadline_ms: u64,
        mut accepts: impl FnMut(Option<u64>) -> bool,
    ) -> Result<(), Abort> {
        let mut changed = Vec::new();
        for field in fields {
            let before = self.deadline(nodes, field)?;
            if accepts(before) && before.is_some() {
                self.clear_deadline(nodes, field)?;
                if deadline_ms != 0 {
                    let deadlines = self
                        .deadlines
                        .get_or_insert_with(|| Box::new(Deadlines::new(&mut self.map)));
                    deadlines.insert(nodes, &mut self.map.buffer, field, deadline_ms)?;
                    self.unpack_if_full()?;
                }
                self.map.buffer.charge(nodes)?;
                changed.push(field.clone());
            }
        }
        self.journal_deadline(nodes, deadline_ms, &changed)
    }

    /// As [`Self::insert`], but a field that exists keeps its deadline.
    pub fn update(&mut self, nodes: &dyn Nodes, field: &Bytes, value: &[u8]) -> Result<(), Abort> {
        match self.stored_deadline(nodes, field)? {
            deadline_ms if deadline_ms > self.now_ms => {
                self.put(nodes, field, value)?;
                // The HSET in the journal removes it.
                self.journal_deadline(nodes, deadline_ms, std::slice::from_ref(field))
            }
            _ => self.insert(nodes, field, value).map(drop),
        }
    }

    /// Removes up to `limit` of the hidden fields, the oldest first, and returns them.
    pub fn remove_expired(&mut self, nodes: &dyn Nodes, limit: u64) -> Result<Vec<Bytes>, Abort> {
        let (Some(deadlines), buffer) = (&self.deadlines, &self.map.buffer) else {
            return Ok(Vec::new());
        };
        let due = deadlines.in_order(nodes, buffer, 0..self.expired.min(limit))?;
        let fields: Vec<Bytes> = due.into_iter().map(|(_, field)| field).collect();
        deadlines.prefetch(nodes, buffer, fields.iter())?;
        if let Layout::Large(table) = &self.map.layout {
            table.prefetch_keys(nodes, buffer, &fields)?;
        }
        for field in &fields {
            self.clear_deadline(nodes, field)?;
            self.map.remove(nodes, "HDEL", field)?;
        }
        Ok(fields)
    }

    /// Removes those of `fields` that are hidden. Returns their number.
    pub fn remove_hidden<'a>(
        &mut self,
        nodes: &dyn Nodes,
        fields: impl Iterator<Item = &'a Bytes> + Clone,
    ) -> Result<u64, Abort> {
        self.prefetch_writes(nodes, fields.clone())?;
        let mut removed = 0;
        for field in fields {
            if self.is_hidden(nodes, field)? {
                self.clear_deadline(nodes, field)?;
                removed += u64::from(self.map.remove(nodes, "HDEL", field)?);
            }
        }
        Ok(removed)
    }

    /// As [`Self::page`], with deadlines, and with hidden fields.
    pub fn page_of_fields(
        &self,
        nodes: &dyn Nodes,
        pager: &mut Pager,
    ) -> Result<Vec<Field>, Abort> {
        let mut next = *pager;
        let fields = self.with_deadlines(nodes, self.map.page(nodes, &mut next)?)?;
        *pager = next;
        Ok(fields)
    }

    /// Adds stored fields with their deadlines. Returns whether all of them are new.
    pub(in crate::collection) fn insert_fields(
        &mut self,
        nodes: &dyn Nodes,
        fields: &[Field],
    ) -> Result<bool, Abort> {
        let mut are_new = true;
        for field in fields {
            are_new &= self.insert(nodes, &field.name, &field.value)?;
        }
        for (deadline_ms, names) in Field::by_deadline(fields) {
            self.set_deadlines(nodes, names, deadline_ms, |_| true)?;
        }
        Ok(are_new)
    }

    pub(in crate::collection) fn with_deadlines(
        &self,
        nodes: &dyn Nodes,
        pairs: Vec<(Bytes, Bytes)>,
    ) -> Result<Vec<Field>, Abort> {
        if let Some(deadlines) = &self.deadlines {
            deadlines.prefetch(nodes, &self.map.buffer, pairs.iter().map(|(name, _)| name))?;
        }
        let field = |(name, value): (Bytes, Bytes)| {
            Ok(Field {
                deadline_ms: self.stored_deadline(nodes, &name)?,
                name,
                value,
            })
        };
        pairs.into_iter().map(field).collect()
    }

    pub(super) fn without_hidden(
        &self,
        nodes: &dyn Nodes,
        pairs: Vec<(Bytes, Bytes)>,
    ) -> Result<Vec<(Bytes, Bytes)>, Abort> {
        if self.expired == 0 {
            return Ok(pairs);
        }
        let fields = self.with_deadlines(nodes, pairs)?.into_iter();
        let visible = fields.filter(|field| !self.has_passed(field.deadline_ms));
        Ok(visible.map(|field| (field.name, field.value)).collect())
    }

    #[inline]
    pub(super) fn is_hidden(&self, nodes: &dyn Nodes, field: &[u8]) -> Result<bool, Abort> {
        Ok(self.expired > 0 && self.has_passed(self.stored_deadline(nodes, field)?))
    }

    /// Removes the deadline of `field`, without the journal. Returns whether the field was hidden.
    #[inline]
    pub(super) fn clear_deadline(
        &mut self,
        nodes: &dyn Nodes,
        field: &[u8],
    ) -> Result<bool, Abort> {
        let (deadline_ms @ 1.., Some(deadlines)) =
            (self.stored_deadline(nodes, field)?, &mut self.deadlines)
        else {
            return Ok(false);
        };
        if !deadlines.remove(nodes, &mut self.map.buffer, field, deadline_ms)? {
            self.deadlines = None;
        }
        let was_hidden = self.has_passed(deadline_ms);
        self.expired = self.expired.saturating_sub(was_hidden.into());
        Ok(was_hidden)
    }

    fn has_passed(&self, deadline_ms: u64) -> bool {
        (1..=self.now_ms).contains(&deadline_ms)
    }

    /// The deadline of `field`, even if that has passed; 0 if it has none.
    #[inline]
    pub fn stored_deadline(&self, nodes: &dyn Nodes, field: &[u8]) -> Result<u64, Abort> {
        match &self.deadlines {
            Some(deadlines) => deadlines.get(nodes, &self.map.buffer, field),
            None => Ok(0),
        }
    }

    fn journal_deadline(
        &mut self,
        nodes: &dyn Nodes,
        deadline_ms: u64,
        fields: &[Bytes],
    ) -> Result<(), Abort> {
        if deadline_ms == 0 {
            // Redis 8.8 ignores an HPERSIST if it loads the AOF after the old deadline.
            return fields.iter().try_for_each(|field| {
                let value = self.map.get(nodes, field)?.unwrap_or_default();
                self.map
                    .buffer
                    .journal_variadic(nodes, "HSET", &[field, &value])
            });
        }
        let key = self.map.buffer.key().clone();
        field_deadline_commands(&key, deadline_ms, fields)
            .try_for_each(|words| self.map.buffer.journal_words(nodes, &words))
    }
}
