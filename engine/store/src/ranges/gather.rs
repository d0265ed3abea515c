//! Batches the replacement of ranges: while some requests are served, others gather. One flush and one sync of the log
//! serve all that have gathered, and one commit of the manifest where ranges begin or are destroyed.
//!
//! A node that joins or leaves begins or destroys a replica of most ranges. One by one, each of them would flush a
//! memtable of its own, for which everything that is to be applied would have to wait, and leave a small table to be
//! compacted. Nothing waits for the destruction of a range, so these requests gather for longer.

use std::sync::Arc;
use std::sync::atomic::{
    AtomicBool,
    Ordering::{Relaxed, SeqCst},
};
use std::time::Duration;

use parking_lot::Mutex;

use super::replace::{Marked, Replacement, Reservation};
use super::table::RangeTable;
use super::{Machine, RangeDb, Span};
use crate::lsm::levels::Edit;
use crate::sorted::SortedSet;
use crate::turns::Turns;
use crate::{Result, Runtime, Storage};

/// How long the first request to destroy a range waits for others, at most.
const DESTROY_AFTER: Duration = Duration::from_secs(2);

/// The pending requests, in order, and whose turn it is.
#[derive(Default)]
pub(super) struct PendingRequests {
    waiting: Mutex<Vec<Arc<PendingRequest>>>,
    turn: Turns,
}

/// Ranges that are to be replaced atomically.
struct PendingRequest {
    news: Vec<Replacement>,
    what: What,
    /// It waits for other requests.
    gathers: AtomicBool,
    done: Mutex<Option<Result<Reservation>>>,
}

/// What is requested.
enum What {
    /// Ranges begin.
    Begin,
    /// A range is destroyed, whose keys lie here.
    Destroy(Span),
    /// A reservation, with which the requesting task fills a range.
    Place,
}

impl PendingRequest {
    /// Fails if the request cannot be granted.
    fn check(&self, table: &RangeTable) -> Result<()> {
        for new in &self.news {
            match self.what {
                What::Begin => table.check_absent(new)?,
                What::Destroy(_) | What::Place => table.status(new.range).map(drop)?,
            }
        }
        Ok(())
    }
}

impl<S: Storage, R: Runtime, M: Machine> RangeDb<S, R, M> {
    /// Begins ranges that have no keys: all of them, or none.
    pub async fn found_ranges(&self, news: Vec<Replacement>) -> Result<()> {
        if news.is_empty() {
            return Ok(());
        }
        self.request(news, What::Begin).await.map(|_place| ())
    }

    /// Destroys a range, whose keys lie in `span`. Nothing of it may be applied meanwhile.
    pub async fn destroy_range(&self, new: Replacement, span: Span) -> Result<()> {
        let destroyed = self.request(vec![new], What::Destroy(span)).await;
        destroyed.map(|_place| ())
    }

    /// Ends the waiting of all gathered requests to destroy ranges.
    pub fn destroy_gathered(&self) {
        for request in &*self.core.layer.requests.waiting.lock() {
            request.gathers.store(false, SeqCst);
        }
        self.core.context.wake_sleepers();
    }

    /// Waits until the first of the gathered requests has waited long enough, or another task cannot wait.
    async fn gather(&self, request: &PendingRequest) {
        // A node that joins takes replicas from all others at once: they are not to flush at the same moment.
        let own = self
            .core
            .context
            .jitter(self.core.context.counters.flushes.load(Relaxed));
        let is_released = || !request.gathers.load(SeqCst);
        self.core
            .context
            .sleep_unless(DESTROY_AFTER.mul_f64(own), is_released)
            .await;
        if request.gathers.load(SeqCst) {
            self.destroy_gathered();
        }
    }

    /// A reservation for a range's new state. The range is marked as being replaced.
    pub(super) async fn request_place(&self, new: Replacement) -> Result<Reservation> {
        self.request(vec![new], What::Place).await
    }

    async fn request(&self, news: Vec<Replacement>, what: What) -> Result<Reservation> {
        self.core.context.health.check_writable()?;
        let gathers = matches!(what, What::Destroy(_));
        let request = Arc::new(PendingRequest {
            news,
            what,
            gathers: AtomicBool::new(gathers),
            done: Mutex::default(),
        });
        let pending = &self.core.layer.requests;
        pending.waiting.lock().push(Arc::clone(&request));
        if gathers {
            self.gather(&request).await;
        }
        let _turn = pending.turn.wait().await;
        loop {
            // Another request's turn may have served this one.
            if let Some(done) = request.done.lock().take() {
                return done;
            }
            self.grant().await;
        }
    }

