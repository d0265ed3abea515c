//! A hash: fields with their values.

mod deadlines;
mod expiry;
mod live;
mod search;

use bytes::Bytes;

pub use self::deadlines::first_field_deadline;
pub(super) use self::deadlines::{DEADLINE_BYTES, Deadlines, deadline_in};
pub use self::live::LiveFields;
pub use self::search::{FieldSearch, PersistentFields};

use super::map::{Layout, Map, find};
use super::overflow::ELEMENT_BYTES;
use super::run::Part;
use super::{
    Collection, Context, End, Expiring, Nodes, PageByPage, Pager, Picks, Saved, Stored, Type,
};
use trilith_store::abort::Abort;
use trilith_store::random::Random;

/// Where random picks mostly find hidden fields, they are made among all visible ones instead.
const MAX_DRAWS_PER_PICK: usize = 256;

/// Fields with their values. A packed hash keeps them in the order of insertion, as a small one does in Redis.
///
/// Its reads of many fields also load the hidden ones, and charge for them. Commands use [`LiveFields`] to avoid that.
#[derive(Clone, Debug)]
pub struct Hash {
    map: Map,
    deadlines: Option<Box<Deadlines>>,
    /// Fields with a deadline up to this time are hidden.
    now_ms: u64,
    /// The number of hidden fields.
    expired: u64,
}

impl Collection for Hash {
    const TYPE: Type = Type::Hash;

    fn new(context: Context) -> Self {
        Self::of(Map::new(context), None)
    }

    fn open(context: Context, mut stored: Stored) -> Result<Self, Abort> {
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
        Ok(Self::of(map, deadlines))
    }

    #[inline]
    fn hide_expired(&mut self, nodes: &dyn Nodes, now_ms: u64) -> Result<Expiring, Abort> {
        let (expired, next_ms) = match &self.deadlines {
            Some(deadlines) if deadlines.first_ms <= now_ms => {
                deadlines.split_at(nodes, &self.map.buffer, now_ms)?
            }
            _ => (0, self.first_deadline_ms()),
        };
        (self.now_ms, self.expired) = (now_ms, expired);
        Ok(Expiring {
            expired,
            first_ms: self.first_deadline_ms().unwrap_or(0),
            next_ms,
        })
    }

    fn len(&self) -> u64 {
        self.map.len().saturating_sub(self.expired)
    }

    fn bytes(&self) -> u64 {
        self.map.bytes() + self.packed_deadline_bytes() as u64
    }

    fn is_changed(&self) -> bool {
        self.map.buffer.is_changed()
    }

