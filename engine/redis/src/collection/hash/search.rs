//! Finds the *persistent* fields of a large hash, those without a deadline, among many expired ones.
//!
//! No index lists them, so the search walks the hash table in bounded steps. Its result can be reused after the hash
//! changes: a list of names is complete if the number that are still persistent equals the count in the header.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use trilith_store::abort::Abort;

use super::Hash;
use crate::collection::map::Layout;
use crate::collection::table::Table;
use crate::collection::{Chunks, Corrupt, Pager, TransientChunks};

const FIELDS_PER_STEP: usize = 256;
/// The memory limit for a list of field names.
const MAX_LIST_BYTES: usize = 4 << 20;
/// The memory overhead of each listed name.
const NAME_OVERHEAD_BYTES: usize = 48;

/// The result of a [`FieldSearch`].
#[derive(Clone, Debug)]
pub enum PersistentFields {
    /// The names of all persistent fields.
    Listed(Arc<[Bytes]>),
    /// Too many fields to list, and therefore dense enough for each step of a walk to find some.
    TooMany,
}

/// An incremental search for the persistent fields of a hash.
pub struct FieldSearch {
    hash: Hash,
    /// Unverified names from an earlier search. They often make the walk unnecessary.
    candidates: Vec<Bytes>,
    pager: Pager,
    found: BTreeSet<Bytes>,
    found_bytes: usize,
}

impl FieldSearch {
    /// Begins a search in a large hash.
    pub fn new(hash: Hash) -> Self {
        Self {
            hash,
            candidates: Vec::new(),
            pager: Pager::default(),
            found: BTreeSet::new(),
            found_bytes: 0,
        }
    }

    /// Seeds the search with the result for an earlier state of the hash.
    pub fn start_from(&mut self, earlier: &PersistentFields) {
        if let PersistentFields::Listed(names) = earlier {
            self.candidates = names.to_vec();
        }
    }

    /// Runs one step, and returns the result once the search is complete. An aborted step can be retried.
    pub fn step(&mut self, chunks: &dyn Chunks) -> Result<Option<PersistentFields>, Abort> {
        if self.found.len() as u64 >= self.hash.persistent_len() {
            let names = std::mem::take(&mut self.found).into_iter();
            return Ok(Some(PersistentFields::Listed(names.collect())));
        }
        if self.found_bytes > MAX_LIST_BYTES || !self.hash.may_list_persistent() {
            return Ok(Some(PersistentFields::TooMany));
        }
        let names = match self.candidates.is_empty() {
            true => self.walk(chunks)?,
            false => self.check_candidates(chunks)?,
        };
        for name in names {
            if self.found.insert(Bytes::copy_from_slice(&name)) {
                self.found_bytes += NAME_OVERHEAD_BYTES + name.len();
            }
        }
        Ok(None)
    }

    fn check_candidates(&mut self, chunks: &dyn Chunks) -> Result<Vec<Bytes>, Abort> {
        let from = self.candidates.len().saturating_sub(FIELDS_PER_STEP);
        let candidates = &self.candidates[from..];
        let names = self.hash.filter_persistent(chunks, candidates)?;
        self.candidates.truncate(from);
        Ok(names)
    }

    fn walk(&mut self, chunks: &dyn Chunks) -> Result<Vec<Bytes>, Abort> {
        let (hash, mut next) = (&self.hash, self.pager);
        let table = hash.large_table()?.without_long_values();
        let stored = table.page(chunks, &hash.map.buffer, &mut next, FIELDS_PER_STEP as u64)?;
        if stored.is_empty() {
            // The header's count of persistent fields is too high.
            return Err(Corrupt.into());
        }
        let fields = hash.with_deadlines(chunks, stored)?.into_iter();
        self.pager = next;
        let persistent = fields.filter(|field| field.deadline_ms == 0);
        Ok(persistent.map(|field| field.name).collect())
    }
}

impl Hash {
    /// Revalidates a search result from another state of this hash. Returns `None` if it lacks a field that is now
    /// persistent.
    pub fn revalidate(
        &self,
        chunks: &dyn Chunks,
        earlier: &PersistentFields,
    ) -> Result<Option<PersistentFields>, Abort> {
        let PersistentFields::Listed(names) = earlier else {
            return Ok(Some(PersistentFields::TooMany));
        };
        if (names.len() as u64) < self.persistent_len() {
            return Ok(None);
        }
        let names = self.filter_persistent(&TransientChunks(chunks), names)?;
        let is_complete = names.len() as u64 == self.persistent_len();
        Ok(is_complete.then(|| PersistentFields::Listed(names.into())))
    }

    pub(super) fn may_list_persistent(&self) -> bool {
        self.persistent_len() <= (MAX_LIST_BYTES / NAME_OVERHEAD_BYTES) as u64
    }

    fn filter_persistent(&self, chunks: &dyn Chunks, names: &[Bytes]) -> Result<Vec<Bytes>, Abort> {
        self.large_table()?
            .prefetch_keys(chunks, &self.map.buffer, names)?;
        if let Some(deadlines) = &self.deadlines {
            deadlines.prefetch(chunks, &self.map.buffer, names.iter())?;
        }
        let mut persistent = Vec::new();
        for name in names {
            if self.deadline(chunks, name)? == Some(0) {
                persistent.push(name.clone());
            }
        }
        Ok(persistent)
    }

    pub(super) fn large_table(&self) -> Result<Table, Corrupt> {
        match self.map.layout {
            Layout::Large(table) => Ok(table),
            Layout::Packed(_) => Err(Corrupt),
        }
    }
}
