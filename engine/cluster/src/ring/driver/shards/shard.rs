//! A shard: a subset of the node's ranges, stepped under one lock. Its effects are executed after the lock is released.

use std::sync::Arc;
use std::task::Waker;

use super::durable::PendingAppends;
use super::effect_queue::{EffectQueue, QueueItem};
use super::job::{Completion, PinPurpose, StorageJob};
use crate::ring::driver::requests::PendingRequests;
use crate::ring::driver::{Env, ReplicaInteraction};
use crate::ring::effect::{Effect, Input, Now, Record};
use crate::ring::ids::{LogId, META, RangeId, RequestId};
use crate::ring::meta::ClusterMap;
use crate::ring::mux::{Call, MuxEffect, MuxInput, Packet, ReplicaMux};
use crate::ring::replica::Replica;
use crate::ring::store::{PiggybackedRead, ReadPosition};
use crate::ring::trace::Event;
use trilith_store::sorted::{Queue, SortedMap, sort_unstable};
use trilith_store::{Error, Result, Runtime, Storage};

/// A follower applies this many entries on another task, so that it can store and acknowledge the next ones meanwhile. For
/// fewer, the hand-off costs more than it saves. A leader gains nothing, because its replies wait for the apply.
const MIN_SPAWNED_APPLY_ENTRIES: usize = 128;

/// A notification from the shards to the driver's upper layers.
pub enum Upcall {
    /// The driver must release an owned range, because the range's Raft replica has input to process.
    Reclaim(RangeId),
    /// Another node has sent a call (a script, transaction or `WATCH`) for a range that this node leads.
    Call(Call),
    /// A shard has a newer cluster map.
    Map(Box<ClusterMap>),
    /// The node has stopped, because its storage has failed or the host has stopped it.
    Failed,
}

/// The effects of a step, to be executed without the lock.
pub(super) struct Outbox<S: Storage, R: Runtime> {
    pub(super) packets: Vec<Packet>,
    pub(super) wakers: Vec<Waker>,
    pub(super) upcalls: Vec<Upcall>,
    /// Whether a replica is being created while its range's previous replica is still being destroyed.
    pub(super) recreates_replica: bool,
    pub(super) jobs: Vec<StorageJob<S, R>>,
    /// Jobs that get a task of their own, so that the packets do not wait for them.
    pub(super) spawned_jobs: Vec<StorageJob<S, R>>,
    pub(super) failure: Option<Error>,
    /// Whether the known leader of any range has changed.
    pub(super) leader_changed: bool,
    /// Events for the observer.
    pub(super) events: Vec<(RangeId, Event)>,
}

impl<S: Storage, R: Runtime> Default for Outbox<S, R> {
    fn default() -> Self {
        Self {
            packets: Vec::new(),
            wakers: Vec::new(),
            upcalls: Vec::new(),
            recreates_replica: false,
            jobs: Vec::new(),
            spawned_jobs: Vec::new(),
            failure: None,
            leader_changed: false,
            events: Vec::new(),
        }
    }
}

/// The reads that are piggybacked on a request's writes, each with the number of the request's writes that precede it.
type ReadsAwaitingIndex<S, R> = Vec<(u64, Arc<PiggybackedRead<S, R>>)>;

/// The replicas of some ranges, with their pending effects and requests.
pub struct Shard<S: Storage, R: Runtime> {
    pub env: Arc<Env<S, R>>,
    pub mux: ReplicaMux,
    pub queues: SortedMap<RangeId, EffectQueue<S, R>>,
    pub requests: PendingRequests,
    /// The piggybacked reads of write requests whose log positions are not known yet.
    pub reads_awaiting_index: Queue<ReadsAwaitingIndex<S, R>>,
    pub effects: Vec<MuxEffect>,
    /// The ranges whose effect queues may be able to advance.
    dirty_ranges: Vec<RangeId>,
    pending_appends: PendingAppends,
    /// Whether the shard has been stepped since the last flush.
    has_buffered_effects: bool,
    map_version: u64,
    /// Whether the node has stopped, for example after a storage failure. From then on, no job is started.
    has_stopped: bool,
}

impl<S: Storage, R: Runtime> Shard<S, R> {
    pub fn new(env: &Arc<Env<S, R>>, mux: ReplicaMux) -> Self {
        Self {
            env: Arc::clone(env),
            mux,
            queues: SortedMap::new(),
            requests: PendingRequests::new(1),
            reads_awaiting_index: Queue::new(),
            effects: Vec::new(),
            dirty_ranges: Vec::new(),
            pending_appends: PendingAppends::default(),
            has_buffered_effects: false,
            map_version: 0,
            has_stopped: false,
        }
    }

    /// Adds the effect queue of a replica that was recovered from the store.
    pub fn add_queue(&mut self, range: RangeId, incarnation: LogId) {
        self.queues.insert(range, EffectQueue::new(incarnation));
    }

    pub fn step(&mut self, now: Now, input: MuxInput) {
        self.has_buffered_effects = true;
        self.mux.step(now, input, &mut self.effects);
    }

