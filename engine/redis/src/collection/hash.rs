//! A hash: fields with their values.

use bytes::Bytes;

use super::map::{Layout, Map, find};
use super::run::Part;
use super::{Collection, Context, End, Nodes, Pager, Picks, Saved, Stored, Type};
use trilith_store::halt::Halt;
use trilith_store::random::Random;

/// Fields with their values. A packed hash keeps them in the order of insertion, as a small one does in Redis.
#[derive(Clone, Debug)]
pub struct Hash(Map);

impl Collection for Hash {
    const TYPE: Type = Type::Hash;

    fn new(context: Context) -> Self {
        Self(Map::new(context))
    }

    fn open(context: Context, stored: Stored) -> Result<Self, Halt> {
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

    fn save(self, new_id: &mut dyn FnMut() -> Result<u64, Halt>) -> Result<Saved, Halt> {
        self.0.save(new_id, |_| {})
    }
}

impl Hash {
    /// The value of `field`.
    pub fn get(&self, nodes: &dyn Nodes, field: &[u8]) -> Result<Option<Bytes>, Halt> {
        self.0.get(nodes, field)
    }

    /// Whether `field` is there.
    pub fn contains(&self, nodes: &dyn Nodes, field: &[u8]) -> Result<bool, Halt> {
        self.0.contains(nodes, field)
    }

    /// Sets the value of `field`. Returns whether the field is new.
    pub fn insert(&mut self, nodes: &dyn Nodes, field: &[u8], value: &[u8]) -> Result<bool, Halt> {
        let is_new = match &mut self.0.layout {
            Layout::Packed(run) => {
                let span = find(run, field)?.map_or(run.end(End::Back), |old| old.span);
                *run = run.splice(span, &[(Part::inline(field), Part::inline(value))]);
                self.0.unpack_if_full()?;
                span.len == 0
            }
            Layout::Large(table) => table.insert(nodes, &mut self.0.buffer, field, value)?,
        };
        self.0
            .buffer
            .journal_variadic(nodes, "HSET", &[field, value])?;
        Ok(is_new)
    }

    /// Removes `field`. Returns whether it was there.
    pub fn remove(&mut self, nodes: &dyn Nodes, field: &[u8]) -> Result<bool, Halt> {
        self.0.remove(nodes, "HDEL", field)
    }

    /// Loads what reads and writes of these fields need, so that they do not halt one by one.
    pub fn prefetch(
        &self,
        nodes: &dyn Nodes,
        fields: impl IntoIterator<Item = impl AsRef<[u8]>>,
    ) -> Result<(), Halt> {
        self.0.prefetch(nodes, fields)
    }

    /// The next cursor (0 at the end) and about `count` fields with their values; all of them if the hash is packed.
    ///
    /// A scan from 0 to 0 returns every field that is there all the time, perhaps more than once.
    pub fn scan(
        &self,
        nodes: &dyn Nodes,
        cursor: u64,
        count: usize,
    ) -> Result<(u64, Vec<(Bytes, Bytes)>), Halt> {
        self.0.scan(nodes, cursor, count)
    }

    /// The next page of fields and values, which is empty at the end. `pager` advances only on success.
    pub fn page(&self, nodes: &dyn Nodes, pager: &mut Pager) -> Result<Vec<(Bytes, Bytes)>, Halt> {
        self.0.page(nodes, pager)
    }

    /// Visits the fields and values if the hash is packed. Returns whether it is.
    pub fn visit_packed(&self, visit: impl FnMut(&[u8], &[u8])) -> Result<bool, Halt> {
        self.0.visit_packed(visit)
    }

    /// All fields and values.
    pub fn all(&self, nodes: &dyn Nodes) -> Result<Vec<(Bytes, Bytes)>, Halt> {
        self.0.all(nodes)
    }

    /// `count` fields with their values, each equally likely.
    pub fn random(
        &self,
        nodes: &dyn Nodes,
        random: &mut Random,
        count: usize,
        picks: Picks,
    ) -> Result<Vec<(Bytes, Bytes)>, Halt> {
        self.0.random(nodes, random, count, picks)
    }
}
