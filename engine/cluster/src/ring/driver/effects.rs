//! Steps shards and carries out their effects: packets, wake-ups and storage jobs. No effect runs under a shard's lock.

use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use super::inner::{Inner, poll_once};
use super::job::{Done, Job, perform};
use super::shard::{Outbox, Shard};
use super::slack::LARGE_BYTES;
use crate::ring::effect::{Effect, Now, Outcome};
use crate::ring::ids::{META, NodeId, RequestId};
use crate::ring::node::{NodeInput, Packet, Said};
use trilith_redis::Mode;
use trilith_store::{MaybeSend, Runtime, Storage, Work};

/// How long the keys of a replica that has left its range stay before they are destroyed.
const DESTROY_DELAY: Duration = Duration::from_millis(1_000);

impl<S: Storage, R: Runtime> Inner<S, R> {
    /// Steps a shard, and carries out its effects.
    pub(super) fn step<O>(
        self: &Arc<Self>,
        place: usize,
        act: impl FnOnce(&mut Shard<S, R>, Now) -> O,
    ) -> O {
        let (done, out) = self.with_shard(place, |shard, now, _| act(shard, now));
        self.carry_out(place, out);
        done
    }

    /// Steps a shard, and leaves its effects to [`carry_out_gathered`](Self::carry_out_gathered).
    pub(super) fn gather<O>(
        &self,
        place: usize,
        act: impl FnOnce(&mut Shard<S, R>, Now) -> O,
    ) -> O {
        let mut shard = self.shards[place].lock();
        let now = self.now();
        act(&mut shard, now)
    }

    /// Yields, so that other ready tasks can add to the gathered effects, and carries them out: one write to the log
    /// and one packet to each node serve all of them. If this is dropped meanwhile, the next packet or the next tick
    /// does it.
    pub(super) async fn carry_out_gathered(self: &Arc<Self>) {
        self.runtime.let_others_go().await;
        for place in 0..self.shards.len() {
            let mut shard = self.shards[place].lock();
            if shard.has_gathered() {
                let mut out = Outbox::default();
                shard.flush(self.now(), &mut out);
                drop(shard);
                self.carry_out(place, out);
            }
        }
    }

    fn with_shard<O>(
        &self,
        place: usize,
        act: impl FnOnce(&mut Shard<S, R>, Now, &mut Outbox<S, R>) -> O,
    ) -> (O, Outbox<S, R>) {
        let mut out = Outbox::default();
        let mut shard = self.shards[place].lock();
        let now = self.now();
        let done = act(&mut shard, now, &mut out);
        shard.flush(now, &mut out);
        (done, out)
    }

    /// Carries out a shard's effects, and those that follow from them, until all that is left has to wait.
    pub(super) fn carry_out(self: &Arc<Self>, place: usize, mut out: Outbox<S, R>) {
        loop {
            if let Some(observer) = &self.options.observer {
                for (range, event) in out.events {
                    observer.saw(range, event);
                }
            }
            for packet in out.packets {
                self.dispatch(packet);
            }
            out.wakers.into_iter().for_each(Waker::wake);
            for range in out.recalls {
                self.reclaim(range);
            }
            for call in out.calls {
                self.serve_call(call);
            }
            if out.comes_back {
                self.store.ranges().destroy_gathered();
            }
            if let Some(map) = out.map {
                self.learn_map(&map);
            }
            if out.leader_changed {
                self.look_soon();
            }
            if let Some(error) = out.failure {
                return self.fail(error);
            }
            let ended: Vec<Done<S, R>> = out
                .jobs
                .into_iter()
                .filter_map(|job| self.begin(place, job))
                .collect();
            if ended.is_empty() {
                return;
            }
            out = self.finish(place, ended);
        }
    }

    fn finish(&self, place: usize, ended: Vec<Done<S, R>>) -> Outbox<S, R> {
        let (_, out) = self.with_shard(place, |shard, now, out| {
            for done in ended {
                shard.take(now, done, out);
            }
        });
        out
    }

