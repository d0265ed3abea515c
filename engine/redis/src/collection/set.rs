//! The Redis set type.

use std::cmp::Ordering;

use bytes::Bytes;

use super::map::{Layout, Map};
use super::run::{Part, compare_keys};
use super::{
    Chunks, Collection, Context, End, Pager, Pairs, Sampling, SavedChanges, StoredValue, Type,
};
use trilith_store::abort::Abort;
use trilith_store::random::Random;
use trilith_store::sorted::sort_cold;

/// A handle for a set. A small set of integers is read in numeric order, as in Redis.
#[derive(Clone, Debug)]
pub struct Set(Map);

impl Collection for Set {
    const TYPE: Type = Type::Set;

    fn new(context: Context) -> Self {
        Self(Map::new(context))
    }

    fn open(context: Context, stored: StoredValue) -> Result<Self, Abort> {
        Map::open(context, stored, |_| Ok(())).map(Self)
    }

    fn len(&self) -> u64 {
        self.0.len()
    }

    fn bytes(&self) -> u64 {
        self.0.bytes()
    }

    fn is_changed(&self) -> bool {
        self.0.buffer.is_changed()
    }

    fn save(self, new_id: &mut dyn FnMut() -> Result<u64, Abort>) -> Result<SavedChanges, Abort> {
        self.0.save(new_id, |_| {})
    }
}

impl Set {
    /// Redis keeps sets of up to this many integers in order: its default `set-max-intset-entries`.
    pub const MAX_ORDERED_LEN: u64 = 512;

    /// Whether `member` is in the set.
    pub fn contains(&self, chunks: &dyn Chunks, member: &[u8]) -> Result<bool, Abort> {
        self.0.contains(chunks, member)
    }

    /// Adds `member`. Returns whether it is new.
    pub fn insert(&mut self, chunks: &dyn Chunks, member: &[u8]) -> Result<bool, Abort> {
        let is_new = match &mut self.0.layout {
            Layout::Packed(run) => {
                let span = match run.find(|entry| numeric_order(entry.key.bytes, member).is_ge())? {
                    Some(next) if next.key.bytes == member => return Ok(false),
                    Some(next) => next.span.before(),
                    None => run.end(End::Back),
                };
                *run = run.splice(span, &[(Part::inline(member), Part::EMPTY)]);
                self.0.unpack_if_full()?;
                true
            }
            Layout::Large(table) => table.insert(chunks, &mut self.0.buffer, member, &[])?,
        };
        if is_new {
            self.0.buffer.journal_variadic(chunks, "SADD", &[member])?;
        }
        Ok(is_new)
    }

    /// Removes `member`, and returns whether it existed.
    pub fn remove(&mut self, chunks: &dyn Chunks, member: &[u8]) -> Result<bool, Abort> {
        self.0.remove(chunks, "SREM", member)
    }

    /// Prefetches the chunks needed to read or write `members`, to avoid a cache miss per member.
    pub fn prefetch(
        &self,
        chunks: &dyn Chunks,
        members: impl IntoIterator<Item = impl AsRef<[u8]>>,
    ) -> Result<(), Abort> {
        self.0.prefetch(chunks, members)
    }

    /// Returns the next cursor and about `count` members, like [`Hash::scan`](super::Hash::scan).
    pub fn scan(
        &self,
        chunks: &dyn Chunks,
        cursor: u64,
        count: usize,
    ) -> Result<(u64, Vec<Bytes>), Abort> {
        let (cursor, pairs) = self.0.scan(chunks, cursor, count)?;
        Ok((cursor, members(pairs)))
    }

    /// Visits the members if the set is packed. Returns false otherwise.
    pub fn visit_packed(&self, mut visit: impl FnMut(&[u8])) -> Result<bool, Abort> {
        self.0.visit_packed(|member, _| visit(member))
    }

    /// The next page of members, which is empty at the end. `pager` advances only on success.
    pub fn page(&self, chunks: &dyn Chunks, pager: &mut Pager) -> Result<Vec<Bytes>, Abort> {
        Ok(self.sort_if_small(members(self.0.page(chunks, pager)?)))
    }

    /// All members.
    pub fn all(&self, chunks: &dyn Chunks) -> Result<Vec<Bytes>, Abort> {
        Ok(self.sort_if_small(members(self.0.all(chunks)?)))
    }

    /// Samples `count` members uniformly.
    pub fn random(
        &self,
        chunks: &dyn Chunks,
        random: &mut Random,
        count: usize,
        sampling: Sampling,
    ) -> Result<Vec<Bytes>, Abort> {
        self.0.random(chunks, random, count, sampling).map(members)
    }

    /// Sorts the members of a set that is too big to pack but has few members, because clients expect integers in order.
    fn sort_if_small(&self, mut members: Vec<Bytes>) -> Vec<Bytes> {
        if self.0.is_large() && self.len() <= Self::MAX_ORDERED_LEN {
            sort_cold(&mut members, |a, b| numeric_order(a, b));
        }
        members
    }
}

fn members(pairs: Pairs) -> Vec<Bytes> {
    pairs.into_iter().map(|(member, _)| member).collect()
}

/// The order of a packed set: a total order on strings that is numeric for integers, without parsing them.
#[inline]
fn numeric_order(a: &[u8], b: &[u8]) -> Ordering {
    let magnitude = || a.len().cmp(&b.len()).then_with(|| compare_keys(a, b));
    match (a, b) {
        ([b'-', ..], [b'-', ..]) => magnitude().reverse(),
        ([b'-', ..], _) => Ordering::Less,
        (_, [b'-', ..]) => Ordering::Greater,
        _ => magnitude(),
    }
}
