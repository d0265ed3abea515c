//! Steps shards and carries out their effects: packets, wake-ups and storage jobs. No effect runs under a shard's lock.

use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use super::Shards;
use super::job::{Done, StorageJob, perform};
use super::shard::{Outbox, Shard};
use crate::ring::driver::env::poll_once;
use crate::ring::effect::{Effect, Now, Outcome};
use crate::ring::ids::{META, NodeId, RequestId};
use crate::ring::node::{NodeInput, Packet, Said};
use trilith_redis::Mode;
use trilith_store::{Runtime, Storage, Work};

/// How long the keys of a replica that has left its range stay before they are destroyed.
const DESTROY_DELAY: Duration = Duration::from_millis(1_000);

impl<S: Storage, R: Runtime> Shards<S, R> {
    /// Steps a shard, and carries out its effects.
    pub fn step(self: &Arc<Self>, index: usize, act: impl FnOnce(&mut Shard<S, R>, Now)) {
        let mut out = Outbox::default();
        self.gather(index, |shard, now| {
            act(shard, now);
            shard.flush(now, &mut out);
        });
        self.carry_out(index, out);
    }

    /// Steps a shard, and leaves its effects to [`carry_out_gathered`](Self::carry_out_gathered).
    pub fn gather(&self, index: usize, act: impl FnOnce(&mut Shard<S, R>, Now)) {
        act(&mut self.all[index].lock(), self.env.now());
    }

    /// Yields, so that other ready tasks can add to the gathered effects, and carries them out: one write to the log
    /// and one packet to each node serve all of them. If this is dropped meanwhile, the next packet or the next tick
    /// does it.
    pub async fn carry_out_gathered(self: &Arc<Self>) {
        self.env.runtime.let_others_go().await;
        for index in 0..self.all.len() {
            let mut shard = self.all[index].lock();
            if shard.has_gathered() {
                let mut out = Outbox::default();
                shard.flush(self.env.now(), &mut out);
                drop(shard);
                self.carry_out(index, out);
            }
        }
    }

    /// Carries out a shard's effects, and those that follow from them, until all that is left has to wait.
    fn carry_out(self: &Arc<Self>, index: usize, mut out: Outbox<S, R>) {
        loop {
            if let Some(observer) = &self.env.options.observer {
                for (range, event) in out.events {
                    observer.saw(range, event);
                }
            }
            for packet in out.packets {
                self.send_packet(packet);
            }
            out.wakers.into_iter().for_each(Waker::wake);
            out.upcalls.into_iter().for_each(|upcall| self.emit(upcall));
            if out.comes_back {
                self.env.store.ranges().expedite_destroys();
            }
            if out.leader_changed {
                self.refresh_view_soon();
            }
            if let Some(error) = out.failure {
                return self.fail(error);
            }
            let begin = |job| self.begin(index, job);
            let ended = Vec::from_iter(out.jobs.into_iter().filter_map(begin));
            if ended.is_empty() {
                return;
            }
            out = self.finish(index, ended);
        }
    }

    fn finish(&self, index: usize, ended: Vec<Done<S, R>>) -> Outbox<S, R> {
        let mut out = Outbox::default();
        self.gather(index, |shard, now| {
            for done in ended {
                if let Err(error) = shard.finish_job(now, done, &mut out) {
                    out.failure = Some(error);
                }
            }
            shard.flush(now, &mut out);
        });
        out
    }

    /// Does a job at once, if it does not have to wait; otherwise a task does it.
    fn begin(self: &Arc<Self>, index: usize, job: StorageJob<S, R>) -> Option<Done<S, R>> {
        if job.is_long() {
            self.begin_long(index, job);
            return None;
        }
        let this = Arc::clone(self);
        let mut work = Box::pin(async move {
            let done = perform(&this.env, job).await;
            // A map is stored durably before anything follows from it.
            if let Done::Map(Ok(Some(map))) = &done
                && map.version > this.cluster.map_version()
            {
                this.env.transport.keep(map).await;
            }
            done
        });
        if let Some(done) = poll_once(&mut work) {
            return Some(done);
        }
        let this = Arc::clone(self);
        let resume = async move { this.resume(index, work.await) };
        self.env.runtime.spawn(Work::Ring, resume);
        None
    }

    /// Does a job in the background: neither heartbeats nor the task that has stepped the shard wait for it.
    fn begin_long(self: &Arc<Self>, index: usize, job: StorageJob<S, R>) {
        let this = Arc::clone(self);
        let work = match job {
            // One range's reads are short, and on a busy machine they have to keep up with the writers.
            StorageJob::ReadLog(..) if self.env.mode == Mode::Standalone => Work::Upkeep,
            _ => Work::Copies,
        };
        // A quorum may need the follower that these entries are read for.
        let urgent =
            matches!(job, StorageJob::ReadLog(..)).then(|| self.env.runtime.expedite(work));
        self.env.runtime.spawn(work, async move {
            let _urgent = urgent;
            if matches!(job, StorageJob::Effect(range, _, Effect::Destroy) if range != META) {
                // Replicas that leave at about the same time are destroyed in one batch. That of the meta range may
                // have to return at once, while a cluster forms.
                this.env.runtime.sleep(DESTROY_DELAY).await;
            }
            let done = perform(&this.env, job).await;
            let runtime = this.env.runtime.clone();
            runtime.spawn(Work::Ring, async move { this.resume(index, done) });
        });
    }

    fn resume(self: &Arc<Self>, index: usize, done: Done<S, R>) {
        let out = self.finish(index, vec![done]);
        self.carry_out(index, out);
    }

    /// Sends a packet, except clients' writes to a node whose connection is broken: they were certainly not taken, so
    /// they may go to another node.
    fn send_packet(self: &Arc<Self>, mut packet: Packet) {
        if self.env.transport.is_cut(packet.to) {
            let is_asked = |said: &mut Said| said.forwarded().is_some();
            let asked: Vec<Said> = packet.said.extract_if(.., is_asked).collect();
            for asked in asked.iter().filter_map(Said::forwarded) {
                self.reject_forwarded(packet.to, asked.request);
            }
        }
        if !packet.said.is_empty() {
            self.cluster.send(packet);
        }
    }

    fn reject_forwarded(self: &Arc<Self>, node: NodeId, request: RequestId) {
        let outcome = Outcome::NotLeader(None);
        let answer = Packet {
            from: node,
            to: self.env.id,
            // The version of its map is not known.
            map_version: 0,
            said: vec![Said::Answered { request, outcome }],
        };
        self.step(self.sender_of(request), |shard, now| {
            shard.step(now, NodeInput::Packet(answer))
        });
    }
}