    fn save(self, new_id: &mut dyn FnMut() -> Result<u64, Abort>) -> Result<Saved, Abort> {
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
    fn of(map: Map, deadlines: Option<Box<Deadlines>>) -> Self {
        Self {
            map,
            deadlines,
            now_ms: 0,
            expired: 0,
        }
    }

    /// The value of `field`.
    pub fn get(&self, nodes: &dyn Nodes, field: &[u8]) -> Result<Option<Bytes>, Abort> {
        match self.is_hidden(nodes, field)? {
            true => Ok(None),
            false => self.map.get(nodes, field),
        }
    }

    /// Whether `field` is there.
    pub fn contains(&self, nodes: &dyn Nodes, field: &[u8]) -> Result<bool, Abort> {
        Ok(!self.is_hidden(nodes, field)? && self.map.contains(nodes, field)?)
    }

    /// Sets the value of `field`, and removes its deadline. Returns whether the field is new.
    pub fn insert(&mut self, nodes: &dyn Nodes, field: &[u8], value: &[u8]) -> Result<bool, Abort> {
        let was_hidden = self.clear_deadline(nodes, field)?;
        Ok(self.put(nodes, field, value)? || was_hidden)
    }

    fn put(&mut self, nodes: &dyn Nodes, field: &[u8], value: &[u8]) -> Result<bool, Abort> {
        let is_new = match &mut self.map.layout {
            Layout::Packed(run) => {
                let span = find(run, field)?.map_or(run.end(End::Back), |old| old.span);
                *run = run.splice(span, &[(Part::inline(field), Part::inline(value))]);
                self.unpack_if_full()?;
                span.len == 0
            }
            Layout::Large(table) => table.insert(nodes, &mut self.map.buffer, field, value)?,
        };
        self.map
            .buffer
            .journal_variadic(nodes, "HSET", &[field, value])?;
        Ok(is_new)
    }

    fn packed_deadline_bytes(&self) -> usize {
        self.deadlines.as_deref().map_or(0, Deadlines::packed_bytes)
    }

    fn unpack_if_full(&mut self) -> Result<(), Abort> {
        match (
            self.map.unpack_unless_room(self.packed_deadline_bytes())?,
            &mut self.deadlines,
        ) {
            (Some(_), Some(deadlines)) => deadlines.unpack(&mut self.map),
            _ => Ok(()),
        }
    }

    /// Removes `field`. Returns whether it was there.
    pub fn remove(&mut self, nodes: &dyn Nodes, field: &[u8]) -> Result<bool, Abort> {
        if self.is_hidden(nodes, field)? {
            return Ok(false);
        }
        self.clear_deadline(nodes, field)?;
        self.map.remove(nodes, "HDEL", field)
    }

    /// Loads what reads of these fields need, so that they do not halt one by one.
    pub fn prefetch(
        &self,
        nodes: &dyn Nodes,
        fields: impl IntoIterator<Item = impl AsRef<[u8]>> + Clone,
    ) -> Result<(), Abort> {
        if let Some(deadlines) = &self.deadlines {
            deadlines.prefetch(nodes, &self.map.buffer, fields.clone().into_iter())?;
        }
        self.map.prefetch(nodes, fields)
    }

    /// The same for writes.
    pub fn prefetch_writes(
        &self,
        nodes: &dyn Nodes,
        fields: impl IntoIterator<Item = impl AsRef<[u8]>> + Clone,
    ) -> Result<(), Abort> {
        self.prefetch(nodes, fields.clone())?;
        match &self.deadlines {
            Some(deadlines) => {
                deadlines.prefetch_removals(nodes, &self.map.buffer, fields.into_iter())
            }
            None => Ok(()),
        }
    }

    /// The next cursor (0 at the end) and about `count` fields with their values; all of them if the hash is packed.
    ///
    /// A scan from 0 to 0 returns every field that is there all the time, perhaps more than once.
    pub fn scan(
        &self,
        nodes: &dyn Nodes,
        cursor: u64,
        count: usize,
    ) -> Result<(u64, Vec<(Bytes, Bytes)>), Abort> {
        let (cursor, pairs) = self.map.scan(nodes, cursor, count)?;
        Ok((cursor, self.without_hidden(nodes, pairs)?))
    }

    /// The next page of fields and values, which is empty at the end. After a halt, `pager` has passed only hidden
    /// fields.
    pub fn page(&self, nodes: &dyn Nodes, pager: &mut Pager) -> Result<Vec<(Bytes, Bytes)>, Abort> {
        loop {
            let mut next = *pager;
            let stored = self.map.page(nodes, &mut next)?;
            let is_last = stored.is_empty() || self.is_empty();
            let page = self.without_hidden(nodes, stored)?;
            *pager = next;
            if is_last || !page.is_empty() {
                return Ok(page);
            }
        }
    }

    /// Visits the fields and values if the hash is packed and hides none. Returns whether it did.
    pub fn visit_packed(&self, visit: impl FnMut(&[u8], &[u8])) -> Result<bool, Abort> {
        Ok(self.expired == 0 && self.map.visit_packed(visit)?)
    }

    /// All fields and values.
    pub fn all(&self, nodes: &dyn Nodes) -> Result<Vec<(Bytes, Bytes)>, Abort> {
        if self.expired == 0 {
            return self.map.all(nodes);
        }
        // Only the visible fields stay in memory, however many are hidden.
        let (mut all, mut pager) = (Vec::new(), Pager::default());
        nodes.charge(self.len() * ELEMENT_BYTES)?;
        while (all.len() as u64) < self.len()
            && let page = self.page(&PageByPage(nodes), &mut pager)?
            && !page.is_empty()
        {
            all.extend(page);
        }
        Ok(all)
    }

    /// `count` fields with their values, each equally likely.
    pub fn random(
        &self,
        nodes: &dyn Nodes,
        random: &mut Random,
        count: usize,
        picks: Picks,
    ) -> Result<Vec<(Bytes, Bytes)>, Abort> {
        if self.expired == 0 {
            return self.map.random(nodes, random, count, picks);
        }
        let (mut picked, mut draws) = (Vec::new(), count);
        while picked.len() < count && !self.is_empty() {
            if draws as u64 >= self.map.len() || draws / count > MAX_DRAWS_PER_PICK {
                return picks.among(nodes, self.all(nodes)?, random, count);
            }
            picked = self.without_hidden(nodes, self.map.random(nodes, random, draws, picks)?)?;
            draws = draws.saturating_mul(2);
        }
        picked.truncate(count);
        Ok(picked)
    }
}
