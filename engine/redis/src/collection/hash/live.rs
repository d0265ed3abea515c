//! Reads many fields of a hash at a cost that depends on the live fields only.
//!
//! Each read first finds the names of live fields, through [transient](Transient) nodes, and then loads their values. The
//! value of an expired field is never loaded, and nothing of it is charged.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use trilith_store::abort::Abort;
use trilith_store::random::Random;

use super::{Hash, MAX_DRAWS_PER_PICK, PersistentFields};
use crate::archive::rdb::Field;
use crate::collection::overflow::{Contents, ELEMENT_BYTES};
use crate::collection::{Collection, Damaged, End, Nodes, Pager, Picks, Transient, page_len};

/// The most stored fields that one scan, or one round of random draws, examines.
const MAX_EXAMINED_FIELDS: usize = 8192;
/// The size of a page for a reader that keeps all pages. It starts again after each halt, so the pages are large.
const BULK_PAGE_FIELDS: u64 = 1 << 16;
/// A round of draws finds nothing about every other time at worst. This many in a row mean that the counts are wrong.
const MAX_EMPTY_ROUNDS: u32 = 200;

type Pairs = Vec<(Bytes, Bytes)>;

/// The live fields of a hash that does not change.
pub struct LiveFields {
    hash: Hash,
    access: Access,
}

/// How the live fields are found.
enum Access {
    /// By the hash's own methods.
    Direct,
    /// By a walk of the hash table, which passes over the expired ones.
    Walk,
    /// By rank: first these persistent fields, and then the others in the order of their deadlines.
    Ranked(Arc<[Bytes]>),
}

impl Hash {
    /// Whether a walk of the hash table would pass over many expired fields for each live one.
    fn is_mostly_expired(&self) -> bool {
        let min_expired = 4 * self.map.buffer.limits().node_bytes as u64;
        self.map.is_large() && self.expired > min_expired.max(2 * self.len())
    }

    /// Whether [`LiveFields`] are slow without the result of a [`FieldSearch`](super::FieldSearch).
    pub fn needs_search(&self) -> bool {
        self.is_mostly_expired() && self.persistent_len() > 0 && self.may_list_persistent()
    }
}

impl LiveFields {
    /// The live fields of a hash. If `persistent` is given, it must hold for this state of the hash.
    pub fn new(hash: Hash, persistent: Option<PersistentFields>) -> Self {
        let access = match persistent {
            _ if hash.expired == 0 || !hash.map.is_large() => Access::Direct,
            Some(PersistentFields::Listed(names)) => Access::Ranked(names),
            _ if hash.is_mostly_expired() && hash.persistent_len() == 0 => {
                Access::Ranked(Arc::default())
            }
            _ => Access::Walk,
        };
        Self { hash, access }
    }

    /// The live fields for an entry from before semantics 5, which is charged for the expired ones too.
    pub fn legacy(hash: Hash) -> Self {
        let access = Access::Direct;
        Self { hash, access }
    }

    /// The hash, with its expired fields hidden.
    pub fn hash(&self) -> &Hash {
        &self.hash
    }

    /// The size of the live fields, as far as the header tells. It tells nothing if some fields have expired.
    pub fn known_bytes(&self) -> u64 {
        if self.skips_expired() {
            0
        } else {
            self.hash.bytes()
        }
    }

    /// Whether reads avoid expired fields. Otherwise they equal those of the hash.
    pub fn skips_expired(&self) -> bool {
        !matches!(self.access, Access::Direct)
    }

    /// The next page of fields and values, which is empty at the end. A page that halts can be read again.
    pub fn page(&self, nodes: &dyn Nodes, pager: &mut Pager) -> Result<Pairs, Abort> {
        self.page_of(nodes, pager, false)
    }

