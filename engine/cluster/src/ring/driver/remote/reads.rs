//! Serves the reads that other nodes forward, as for a client of this node.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use super::pages::RemotePages;
use crate::ring::driver::requests::done;
use crate::ring::driver::rounds::read::Read;
use crate::ring::driver::{Cluster, Env, Handles, Keyspace, Rounds, Shards};
use crate::ring::effect::{Input, Outcome, ReadLevel, Refusal};
use crate::ring::ids::{NodeId, RangeId};
use crate::ring::node::{ForwardedRead, Said};
use trilith_redis::command::{Paging, command_in};
use trilith_store::{Runtime, Storage};

/// The most reads for other nodes in progress at a time.
const MAX_SERVED_READS: usize = 4096;

/// Once the replies to a packet take this much memory, its other reads are rejected, and their sender asks again.
const MAX_ANSWER_BYTES: u64 = 4 << 20;

/// The reads in progress for other nodes.
pub struct RemoteReads<S: Storage, R: Runtime> {
    env: Arc<Env<S, R>>,
    cluster: Arc<Cluster<S, R>>,
    shards: Arc<Shards<S, R>>,
    rounds: Arc<Rounds<S, R>>,
    keyspace: Arc<Keyspace<S, R>>,
    pages: Arc<RemotePages<S, R>>,
    serving: AtomicUsize,
}

impl<S: Storage, R: Runtime> RemoteReads<S, R> {
    pub fn new(
        handles: &Handles<S, R>,
        rounds: &Arc<Rounds<S, R>>,
        keyspace: &Arc<Keyspace<S, R>>,
        pages: &Arc<RemotePages<S, R>>,
    ) -> Self {
        Self {
            env: Arc::clone(&handles.env),
            cluster: Arc::clone(&handles.cluster),
            shards: Arc::clone(&handles.shards),
            rounds: Arc::clone(rounds),
            keyspace: Arc::clone(keyspace),
            pages: Arc::clone(pages),
            serving: AtomicUsize::new(0),
        }
    }

    /// Serves the reads of another node's packet, in order.
    pub fn serve(self: &Arc<Self>, to: NodeId, reads: Vec<(ForwardedRead, Paging)>) {
        let (this, count) = (Arc::clone(self), reads.len());
        let is_busy = self.serving.fetch_add(count, SeqCst) >= MAX_SERVED_READS
            || self.env.stop_reason().is_some();
        self.env.spawn(async move {
            let (mut answers, mut granted) = (Vec::with_capacity(count), None);
            let mut bytes = 0;
            for (asked, paging) in &reads {
                let mut outcome = match is_busy || bytes > MAX_ANSWER_BYTES {
                    true => Outcome::Refused(Refusal::Busy),
                    false => this.read_here(asked, *paging, &mut granted).await,
                };
                if let Outcome::Done { reply, .. } = &mut outcome {
                    bytes += reply.logical_bytes();
                    this.pages.export(reply);
                }
                let request = asked.request;
                answers.push(Said::AnsweredRead { request, outcome });
            }
            this.serving.fetch_sub(count, SeqCst);
            this.cluster.send_all(to, answers);
        });
    }

    /// `granted` is the last request for a read index and its outcome. It holds for all reads that arrived together.
    async fn read_here(
        &self,
        asked: &ForwardedRead,
        paging: Paging,
        granted: &mut Option<(RangeId, ReadLevel, Outcome)>,
    ) -> Outcome {
        let (range, level) = (asked.range, asked.level);
        let Some(command) = command_in(&asked.payload) else {
            // The command may be of a later version, which another node may know.
            return Outcome::NotLeader(None);
        };
        if command.bypasses_apply() {
            return match self.keyspace.read_keys_here(&command, level).await {
                Some(reply) => done(reply, 0),
                None => Outcome::NotLeader(None),
            };
        }
        if let Some(lane) = self.shards.lock(range).lanes.get_mut(&range) {
            lane.reads += 1;
        }
        let mut has_elapsed = false;
        loop {
            let outcome = if has_elapsed {
                let elapse = |request| Input::Elapse { request };
                (self.shards.request(range, Outcome::NotLeader(None), elapse)).await
            } else if let Some((.., outcome)) = granted
                .as_ref()
                .filter(|last| (last.0, last.1) == (range, level))
            {
                outcome.clone()
            } else {
                let outcome = self.shards.read_index(range, level).await;
                granted.insert((range, level, outcome)).2.clone()
            };
            let Outcome::Read { index, behind_ms } = outcome else {
                return outcome;
            };
            let strong_at = behind_ms.is_none().then_some(index);
            let read = (self.rounds).read_state(range, &command, strong_at, has_elapsed, paging);
            match read.await {
                Ok(Read::Answer(reply)) => return done(reply, index),
                Ok(Read::Elapses) if self.shards.leads(range) => has_elapsed = true,
                Ok(Read::Elapses) => return Outcome::NotLeader(self.shards.leader_of(range)),
                Ok(Read::Again) | Err(_) => return Outcome::NotLeader(None),
            }
        }
    }
}
