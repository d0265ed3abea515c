//! The replicas on this node. The ranges are partitioned into shards, each with its own
//! [`ReplicaMux`](crate::ring::mux::ReplicaMux) behind a lock.
//!
//! A task that has input for a shard locks and steps it, and never holds the lock across an await. Effects are executed
//! without the lock: inline if they do not have to wait, otherwise by a spawned task. Their results are the input of
//! another step. This module makes no protocol decisions, so slow or reordered shards are no worse than a slow node.

mod durable;
mod effect_queue;
mod effects;
pub mod job;
mod maintenance;
mod replicas;
mod shard;

use std::sync::{Arc, Weak};
use std::task::Waker;

use parking_lot::{Mutex, MutexGuard};

use super::{Cluster, Env, RequestGroup};
use crate::ring::effect::{Input, Now, Outcome, ReadLevel};
use crate::ring::ids::{META, RangeId, RequestId};
use crate::ring::mux::MuxInput;
use shard::Outbox;
pub use shard::{Shard, Upcall};
use trilith_store::{Error, ErrorKind, MaybeSend, MaybeSync, Runtime, Storage};

/// The timeout of a request to a shard. Forwarded requests time out earlier.
pub const SHARD_TIMEOUT_MS: u64 = 10_000;

/// Handles [`Upcall`]s. It is called with no lock held.
pub trait UpcallHandler: MaybeSend + MaybeSync {
    fn handle(&self, upcall: Upcall);
}

/// All shards of a node.
pub struct Shards<S: Storage, R: Runtime> {
    env: Arc<Env<S, R>>,
    cluster: Arc<Cluster<S, R>>,
    all: Vec<Mutex<Shard<S, R>>>,
    handler: Weak<dyn UpcallHandler>,
}

#[inline]
pub fn shard_of(range: RangeId, count: usize) -> usize {
    match range {
        META => 0,
        range => range as usize % count,
    }
}

impl<S: Storage, R: Runtime> Shards<S, R> {
    pub fn new(
        env: &Arc<Env<S, R>>,
        cluster: &Arc<Cluster<S, R>>,
        all: Vec<Shard<S, R>>,
        handler: Weak<dyn UpcallHandler>,
    ) -> Self {
        Self {
            env: Arc::clone(env),
            cluster: Arc::clone(cluster),
            all: all.into_iter().map(Mutex::new).collect(),
            handler,
        }
    }

    pub fn count(&self) -> usize {
        self.all.len()
    }

    pub fn shard_of(&self, range: RangeId) -> usize {
        shard_of(range, self.all.len())
    }

    /// Returns the shard that sent a request to another node. The request ID encodes the shard.
    pub fn shard_of_request(&self, request: RequestId) -> usize {
        (request % self.all.len() as u64) as usize
    }

