//! Steps shards and executes their effects: packets, wake-ups and storage jobs. No effect runs under a shard's lock.

use std::pin::Pin;
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use super::Shards;
use super::job::{Completion, StorageJob, run_job};
use super::shard::{Outbox, Shard};
use crate::ring::HAS_PEERS;
use crate::ring::driver::env::poll_once;
use crate::ring::effect::{Effect, Now, Outcome};
use crate::ring::ids::{META, NodeId, RequestId};
use crate::ring::mux::{MuxInput, Packet, PeerMessage};
use trilith_redis::Mode;
use trilith_store::{MaybeSend, Runtime, Storage, Work};

/// The delay before the data of a replica that has left its range is destroyed.
const DESTROY_DELAY: Duration = Duration::from_millis(1_000);

impl<S: Storage, R: Runtime> Shards<S, R> {
    /// Steps a shard, and executes its effects.
    pub fn step(self: &Arc<Self>, index: usize, action: impl FnOnce(&mut Shard<S, R>, Now)) {
        let mut out = Outbox::default();
        self.step_buffered(index, |shard, now| {
            action(shard, now);
            shard.flush(now, &mut out);
        });
        self.execute_effects(index, out);
    }

    /// Steps a shard, and buffers its effects for [`execute_buffered`](Self::execute_buffered).
    pub fn step_buffered(&self, index: usize, action: impl FnOnce(&mut Shard<S, R>, Now)) {
        action(&mut self.all[index].lock(), self.env.now());
    }

    /// Yields so that other ready tasks can buffer more effects, and then executes them all, with one WAL write and one
    /// packet per node. If the future is dropped, the next packet or tick executes the effects.
    pub async fn execute_buffered(self: &Arc<Self>) {
        self.env.runtime.let_others_go().await;
        for index in 0..self.all.len() {
            let mut shard = self.all[index].lock();
            if shard.has_buffered_effects() {
                let mut out = Outbox::default();
                shard.flush(self.env.now(), &mut out);
                drop(shard);
                self.execute_effects(index, out);
            }
        }
    }

    /// Executes a shard's effects, and those that result from them, until all remaining work has to wait.
    fn execute_effects(self: &Arc<Self>, index: usize, mut out: Outbox<S, R>) {
        loop {
            if let Some(observer) = &self.env.options.observer {
                for (range, event) in out.events {
                    observer.on_event(range, event);
                }
            }
            if HAS_PEERS {
                for packet in out.packets {
                    self.send_packet(packet);
                }
            }
            out.wakers.into_iter().for_each(Waker::wake);
            out.upcalls.into_iter().for_each(|upcall| self.emit(upcall));
            if out.recreates_replica {
                self.env.store.ranges().expedite_destroys();
            }
            if out.leader_changed {
                self.refresh_view_soon();
            }
            if let Some(error) = out.failure {
                return self.fail(error);
            }
            for job in out.spawned_jobs {
                self.spawn_job(index, self.job_future(job));
            }
            let start = |job| self.start_job(index, job);
            let results = Vec::from_iter(out.jobs.into_iter().filter_map(start));
            if results.is_empty() {
                return;
            }
            out = self.finish_jobs(index, results);
        }
    }

    fn finish_jobs(&self, index: usize, results: Vec<Completion<S, R>>) -> Outbox<S, R> {
        let mut out = Outbox::default();
        self.step_buffered(index, |shard, now| {
            for result in results {
                if let Err(error) = shard.finish_job(now, result, &mut out) {
                    out.failure = Some(error);
                }
            }
            shard.flush(now, &mut out);
        });
        out
    }

    /// Runs a job inline and returns its result. If the job has to wait, spawns a task for it and returns `None`.
    fn start_job(
        self: &Arc<Self>,
        index: usize,
        job: StorageJob<S, R>,
    ) -> Option<Completion<S, R>> {
        if job.is_long_running() {
            self.spawn_long_job(index, job);
            return None;
        }
        let mut work = self.job_future(job);
        let result = poll_once(&mut work);
        if result.is_none() {
            self.spawn_job(index, work);
        }
        result
    }

    fn job_future(
        self: &Arc<Self>,
        job: StorageJob<S, R>,
    ) -> Pin<Box<impl Future<Output = Completion<S, R>> + MaybeSend + use<S, R>>> {
        let this = Arc::clone(self);
        Box::pin(async move {
            let result = run_job(&this.env, job).await;
            // A new cluster map is persisted before it takes effect.
            if let Completion::Map(Ok(Some(map))) = &result
                && map.version > this.cluster.map_version()
            {
                this.env.transport.persist_map(map).await;
            }
            result
        })
    }

    fn spawn_job(
        self: &Arc<Self>,
        index: usize,
        work: impl Future<Output = Completion<S, R>> + MaybeSend + 'static,
    ) {
        let this = Arc::clone(self);
        let resume = async move { this.resume(index, work.await) };
        self.env.runtime.spawn(Work::Ring, resume);
    }

    /// Runs a job in the background, so that it delays neither heartbeats nor the task that stepped the shard.
    fn spawn_long_job(self: &Arc<Self>, index: usize, job: StorageJob<S, R>) {
        let this = Arc::clone(self);
        let work = match job {
            // In standalone mode, log reads are short, and must keep up with the writers on a busy machine.
            StorageJob::ReadLog(..) if self.env.mode == Mode::Standalone => Work::Upkeep,
            _ => Work::Copies,
        };
        // Expedite log reads, because a quorum may depend on the follower that needs the entries.
        let urgent =
            matches!(job, StorageJob::ReadLog(..)).then(|| self.env.runtime.expedite(work));
        self.env.runtime.spawn(work, async move {
            let _urgent = urgent;
            if matches!(job, StorageJob::Effect(range, _, Effect::Destroy) if range != META) {
                // The delay batches the destruction of replicas that leave at about the same time. The meta range is
                // exempt, because its replica may have to be recreated immediately while a cluster forms.
                this.env.runtime.sleep(DESTROY_DELAY).await;
            }
            let result = run_job(&this.env, job).await;
            let runtime = this.env.runtime.clone();
            runtime.spawn(Work::Ring, async move { this.resume(index, result) });
        });
    }

    fn resume(self: &Arc<Self>, index: usize, result: Completion<S, R>) {
        let out = self.finish_jobs(index, vec![result]);
        self.execute_effects(index, out);
    }

    /// Sends a packet. If the connection is broken, forwarded client writes are rejected instead: they were certainly not
    /// delivered, so they can be retried on another node.
    fn send_packet(self: &Arc<Self>, mut packet: Packet) {
        if self.env.transport.is_disconnected(packet.to) {
            let is_forwarded = |message: &mut PeerMessage| message.forwarded().is_some();
            let messages: Vec<PeerMessage> = packet.messages.extract_if(.., is_forwarded).collect();
            for forwarded in messages.iter().filter_map(PeerMessage::forwarded) {
                self.reject_forwarded(packet.to, forwarded.request);
            }
        }
        if !packet.messages.is_empty() {
            self.cluster.send(packet);
        }
    }

    fn reject_forwarded(self: &Arc<Self>, node: NodeId, request: RequestId) {
        let outcome = Outcome::NotLeader(None);
        let response = Packet {
            from: node,
            to: self.env.id,
            // The peer's cluster map version is unknown.
            map_version: 0,
            messages: vec![PeerMessage::Response { request, outcome }],
        };
        self.step(self.shard_of_request(request), |shard, now| {
            shard.step(now, MuxInput::Packet(response))
        });
    }
}
