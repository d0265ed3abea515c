//! The state that the driver's modules share, and whether the node is running, read-only or stopped.

use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use arc_swap::ArcSwap;
use parking_lot::Mutex;

use super::blocking::Waiters;
use super::build::BuildSlots;
use super::counters::Counters;
use super::eviction::Eviction;
use super::local::LocalPath;
use super::map::Known;
use super::options::{DriverOptions, Transport};
use super::others::Heard;
use super::pages::RemoteReplies;
use super::requests::Waiting;
use super::scripts::Scripts;
use super::service::Service;
use super::shard::{Outbox, Shard};
use super::slack::Slack;
use super::sweep::MAX_REMOVALS_BY_READS;
use super::view::View;
use super::watches::Watches;
use super::written_keys::KeyRecorder;
use crate::ring::effect::Now;
use crate::ring::ids::{META, NodeId, RangeId};
use crate::ring::node::{NodeInput, Pauses};
use crate::ring::store::RangeStore;
use trilith_redis::Mode;
use trilith_redis::command::{Cursors, Task};
use trilith_store::sorted::SortedSet;
use trilith_store::turns::Turns;
use trilith_store::{Error, ErrorKind, MaybeSend, Runtime, Storage, Work};

/// Changes of leadership are published at once, but not more often than this; otherwise with the next tick.
const LOOKS_APART_MS: u64 = 10;

/// See the module.
pub(super) struct Inner<S: Storage, R: Runtime> {
    pub(super) id: NodeId,
    pub(super) mode: Mode,
    pub(super) runtime: R,
    pub(super) store: RangeStore<S, R>,
    pub(super) transport: Arc<dyn Transport>,
    pub(super) options: DriverOptions,
    pub(super) shards: Vec<Mutex<Shard<S, R>>>,
    pub(super) counters: Arc<Counters>,
    pub(super) view: ArcSwap<View>,
    pub(super) known: Mutex<Known>,
    pub(super) heard: Mutex<Heard>,
    pub(super) slack: Mutex<Slack>,
    pub(super) pauses: Mutex<Pauses>,
    pub(super) build_slots: BuildSlots,
    pub(super) remote_replies: Mutex<RemoteReplies>,
    /// [`Heard::smallest_quota`], for writers, which do not take that lock.
    pub(super) smallest_quota: AtomicU64,
    /// Ranges under exclusive ownership.
    pub(super) local: LocalPath,
    /// Reads forwarded to other nodes.
    pub(super) remote: Mutex<Waiting>,
    pub(super) scripts: Scripts,
    pub(super) watches: Arc<Watches>,
    pub(super) key_recorder: Arc<KeyRecorder>,
    pub(super) service: OnceLock<Arc<dyn Service>>,
    pub(super) cursors: Mutex<Cursors>,
    /// Clients of blocking commands.
    pub(super) waiters: Arc<Waiters>,
    /// Writes share it; an atomic batch that keeps failing because of other writes takes it exclusively.
    pub(super) gate: async_lock::RwLock<()>,
    /// Batches take the gate exclusively one after the other.
    pub(super) gatekeepers: Turns,
    /// Bytes of commands in progress.
    pub(super) open_bytes: AtomicUsize,
    /// Reads in progress for other nodes.
    pub(super) serving: AtomicUsize,
    pub(super) eviction: Eviction,
    /// Expired keys are not removed.
    pub(super) keeps_expired: AtomicBool,
    /// A sweep for expired keys is in progress.
    pub(super) is_sweeping: AtomicBool,
    /// Limits the removals of expired fields that reads have submitted.
    pub(super) removals_by_reads: async_lock::Semaphore,
    /// Ranges whose clocks are being stepped back.
    pub(super) stepping_back: Mutex<SortedSet<RangeId>>,
    /// A proposal to join, or to complete an upgrade, is in progress.
    pub(super) is_updating_map: AtomicBool,
    /// When the ranges were last looked at, by the monotonic clock.
    pub(super) looked_ms: AtomicU64,
    /// Leadership or slack has changed since then.
    pub(super) must_look: AtomicBool,
    /// The shards have been told that the store takes no writes at present.
    is_read_only: AtomicBool,
    failure: Mutex<Option<Error>>,
    is_closed: AtomicBool,
}

impl<S: Storage, R: Runtime> Inner<S, R> {
    pub(super) fn new(
        runtime: R,
        store: RangeStore<S, R>,
        transport: Arc<dyn Transport>,
        options: DriverOptions,
        counters: Arc<Counters>,
        shards: Vec<Shard<S, R>>,
    ) -> Self {
        let (id, mode) = (store.node_id(), store.mode());
        Self {
            id,
            mode,
            // A random start keeps the request numbers of this process apart from those of earlier ones.
            remote: Mutex::new(Waiting::new(runtime.seed() >> 2)),
            watches: Arc::new(Watches::new(runtime.seed())),
            key_recorder: Arc::default(),
            service: OnceLock::new(),
            eviction: Eviction::new(options.data_limit),
            runtime,
            store,
            transport,
            options,
            shards: shards.into_iter().map(Mutex::new).collect(),
            counters,
            view: ArcSwap::from_pointee(View::unknown(id)),
            known: Mutex::default(),
            heard: Mutex::default(),
            slack: Mutex::default(),
            pauses: Mutex::default(),
            build_slots: BuildSlots::default(),
            remote_replies: Mutex::default(),
            smallest_quota: AtomicU64::new(u64::MAX),
            local: LocalPath::default(),
            scripts: Scripts::default(),
            cursors: Mutex::default(),
            waiters: Arc::new(Waiters::new(mode)),
            gate: async_lock::RwLock::default(),
            gatekeepers: Turns::default(),
            open_bytes: AtomicUsize::new(0),
            serving: AtomicUsize::new(0),
            keeps_expired: AtomicBool::new(false),
            is_sweeping: AtomicBool::new(false),
            removals_by_reads: async_lock::Semaphore::new(MAX_REMOVALS_BY_READS),
            stepping_back: Mutex::default(),
            is_updating_map: AtomicBool::new(false),
            looked_ms: AtomicU64::new(0),
            must_look: AtomicBool::new(false),
            is_read_only: AtomicBool::new(false),
            failure: Mutex::default(),
            is_closed: AtomicBool::new(false),
        }
    }

