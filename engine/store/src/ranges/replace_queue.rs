//! Batches requests to create, replace and destroy ranges: while one batch is served, the next accumulates. A batch shares
//! one flush and one WAL sync, and its creations and destructions share one manifest commit.
//!
//! A node that joins or leaves creates or destroys a replica of most ranges. Served one by one, each request would flush
//! its own memtable, which stalls applying and leaves a small SSTable to compact. No task waits for the destruction of a
//! range, so those requests are delayed to form larger batches.

use std::sync::Arc;
use std::sync::atomic::{
    AtomicBool,
    Ordering::{Relaxed, SeqCst},
};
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
    waiting: Mutex<Vec<Arc<PendingRequest>>>,
    turn: FifoLock,
}

/// A request to replace the state of some ranges atomically.
struct PendingRequest {
    replacements: Vec<Replacement>,
    kind: ReplacementKind,
    /// Whether the request is still waiting for others to batch with.
    is_delayed: AtomicBool,
    result: Mutex<Option<Result<Reservation>>>,
}

enum ReplacementKind {
    /// Creates empty ranges.
    Create,
    /// Destroys the range whose keys are in this span.
    Destroy(Span),
    /// Reserves sequence numbers, at which the requesting task installs a range's new state.
    Reserve,
}

impl PendingRequest {
    /// Fails if a range to create already exists, or any other range does not.
    fn check(&self, table: &RangeTable) -> Result<()> {
        for replacement in &self.replacements {
            match self.kind {
                ReplacementKind::Create => table.check_absent(replacement)?,
                ReplacementKind::Destroy(_) | ReplacementKind::Reserve => {
                    table.status(replacement.range).map(drop)?
                }
            }
        }
        Ok(())
    }
}

impl<S: Storage, R: Runtime, M: Machine> RangeDb<S, R, M> {
    /// Creates empty ranges atomically.
    pub async fn create_ranges(&self, replacements: Vec<Replacement>) -> Result<()> {
        if replacements.is_empty() {
            return Ok(());
        }
        self.request(replacements, ReplacementKind::Create)
            .await
            .map(|_reservation| ())
    }

    /// Destroys the range whose keys are in `span`. None of its entries may be applied meanwhile.
    pub async fn destroy_range(&self, replacement: Replacement, span: Span) -> Result<()> {
        let destroyed = self
            .request(vec![replacement], ReplacementKind::Destroy(span))
            .await;
        destroyed.map(|_reservation| ())
    }

    /// Ends the delay of all pending requests to destroy ranges.
    pub fn expedite_destroys(&self) {
        for request in &*self.core.layer.requests.waiting.lock() {
            request.is_delayed.store(false, SeqCst);
        }
        self.core.context.wake_sleepers();
    }

    /// Delays a destroy request until the oldest one has waited long enough, or another task expedites them.
    async fn await_batch(&self, request: &PendingRequest) {
        // A joining node takes replicas from all other nodes at once. Jitter keeps them from flushing simultaneously.
        let jitter = self
            .core
            .context
            .jitter(self.core.context.counters.flushes.load(Relaxed));
        let is_expedited = || !request.is_delayed.load(SeqCst);
        self.core
            .context
            .sleep_unless(MAX_DESTROY_DELAY.mul_f64(jitter), is_expedited)
            .await;
        if request.is_delayed.load(SeqCst) {
            self.expedite_destroys();
        }
    }

    /// Reserves sequence numbers for a range's new state, and marks the range as being replaced.
    pub(super) async fn request_reservation(
        &self,
        replacement: Replacement,
    ) -> Result<Reservation> {
        self.request(vec![replacement], ReplacementKind::Reserve)
            .await
    }

    async fn request(
        &self,
        replacements: Vec<Replacement>,
        kind: ReplacementKind,
    ) -> Result<Reservation> {
        self.core.context.health.check_writable()?;
        let is_delayed = matches!(kind, ReplacementKind::Destroy(_));
        let request = Arc::new(PendingRequest {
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
        let _turn = pending.turn.acquire().await;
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
            let mut seen_ranges = SortedSet::new();
            for request in &waiting {
                if !request
                    .replacements
                    .iter()
                    .all(|replacement| seen_ranges.insert(replacement.range))
                {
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
    async fn replace_all(&self, pending: &[&Arc<PendingRequest>]) -> Result<Reservation> {
        let ranges_of = |requests: &[&Arc<PendingRequest>]| -> Vec<u32> {
            let replacements = requests.iter().flat_map(|request| &request.replacements);
            replacements.map(|replacement| replacement.range).collect()
        };
        let is_reserve =
            |request: &&Arc<PendingRequest>| matches!(request.kind, ReplacementKind::Reserve);
        let (reserve_requests, others): (Vec<_>, Vec<_>) =
            pending.iter().copied().partition(is_reserve);
        let spans = self.spans_with_keys(&others);
        let has_tables = !spans.is_empty() || !reserve_requests.is_empty();
        let reservation = self.reserve(&ranges_of(pending), has_tables).await?;
        let mut guard = ReplacementGuard::new(&self.core.layer.table, ranges_of(&reserve_requests));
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
        pending: &[&Arc<PendingRequest>],
        spans: &[Span],
        reservation: Reservation,
    ) -> Result<()> {
        let stale_spans = self.stale_spans_of_created(pending);
        let replacements: Vec<Replacement> = (pending.iter())
            .flat_map(|request| request.replacements.iter().cloned())
            .collect();
        let _guard = ReplacementGuard::new(
            &self.core.layer.table,
            replacements
                .iter()
                .map(|replacement| replacement.range)
                .collect(),
        );
        let edit = match spans.is_empty() {
            true => Edit::default(),
            false => {
                self.ingest_outputs(spans, reservation.seq)
                    .finish(Ok(()))
                    .await?
            }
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
    fn record_stale_spans(&self, pending: &[&Arc<PendingRequest>]) {
        let mut table = self.core.layer.table.lock();
        for request in pending {
            let ReplacementKind::Destroy(span) = &request.kind else {
                continue;
            };
            for replacement in &request.replacements {
                table.set_stale_span(replacement.range, Some(span.clone()));
            }
        }
    }

    /// Returns the spans in which the hash table may have stale records from earlier replicas of the ranges being created.
    fn stale_spans_of_created(&self, pending: &[&Arc<PendingRequest>]) -> Vec<Span> {
        let table = self.core.layer.table.lock();
        let creates = pending
            .iter()
            .filter(|request| matches!(request.kind, ReplacementKind::Create));
        let created: Vec<u32> = creates
            .flat_map(|request| &request.replacements)
            .map(|replacement| replacement.range)
            .collect();
        let stale = table
            .stale_spans()
            .filter(|(range, _)| created.contains(range));
        stale.map(|(_, span)| span.clone()).collect()
    }

    /// Returns the spans of the ranges to be destroyed that may contain keys.
    fn spans_with_keys(&self, pending: &[&Arc<PendingRequest>]) -> Vec<Span> {
        let table = self.core.layer.table.lock();
        let span = |request: &&Arc<PendingRequest>| match &request.kind {
            ReplacementKind::Destroy(span) => {
                let has_keys = table
                    .may_have_keys(request.replacements.first()?.range)
                    .ok()?;
                has_keys.then(|| span.clone())
            }
            ReplacementKind::Create | ReplacementKind::Reserve => None,
        };
        pending.iter().filter_map(span).collect()
    }
}
