//! Reads many fields of a hash at a cost that depends only on the live (unexpired) fields.
//!
//! Each read first finds the names of live fields, with [transient](TransientChunks) chunk reads, and then loads their values.
//! The value of an expired field is never loaded or charged to the quota.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use trilith_store::abort::Abort;
use trilith_store::random::Random;

use super::{Hash, MAX_DRAWS_PER_FIELD, PersistentFields};
use crate::archive::rdb::Field;
use crate::collection::overflow::{ELEMENT_OVERHEAD_BYTES, EntryCollector};
use crate::collection::{
    Chunks, Collection, Corrupt, End, Pager, Pairs, Sampling, TransientChunks, page_len,
};

/// The maximum number of stored fields that one scan, or one round of random sampling, examines.
const MAX_EXAMINED_FIELDS: usize = 8192;
/// The page size for a reader that retains all pages. It restarts after each cache miss, so the pages are large.
const BULK_PAGE_FIELDS: u64 = 1 << 16;
/// At worst, about half of all sampling rounds find no live field. This many empty rounds in a row mean that the counts are
/// corrupt.
const MAX_EMPTY_ROUNDS: u32 = 200;

/// A read-only view of the unexpired fields of a hash.
pub struct LiveFields {
    hash: Hash,
    access: AccessPath,
}

/// The access path to the live fields.
enum AccessPath {
    /// Use the methods of [`Hash`](struct@Hash) directly.
    Direct,
    /// Walk the hash table, skipping expired fields.
    Walk,
    /// Read by rank: first these persistent fields, then the other live fields in deadline order.
    Ranked(Arc<[Bytes]>),
}

impl Hash {
    /// Whether a walk of the hash table would skip many expired fields for each live field.
    fn is_mostly_expired(&self) -> bool {
        let min_expired = 4 * self.map.buffer.limits().chunk_bytes as u64;
        self.map.is_large() && self.expired_len > min_expired.max(2 * self.len())
    }

    /// Whether reading [`LiveFields`] is slow unless a [`FieldSearch`](super::FieldSearch) lists the fields without a TTL.
    pub fn needs_search(&self) -> bool {
        self.is_mostly_expired() && self.persistent_len() > 0 && self.may_list_persistent()
    }
}

impl LiveFields {
    /// Creates a view of the live fields. `persistent`, if given, must be valid for the current state of the hash.
    pub fn new(hash: Hash, persistent: Option<PersistentFields>) -> Self {
        let access = match persistent {
            _ if hash.expired_len == 0 || !hash.map.is_large() => AccessPath::Direct,
            Some(PersistentFields::Listed(names)) => AccessPath::Ranked(names),
            _ if hash.is_mostly_expired() && hash.persistent_len() == 0 => {
                AccessPath::Ranked(Arc::default())
            }
            _ => AccessPath::Walk,
        };
        Self { hash, access }
    }

    /// Creates a view for a log entry from before semantics 5, which is charged for expired fields too.
    pub fn legacy(hash: Hash) -> Self {
        let access = AccessPath::Direct;
        Self { hash, access }
    }

    /// The hash, with its expired fields hidden.
    pub fn hash(&self) -> &Hash {
        &self.hash
    }

    /// The size of the live fields according to the header, or 0 (unknown) if reads skip expired fields.
    pub fn known_bytes(&self) -> u64 {
        match self.skips_expired() {
            true => 0,
            false => self.hash.bytes(),
        }
    }

    /// Whether reads avoid loading expired fields. If not, they delegate to the hash.
    pub fn skips_expired(&self) -> bool {
        !matches!(self.access, AccessPath::Direct)
    }

    /// Returns the next page of fields and values, which is empty at the end. An aborted read can be retried.
    pub fn page(&self, chunks: &dyn Chunks, pager: &mut Pager) -> Result<Pairs, Abort> {
        self.read_page(chunks, pager, false)
    }