    pub(super) fn now(&self) -> Now {
        Now {
            monotonic_ms: self.now_ms(),
            wall_ms: self.runtime.wall_ms(),
        }
    }

    pub(super) fn now_ms(&self) -> u64 {
        // Never zero, which a replica takes for "not begun".
        self.runtime.monotonic().as_millis() as u64 + 1
    }

    /// What the deadlines of clients' requests are compared with: the time, less a recent pause of this process.
    pub(super) fn due_ms(&self) -> u64 {
        // A closed driver does not tick, which would look like an endless pause.
        if self.is_closed() {
            return self.now_ms();
        }
        self.pauses.lock().due_ms(self.now_ms())
    }

    pub(super) async fn sleep_ms(&self, time_ms: u64) {
        self.runtime.sleep(Duration::from_millis(time_ms)).await;
    }

    /// The shard that a range belongs to.
    pub(super) fn shard_of(&self, range: RangeId) -> usize {
        match range {
            META => 0,
            range => range as usize % self.shards.len(),
        }
    }

    pub(super) fn failure(&self) -> Option<Error> {
        self.failure.lock().clone()
    }

    /// Why the node takes no requests any more: it was closed, or has failed.
    pub(super) fn stop_reason(&self) -> Option<Error> {
        if self.is_closed.load(SeqCst) {
            let detail = "the node is shut down";
            return Some(Error::new(ErrorKind::Closed, "handling a request", detail));
        }
        self.failure()
    }

    /// Whether the store took no writes when that was last checked, at most a tick ago.
    pub(super) fn is_read_only(&self) -> bool {
        self.is_read_only.load(SeqCst)
    }

    /// Tells the shards whether the store takes writes at present.
    pub(super) fn look_at_store(self: &Arc<Self>) {
        let trouble = self.store.trouble();
        if let Some(error) = &trouble
            && error.kind() == ErrorKind::Lost
            && self.store.ranges().has_stopped()
        {
            return self.fail(error.clone());
        }
        let is_read_only = trouble.is_some();
        if self.is_read_only.swap(is_read_only, SeqCst) == is_read_only {
            return;
        }
        match trouble {
            Some(error) => tracing::warn!(%error, "node is temporarily rejecting writes"),
            None => tracing::info!("node is accepting writes again"),
        }
        for place in 0..self.shards.len() {
            self.step(place, |shard, now| {
                shard.step(now, NodeInput::ReadOnly(is_read_only));
            });
        }
    }

    pub(super) fn is_closed(&self) -> bool {
        self.is_closed.load(SeqCst)
    }

    /// Takes no requests from now on. False if the node was closed already.
    pub(super) fn set_closed(&self) -> bool {
        let was_closed = self.is_closed.swap(true, SeqCst);
        self.waiters.wake_all();
        !was_closed
    }

    /// Leadership has changed: publishes it at once, or with the next tick.
    pub(super) fn look_soon(self: &Arc<Self>) {
        self.must_look.store(true, SeqCst);
        if self.now_ms() >= self.looked_ms.load(SeqCst) + LOOKS_APART_MS {
            self.look();
        }
    }

    /// Runs work in the background, at once as far as it does not have to wait.
    pub(super) fn run(&self, work: impl Future<Output = ()> + MaybeSend + 'static) {
        self.run_boxed(Box::pin(work));
    }

    /// Not generic over the work, so that the runtime's `spawn` is compiled once.
    fn run_boxed(&self, mut work: Pin<Box<dyn Task>>) {
        if poll_once(&mut work).is_none() {
            self.runtime.spawn(Work::Ring, work);
        }
    }

    /// Stops everything on this node, as its storage has failed.
    pub(super) fn fail(self: &Arc<Self>, error: Error) {
        if self.is_closed() {
            return;
        }
        {
            let mut failure = self.failure.lock();
            if failure.is_some() {
                return;
            }
            // Logged first, because a thread that sees the failure may report its consequences.
            tracing::error!(%error, "node has stopped because its storage failed");
            *failure = Some(error);
        }
        for shard in &self.shards {
            let mut out = Outbox::default();
            shard.lock().stop(self.now(), &mut out);
            out.packets.into_iter().for_each(|packet| self.send(packet));
            out.wakers.into_iter().for_each(Waker::wake);
        }
        self.forget_remote();
        self.waiters.wake_all();
        // Clients must not be redirected here any more.
        self.look();
    }
}

pub(super) fn poll_once<F: Future + ?Sized>(work: &mut Pin<Box<F>>) -> Option<F::Output> {
    match work.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(done) => Some(done),
        Poll::Pending => None,
    }
}
