//! Batches requests to create, replace and destroy ranges: while one batch is served, the next accumulates. A batch shares
//! one flush and one WAL sync, and its creations and destructions share one manifest commit.
//!
//! A node that joins or leaves creates or destroys a replica of most ranges. Served one by one, each request would flush
//! its own memtable, which stalls applying and leaves a small SSTable to compact. No task waits for the destruction of a
//! range, so those requests are delayed to form larger batches.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::time::Duration;

use parking_lot::Mutex;

use super::replace::{Replacement, ReplacementGuard, Reservation};
use super::table::RangeTable;
use super::{Machine, RangeDb, Span};
use crate::fifo_lock::FifoLock;
use crate::lsm::levels::Edit;
use crate::sorted::SortedSet;
use crate::{Result, Runtime, Storage};

/// The maximum time that a request to destroy a range waits for others to batch with.
const MAX_DESTROY_DELAY: Duration = Duration::from_secs(2);

/// The queue of pending requests, and the lock held by the task that serves them.
#[derive(Default)]
pub(super) struct PendingRequests {
    waiting: Mutex<Vec<Arc<Request>>>,
    serve_lock: FifoLock,
}

/// A request to replace the state of some ranges atomically.
struct Request {
    replacements: Vec<Replacement>,
    kind: Kind,
    /// Whether the request is still waiting for others to batch with.
    is_delayed: AtomicBool,
    result: Mutex<Option<Result<Reservation>>>,
}

enum Kind {
    /// Creates empty ranges.
    Create,
    /// Destroys the range whose keys are in this span.
    Destroy(Span),
    /// Reserves sequence numbers, at which the requesting task installs a range's new state.
    Reserve,
}

impl Request {
    fn ranges(&self) -> impl Iterator<Item = u32> {
        self.replacements.iter().map(|new| new.range)
    }

    /// Fails if a range to create already exists, or any other range does not.
    fn check(&self, table: &RangeTable) -> Result<()> {
        for replacement in &self.replacements {
            match self.kind {
                Kind::Create => table.check_absent(replacement)?,
                Kind::Destroy(_) | Kind::Reserve => table.status(replacement.range).map(drop)?,
            }
        }
        Ok(())
    }
}

fn ranges_of(requests: &[&Arc<Request>]) -> Vec<u32> {
    let ranges = requests.iter().flat_map(|request| request.ranges());
    ranges.collect()
}

impl<S: Storage, R: Runtime, M: Machine> RangeDb<S, R, M> {
    /// Creates empty ranges atomically.
    pub async fn create_ranges(&self, replacements: Vec<Replacement>) -> Result<()> {
        if replacements.is_empty() {
            return Ok(());
        }
        self.request(replacements, Kind::Create).await.map(drop)
    }

    /// Destroys the range whose keys are in `span`. None of its entries may be applied meanwhile.
    pub async fn destroy_range(&self, replacement: Replacement, span: Span) -> Result<()> {
        self.request(vec![replacement], Kind::Destroy(span)).await?;
        Ok(())
    }

    /// Ends the delay of all pending requests to destroy ranges.
    pub fn expedite_destroys(&self) {
        for request in &*self.core.layer.requests.waiting.lock() {
            request.is_delayed.store(false, SeqCst);
        }
        self.core.context.wake_sleepers();
    }

    /// Delays a destroy request until the oldest one has waited long enough, or another task expedites them.
    async fn await_batch(&self, request: &Request) {
        // A joining node takes replicas from all other nodes at once. Jitter keeps them from flushing simultaneously.
        let context = &self.core.context;
        let jitter = context.jitter(context.counters.flushes.load(Relaxed));
        let delay = MAX_DESTROY_DELAY.mul_f64(jitter);
        let is_expedited = || !request.is_delayed.load(SeqCst);
        context.sleep_unless(delay, is_expedited).await;
        if request.is_delayed.load(SeqCst) {
            self.expedite_destroys();
        }
    }

    /// Reserves sequence numbers for a range's new state, and marks the range as being replaced.
    pub(super) async fn request_reservation(&self, new: Replacement) -> Result<Reservation> {
        self.request(vec![new], Kind::Reserve).await
    }

    async fn request(&self, replacements: Vec<Replacement>, kind: Kind) -> Result<Reservation> {
        self.core.context.health.check_writable()?;
        let is_delayed = matches!(kind, Kind::Destroy(_));
        let request = Arc::new(Request {
            replacements,
            kind,
            is_delayed: AtomicBool::new(is_delayed),
            result: Mutex::default(),
        });
        let pending = &self.core.layer.requests;
        pending.waiting.lock().push(Arc::clone(&request));
        if is_delayed {
            self.await_batch(&request).await;
        }
        let _turn = pending.serve_lock.acquire().await;
        loop {
            // Another task's batch may have included this request.
            if let Some(result) = request.result.lock().take() {
                return result;
            }
            self.serve_pending().await;
        }
    }