    /// Like [`Self::page`], with deadlines. Pages are larger if the reader retains all of them (`retains_all`).
    pub fn page_with_deadlines(
        &self,
        chunks: &dyn Chunks,
        pager: &mut Pager,
        retains_all: bool,
    ) -> Result<Vec<Field>, Abort> {
        let mut next = *pager;
        let pairs = self.read_page(chunks, &mut next, retains_all)?;
        let fields = match &self.access {
            // Looking the deadlines up by name would take another random read for each field.
            AccessPath::Ranked(persistent) => {
                let ranked = self.fields_at(chunks, persistent, pager.bucket..next.bucket)?;
                let field = |((deadline_ms, _), (name, value))| Field {
                    name,
                    value,
                    deadline_ms,
                };
                ranked.into_iter().zip(pairs).map(field).collect()
            }
            _ => self.hash.with_deadlines(&TransientChunks(chunks), pairs)?,
        };
        *pager = next;
        Ok(fields)
    }

    /// Like [`Hash::scan`], but may return fewer than `count` fields, or none, before the end.
    pub fn scan(
        &self,
        chunks: &dyn Chunks,
        cursor: u64,
        count: usize,
    ) -> Result<(u64, Pairs), Abort> {
        let (hash, transient) = (&self.hash, TransientChunks(chunks));
        if !self.skips_expired() {
            return hash.scan(chunks, cursor, count);
        }
        let table = hash.large_table()?.without_long_values();
        let count = count.min(MAX_EXAMINED_FIELDS);
        let (cursor, stored) = table.scan(&transient, &hash.map.buffer, cursor, count)?;
        let names = self.filter_live(chunks, stored)?;
        Ok((cursor, self.read_pairs(chunks, &names)?))
    }

    /// Samples `count` live fields uniformly, like [`Hash::random`].
    pub fn random(
        &self,
        chunks: &dyn Chunks,
        random: &mut Random,
        count: usize,
        sampling: Sampling,
    ) -> Result<Pairs, Abort> {
        let len = self.hash.len();
        let names = match &self.access {
            AccessPath::Direct => return self.hash.random(chunks, random, count, sampling),
            _ if count as u64 > len / 3 => {
                return sampling.sample(chunks, self.all(chunks)?, random, count);
            }
            AccessPath::Ranked(persistent) => {
                chunks.charge(count as u64 * ELEMENT_OVERHEAD_BYTES)?;
                let read = |ranks| self.names_at(chunks, persistent, ranks);
                sampling.sample_by_rank(chunks, len, random, count, read)?
            }
            AccessPath::Walk if self.hash.expired_len / len.max(1) > MAX_DRAWS_PER_FIELD as u64 => {
                return sampling.sample(chunks, self.all(chunks)?, random, count);
            }
            AccessPath::Walk => self.sample_names(chunks, random, count, sampling)?,
        };
        self.read_pairs(chunks, &names)
    }

    /// All fields and values.
    pub fn all(&self, chunks: &dyn Chunks) -> Result<Pairs, Abort> {
        if !self.skips_expired() {
            return self.hash.all(chunks);
        }
        let (mut all, mut pager) = (Vec::new(), Pager::default());
        while let page = self.read_page(chunks, &mut pager, true)?
            && !page.is_empty()
        {
            all.extend(page);
        }
        Ok(all)
    }

    fn read_page(
        &self,
        chunks: &dyn Chunks,
        pager: &mut Pager,
        retains_all: bool,
    ) -> Result<Pairs, Abort> {
        let len = match retains_all {
            true => BULK_PAGE_FIELDS,
            false => page_len(self.hash.bytes(), self.hash.map.len()),
        };
        match &self.access {
            AccessPath::Direct => self.hash.page(chunks, pager),
            AccessPath::Walk => self.walk(chunks, pager, len),
            AccessPath::Ranked(persistent) => {
                let ranks = pager.bucket..self.hash.len().min(pager.bucket + len);
                let names = self.names_at(chunks, persistent, ranks)?;
                let mut entries = self.find_entries(chunks, &names)?;
                if !retains_all {
                    // The live values may be much longer than the mean.
                    entries = entries.page(&self.hash.map.buffer, End::Front);
                }
                let page = self.finish(chunks, entries)?;
                pager.bucket += page.len() as u64;
                Ok(page)
            }
        }
    }

