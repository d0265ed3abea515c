//! The Redis hash type.

mod deadlines;
mod expiry;
mod live;
mod search;

use bytes::Bytes;

pub use self::deadlines::first_field_deadline;
pub(super) use self::deadlines::{DEADLINE_BYTES, Deadlines, decode_deadline};
pub use self::live::LiveFields;
pub use self::search::{FieldSearch, PersistentFields};

use super::map::{Layout, Map, find};
use super::overflow::ELEMENT_OVERHEAD_BYTES;
use super::run::Part;
use super::{
    Chunks, Collection, Context, ElementExpiry, End, PagedChunks, Pager, Pairs, Sampling,
    SavedChanges, StoredValue, Type,
};
use trilith_store::abort::Abort;
use trilith_store::random::Random;

/// The limit on random draws per requested field. If most draws hit expired fields, sampling falls back to reading all
/// live fields.
const MAX_DRAWS_PER_FIELD: usize = 256;

/// A handle for a hash. A packed hash keeps its fields in insertion order, like a small hash in Redis.
///
/// Reads of many fields also load hidden (expired) fields, and charge them to the quota. Commands avoid that with
/// [`LiveFields`].
#[derive(Clone, Debug)]
pub struct Hash {
    map: Map,
    deadlines: Option<Box<Deadlines>>,
    /// Fields whose deadline is at or before this time are hidden.
    now_ms: u64,
    /// The number of fields that are hidden because they have expired.
    expired_len: u64,
}

impl Collection for Hash {
    const TYPE: Type = Type::Hash;

    fn new(context: Context) -> Self {
        Self::from_parts(Map::new(context), None)
    }

    fn open(context: Context, mut stored: StoredValue) -> Result<Self, Abort> {
        let has_deadlines = first_field_deadline(&stored.bytes, stored.is_large) != 0;
        let mut deadlines = None;
        if has_deadlines && !stored.is_large {
            deadlines = Some(Box::new(Deadlines::split_packed(&mut stored.bytes)?));
        }
        let map = Map::open(context, stored, |rest| {
            if has_deadlines {
                deadlines = Some(Box::new(Deadlines::decode_large(rest)?));
            }
            Ok(())
        })?;
        Ok(Self::from_parts(map, deadlines))
    }

    #[inline]
    fn hide_expired(&mut self, chunks: &dyn Chunks, now_ms: u64) -> Result<ElementExpiry, Abort> {
        let (expired_len, next_ms) = match &self.deadlines {
            Some(deadlines) if deadlines.first_ms <= now_ms => {
                deadlines.split_at(chunks, &self.map.buffer, now_ms)?
            }
            _ => (0, self.first_deadline_ms()),
        };
        (self.now_ms, self.expired_len) = (now_ms, expired_len);
        Ok(ElementExpiry {
            expired_len,
            first_ms: self.first_deadline_ms().unwrap_or(0),
            next_ms,
        })
    }

    fn len(&self) -> u64 {
        self.map.len().saturating_sub(self.expired_len)
    }

    fn bytes(&self) -> u64 {
        self.map.bytes() + self.packed_deadline_bytes() as u64
    }

    fn is_changed(&self) -> bool {
        self.map.buffer.is_changed()
    }

    fn save(self, new_id: &mut dyn FnMut() -> Result<u64, Abort>) -> Result<SavedChanges, Abort> {
        let Some(deadlines) = self.deadlines else {
            return self.map.save(new_id, |_| {});
        };
        let mut saved = self.map.save(new_id, |header| deadlines.encode(header))?;
        if let Some(record) = saved.record.as_mut().filter(|record| !record.is_large) {
            let mut bytes = Vec::with_capacity(deadlines.packed_bytes() + record.bytes.len());
            deadlines.encode(&mut bytes);
            bytes.extend_from_slice(&record.bytes);
            record.bytes = bytes.into();
        }
        Ok(saved)
    }
}

impl Hash {
    fn from_parts(map: Map, deadlines: Option<Box<Deadlines>>) -> Self {
        Self {
            map,
            deadlines,
            now_ms: 0,
            expired_len: 0,
        }
    }

    /// Returns the value of `field`.
    pub fn get(&self, chunks: &dyn Chunks, field: &[u8]) -> Result<Option<Bytes>, Abort> {
        match self.is_expired(chunks, field)? {
            true => Ok(None),
            false => self.map.get(chunks, field),
        }
    }

    /// Whether `field` exists.
    pub fn contains(&self, chunks: &dyn Chunks, field: &[u8]) -> Result<bool, Abort> {
        Ok(!self.is_expired(chunks, field)? && self.map.contains(chunks, field)?)
    }

    /// Sets the value of `field`, and removes its deadline. Returns whether the field is new.
    pub fn insert(
        &mut self,
        chunks: &dyn Chunks,
        field: &[u8],
        value: &[u8],
    ) -> Result<bool, Abort> {
        let was_hidden = self.clear_deadline(chunks, field)?;
        Ok(self.put(chunks, field, value)? || was_hidden)
    }

