//! Reading and setting the expiry deadlines of hash fields.
//!
//! An expired field stays stored until a log entry removes it; a handle only [hides](super::Collection::hide_expired) it.
//! So no command pays for removing fields that expired earlier.

use bytes::Bytes;
use trilith_store::abort::Abort;

use super::{Deadlines, Hash};
use crate::archive::rdb::{Field, field_deadline_commands};
use crate::collection::map::Layout;
use crate::collection::{Chunks, Pager, Pairs, TransientChunks};

impl Hash {
    /// The earliest field deadline, including those of expired fields that are still stored.
    pub fn first_deadline_ms(&self) -> Option<u64> {
        self.deadlines.as_ref().map(|deadlines| deadlines.first_ms)
    }

    /// The latest field deadline, including those of expired fields. `None` if any field has no deadline.
    pub fn last_deadline_ms(&self, chunks: &dyn Chunks) -> Result<Option<u64>, Abort> {
        let (Some(deadlines), 0) = (&self.deadlines, self.persistent_len()) else {
            return Ok(None);
        };
        let ranks = deadlines.len().saturating_sub(1)..deadlines.len();
        let mut last = deadlines.range(&TransientChunks(chunks), &self.map.buffer, ranks)?;
        Ok(last.pop().map(|(deadline_ms, _)| deadline_ms))
    }

    /// The number of fields that are hidden because they have expired.
    pub fn expired_len(&self) -> u64 {
        self.expired_len
    }

    /// The number of fields without a deadline.
    pub(super) fn persistent_len(&self) -> u64 {
        let expiring = self.deadlines.as_deref().map_or(0, Deadlines::len);
        self.map.len().saturating_sub(expiring)
    }

    /// Returns the deadline of `field`: 0 if it never expires, `None` if it does not exist.
    pub fn deadline(&self, chunks: &dyn Chunks, field: &[u8]) -> Result<Option<u64>, Abort> {
        Ok(match self.stored_deadline(chunks, field)? {
            0 => self.map.contains(chunks, field)?.then_some(0),
            deadline_ms => (deadline_ms > self.now_ms).then_some(deadline_ms),
        })
    }

