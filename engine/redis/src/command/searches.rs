//! [Searches for persistent fields](FieldSearch), which the host runs in steps while other commands continue.
//!
//! A command that reads all of a mostly expired hash asks for a search, and ends its transaction or script without an effect.
//! The host runs the search on a pinned state, without holding back writes, and then runs everything again with the result.

use bytes::Bytes;
use trilith_store::abort::Abort;

use super::WrittenNodes;
use crate::collection::{FieldSearch, Home, Nodes, PersistentFields};

/// After this many searches a request walks the hash in place, so that writes to the hash cannot starve it.
const MAX_SEARCHES_PER_HASH: usize = 32;

/// Identifies a large hash: its home and the id of its nodes.
pub type HashId = (Home, u64);

/// A search that a command has asked for.
pub struct Search {
    pub hash: HashId,
    pub(super) header: Option<Bytes>,
    pub(super) fields: FieldSearch,
    /// What earlier commands of the transaction or script have changed in the hash.
    pub(super) written: WrittenNodes,
}

/// The result of a [`Search`].
#[derive(Clone, Debug)]
pub struct SearchResult {
    pub hash: HashId,
    /// The header of the state that was searched, unless that was never stored.
    pub(super) header: Option<Bytes>,
    pub(super) fields: PersistentFields,
}

/// The results of a request's searches: the latest for each hash, with the number of searches in that hash.
#[derive(Clone, Debug, Default)]
pub struct SearchResults(Vec<(SearchResult, usize)>);

/// What a host and the commands on its overlay exchange.
pub struct Searches {
    pub(super) results: SearchResults,
    /// The search at which the commands have stopped.
    pub(super) wanted: Option<Box<Search>>,
}

impl Search {
    /// Makes the search begin with the result of an earlier one in the same hash.
    pub fn start_from(&mut self, earlier: &SearchResult) {
        self.fields.start_from(&earlier.fields);
    }

    /// Takes one bounded step on the state that the command has read. Returns the result after the last.
    pub fn step(&mut self, stored: &dyn Nodes) -> Result<Option<SearchResult>, Abort> {
        let found = self.fields.step(&self.written.over(stored))?;
        Ok(found.map(|fields| SearchResult {
            hash: self.hash,
            header: self.header.take(),
            fields,
        }))
    }
}

impl SearchResults {
    /// Adds a result, in place of an earlier one for the same hash.
    pub fn add(&mut self, result: SearchResult) {
        match self.0.iter_mut().find(|(old, _)| old.hash == result.hash) {
            Some(entry) => *entry = (result, entry.1 + 1),
            None => self.0.push((result, 1)),
        }
    }

    /// What a run of the request starts with.
    pub fn for_run(&self) -> Searches {
        Searches {
            results: self.clone(),
            wanted: None,
        }
    }

    /// The latest result for a hash, and whether another search may be asked for.
    pub(super) fn of(&self, hash: HashId) -> (Option<&SearchResult>, bool) {
        match self.0.iter().find(|(result, _)| result.hash == hash) {
            Some((result, searches)) => (Some(result), *searches < MAX_SEARCHES_PER_HASH),
            None => (None, true),
        }
    }
}