    /// As [`Self::page`], with deadlines. The pages are larger for a reader that `keeps_all` of them.
    pub fn page_of_fields(
        &self,
        nodes: &dyn Nodes,
        pager: &mut Pager,
        keeps_all: bool,
    ) -> Result<Vec<Field>, Abort> {
        let mut next = *pager;
        let pairs = self.page_of(nodes, &mut next, keeps_all)?;
        let fields = match &self.access {
            // Looking the deadlines up by name would take another random read for each field.
            Access::Ranked(persistent) => {
                let ranked = self.ranked(nodes, persistent, pager.bucket..next.bucket)?;
                let field = |((deadline_ms, _), (name, value))| Field {
                    name,
                    value,
                    deadline_ms,
                };
                ranked.into_iter().zip(pairs).map(field).collect()
            }
            _ => self.hash.with_deadlines(&Transient(nodes), pairs)?,
        };
        *pager = next;
        Ok(fields)
    }

    /// As [`Hash::scan`]. It may return fewer than `count` fields, or none, before the end.
    pub fn scan(
        &self,
        nodes: &dyn Nodes,
        cursor: u64,
        count: usize,
    ) -> Result<(u64, Pairs), Abort> {
        let (hash, transient) = (&self.hash, Transient(nodes));
        if !self.skips_expired() {
            return hash.scan(nodes, cursor, count);
        }
        let (table, count) = (hash.large_table()?, count.min(MAX_EXAMINED_FIELDS));
        let (cursor, stored) =
            (table.without_long_values()).scan(&transient, &hash.map.buffer, cursor, count)?;
        let names = self.live_among(nodes, stored)?;
        Ok((cursor, self.pairs_of(nodes, &names)?))
    }

    /// As [`Hash::random`].
    pub fn random(
        &self,
        nodes: &dyn Nodes,
        random: &mut Random,
        count: usize,
        picks: Picks,
    ) -> Result<Pairs, Abort> {
        let len = self.hash.len();
        let names = match &self.access {
            Access::Direct => return self.hash.random(nodes, random, count, picks),
            _ if count as u64 > len / 3 => {
                return picks.among(nodes, self.all(nodes)?, random, count);
            }
            Access::Ranked(persistent) => {
                nodes.charge(count as u64 * ELEMENT_BYTES)?;
                let read = |ranks| self.names_at(nodes, persistent, ranks);
                picks.by_rank(nodes, len, random, count, read)?
            }
            Access::Walk if self.hash.expired / len.max(1) > MAX_DRAWS_PER_PICK as u64 => {
                return picks.among(nodes, self.all(nodes)?, random, count);
            }
            Access::Walk => self.draw_names(nodes, random, count, picks)?,
        };
        self.pairs_of(nodes, &names)
    }

    /// All fields and values.
    pub fn all(&self, nodes: &dyn Nodes) -> Result<Pairs, Abort> {
        if !self.skips_expired() {
            return self.hash.all(nodes);
        }
        let (mut all, mut pager) = (Vec::new(), Pager::default());
        while let page = self.page_of(nodes, &mut pager, true)?
            && !page.is_empty()
        {
            all.extend(page);
        }
        Ok(all)
    }

    fn page_of(
        &self,
        nodes: &dyn Nodes,
        pager: &mut Pager,
        keeps_all: bool,
    ) -> Result<Pairs, Abort> {
        let len = match keeps_all {
            true => BULK_PAGE_FIELDS,
            false => page_len(self.hash.bytes(), self.hash.map.len()),
        };
        match &self.access {
            Access::Direct => self.hash.page(nodes, pager),
            Access::Walk => self.walk(nodes, pager, len),
            Access::Ranked(persistent) => {
                let ranks = pager.bucket..self.hash.len().min(pager.bucket + len);
                let mut entries =
                    self.entries_of(nodes, &self.names_at(nodes, persistent, ranks)?)?;
                if !keeps_all {
                    // The live values may be much longer than the mean.
                    entries = entries.page(&self.hash.map.buffer, End::Front);
                }
                let page = self.finish(nodes, entries)?;
                pager.bucket += page.len() as u64;
                Ok(page)
            }
        }
    }