    /// Serves all pending requests that are not delayed, but only the first one for each range.
    async fn serve_pending(&self) {
        let mut waiting = self.core.layer.requests.waiting.lock().clone();
        waiting.retain(|request| !request.is_delayed.load(SeqCst));
        let mut accepted = Vec::new();
        {
            let table = self.core.layer.table.lock();
            let mut seen = SortedSet::new();
            for request in &waiting {
                if !request.ranges().all(|range| seen.insert(range)) {
                    continue;
                }
                match request.check(&table) {
                    Ok(()) => accepted.push(request),
                    Err(error) => *request.result.lock() = Some(Err(error)),
                }
            }
        }
        if !accepted.is_empty() {
            let result = self.replace_all(&accepted).await;
            for request in accepted {
                *request.result.lock() = Some(result.clone());
            }
        }
        let mut waiting = self.core.layer.requests.waiting.lock();
        waiting.retain(|request| request.result.lock().is_none());
    }

    /// Creates and destroys ranges. Returns the reservation for the ranges whose new state the requesting tasks install.
    async fn replace_all(&self, pending: &[&Arc<Request>]) -> Result<Reservation> {
        let is_reserve = |request: &&Arc<Request>| matches!(request.kind, Kind::Reserve);
        let (reserving, others): (Vec<_>, Vec<_>) = pending.iter().copied().partition(is_reserve);
        let spans = self.spans_with_keys(&others);
        let has_tables = !spans.is_empty() || !reserving.is_empty();
        let reservation = self.reserve(&ranges_of(pending), has_tables).await?;
        let mut guard = ReplacementGuard::new(&self.core.layer.table, ranges_of(&reserving));
        if !others.is_empty() {
            self.create_and_destroy(&others, &spans, reservation)
                .await?;
        }
        guard.disarm();
        Ok(reservation.above_deletes())
    }

    /// Commits create and destroy requests, whose only new SSTable is the one that deletes `spans`.
    async fn create_and_destroy(
        &self,
        pending: &[&Arc<Request>],
        spans: &[Span],
        reservation: Reservation,
    ) -> Result<()> {
        let stale_spans = self.stale_spans_of_created(pending);
        let replacements: Vec<Replacement> = (pending.iter())
            .flat_map(|request| request.replacements.iter().cloned())
            .collect();
        let _guard = ReplacementGuard::new(&self.core.layer.table, ranges_of(pending));
        let edit = if spans.is_empty() {
            Edit::default()
        } else {
            let outputs = self.ingest_outputs(spans, reservation.seq);
            outputs.finish(Ok(())).await?
        };
        self.install_ranges(&replacements, reservation, &edit)
            .await?;
        self.record_stale_spans(pending);
        if !stale_spans.is_empty() {
            self.invalidate_stale(stale_spans, &reservation).await?;
        }
        Ok(())
    }

    /// Records that the hash table may have stale records of the destroyed ranges. They are never read, and a sweep is
    /// slow, so it is deferred until one of the ranges is created again.
    fn record_stale_spans(&self, pending: &[&Arc<Request>]) {
        let mut table = self.core.layer.table.lock();
        for request in pending {
            if let Kind::Destroy(span) = &request.kind {
                for range in request.ranges() {
                    table.set_stale_span(range, Some(span.clone()));
                }
            }
        }
    }

    /// Returns the spans in which the hash table may have stale records from earlier replicas of the ranges being created.
    fn stale_spans_of_created(&self, pending: &[&Arc<Request>]) -> Vec<Span> {
        let table = self.core.layer.table.lock();
        let is_create = |request: &&Arc<Request>| matches!(request.kind, Kind::Create);
        let creates: Vec<_> = pending.iter().copied().filter(is_create).collect();
        let created = ranges_of(&creates);
        let spans = table.stale_spans();
        let stale = spans.filter(|(range, _)| created.contains(range));
        stale.map(|(_, span)| span.clone()).collect()
    }

    /// Returns the spans of the ranges to be destroyed that may contain keys.
    fn spans_with_keys(&self, pending: &[&Arc<Request>]) -> Vec<Span> {
        let table = self.core.layer.table.lock();
        let span = |request: &&Arc<Request>| match &request.kind {
            Kind::Destroy(span) => {
                let has_keys = table.may_have_keys(request.ranges().next()?).ok()?;
                has_keys.then(|| span.clone())
            }
            Kind::Create | Kind::Reserve => None,
        };
        pending.iter().filter_map(span).collect()
    }
}