    /// Steps a range's replica, unless its incarnation has changed.
    fn step_replica(&mut self, now: Now, range: RangeId, incarnation: LogId, input: Input) {
        let is_current = (self.mux.replica(range))
            .is_some_and(|replica| replica.me().incarnation == incarnation);
        if is_current {
            self.notify_observer(range, ReplicaInteraction::Input(&input));
            self.step(now, MuxInput::Range(range, input));
        }
    }

    pub fn notify_observer(&self, range: RangeId, interaction: ReplicaInteraction<'_>) {
        if let Some(observer) = &self.env.options.observer {
            observer.on_interaction(range, interaction);
        }
    }

    /// Whether every append is durable.
    pub(super) fn is_idle(&self) -> bool {
        self.pending_appends.is_idle()
    }

    pub fn has_buffered_effects(&self) -> bool {
        self.has_buffered_effects
    }

    /// Moves the buffered effects to `out`.
    pub(super) fn flush(&mut self, now: Now, out: &mut Outbox<S, R>) {
        self.has_buffered_effects = false;
        let mut effects = std::mem::take(&mut self.effects);
        self.mux.flush(now, &mut effects);
        for effect in effects.drain(..) {
            self.route_effect(effect, out);
        }
        self.effects = effects;
        sort_unstable(&mut self.dirty_ranges, Ord::cmp);
        self.dirty_ranges.dedup();
        let mut touched = std::mem::take(&mut self.dirty_ranges);
        for range in touched.drain(..) {
            self.advance(range, out);
        }
        self.dirty_ranges = touched;
        let batches = self.pending_appends.start_batches();
        out.jobs.extend(batches.map(StorageJob::Persist));
        out.leader_changed |= self.mux.take_leader_change();
        if let Some(map) = self.mux.map()
            && map.version > self.map_version
        {
            self.map_version = map.version;
            out.upcalls.push(Upcall::Map(Box::new(map.clone())));
        }
        if self.has_stopped {
            out.jobs.clear();
            out.spawned_jobs.clear();
        }
    }

    fn route_effect(&mut self, effect: MuxEffect, out: &mut Outbox<S, R>) {
        match effect {
            MuxEffect::Packet(packet) => out.packets.push(packet),
            MuxEffect::Reply { request, outcome } => {
                self.reads_awaiting_index.remove(request);
                out.wakers.extend(self.requests.complete(request, outcome));
            }
            MuxEffect::Appended {
                request,
                range,
                first,
            } => self.assign_read_positions(request, range, first),
            MuxEffect::Call(call) => out.upcalls.push(Upcall::Call(call)),
            MuxEffect::Reclaim(range) => out.upcalls.push(Upcall::Reclaim(range)),
            MuxEffect::CreateReplica { range, me } => {
                self.notify_observer(range, ReplicaInteraction::Created(me));
                let new = || EffectQueue::new(me.incarnation);
                let queue = self.queues.entry(range).or_insert_with(new);
                out.recreates_replica |= !queue.is_idle();
                queue.push(QueueItem::CreateReplica(me));
                self.dirty_ranges.push(range);
            }
            MuxEffect::Range(range, effect) => self.route_range_effect(range, effect, out),
        }
    }

    /// Binds a request's piggybacked reads to log positions, now that its first entry is known, and adds them to the
    /// range's queue.
    fn assign_read_positions(&mut self, request: RequestId, range: RangeId, first: LogId) {
        if let Some(reads) = self.reads_awaiting_index.remove(request)
            && let Some(queue) = self.queues.get_mut(&range)
        {
            let bind = |(writes, read)| (ReadPosition::in_request(first, writes), read);
            queue.piggybacked_reads.extend(reads.into_iter().map(bind));
        }
    }

    fn route_range_effect(&mut self, range: RangeId, effect: Effect, out: &mut Outbox<S, R>) {
        self.notify_observer(range, ReplicaInteraction::Effect(&effect));
        let Some(queue) = self.queues.get_mut(&range) else {
            return;
        };
        self.env.counters.record_alert(range, &effect);
        let incarnation = queue.incarnation;
        match effect {
            Effect::Append {
                append,
                records,
                synced,
            } if queue.may_append() => self.append(range, append, &records, synced, out),
            Effect::SnapshotClose { id } => {
                queue.snapshots.remove(&id);
            }
            // The state is pinned, so the read need not be queued.
            Effect::SnapshotRead { id, number } => {
                if let Some(snapshot) = queue.snapshots.get(&id).cloned() {
                    let job = StorageJob::SnapshotRead(range, incarnation, snapshot, id, number);
                    out.jobs.push(job);
                }
            }
            Effect::ReadLog(read) => out.jobs.push(StorageJob::ReadLog(range, incarnation, read)),
            Effect::Trace(event) => out.events.push((range, event)),
            Effect::Send(_) | Effect::Reply { .. } | Effect::Appended { .. } => {}
            effect => {
                queue.push(QueueItem::Effect(effect));
                self.dirty_ranges.push(range);
            }
        }
    }

