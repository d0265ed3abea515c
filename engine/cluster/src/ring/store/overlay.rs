//! Runs commands against a consistent view of all ranges, without changing the store.

use std::sync::Arc;

use parking_lot::Mutex;

use super::RangeStore;
use super::deferred::DeferredPages;
use trilith_redis::command::{
    CommandMachine, Pager, Pages, ReadPage, Reply, Scope, SearchResults, State, Task,
};
use trilith_store::abort::Abort;
use trilith_store::db::{Pin, ScopedPin};
use trilith_store::ranges::{Changes, RangeDb, RecordReader, Records};
use trilith_store::{Result, Runtime, Storage};

/// A pinned state on which commands run. Their writes never reach the store.
pub(crate) struct Overlay<'a, S: Storage, R: Runtime> {
    store: &'a RangeStore<S, R>,
    scoped_pin: ScopedPin<'a, S, R>,
    lookups: RecordReader<'a, S, R, CommandMachine>,
}

impl<S: Storage, R: Runtime> RangeStore<S, R> {
    pub(crate) fn overlay(&self) -> Overlay<'_, S, R> {
        self.overlay_on(self.ranges().scoped_pin())
    }

    /// Returns an overlay for a dry run, whose reads stay cached for the applier.
    pub(super) fn read_ahead_overlay(&self) -> Overlay<'_, S, R> {
        let mut overlay = self.overlay();
        overlay.lookups.read_ahead();
        overlay
    }

    pub(super) fn overlay_on<'a>(&'a self, scoped_pin: ScopedPin<'a, S, R>) -> Overlay<'a, S, R> {
        Overlay {
            store: self,
            lookups: self.ranges().reader(scoped_pin.seq()),
            scoped_pin,
        }
    }
}

impl<S: Storage, R: Runtime> Overlay<'_, S, R> {
    /// Runs `work` on a fresh `State`, and again after each cache miss until it completes.
    ///
    /// # Errors
    /// Storage errors.
    pub(crate) async fn run<T>(
        &mut self,
        scope: &Scope,
        mut work: impl FnMut(&mut State<'_>) -> Result<T, Abort>,
    ) -> Result<T> {
        self.run_on_records(|records| run_once(records, scope, &mut work))
            .await
    }

    /// Runs `work` once, on the records that are in memory.
    pub(super) fn try_run<T>(
        &self,
        scope: &Scope,
        work: impl FnOnce(&mut State<'_>) -> Result<T, Abort>,
    ) -> Result<T, Abort> {
        run_once(&self.lookups, scope, work)
    }

    /// As [`Self::run`], for reads that do not block writes. Also runs the incremental scans that those reads request to
    /// find the non-expiring fields of large hashes.
    pub(super) async fn run_with_searches<T>(
        &mut self,
        scope: &Scope,
        mut work: impl FnMut(&mut State<'_>) -> Result<T, Abort>,
    ) -> Result<T> {
        let mut results = SearchResults::default();
        loop {
            let run = self.run(scope, |state| {
                state.searches = Some(results.for_run());
                Ok((work(state)?, state.take_search()))
            });
            let search = match run.await? {
                (value, None) => return Ok(value),
                (_, Some(search)) => search,
            };
            results.add(Box::pin(self.store.search(self.pin(), search)).await?);
        }
    }

    /// As [`Self::run`], for work that builds its own `State`.
    pub(crate) async fn run_on_records<T>(
        &mut self,
        mut work: impl FnMut(&dyn Records) -> Result<T, Abort>,
    ) -> Result<T> {
        self.lookups.run(|records| work(records)).await
    }

    /// The records of the pinned state that are in memory.
    pub(super) fn records(&self) -> &dyn Records {
        &self.lookups
    }

    /// Returns a pin of the state that outlives the overlay.
    pub(crate) fn pin(&self) -> Pin<S, R> {
        self.store.ranges().to_owned_pin(&self.scoped_pin)
    }

    /// Attaches the paged parts of a reply to this state. The parts pin the state until they are dropped.
    #[inline]
    pub(crate) fn attach(&self, reply: &mut Reply, pagers: Vec<Pager>) {
        if pagers.is_empty() {
            return;
        }
        let pages = Vec::from_iter(pagers.into_iter().map(|pager| self.pages_of(pager)));
        reply.attach_pages(&mut |number| Arc::clone(&pages[number as usize]));
    }

    fn pages_of(&self, pager: Pager) -> Arc<dyn Pages> {
        match pager {
            Pager::Elements(read, first_page_bytes) => Arc::new(PinnedPages {
                ranges: self.store.ranges().clone(),
                pin: self.pin(),
                pager: Mutex::new(read),
                first_page_bytes,
            }),
            Pager::Deferred(reads) => {
                Arc::new(DeferredPages::new(self.store.clone(), self.pin(), reads))
            }
        }
    }
}

fn run_once<T>(
    records: &dyn Records,
    scope: &Scope,
    work: impl FnOnce(&mut State<'_>) -> Result<T, Abort>,
) -> Result<T, Abort> {
    let mut changes = Changes::default();
    work(&mut State::new(records, &mut changes, scope.clone()))
}

struct PinnedPages<S: Storage, R: Runtime> {
    ranges: RangeDb<S, R, CommandMachine>,
    pin: Pin<S, R>,
    pager: Mutex<Box<dyn ReadPage>>,
    first_page_bytes: u64,
}

impl<S: Storage, R: Runtime> Pages for PinnedPages<S, R> {
    fn next(&self) -> std::pin::Pin<Box<dyn Task<Result<Vec<Reply>>> + '_>> {
        Box::pin(async {
            let mut lookups = self.ranges.reader(self.pin.seq());
            lookups.run(|chunks| self.pager.lock()(chunks)).await
        })
    }

    fn first_page_bytes(&self) -> u64 {
        self.first_page_bytes
    }
}