    /// The live fields among the next `len` stored ones, or among later ones if there are none.
    fn walk(&self, nodes: &dyn Nodes, pager: &mut Pager, len: u64) -> Result<Pairs, Abort> {
        let table = self.hash.large_table()?.without_long_values();
        loop {
            let mut next = *pager;
            let stored = table.page(&Transient(nodes), &self.hash.map.buffer, &mut next, len)?;
            let is_last = stored.is_empty();
            let page = self.pairs_of(nodes, &self.live_among(nodes, stored)?)?;
            *pager = next;
            if is_last || !page.is_empty() {
                return Ok(page);
            }
        }
    }

    /// The deadlines and names of the fields at `ranks`, or only of the first of them.
    fn ranked(
        &self,
        nodes: &dyn Nodes,
        persistent: &[Bytes],
        ranks: Range<u64>,
    ) -> Result<Vec<(u64, Bytes)>, Abort> {
        let (hash, listed) = (&self.hash, persistent.len() as u64);
        if ranks.start < listed {
            let names = &persistent[ranks.start as usize..ranks.end.min(listed) as usize];
            return Ok(names.iter().map(|name| (0, name.clone())).collect());
        }
        let ranks = hash.expired + (ranks.start - listed)..hash.expired + (ranks.end - listed);
        let deadlines = hash.deadlines.as_ref().ok_or(Damaged)?;
        deadlines.in_order(&Transient(nodes), &hash.map.buffer, ranks)
    }

    fn names_at(
        &self,
        nodes: &dyn Nodes,
        persistent: &[Bytes],
        ranks: Range<u64>,
    ) -> Result<Vec<Bytes>, Abort> {
        let fields = self.ranked(nodes, persistent, ranks)?;
        Ok(fields.into_iter().map(|(_, name)| name).collect())
    }

    /// Picks by rejection: draws among the stored fields, and drops the expired ones.
    fn draw_names(
        &self,
        nodes: &dyn Nodes,
        random: &mut Random,
        count: usize,
        picks: Picks,
    ) -> Result<Vec<Bytes>, Abort> {
        nodes.charge(count as u64 * ELEMENT_BYTES)?;
        let (hash, transient) = (&self.hash, Transient(nodes));
        let table = hash.large_table()?.without_long_values();
        let draws_per_pick = hash.map.len().div_ceil(hash.len().max(1)) as usize;
        let (mut names, mut taken, mut empty_rounds) = (Vec::new(), BTreeSet::new(), 0);
        while names.len() < count {
            let draws = (count - names.len()).saturating_mul(draws_per_pick);
            let draws = draws.min(MAX_EXAMINED_FIELDS);
            let stored = table.random(
                &transient,
                &hash.map.buffer,
                random,
                draws,
                Picks::Repeating,
            )?;
            empty_rounds += 1;
            for name in self.live_among(nodes, stored)? {
                let name = Bytes::copy_from_slice(&name);
                if picks == Picks::Repeating || taken.insert(name.clone()) {
                    names.push(name);
                    empty_rounds = 0;
                }
            }
            if empty_rounds == MAX_EMPTY_ROUNDS {
                return Err(Damaged.into());
            }
        }
        names.truncate(count);
        Ok(names)
    }

    fn live_among(&self, nodes: &dyn Nodes, stored: Pairs) -> Result<Vec<Bytes>, Abort> {
        let live = self.hash.without_hidden(&Transient(nodes), stored)?;
        Ok(live.into_iter().map(|(name, _)| name).collect())
    }

    fn pairs_of(&self, nodes: &dyn Nodes, names: &[Bytes]) -> Result<Pairs, Abort> {
        self.finish(nodes, self.entries_of(nodes, names)?)
    }

    fn entries_of(&self, nodes: &dyn Nodes, names: &[Bytes]) -> Result<Contents, Abort> {
        (self.hash.large_table()?).entries_of(&Transient(nodes), &self.hash.map.buffer, names)
    }

    fn finish(&self, nodes: &dyn Nodes, entries: Contents) -> Result<Pairs, Abort> {
        nodes.charge(entries.len() as u64 * ELEMENT_BYTES)?;
        entries.copied(nodes)?.finish(nodes, &self.hash.map.buffer)
    }
}
