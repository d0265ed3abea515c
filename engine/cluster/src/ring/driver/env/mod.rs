//! The resources that the host (the embedding program) provides to a node, and the node's run state: running, read-only
//! or stopped.

mod alerts;
pub mod counters;
pub mod data_limit;
pub mod memory;
pub mod options;
mod outages;
pub mod service;
mod stall;

use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use parking_lot::Mutex;

use crate::ring::effect::Now;
use crate::ring::ids::NodeId;
use crate::ring::mux::PauseDetector;
use crate::ring::replica::Mutation;
use crate::ring::store::RangeStore;
use counters::Counters;
use memory::CommandMemory;
use options::{DriverOptions, Transport};
use outages::Outages;
use service::Service;
use stall::StallDetector;
use trilith_redis::Mode;
use trilith_redis::command::Task;
use trilith_store::{Error, ErrorKind, MaybeSend, Runtime, Storage, Work};

/// The environment shared by all of a driver's components. It never calls back into a component.
pub struct Env<S: Storage, R: Runtime> {
    pub id: NodeId,
    pub mode: Mode,
    pub runtime: R,
    pub store: RangeStore<S, R>,
    pub transport: Arc<dyn Transport>,
    pub service: OnceLock<Arc<dyn Service>>,
    pub options: DriverOptions,
    pub counters: Counters,
    pub command_memory: CommandMemory,
    pub stall: StallDetector,
    pub outages: Outages,
    pauses: Mutex<PauseDetector>,
    is_read_only: AtomicBool,
    failure: Mutex<Option<Error>>,
    is_closed: AtomicBool,
}

impl<S: Storage, R: Runtime> Env<S, R> {
    pub fn new(
        runtime: R,
        store: RangeStore<S, R>,
        transport: Arc<dyn Transport>,
        options: DriverOptions,
    ) -> Self {
        let outages = Outages::new(runtime.monotonic().as_millis() as u64);
        Self {
            id: store.node_id(),
            mode: store.mode(),
            runtime,
            store,
            transport,
            service: OnceLock::new(),
            command_memory: CommandMemory::new(options.store.memory_bytes),
            options,
            counters: Counters::default(),
            stall: StallDetector::default(),
            outages,
            pauses: Mutex::default(),
            is_read_only: AtomicBool::new(false),
            failure: Mutex::default(),
            is_closed: AtomicBool::new(false),
        }
    }

    #[inline(always)]
    pub fn has_mutation(&self, mutation: Mutation) -> bool {
        self.options.ring.has_mutation(mutation)
    }

    pub fn now(&self) -> Now {
        Now {
            monotonic_ms: self.now_ms(),
            wall_ms: self.runtime.wall_ms(),
        }
    }

    pub fn now_ms(&self) -> u64 {
        // Add 1, because a replica interprets zero as "not started".
        self.runtime.monotonic().as_millis() as u64 + 1
    }

    /// Returns the clock for client request deadlines: the monotonic time minus any recent pause of this process.
    pub fn deadline_clock_ms(&self) -> u64 {
        // A closed driver does not tick, which would look like an endless pause.
        if self.is_closed() {
            return self.now_ms();
        }
        self.pauses.lock().expiry_cutoff_ms(self.now_ms())
    }

    /// Whether a request should stop waiting, because its deadline has passed or the node has stopped.
    pub fn is_overdue(&self, deadline_ms: u64) -> bool {
        self.deadline_clock_ms() >= deadline_ms || self.stop_reason().is_some()
    }

    /// Records a tick. A gap between ticks reveals a pause of the process.
    pub fn record_tick(&self) {
        let now_ms = self.now_ms();
        self.pauses.lock().tick(now_ms);
        self.outages.record_tick(now_ms);
    }

    pub async fn sleep_ms(&self, time_ms: u64) {
        self.runtime.sleep(Duration::from_millis(time_ms)).await;
    }

    /// Polls a condition until it is false. Returns false if the request is [overdue](Self::is_overdue) before that.
    pub async fn wait_while(&self, deadline_ms: u64, mut is_pending: impl FnMut() -> bool) -> bool {
        while is_pending() {
            if self.is_overdue(deadline_ms) {
                return false;
            }
            self.sleep_ms(1).await;
        }
        true
    }

    /// Polls `work` once inline, and spawns it as a background task if it is still pending.
    pub fn spawn(&self, work: impl Future<Output = ()> + MaybeSend + 'static) {
        self.spawn_boxed(Box::pin(work));
    }

    /// The part of `spawn` that is not generic over the future's type, so that the runtime's `spawn` is compiled once.
    fn spawn_boxed(&self, mut work: Pin<Box<dyn Task>>) {
        if poll_once(&mut work).is_none() {
            self.runtime.spawn(Work::Ring, work);
        }
    }

    pub fn failure(&self) -> Option<Error> {
        self.failure.lock().clone()
    }

    /// Records the error that stops the node, and passes it to `log`. Returns false if the node had already stopped.
    pub fn set_failure(&self, error: Error, log: fn(&Error)) -> bool {
        let mut failure = self.failure.lock();
        if self.is_closed() || failure.is_some() {
            return false;
        }
        // Log the error first, because a thread that sees the failure may report its consequences.
        log(&error);
        *failure = Some(error);
        true
    }

    /// Returns the reason that the node no longer accepts requests: it was closed or has failed.
    pub fn stop_reason(&self) -> Option<Error> {
        if self.is_closed() {
            let detail = "the node is shut down";
            return Some(Error::new(ErrorKind::Closed, "handling a request", detail));
        }
        self.failure()
    }

    pub fn is_closed(&self) -> bool {
        self.is_closed.load(SeqCst)
    }

    /// Stops accepting requests. Returns false if the node was already closed.
    pub fn set_closed(&self) -> bool {
        !self.is_closed.swap(true, SeqCst)
    }

    /// Whether the store was rejecting writes at the last check, at most a tick ago.
    pub fn is_read_only(&self) -> bool {
        self.is_read_only.load(SeqCst)
    }

    /// Records whether the store is rejecting writes. Returns whether that has changed.
    pub fn set_read_only(&self, is_read_only: bool) -> bool {
        self.is_read_only.swap(is_read_only, SeqCst) != is_read_only
    }

    #[inline]
    pub fn keeps_reserve(&self) -> bool {
        self.store.ranges().keeps_reserve()
    }

    #[inline]
    pub fn is_delete_only(&self) -> bool {
        self.store.ranges().is_delete_only()
    }

    /// Whether a rejected write failed for lack of space that deletes can free. The shortage may already have ended.
    pub fn was_storage_full(&self) -> bool {
        let is_full = |error: Error| error.kind() == ErrorKind::Full;
        self.keeps_reserve() && self.store.transient_error().is_none_or(is_full)
    }
}

pub fn poll_once<F: Future + ?Sized>(work: &mut Pin<Box<F>>) -> Option<F::Output> {
    match work.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(output) => Some(output),
        Poll::Pending => None,
    }
}