    /// Does a job at once, if it does not have to wait; otherwise a task does it.
    fn begin(self: &Arc<Self>, place: usize, job: Job<S, R>) -> Option<Done<S, R>> {
        if job.is_long() {
            self.begin_long(place, job);
            return None;
        }
        match job {
            Job::Map => self.begin_work(place, Arc::clone(self).read_and_keep()),
            job => self.begin_work(place, perform(self.store.clone(), job)),
        }
    }

    fn begin_work(
        self: &Arc<Self>,
        place: usize,
        work: impl Future<Output = Done<S, R>> + MaybeSend + 'static,
    ) -> Option<Done<S, R>> {
        let mut work = Box::pin(work);
        if let Some(done) = poll_once(&mut work) {
            return Some(done);
        }
        let this = Arc::clone(self);
        self.runtime.spawn(Work::Ring, async move {
            let done = work.await;
            this.resume(place, done);
        });
        None
    }

    /// Does a job in the background: neither heartbeats nor the task that has stepped the shard wait for it.
    fn begin_long(self: &Arc<Self>, place: usize, job: Job<S, R>) {
        let this = Arc::clone(self);
        let work = match job {
            // One range's reads are short, and on a busy machine they have to keep up with the writers.
            Job::ReadLog(..) if self.mode == Mode::Standalone => Work::Upkeep,
            _ => Work::Copies,
        };
        // A quorum may need the follower that these entries are read for.
        let urgent = matches!(job, Job::ReadLog(..)).then(|| self.runtime.expedite(work));
        self.runtime.spawn(work, async move {
            let _urgent = urgent;
            if matches!(job, Job::Effect(range, _, Effect::Destroy) if range != META) {
                // Replicas that leave at about the same time are destroyed in one batch. That of the meta range may
                // have to return at once, while a cluster forms.
                this.runtime.sleep(DESTROY_DELAY).await;
            }
            let done = perform(this.store.clone(), job).await;
            let runtime = this.runtime.clone();
            runtime.spawn(Work::Ring, async move { this.resume(place, done) });
        });
    }

    fn resume(self: &Arc<Self>, place: usize, done: Done<S, R>) {
        let out = self.finish(place, vec![done]);
        self.carry_out(place, out);
    }

    /// Sends a packet, except clients' writes to a node whose connection is broken: they were certainly not taken, so
    /// they may go to another node.
    fn dispatch(self: &Arc<Self>, mut packet: Packet) {
        if self.transport.is_cut(packet.to) {
            let is_asked = |said: &mut Said| said.forwarded().is_some();
            let asked: Vec<Said> = packet.said.extract_if(.., is_asked).collect();
            for asked in asked.iter().filter_map(Said::forwarded) {
                self.reject_forwarded(packet.to, asked.request);
            }
        }
        if !packet.said.is_empty() {
            self.send(packet);
        }
    }

    fn reject_forwarded(self: &Arc<Self>, node: NodeId, request: RequestId) {
        let outcome = Outcome::NotLeader(None);
        let answer = Packet {
            from: node,
            to: self.id,
            // The version of its map is not known.
            map_version: 0,
            said: vec![Said::Answered { request, outcome }],
        };
        // The request's number identifies the shard that has sent it.
        let place = (request % self.shards.len() as u64) as usize;
        self.step(place, |shard, now| {
            shard.step(now, NodeInput::Packet(answer))
        });
    }

    pub(super) fn send(&self, packet: Packet) {
        let asked = packet.said.iter().map(Said::forwarded_count).sum();
        if asked > 0 {
            self.counters.forwards.add(asked);
        }
        if let Some(bytes @ LARGE_BYTES..) = packet.said.iter().map(Said::data_bytes).max() {
            self.request_slack(bytes);
        }
        self.transport.send(packet);
    }
}
