//! Runs [searches](Search) for the non-expiring fields of large hashes on a pinned state, yielding between steps.

use std::collections::VecDeque;

use parking_lot::Mutex;
use trilith_redis::command::{Search, SearchResult};
use trilith_store::db::Pin;
use trilith_store::fifo_lock::FifoLock;
use trilith_store::task::yield_now;
use trilith_store::{Result, Runtime, Storage};

use super::RangeStore;

/// The number of hashes whose last search result is cached.
const MAX_CACHED_SEARCHES: usize = 4;

/// The latest search results. Searches run one at a time, so that many readers of one hash share a single scan.
#[derive(Default)]
pub(super) struct RecentSearches {
    lock: FifoLock,
    results: Mutex<VecDeque<SearchResult>>,
}

impl RecentSearches {
    fn prepare(&self, search: &mut Search) {
        let results = self.results.lock();
        if let Some(earlier) = results.iter().find(|result| result.hash == search.hash) {
            search.start_from(earlier);
        }
    }

    fn record(&self, result: &SearchResult) {
        let mut results = self.results.lock();
        results.retain(|earlier| earlier.hash != result.hash);
        results.push_front(result.clone());
        results.truncate(MAX_CACHED_SEARCHES);
    }
}

impl<S: Storage, R: Runtime> RangeStore<S, R> {
    /// Searches a large hash for its non-expiring fields, in the state that the requesting command has read.
    pub(crate) async fn search(
        &self,
        pin: Pin<S, R>,
        mut search: Box<Search>,
    ) -> Result<SearchResult> {
        let recent = &self.inner.searches;
        let _guard = recent.lock.acquire().await;
        recent.prepare(&mut search);
        loop {
            // Each step uses a new reader, so that the records loaded by the previous step are released.
            let mut lookups = self.ranges().reader(pin.seq());
            if let Some(result) = lookups.run(|chunks| search.step(chunks)).await? {
                recent.record(&result);
                return Ok(result);
            }
            yield_now(self.db().runtime()).await;
        }
    }
}