    /// Sets `deadline_ms` (0 for none) on each of `fields` that exists and whose current [deadline](Self::deadline)
    /// satisfies `accepts`.
    pub fn set_deadlines<'a>(
        &mut self,
        chunks: &dyn Chunks,
        fields: impl Iterator<Item = &'a Bytes>,
        deadline_ms: u64,
        mut accepts: impl FnMut(Option<u64>) -> bool,
    ) -> Result<(), Abort> {
        let mut changed = Vec::new();
        for field in fields {
            let before = self.deadline(chunks, field)?;
            if accepts(before) && before.is_some() {
                self.clear_deadline(chunks, field)?;
                if deadline_ms != 0 {
                    let create = || Box::new(Deadlines::new(&mut self.map));
                    let deadlines = self.deadlines.get_or_insert_with(create);
                    deadlines.insert(chunks, &mut self.map.buffer, field, deadline_ms)?;
                    self.unpack_if_full()?;
                }
                self.map.buffer.charge(chunks)?;
                changed.push(field.clone());
            }
        }
        self.journal_deadline(chunks, deadline_ms, &changed)
    }

    /// Like [`Self::insert`], but an existing field keeps its deadline.
    pub fn update(
        &mut self,
        chunks: &dyn Chunks,
        field: &Bytes,
        value: &[u8],
    ) -> Result<(), Abort> {
        match self.stored_deadline(chunks, field)? {
            deadline_ms if deadline_ms > self.now_ms => {
                self.put(chunks, field, value)?;
                // The journalled HSET clears the deadline, so set it again.
                self.journal_deadline(chunks, deadline_ms, std::slice::from_ref(field))
            }
            _ => self.insert(chunks, field, value).map(drop),
        }
    }

    /// Removes up to `limit` expired fields, earliest deadline first, and returns them.
    pub fn remove_expired(&mut self, chunks: &dyn Chunks, limit: u64) -> Result<Vec<Bytes>, Abort> {
        let (Some(deadlines), buffer) = (&self.deadlines, &self.map.buffer) else {
            return Ok(Vec::new());
        };
        let due = deadlines.range(chunks, buffer, 0..self.expired_len.min(limit))?;
        let fields: Vec<Bytes> = due.into_iter().map(|(_, field)| field).collect();
        deadlines.prefetch(chunks, buffer, fields.iter())?;
        if let Layout::Large(table) = &self.map.layout {
            table.prefetch_keys(chunks, buffer, &fields)?;
        }
        for field in &fields {
            self.clear_deadline(chunks, field)?;
            self.map.remove(chunks, "HDEL", field)?;
        }
        Ok(fields)
    }

    /// Removes the expired fields among `fields`, and returns their number.
    pub fn remove_if_expired<'a>(
        &mut self,
        chunks: &dyn Chunks,
        fields: impl Iterator<Item = &'a Bytes> + Clone,
    ) -> Result<u64, Abort> {
        self.prefetch_writes(chunks, fields.clone())?;
        let mut removed = 0;
        for field in fields {
            if self.is_expired(chunks, field)? {
                self.clear_deadline(chunks, field)?;
                removed += u64::from(self.map.remove(chunks, "HDEL", field)?);
            }
        }
        Ok(removed)
    }

    /// Like [`Self::page`], but includes deadlines and expired fields.
    pub fn page_with_deadlines(
        &self,
        chunks: &dyn Chunks,
        pager: &mut Pager,
    ) -> Result<Vec<Field>, Abort> {
        let mut next = *pager;
        let fields = self.with_deadlines(chunks, self.map.page(chunks, &mut next)?)?;
        *pager = next;
        Ok(fields)
    }

    /// Inserts fields with their deadlines. Returns whether all the fields are new.
    pub(in crate::collection) fn insert_fields(
        &mut self,
        chunks: &dyn Chunks,
        fields: &[Field],
    ) -> Result<bool, Abort> {
        let mut are_new = true;
        for field in fields {
            are_new &= self.insert(chunks, &field.name, &field.value)?;
        }
        for (deadline_ms, names) in Field::by_deadline(fields) {
            self.set_deadlines(chunks, names, deadline_ms, |_| true)?;
        }
        Ok(are_new)
    }

    pub(in crate::collection) fn with_deadlines(
        &self,
        chunks: &dyn Chunks,
        pairs: Pairs,
    ) -> Result<Vec<Field>, Abort> {
        if let Some(deadlines) = &self.deadlines {
            deadlines.prefetch(chunks, &self.map.buffer, pairs.iter().map(|(name, _)| name))?;
        }
        let field = |(name, value): (Bytes, Bytes)| {
            Ok(Field {
                deadline_ms: self.stored_deadline(chunks, &name)?,
                name,
                value,
            })
        };
        pairs.into_iter().map(field).collect()
    }

    pub(super) fn without_expired(
        &self,
        chunks: &dyn Chunks,
        pairs: Pairs,
    ) -> Result<Pairs, Abort> {
        if self.expired_len == 0 {
            return Ok(pairs);
        }
        let fields = self.with_deadlines(chunks, pairs)?.into_iter();
        let visible = fields.filter(|field| !self.has_passed(field.deadline_ms));
        Ok(visible.map(|field| (field.name, field.value)).collect())
    }

    #[inline]
    pub(super) fn is_expired(&self, chunks: &dyn Chunks, field: &[u8]) -> Result<bool, Abort> {
        Ok(self.expired_len > 0 && self.has_passed(self.stored_deadline(chunks, field)?))
    }

    /// Removes the deadline of `field` without journalling it. Returns whether the field had expired.
    #[inline]
    pub(super) fn clear_deadline(
        &mut self,
        chunks: &dyn Chunks,
        field: &[u8],
    ) -> Result<bool, Abort> {
        let deadline_ms = self.stored_deadline(chunks, field)?;
        let Some(deadlines) = self.deadlines.as_mut().filter(|_| deadline_ms != 0) else {
            return Ok(false);
        };
        if !deadlines.remove(chunks, &mut self.map.buffer, field, deadline_ms)? {
            self.deadlines = None;
        }
        let was_hidden = self.has_passed(deadline_ms);
        self.expired_len = self.expired_len.saturating_sub(was_hidden.into());
        Ok(was_hidden)
    }

    fn has_passed(&self, deadline_ms: u64) -> bool {
        (1..=self.now_ms).contains(&deadline_ms)
    }

    /// The deadline of `field`, even if that has passed; 0 if it has none.
    #[inline]
    pub fn stored_deadline(&self, chunks: &dyn Chunks, field: &[u8]) -> Result<u64, Abort> {
        match &self.deadlines {
            Some(deadlines) => deadlines.get(chunks, &self.map.buffer, field),
            None => Ok(0),
        }
    }

    fn journal_deadline(
        &mut self,
        chunks: &dyn Chunks,
        deadline_ms: u64,
        fields: &[Bytes],
    ) -> Result<(), Abort> {
        if deadline_ms == 0 {
            // Redis 8.8 ignores an HPERSIST if it loads the AOF after the old deadline.
            return fields.iter().try_for_each(|field| {
                let value = self.map.get(chunks, field)?.unwrap_or_default();
                let buffer = &mut self.map.buffer;
                buffer.journal_variadic(chunks, "HSET", &[field, &value])
            });
        }
        let key = self.map.buffer.key().clone();
        field_deadline_commands(&key, deadline_ms, fields)
            .try_for_each(|args| self.map.buffer.journal_command(chunks, &args))
    }
}