    fn append(
        &mut self,
        range: RangeId,
        append: u64,
        records: &[Record],
        synced: bool,
        out: &mut Outbox<S, R>,
    ) {
        if self.has_stopped {
            return;
        }
        let Some(incarnation) = self.queues.get(&range).map(|queue| queue.incarnation) else {
            return;
        };
        self.env.counters.appends.add(1);
        let replica = (range, incarnation);
        match self.env.store.append(range, incarnation, records) {
            Ok(append_end) => self
                .pending_appends
                .add(replica, append, append_end, synced),
            Err(error) => out.failure = Some(error),
        }
    }

    /// Starts the items of a range's queue that are ready.
    fn advance(&mut self, range: RangeId, out: &mut Outbox<S, R>) {
        while let Some(queue) = self.queues.get_mut(&range)
            && let Some(item) = queue.next()
        {
            let incarnation = queue.incarnation;
            let job = match item {
                QueueItem::CreateReplica(me) => {
                    queue.incarnation = me.incarnation;
                    queue.snapshots.clear();
                    StorageJob::CreateReplica(range, me)
                }
                QueueItem::Effect(Effect::Append {
                    append,
                    records,
                    synced,
                }) => {
                    self.append(range, append, &records, synced, out);
                    continue;
                }
                QueueItem::Effect(Effect::Apply(entries)) => {
                    let reads =
                        queue.take_piggybacked_reads(entries.last().map_or(0, |last| last.index));
                    let is_spawned = entries.len() >= MIN_SPAWNED_APPLY_ENTRIES
                        && !self.mux.replica(range).is_some_and(Replica::is_leader);
                    let job = StorageJob::Apply(range, incarnation, entries, reads);
                    if is_spawned {
                        out.spawned_jobs.push(job);
                        continue;
                    }
                    job
                }
                QueueItem::Effect(Effect::SnapshotOpen { id }) => {
                    self.env.counters.snapshots.add(1);
                    StorageJob::Pin(range, incarnation, PinPurpose::Snapshot(id))
                }
                QueueItem::Effect(Effect::Digest { at, span }) => {
                    StorageJob::Pin(range, incarnation, PinPurpose::Digest(at, span))
                }
                QueueItem::Effect(effect) => StorageJob::Effect(range, incarnation, effect),
            };
            out.jobs.push(job);
        }
    }

    /// Processes the result of a job. The next flush starts any work that it has unblocked.
    pub(super) fn finish_job(
        &mut self,
        now: Now,
        result: Completion<S, R>,
        out: &mut Outbox<S, R>,
    ) -> Result<()> {
        match result {
            Completion::Persisted(batch, persisted) => {
                self.pending_appends.finish_batch(&batch);
                persisted?;
                for ((range, incarnation), append) in batch.appends {
                    self.step_replica(now, range, incarnation, Input::Persisted { append });
                }
            }
            Completion::Applied(range, incarnation, upto, replies) => {
                let replies = replies?;
                self.finish_item(range);
                self.step_replica(now, range, incarnation, Input::Applied { upto, replies });
                if range == META {
                    out.jobs.push(StorageJob::ReadMap);
                }
            }
            Completion::Pinned(range, incarnation, purpose, pinned) => {
                let pinned = pinned?;
                self.finish_item(range);
                match purpose {
                    PinPurpose::Snapshot(id) => {
                        let (at, time_ms) = (pinned.at(), pinned.time_ms());
                        if let Some(queue) = self.queues.get_mut(&range) {
                            queue.snapshots.insert(id, pinned);
                        }
                        let input = Input::SnapshotOpened { id, at, time_ms };
                        self.step_replica(now, range, incarnation, input);
                    }
                    PinPurpose::Digest(at, span) => {
                        let job = StorageJob::Digest(range, incarnation, pinned, at, span);
                        out.jobs.push(job);
                    }
                }
            }
            Completion::Read(range, incarnation, input) => {
                self.step_replica(now, range, incarnation, input?);
            }
            Completion::Effect(range, incarnation, input) => {
                let input = input?;
                if range == META && matches!(input, Some(Input::SnapshotInstalled { .. })) {
                    out.jobs.push(StorageJob::ReadMap);
                }
                self.finish_item(range);
                if let Some(input) = input {
                    self.step_replica(now, range, incarnation, input);
                }
            }
            Completion::Map(map) => {
                if let Some(map) = map? {
                    self.mux.set_meta_version(map.version);
                    self.mux.update_map(map);
                }
            }
        }
        Ok(())
    }

    fn finish_item(&mut self, range: RangeId) {
        if let Some(queue) = self.queues.get_mut(&range) {
            queue.finish_item();
            self.dirty_ranges.push(range);
        }
    }

    /// Stops every range after a storage failure, and completes pending requests with their known or fallback outcomes.
    pub(super) fn stop(&mut self, now: Now, out: &mut Outbox<S, R>) {
        self.has_stopped = true;
        let ranges: Vec<RangeId> = self.mux.replicas().map(|replica| replica.id()).collect();
        for range in ranges {
            self.step(now, MuxInput::Range(range, Input::Failed));
        }
        self.flush(now, out);
        out.wakers.extend(self.requests.expire(u64::MAX, false));
    }
}