    /// Returns the live fields among the next `len` stored fields, continuing until there is at least one or the table
    /// ends.
    fn walk(&self, chunks: &dyn Chunks, pager: &mut Pager, len: u64) -> Result<Pairs, Abort> {
        let table = self.hash.large_table()?.without_long_values();
        loop {
            let mut next = *pager;
            let stored = table.page(
                &TransientChunks(chunks),
                &self.hash.map.buffer,
                &mut next,
                len,
            )?;
            let is_last = stored.is_empty();
            let page = self.read_pairs(chunks, &self.filter_live(chunks, stored)?)?;
            *pager = next;
            if is_last || !page.is_empty() {
                return Ok(page);
            }
        }
    }

    /// Returns the deadlines and names of the fields at `ranks`, or of a prefix of those ranks.
    fn fields_at(
        &self,
        chunks: &dyn Chunks,
        persistent: &[Bytes],
        ranks: Range<u64>,
    ) -> Result<Vec<(u64, Bytes)>, Abort> {
        let (hash, listed) = (&self.hash, persistent.len() as u64);
        if ranks.start < listed {
            let names = &persistent[ranks.start as usize..ranks.end.min(listed) as usize];
            return Ok(names.iter().map(|name| (0, name.clone())).collect());
        }
        let ranks =
            hash.expired_len + (ranks.start - listed)..hash.expired_len + (ranks.end - listed);
        let deadlines = hash.deadlines.as_ref().ok_or(Corrupt)?;
        deadlines.range(&TransientChunks(chunks), &hash.map.buffer, ranks)
    }

    fn names_at(
        &self,
        chunks: &dyn Chunks,
        persistent: &[Bytes],
        ranks: Range<u64>,
    ) -> Result<Vec<Bytes>, Abort> {
        let fields = self.fields_at(chunks, persistent, ranks)?;
        Ok(fields.into_iter().map(|(_, name)| name).collect())
    }

    /// Samples field names by rejection sampling: draws from all stored fields, and discards the expired ones.
    fn sample_names(
        &self,
        chunks: &dyn Chunks,
        random: &mut Random,
        count: usize,
        sampling: Sampling,
    ) -> Result<Vec<Bytes>, Abort> {
        chunks.charge(count as u64 * ELEMENT_OVERHEAD_BYTES)?;
        let (hash, transient) = (&self.hash, TransientChunks(chunks));
        let (table, buffer) = (hash.large_table()?.without_long_values(), &hash.map.buffer);
        let draws_per_field = hash.map.len().div_ceil(hash.len().max(1)) as usize;
        let (mut names, mut seen, mut empty_rounds) = (Vec::new(), BTreeSet::new(), 0);
        while names.len() < count {
            let draws = (count - names.len()).saturating_mul(draws_per_field);
            let draws = draws.min(MAX_EXAMINED_FIELDS);
            let stored = table.random(&transient, buffer, random, draws, Sampling::Repeating)?;
            empty_rounds += 1;
            for name in self.filter_live(chunks, stored)? {
                let name = Bytes::copy_from_slice(&name);
                if sampling == Sampling::Repeating || seen.insert(name.clone()) {
                    names.push(name);
                    empty_rounds = 0;
                }
            }
            if empty_rounds == MAX_EMPTY_ROUNDS {
                return Err(Corrupt.into());
            }
        }
        names.truncate(count);
        Ok(names)
    }

    fn filter_live(&self, chunks: &dyn Chunks, stored: Pairs) -> Result<Vec<Bytes>, Abort> {
        let live = self
            .hash
            .without_expired(&TransientChunks(chunks), stored)?;
        Ok(live.into_iter().map(|(name, _)| name).collect())
    }

    fn read_pairs(&self, chunks: &dyn Chunks, names: &[Bytes]) -> Result<Pairs, Abort> {
        self.finish(chunks, self.find_entries(chunks, names)?)
    }

    fn find_entries(&self, chunks: &dyn Chunks, names: &[Bytes]) -> Result<EntryCollector, Abort> {
        (self.hash.large_table()?).find_entries(
            &TransientChunks(chunks),
            &self.hash.map.buffer,
            names,
        )
    }

    fn finish(&self, chunks: &dyn Chunks, entries: EntryCollector) -> Result<Pairs, Abort> {
        chunks.charge(entries.len() as u64 * ELEMENT_OVERHEAD_BYTES)?;
        let entries = entries.copy_inline(chunks)?;
        entries.finish(chunks, &self.hash.map.buffer)
    }
}
