//! Finds the *persistent* fields of a large hash, those without a deadline, among many expired ones.
//!
//! No index lists them, so that takes a walk of the hash table. The walk has bounded steps, and its result stays useful
//! while the hash changes: a list of names is complete whenever as many of them are persistent as the header counts.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use trilith_store::abort::Abort;

use super::Hash;
use crate::collection::map::Layout;
use crate::collection::table::Table;
use crate::collection::{Damaged, Nodes, Pager, Transient};

/// The number of fields that one step examines.
const STEP_FIELDS: usize = 256;
/// The most memory that a list of names takes.
const MAX_LIST_BYTES: usize = 4 << 20;
/// The memory of a name in a list besides its bytes.
const NAME_BYTES: usize = 48;

/// The result of a [`FieldSearch`].
#[derive(Clone, Debug)]
pub enum PersistentFields {
    /// Their names.
    Listed(Arc<[Bytes]>),
    /// They are too many to list, and therefore dense enough for a walk to find some in each step.
    TooMany,
}

/// A search in progress.
pub struct FieldSearch {
    hash: Hash,
    /// Names from an earlier search that are yet to be checked. They often make the walk unnecessary.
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

    /// Makes the search begin with the result of one in an earlier state of the hash.
    pub fn start_from(&mut self, earlier: &PersistentFields) {
        if let PersistentFields::Listed(names) = earlier {
            self.candidates = names.to_vec();
        }
    }

    /// Takes one step, and returns the result after the last. A step that halts can be repeated.
    pub fn step(&mut self, nodes: &dyn Nodes) -> Result<Option<PersistentFields>, Abort> {
        if self.found.len() as u64 >= self.hash.persistent_len() {
            let names = std::mem::take(&mut self.found).into_iter();
            return Ok(Some(PersistentFields::Listed(names.collect())));
        }
        if self.found_bytes > MAX_LIST_BYTES || !self.hash.may_list_persistent() {
            return Ok(Some(PersistentFields::TooMany));
        }
        let names = match self.candidates.is_empty() {
            true => self.walk(nodes)?,
            false => self.check_candidates(nodes)?,
        };
        for name in names {
            if self.found.insert(Bytes::copy_from_slice(&name)) {
                self.found_bytes += NAME_BYTES + name.len();
            }
        }
        Ok(None)
    }

    fn check_candidates(&mut self, nodes: &dyn Nodes) -> Result<Vec<Bytes>, Abort> {
        let from = self.candidates.len().saturating_sub(STEP_FIELDS);
        let names = self
            .hash
            .persistent_among(nodes, &self.candidates[from..])?;
        self.candidates.truncate(from);
        Ok(names)
    }

    fn walk(&mut self, nodes: &dyn Nodes) -> Result<Vec<Bytes>, Abort> {
        let (hash, mut next) = (&self.hash, self.pager);
        let table = hash.large_table()?.without_long_values();
        let stored = table.page(nodes, &hash.map.buffer, &mut next, STEP_FIELDS as u64)?;
        if stored.is_empty() {
            // The header counts more persistent fields than there are.
            return Err(Damaged.into());
        }
        let fields = hash.with_deadlines(nodes, stored)?.into_iter();
        self.pager = next;
        let persistent = fields.filter(|field| field.deadline_ms == 0);
        Ok(persistent.map(|field| field.name).collect())
    }
}

impl Hash {
    /// The persistent fields now, given those of another state of this hash. `None` if some are not among them.
    pub fn revalidate(
        &self,
        nodes: &dyn Nodes,
        earlier: &PersistentFields,
    ) -> Result<Option<PersistentFields>, Abort> {
        let PersistentFields::Listed(names) = earlier else {
            return Ok(Some(PersistentFields::TooMany));
        };
        if (names.len() as u64) < self.persistent_len() {
            return Ok(None);
        }
        let names = self.persistent_among(&Transient(nodes), names)?;
        let is_complete = names.len() as u64 == self.persistent_len();
        Ok(is_complete.then(|| PersistentFields::Listed(names.into())))
    }

    pub(super) fn may_list_persistent(&self) -> bool {
        self.persistent_len() <= (MAX_LIST_BYTES / NAME_BYTES) as u64
    }

    fn persistent_among(&self, nodes: &dyn Nodes, names: &[Bytes]) -> Result<Vec<Bytes>, Abort> {
        self.large_table()?
            .prefetch_keys(nodes, &self.map.buffer, names)?;
        if let Some(deadlines) = &self.deadlines {
            deadlines.prefetch(nodes, &self.map.buffer, names.iter())?;
        }
        let mut persistent = Vec::new();
        for name in names {
            if self.deadline(nodes, name)? == Some(0) {
                persistent.push(name.clone());
            }
        }
        Ok(persistent)
    }

    pub(super) fn large_table(&self) -> Result<Table, Damaged> {
        match self.map.layout {
            Layout::Large(table) => Ok(table),
            Layout::Packed(_) => Err(Damaged),
        }
    }
}
