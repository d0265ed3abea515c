//! [Searches for persistent fields](FieldSearch), which the host runs incrementally while other commands continue.
//!
//! A command that reads all of a mostly expired hash requests a search, and aborts its transaction or script without
//! effect. The host runs the search on a pinned state, without blocking writes, and then runs everything again with the
//! result.

use bytes::Bytes;
use trilith_store::abort::Abort;

use crate::collection::{Chunks, FieldSearch, Namespace, PersistentFields};
use crate::command::WrittenChunks;

/// After this many searches a request scans the hash inline, so that writes to the hash cannot starve it.
const MAX_SEARCHES_PER_HASH: usize = 32;

/// Identifies a large hash by its namespace and the id of its chunks.
pub type HashId = (Namespace, u64);

/// A search that a command has requested.
pub struct Search {
    pub hash: HashId,
    pub(crate) header: Option<Bytes>,
    pub(crate) fields: FieldSearch,
    /// The changes that earlier commands of the transaction or script have made to the hash.
    pub(crate) written: WrittenChunks,
}

/// The result of a [`Search`].
#[derive(Clone, Debug)]
pub struct SearchResult {
    pub hash: HashId,
    /// The hash's header in the searched state, or `None` if that header was never stored.
    pub(crate) header: Option<Bytes>,
    pub(crate) fields: PersistentFields,
}

/// The results of a request's searches: the latest for each hash, with the number of searches in that hash.
#[derive(Clone, Debug, Default)]
pub struct SearchResults(Vec<(SearchResult, usize)>);

/// The search results that the host passes to a run on an overlay, and the search that the run requests in return.
pub struct Searches {
    pub(crate) results: SearchResults,
    /// The search for which the run aborted.
    pub(crate) requested: Option<Box<Search>>,
}

impl Search {
    /// Starts the search from the result of an earlier search in the same hash.
    pub fn start_from(&mut self, earlier: &SearchResult) {
        self.fields.start_from(&earlier.fields);
    }

    /// Performs one bounded step on the state that the command read. Returns the result after the last step.
    pub fn step(&mut self, stored: &dyn Chunks) -> Result<Option<SearchResult>, Abort> {
        let found = self.fields.step(&self.written.over(stored))?;
        Ok(found.map(|fields| SearchResult {
            hash: self.hash,
            header: self.header.take(),
            fields,
        }))
    }
}

impl SearchResults {
    /// Adds a result, replacing any earlier one for the same hash.
    pub fn add(&mut self, result: SearchResult) {
        match self.0.iter_mut().find(|(old, _)| old.hash == result.hash) {
            Some(entry) => *entry = (result, entry.1 + 1),
            None => self.0.push((result, 1)),
        }
    }

    /// Returns the initial `Searches` for one execution of the request.
    pub fn for_run(&self) -> Searches {
        Searches {
            results: self.clone(),
            requested: None,
        }
    }

    /// Returns the latest result for a hash, and whether another search may be requested.
    pub(crate) fn get(&self, hash: HashId) -> (Option<&SearchResult>, bool) {
        match self.0.iter().find(|(result, _)| result.hash == hash) {
            Some((result, searches)) => (Some(result), *searches < MAX_SEARCHES_PER_HASH),
            None => (None, true),
        }
    }
}