    fn put(&mut self, chunks: &dyn Chunks, field: &[u8], value: &[u8]) -> Result<bool, Abort> {
        let is_new = match &mut self.map.layout {
            Layout::Packed(run) => {
                let span = find(run, field)?.map_or(run.end(End::Back), |old| old.span);
                *run = run.splice(span, &[(Part::inline(field), Part::inline(value))]);
                self.unpack_if_full()?;
                span.len == 0
            }
            Layout::Large(table) => table.insert(chunks, &mut self.map.buffer, field, value)?,
        };
        let buffer = &mut self.map.buffer;
        buffer.journal_variadic(chunks, "HSET", &[field, value])?;
        Ok(is_new)
    }

    fn packed_deadline_bytes(&self) -> usize {
        self.deadlines.as_deref().map_or(0, Deadlines::packed_bytes)
    }

    fn unpack_if_full(&mut self) -> Result<(), Abort> {
        let old_run = self.map.unpack_if_full_with(self.packed_deadline_bytes())?;
        match (old_run, &mut self.deadlines) {
            (Some(_), Some(deadlines)) => deadlines.unpack(&mut self.map),
            _ => Ok(()),
        }
    }

    /// Removes `field`, and returns whether it existed.
    pub fn remove(&mut self, chunks: &dyn Chunks, field: &[u8]) -> Result<bool, Abort> {
        if self.is_expired(chunks, field)? {
            return Ok(false);
        }
        self.clear_deadline(chunks, field)?;
        self.map.remove(chunks, "HDEL", field)
    }

    /// Prefetches the chunks needed to read `fields`, to avoid a cache miss per field.
    pub fn prefetch(
        &self,
        chunks: &dyn Chunks,
        fields: impl IntoIterator<Item = impl AsRef<[u8]>> + Clone,
    ) -> Result<(), Abort> {
        if let Some(deadlines) = &self.deadlines {
            deadlines.prefetch(chunks, &self.map.buffer, fields.clone().into_iter())?;
        }
        self.map.prefetch(chunks, fields)
    }

    /// Prefetches the chunks needed to write `fields`.
    pub fn prefetch_writes(
        &self,
        chunks: &dyn Chunks,
        fields: impl IntoIterator<Item = impl AsRef<[u8]>> + Clone,
    ) -> Result<(), Abort> {
        self.prefetch(chunks, fields.clone())?;
        match &self.deadlines {
            Some(deadlines) => {
                deadlines.prefetch_removals(chunks, &self.map.buffer, fields.into_iter())
            }
            None => Ok(()),
        }
    }

    /// Returns the next cursor (0 at the end) and about `count` fields with their values; all fields if the hash is packed.
    ///
    /// A full scan returns every field that exists throughout the scan, possibly more than once.
    pub fn scan(
        &self,
        chunks: &dyn Chunks,
        cursor: u64,
        count: usize,
    ) -> Result<(u64, Pairs), Abort> {
        let (cursor, pairs) = self.map.scan(chunks, cursor, count)?;
        Ok((cursor, self.without_expired(chunks, pairs)?))
    }

    /// Returns the next page of fields and values, which is empty at the end. After an abort, `pager` has skipped only
    /// expired fields.
    pub fn page(&self, chunks: &dyn Chunks, pager: &mut Pager) -> Result<Pairs, Abort> {
        loop {
            let mut next = *pager;
            let stored = self.map.page(chunks, &mut next)?;
            let is_last = stored.is_empty() || self.is_empty();
            let page = self.without_expired(chunks, stored)?;
            *pager = next;
            if is_last || !page.is_empty() {
                return Ok(page);
            }
        }
    }

    /// Visits the fields and values if the hash is packed and has no expired fields. Returns false otherwise.
    pub fn visit_packed(&self, visit: impl FnMut(&[u8], &[u8])) -> Result<bool, Abort> {
        Ok(self.expired_len == 0 && self.map.visit_packed(visit)?)
    }

    /// All fields and values.
    pub fn all(&self, chunks: &dyn Chunks) -> Result<Pairs, Abort> {
        if self.expired_len == 0 {
            return self.map.all(chunks);
        }
        // Only the live fields stay in memory, however many have expired.
        let (mut all, mut pager) = (Vec::new(), Pager::default());
        chunks.charge(self.len() * ELEMENT_OVERHEAD_BYTES)?;
        while (all.len() as u64) < self.len()
            && let page = self.page(&PagedChunks(chunks), &mut pager)?
            && !page.is_empty()
        {
            all.extend(page);
        }
        Ok(all)
    }

    /// Samples `count` fields uniformly, with their values.
    pub fn random(
        &self,
        chunks: &dyn Chunks,
        random: &mut Random,
        count: usize,
        sampling: Sampling,
    ) -> Result<Pairs, Abort> {
        if self.expired_len == 0 {
            return self.map.random(chunks, random, count, sampling);
        }
        let (mut picked, mut draws) = (Vec::new(), count);
        while picked.len() < count && !self.is_empty() {
            if draws as u64 >= self.map.len() || draws / count > MAX_DRAWS_PER_FIELD {
                return sampling.sample(chunks, self.all(chunks)?, random, count);
            }
            picked =
                self.without_expired(chunks, self.map.random(chunks, random, draws, sampling)?)?;
            draws = draws.saturating_mul(2);
        }
        picked.truncate(count);
        Ok(picked)
    }
}