    pub fn lock(&self, range: RangeId) -> MutexGuard<'_, Shard<S, R>> {
        self.all[self.shard_of(range)].lock()
    }

    /// Locks the shards one at a time.
    pub fn lock_each(&self) -> impl Iterator<Item = MutexGuard<'_, Shard<S, R>>> {
        self.all.iter().map(Mutex::lock)
    }

    fn emit(&self, upcall: Upcall) {
        if let Some(handler) = self.handler.upgrade() {
            handler.handle(upcall);
        }
    }

    pub fn step_each(self: &Arc<Self>, action: impl Fn(&mut Shard<S, R>, Now)) {
        (0..self.all.len()).for_each(|index| self.step(index, &action));
    }

    /// Steps the replica of a range with an input that has no outcome.
    pub fn input(self: &Arc<Self>, range: RangeId, input: Input) {
        self.step(self.shard_of(range), |shard, now| {
            shard.step(now, MuxInput::Range(range, input));
        });
    }

    /// Submits a request on a range as part of a group. If it times out, its outcome is `fallback`.
    pub fn add_request(
        self: &Arc<Self>,
        group: &RequestGroup,
        range: RangeId,
        (timeout_ms, fallback): (u64, Outcome),
        input: impl FnOnce(RequestId) -> MuxInput,
    ) {
        self.step(self.shard_of(range), |shard, now| {
            let deadline_ms = now.monotonic_ms.saturating_add(timeout_ms);
            let request = shard.requests.add(group, deadline_ms, fallback);
            shard.step(now, input(request));
        });
    }

    /// Sends one request to the replica of a range, and waits for its outcome.
    pub async fn request(
        self: &Arc<Self>,
        range: RangeId,
        fallback: Outcome,
        input: impl FnOnce(RequestId) -> Input,
    ) -> Outcome {
        let group = RequestGroup::default();
        let input = |request| MuxInput::Range(range, input(request));
        self.add_request(&group, range, (SHARD_TIMEOUT_MS, fallback), input);
        group.wait_one().await
    }

    /// Submits a read index request as part of a group. [`Outcome::Read`] means that the index is applied locally.
    pub fn add_read(self: &Arc<Self>, group: &RequestGroup, range: RangeId, level: ReadLevel) {
        let read = |request| MuxInput::Read {
            request,
            range,
            level,
        };
        let timeout = (SHARD_TIMEOUT_MS, Outcome::NotLeader(None));
        self.add_request(group, range, timeout, read);
    }

    pub async fn read_index(self: &Arc<Self>, range: RangeId, level: ReadLevel) -> Outcome {
        let group = RequestGroup::default();
        self.add_read(&group, range, level);
        group.wait_one().await
    }

    /// Times out the requests, to shards and to other nodes, whose deadline is at most `now_ms`.
    pub fn expire_requests(&self, now_ms: u64) {
        let is_closed = self.env.is_closed();
        let expire =
            |mut shard: MutexGuard<'_, Shard<S, R>>| shard.requests.expire(now_ms, is_closed);
        let wakers = Vec::from_iter(self.lock_each().flat_map(expire));
        wakers.into_iter().for_each(Waker::wake);
        self.cluster.expire_requests(now_ms);
    }

    pub fn refresh_view(&self) {
        (self.cluster)
            .refresh_view(&|visit| self.lock_each().for_each(|mut shard| visit(&mut shard.mux)));
    }

    /// Publishes a change of leadership, either immediately or on the next tick.
    pub fn refresh_view_soon(&self) {
        if self.cluster.invalidate_view() {
            self.refresh_view();
        }
    }

    /// Checks whether the store currently accepts writes, and notifies the replicas of a change.
    pub fn check_store(self: &Arc<Self>) {
        let error = self.env.store.transient_error();
        if let Some(error) = &error
            && error.kind() == ErrorKind::Lost
            && self.env.store.ranges().has_stopped()
        {
            return self.fail(error.clone());
        }
        let is_read_only = error.is_some();
        if !self.env.set_read_only(is_read_only) {
            return;
        }
        match error {
            Some(error) => tracing::warn!(%error, "node is temporarily rejecting writes"),
            None => tracing::info!("node is accepting writes again"),
        }
        self.step_each(|shard, now| shard.step(now, MuxInput::ReadOnly(is_read_only)));
    }

    /// Stops the node because its storage has failed.
    pub fn fail(&self, error: Error) {
        let log =
            |error: &Error| tracing::error!(%error, "node has stopped because its storage failed");
        if self.env.set_failure(error, log) {
            self.stop_replicas();
        }
    }

    /// Stops the node for a reason that the host reports.
    pub fn stop(&self, error: Error) {
        if self.env.set_failure(error, |_| ()) {
            self.stop_replicas();
        }
    }

    fn stop_replicas(&self) {
        for shard in &self.all {
            let mut out = Outbox::default();
            shard.lock().stop(self.env.now(), &mut out);
            for packet in out.packets {
                self.cluster.send(packet);
            }
            out.wakers.into_iter().for_each(Waker::wake);
        }
        self.cluster.expire_requests(u64::MAX);
        self.emit(Upcall::Failed);
        // Stop redirecting clients to this node.
        self.refresh_view();
    }
}
