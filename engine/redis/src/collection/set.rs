//! A set: members, each once.

use std::cmp::Ordering;

use bytes::Bytes;

use super::map::{Layout, Map};
use super::run::{Part, order};
use super::{Collection, Context, End, Nodes, Pager, Picks, Saved, Stored, Type};
use trilith_store::abort::Abort;
use trilith_store::random::Random;
use trilith_store::sorted::sort_cold;

/// Members, each once. A small set of integers is read in numeric order, as it is in Redis.
#[derive(Clone, Debug)]
pub struct Set(Map);

impl Collection for Set {
    const TYPE: Type = Type::Set;

    fn new(context: Context) -> Self {
        Self(Map::new(context))
    }

    fn open(context: Context, stored: Stored) -> Result<Self, Abort> {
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

    fn save(self, new_id: &mut dyn FnMut() -> Result<u64, Abort>) -> Result<Saved, Abort> {
        self.0.save(new_id, |_| {})
    }
}

impl Set {
    /// Redis keeps sets of up to this many integers in order: its default `set-max-intset-entries`.
    pub const ORDERED_LEN_MAX: u64 = 512;

    /// Whether `member` is there.
    pub fn contains(&self, nodes: &dyn Nodes, member: &[u8]) -> Result<bool, Abort> {
        self.0.contains(nodes, member)
    }

    /// Adds `member`. Returns whether it is new.
    pub fn insert(&mut self, nodes: &dyn Nodes, member: &[u8]) -> Result<bool, Abort> {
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
            Layout::Large(table) => table.insert(nodes, &mut self.0.buffer, member, &[])?,
        };
        if is_new {
            self.0.buffer.journal_variadic(nodes, "SADD", &[member])?;
        }
        Ok(is_new)
    }

    /// Removes `member`. Returns whether it was there.
    pub fn remove(&mut self, nodes: &dyn Nodes, member: &[u8]) -> Result<bool, Abort> {
        self.0.remove(nodes, "SREM", member)
    }

    /// Loads what reads and writes of these members need, so that they do not halt one by one.
    pub fn prefetch(
        &self,
        nodes: &dyn Nodes,
        members: impl IntoIterator<Item = impl AsRef<[u8]>>,
    ) -> Result<(), Abort> {
        self.0.prefetch(nodes, members)
    }

    /// The next cursor and about `count` members, as [`Hash::scan`](super::Hash::scan).
    pub fn scan(
        &self,
        nodes: &dyn Nodes,
        cursor: u64,
        count: usize,
    ) -> Result<(u64, Vec<Bytes>), Abort> {
        let (cursor, pairs) = self.0.scan(nodes, cursor, count)?;
        Ok((cursor, members(pairs)))
    }

    /// Visits the members if the set is packed. Returns whether it is.
    pub fn visit_packed(&self, mut visit: impl FnMut(&[u8])) -> Result<bool, Abort> {
        self.0.visit_packed(|member, _| visit(member))
    }

    /// The next page of members, which is empty at the end. `pager` advances only on success.
    pub fn page(&self, nodes: &dyn Nodes, pager: &mut Pager) -> Result<Vec<Bytes>, Abort> {
        Ok(self.ordered_if_few(members(self.0.page(nodes, pager)?)))
    }

    /// All members.
    pub fn all(&self, nodes: &dyn Nodes) -> Result<Vec<Bytes>, Abort> {
        Ok(self.ordered_if_few(members(self.0.all(nodes)?)))
    }

    /// `count` members, each equally likely.
    pub fn random(
        &self,
        nodes: &dyn Nodes,
        random: &mut Random,
        count: usize,
        picks: Picks,
    ) -> Result<Vec<Bytes>, Abort> {
        self.0.random(nodes, random, count, picks).map(members)
    }

    /// A few hundred long integers are too many bytes to be packed, but clients still expect their order.
    fn ordered_if_few(&self, mut members: Vec<Bytes>) -> Vec<Bytes> {
        if self.0.is_large() && self.len() <= Self::ORDERED_LEN_MAX {
            sort_cold(&mut members, |one, other| numeric_order(one, other));
        }
        members
    }
}

fn members(pairs: Vec<(Bytes, Bytes)>) -> Vec<Bytes> {
    pairs.into_iter().map(|(member, _)| member).collect()
}

/// The order of a packed set: an order of all strings that is numeric for integers, without parsing them.
#[inline]
fn numeric_order(one: &[u8], other: &[u8]) -> Ordering {
    let magnitude = || one.len().cmp(&other.len()).then_with(|| order(one, other));
    match (one, other) {
        ([b'-', ..], [b'-', ..]) => magnitude().reverse(),
        ([b'-', ..], _) => Ordering::Less,
        (_, [b'-', ..]) => Ordering::Greater,
        _ => magnitude(),
    }
}
