//! Serves reads that other nodes forward, as if they came from a local client.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use super::pages::RemotePages;
use crate::ring::driver::proposer::read::ReadResult;
use crate::ring::driver::requests::done_outcome;
use crate::ring::driver::{Cluster, Env, Handles, Keyspace, Proposer, Shards};
use crate::ring::effect::{Input, Outcome, ReadLevel, Rejection};
use crate::ring::ids::{NodeId, RangeId};
use crate::ring::mux::{ForwardedRead, PeerMessage};
use trilith_redis::command::{Paging, command_in};
use trilith_store::{Runtime, Storage};

/// The maximum number of concurrent reads for other nodes.
const MAX_SERVED_READS: usize = 4096;

/// Once the replies to a packet exceed this size, the packet's remaining reads are rejected, and the sender retries them.
const MAX_RESPONSE_BYTES: u64 = 4 << 20;

/// Serves the reads that other nodes forward.
pub struct RemoteReads<S: Storage, R: Runtime> {
    env: Arc<Env<S, R>>,
    cluster: Arc<Cluster<S, R>>,
    shards: Arc<Shards<S, R>>,
    proposer: Arc<Proposer<S, R>>,
    keyspace: Arc<Keyspace<S, R>>,
    pages: Arc<RemotePages<S, R>>,
    in_flight: AtomicUsize,
}

impl<S: Storage, R: Runtime> RemoteReads<S, R> {
    pub fn new(
        handles: &Handles<S, R>,
        proposer: &Arc<Proposer<S, R>>,
        keyspace: &Arc<Keyspace<S, R>>,
        pages: &Arc<RemotePages<S, R>>,
    ) -> Self {
        Self {
            env: Arc::clone(&handles.env),
            cluster: Arc::clone(&handles.cluster),
            shards: Arc::clone(&handles.shards),
            proposer: Arc::clone(proposer),
            keyspace: Arc::clone(keyspace),
            pages: Arc::clone(pages),
            in_flight: AtomicUsize::new(0),
        }
    }

    /// Serves the reads of another node's packet, in order.
    pub fn serve(self: &Arc<Self>, to: NodeId, reads: Vec<(ForwardedRead, Paging)>) {
        let (this, count) = (Arc::clone(self), reads.len());
        let is_busy = self.in_flight.fetch_add(count, SeqCst) >= MAX_SERVED_READS
            || self.env.stop_reason().is_some();
        self.env.spawn(async move {
            let (mut responses, mut barrier) = (Vec::with_capacity(count), None);
            let mut bytes = 0;
            for (read, paging) in &reads {
                let mut outcome = match is_busy || bytes > MAX_RESPONSE_BYTES {
                    true => Outcome::Rejected(Rejection::Busy),
                    false => this.read_locally(read, *paging, &mut barrier).await,
                };
                if let Outcome::Done { reply, .. } = &mut outcome {
                    bytes += reply.logical_bytes();
                    this.pages.export(reply);
                }
                let request = read.request;
                responses.push(PeerMessage::ReadResponse { request, outcome });
            }
            this.in_flight.fetch_sub(count, SeqCst);
            this.cluster.send_all(to, responses);
        });
    }

    /// Serves one forwarded read. `last_barrier` caches the last read index request and its outcome, which is valid for all
    /// reads that arrived together.
    async fn read_locally(
        &self,
        forwarded: &ForwardedRead,
        paging: Paging,
        last_barrier: &mut Option<(RangeId, ReadLevel, Outcome)>,
    ) -> Outcome {
        let (range, level) = (forwarded.range, forwarded.level);
        let Some(command) = command_in(&forwarded.payload) else {
            // A command that cannot be decoded may come from a newer version, so another node may support it.
            return Outcome::NotLeader(None);
        };
        if command.bypasses_apply() {
            return match self.keyspace.read_keys_locally(&command, level).await {
                Some(reply) => done_outcome(reply, 0),
                None => Outcome::NotLeader(None),
            };
        }
        if let Some(queue) = self.shards.lock(range).queues.get_mut(&range) {
            queue.reads += 1;
        }
        let mut has_advanced_clock = false;
        loop {
            let outcome = if has_advanced_clock {
                let advance = |request| Input::AdvanceClock { request };
                let fallback = Outcome::NotLeader(None);
                self.shards.request(range, fallback, advance).await
            } else if let Some((last_range, last_level, outcome)) = last_barrier
                && (*last_range, *last_level) == (range, level)
            {
                outcome.clone()
            } else {
                let outcome = self.shards.read_index(range, level).await;
                last_barrier.insert((range, level, outcome)).2.clone()
            };
            let Outcome::Read { index, behind_ms } = outcome else {
                return outcome;
            };
            let read_index = behind_ms.is_none().then_some(index);
            let read =
                (self.proposer).read_state(range, &command, read_index, has_advanced_clock, paging);
            match read.await {
                Ok(ReadResult::Reply(reply)) => return done_outcome(reply, index),
                Ok(ReadResult::StaleClock) if self.shards.leads(range) => has_advanced_clock = true,
                Ok(ReadResult::StaleClock) => {
                    return Outcome::NotLeader(self.shards.leader_of(range));
                }
                Ok(ReadResult::Retry) | Err(_) => return Outcome::NotLeader(None),
            }
        }
    }
}
