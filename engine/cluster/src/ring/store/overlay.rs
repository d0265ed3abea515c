//! Runs commands on the state of all ranges at one moment, without changing it.

use std::sync::Arc;

use parking_lot::Mutex;

use super::RangeStore;
use trilith_redis::command::{Commands, Long, NextPage, Paged, Pager, Pages, Reply, Scope, State};
use trilith_store::db::{Pin, ScopedPin};
use trilith_store::halt::Halt;
use trilith_store::ranges::{Changes, Lookups, RangeDb, Records};
use trilith_store::{Result, Runtime, Storage};

/// See the module.
pub(crate) struct Overlay<'a, S: Storage, R: Runtime> {
    store: &'a RangeStore<S, R>,
    /// Pins the state that is read.
    held: ScopedPin<'a, S, R>,
    below: Lookups<'a, S, R, Commands>,
}

impl<S: Storage, R: Runtime> RangeStore<S, R> {
    /// An overlay over the state as it is now.
    pub(crate) fn overlay(&self) -> Overlay<'_, S, R> {
        self.overlay_on(self.ranges().scoped_pin())
    }

    /// An overlay over a pinned state.
    pub(super) fn overlay_on<'a>(&'a self, held: ScopedPin<'a, S, R>) -> Overlay<'a, S, R> {
        Overlay {
            store: self,
            below: self.ranges().lookups(held.seq()),
            held,
        }
    }
}

impl<S: Storage, R: Runtime> Overlay<'_, S, R> {
    /// Runs `work` on a new state, again and again until it no longer halts.
    ///
    /// # Errors
    /// Those of storage.
    pub(crate) async fn run<T>(
        &mut self,
        scope: &Scope,
        mut work: impl FnMut(&mut State<'_>) -> Result<T, Halt>,
    ) -> Result<T> {
        self.run_on_records(|records| {
            work(&mut State::new(
                records,
                &mut Changes::default(),
                scope.clone(),
            ))
        })
        .await
    }

    /// The same for work that makes its own state.
    pub(crate) async fn run_on_records<T>(
        &mut self,
        mut work: impl FnMut(&dyn Records) -> Result<T, Halt>,
    ) -> Result<T> {
        loop {
            let halt = match work(&self.below) {
                Ok(done) => return Ok(done),
                Err(halt) => halt,
            };
            Box::pin(self.below.resolve(halt)).await?;
        }
    }

    /// The pinned state, as far as it is in memory.
    pub(super) fn records(&self) -> &dyn Records {
        &self.below
    }

    /// A reply that reads its pages from this state, and pins it until it is dropped.
    pub(super) fn long(&self, paged: Paged) -> Reply {
        let pages = PinnedPages {
            ranges: self.store.ranges().clone(),
            pin: self.store.ranges().extend_pin(&self.held),
            pager: Mutex::new(paged.pager),
        };
        Reply::Long(Long {
            shape: paged.shape,
            len: paged.len as usize,
            pages: Arc::new(pages),
        })
    }
}

struct PinnedPages<S: Storage, R: Runtime> {
    ranges: RangeDb<S, R, Commands>,
    pin: Pin<S, R>,
    pager: Mutex<Pager>,
}

impl<S: Storage, R: Runtime> Pages for PinnedPages<S, R> {
    fn next(&self) -> std::pin::Pin<Box<dyn NextPage + '_>> {
        Box::pin(async {
            let mut below = self.ranges.lookups(self.pin.seq());
            loop {
                let page = self.pager.lock()(&below);
                match page {
                    Ok(page) => return Ok(page),
                    Err(halt) => below.resolve(halt).await?,
                }
            }
        })
    }
}