    /// Grants all requests that are pending by now; of several for the same range only the first.
    async fn grant(&self) {
        let mut waiting = self.core.layer.requests.waiting.lock().clone();
        waiting.retain(|request| !request.gathers.load(SeqCst));
        let mut granted = Vec::new();
        {
            let table = self.core.layer.table.lock();
            let mut named = SortedSet::new();
            for request in &waiting {
                if !request.news.iter().all(|new| named.insert(new.range)) {
                    continue;
                }
                match request.check(&table) {
                    Ok(()) => granted.push(request),
                    Err(error) => *request.done.lock() = Some(Err(error)),
                }
            }
        }
        if !granted.is_empty() {
            let done = self.replace_all(&granted).await;
            for request in granted {
                *request.done.lock() = Some(done.clone());
            }
        }
        let mut waiting = self.core.layer.requests.waiting.lock();
        waiting.retain(|request| request.done.lock().is_none());
    }

    /// Begins and destroys ranges. Returns the reservation for those that their requesting tasks fill.
    async fn replace_all(&self, pending: &[&Arc<PendingRequest>]) -> Result<Reservation> {
        let ranges_of = |requests: &[&Arc<PendingRequest>]| -> Vec<u32> {
            let news = requests.iter().flat_map(|request| &request.news);
            news.map(|new| new.range).collect()
        };
        let is_place = |request: &&Arc<PendingRequest>| matches!(request.what, What::Place);
        let (places, others): (Vec<_>, Vec<_>) = pending.iter().copied().partition(is_place);
        let spans = self.spans_with_keys(&others);
        let has_tables = !spans.is_empty() || !places.is_empty();
        let reserved = self.reserve(&ranges_of(pending), has_tables).await?;
        let mut placed = Marked::new(&self.core.layer.table, ranges_of(&places));
        if !others.is_empty() {
            self.begin_and_destroy(&others, &spans, reserved).await?;
        }
        placed.stay();
        Ok(reserved.above_deletes())
    }

    /// Commits requests that need no other table than one which deletes `spans`.
    async fn begin_and_destroy(
        &self,
        pending: &[&Arc<PendingRequest>],
        spans: &[Span],
        reserved: Reservation,
    ) -> Result<()> {
        let come_back = self.come_back(pending);
        let news: Vec<Replacement> = (pending.iter())
            .flat_map(|request| request.news.iter().cloned())
            .collect();
        let _marked = Marked::new(
            &self.core.layer.table,
            news.iter().map(|new| new.range).collect(),
        );
        let edit = match spans.is_empty() {
            true => Edit::default(),
            false => self.covering(spans, reserved.seq).finish(Ok(())).await?,
        };
        self.install_ranges(&news, reserved, &edit).await?;
        self.leave_over(pending);
        if !come_back.is_empty() {
            self.forget_left_over(come_back, &reserved).await?;
        }
        Ok(())
    }

    /// Records that the hash table may still have records of destroyed ranges. They are never read, and going through
    /// the whole table takes long: that can wait until a range is back, if ever it is.
    fn leave_over(&self, pending: &[&Arc<PendingRequest>]) {
        let mut table = self.core.layer.table.lock();
        for request in pending {
            let What::Destroy(span) = &request.what else {
                continue;
            };
            for new in &request.news {
                table.set_left_over(new.range, Some(span.clone()));
            }
        }
    }

    /// Where the hash table may have records of an earlier replica of the ranges that begin.
    fn come_back(&self, pending: &[&Arc<PendingRequest>]) -> Vec<Span> {
        let table = self.core.layer.table.lock();
        let begin = pending
            .iter()
            .filter(|request| matches!(request.what, What::Begin));
        let begun: Vec<u32> = begin
            .flat_map(|request| &request.news)
            .map(|new| new.range)
            .collect();
        let left_over = table.left_over().filter(|(range, _)| begun.contains(range));
        left_over.map(|(_, span)| span.clone()).collect()
    }

    /// The spans of the ranges to be destroyed, as far as they have any keys.
    fn spans_with_keys(&self, pending: &[&Arc<PendingRequest>]) -> Vec<Span> {
        let table = self.core.layer.table.lock();
        let span = |request: &&Arc<PendingRequest>| match &request.what {
            What::Destroy(span) => {
                let has_keys = table.may_have_keys(request.news.first()?.range).ok()?;
                has_keys.then(|| span.clone())
            }
            What::Begin | What::Place => None,
        };
        pending.iter().filter_map(span).collect()
    }
}
