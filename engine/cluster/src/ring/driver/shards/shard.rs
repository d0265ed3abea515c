//! Some of the node's ranges, stepped under one lock. The effects are handed out, and carried out without the lock.

use std::sync::Arc;
use std::task::Waker;

use super::durable::PendingAppends;
use super::job::{Done, Pinned, StorageJob};
use super::lane::{Lane, Order};
use crate::ring::driver::requests::Requests;
use crate::ring::driver::{Env, Exchange};
use crate::ring::effect::{Effect, Input, Now, Record};
use crate::ring::ids::{LogId, META, RangeId, RequestId};
use crate::ring::meta::Map;
use crate::ring::node::{Call, Node, NodeEffect, NodeInput, Packet};
use crate::ring::store::Rider;
use crate::ring::trace::Event;
use trilith_store::sorted::{Queue, SortedMap, sort_unstable};
use trilith_store::{Error, Result, Runtime, Storage};

/// What the shards need from the parts above them.
pub enum Upcall {
    /// The replica of a range under exclusive ownership has input to process.
    Reclaim(RangeId),
    /// Another node has called a range that is led here.
    Call(Call),
    /// A shard has a newer map.
    Map(Box<Map>),
    /// The storage has failed.
    Failed,
}

/// The effects of a step, to be carried out without the lock.
pub(super) struct Outbox<S: Storage, R: Runtime> {
    pub(super) packets: Vec<Packet>,
    pub(super) wakers: Vec<Waker>,
    pub(super) upcalls: Vec<Upcall>,
    /// A replica begins where an earlier one is still being destroyed.
    pub(super) comes_back: bool,
    pub(super) jobs: Vec<StorageJob<S, R>>,
    /// The storage has failed.
    pub(super) failure: Option<Error>,
    /// The leader of some range has changed, as far as known here.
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
            comes_back: false,
            jobs: Vec::new(),
            failure: None,
            leader_changed: false,
            events: Vec::new(),
        }
    }
}

/// The riders of a request, each with the number of the write before it.
type Unplaced<S, R> = Vec<(u64, Arc<Rider<S, R>>)>;

/// The replicas of some ranges, with their pending effects and requests.
pub struct Shard<S: Storage, R: Runtime> {
    pub env: Arc<Env<S, R>>,
    pub node: Node,
    pub lanes: SortedMap<RangeId, Lane<S, R>>,
    pub requests: Requests,
    /// The riders of requests whose entries are not known yet.
    pub unplaced: Queue<Unplaced<S, R>>,
    pub effects: Vec<NodeEffect>,
    /// The ranges whose lanes may be able to advance.
    touched: Vec<RangeId>,
    durable: PendingAppends,
    /// It was stepped, and the effects have not been handed out yet.
    has_gathered: bool,
    map_version: u64,
    /// The storage has failed: no job begins any more.
    has_stopped: bool,
}

impl<S: Storage, R: Runtime> Shard<S, R> {
    pub fn new(env: &Arc<Env<S, R>>, node: Node) -> Self {
        Self {
            env: Arc::clone(env),
            node,
            lanes: SortedMap::new(),
            requests: Requests::new(1),
            unplaced: Queue::new(),
            effects: Vec::new(),
            touched: Vec::new(),
            durable: PendingAppends::default(),
            has_gathered: false,
            map_version: 0,
            has_stopped: false,
        }
    }

    /// Adds a lane for a replica that the store holds.
    pub fn add_lane(&mut self, range: RangeId, incarnation: LogId) {
        self.lanes.insert(range, Lane::new(incarnation));
    }

    pub fn step(&mut self, now: Now, input: NodeInput) {
        self.has_gathered = true;
        self.node.step(now, input, &mut self.effects);
    }

    /// Gives a replica an input, if it still is the one with this incarnation.
    fn tell(&mut self, now: Now, range: RangeId, incarnation: LogId, input: Input) {
        let is_here = (self.node.range(range)).is_some_and(|it| it.me().incarnation == incarnation);
        if is_here {
            self.note(range, Exchange::Input(&input));
            self.step(now, NodeInput::Range(range, input));
        }
    }

    pub fn note(&self, range: RangeId, exchange: Exchange<'_>) {
        if let Some(observer) = &self.env.options.observer {
            observer.exchanged(range, exchange);
        }
    }

    /// Whether no append waits to become durable.
    pub(super) fn is_idle(&self) -> bool {
        self.durable.is_idle()
    }

    /// Whether there are effects of steps that have not been handed out.
    pub fn has_gathered(&self) -> bool {
        self.has_gathered
    }

    /// Hands out the gathered effects of steps.
    pub(super) fn flush(&mut self, now: Now, out: &mut Outbox<S, R>) {
        self.has_gathered = false;
        let mut effects = std::mem::take(&mut self.effects);
        self.node.flush(now, &mut effects);
        for effect in effects.drain(..) {
            self.route_effect(effect, out);
        }
        self.effects = effects;
        sort_unstable(&mut self.touched, Ord::cmp);
        self.touched.dedup();
        let mut touched = std::mem::take(&mut self.touched);
        for range in touched.drain(..) {
            self.advance(range, out);
        }
        self.touched = touched;
        out.jobs
            .extend(self.durable.begin().map(StorageJob::Settle));
        out.leader_changed |= self.node.take_leader_change();
        if let Some(map) = self.node.map()
            && map.version > self.map_version
        {
            self.map_version = map.version;
            out.upcalls.push(Upcall::Map(Box::new(map.clone())));
        }
        if self.has_stopped {
            out.jobs.clear();
        }
    }

    fn route_effect(&mut self, effect: NodeEffect, out: &mut Outbox<S, R>) {
        match effect {
            NodeEffect::Packet(packet) => out.packets.push(packet),
            NodeEffect::Reply { request, outcome } => {
                self.unplaced.remove(request);
                out.wakers.extend(self.requests.answer(request, outcome));
            }
            NodeEffect::Appended {
                request,
                range,
                first,
            } => self.place_riders(request, range, first),
            NodeEffect::Call(call) => out.upcalls.push(Upcall::Call(call)),
            NodeEffect::Reclaim(range) => out.upcalls.push(Upcall::Reclaim(range)),
            NodeEffect::Begin { range, me } => {
                self.note(range, Exchange::Begun(me));
                let new = || Lane::new(me.incarnation);
                let lane = self.lanes.entry(range).or_insert_with(new);
                out.comes_back |= !lane.is_clear();
                lane.push(Order::Begin(me));
                self.touched.push(range);
            }
            NodeEffect::Range(range, effect) => self.take_effect(range, effect, out),
        }
    }

    /// Hands a request's riders to their range, now that its first entry is known.
    fn place_riders(&mut self, request: RequestId, range: RangeId, first: LogId) {
        if let Some(riders) = self.unplaced.remove(request)
            && let Some(lane) = self.lanes.get_mut(&range)
        {
            let place = |(number, rider)| (first.plus(number), rider);
            lane.riders.extend(riders.into_iter().map(place));
        }
    }

    fn take_effect(&mut self, range: RangeId, effect: Effect, out: &mut Outbox<S, R>) {
        self.note(range, Exchange::Effect(&effect));
        let Some(lane) = self.lanes.get_mut(&range) else {
            return;
        };
        self.env.counters.notice(range, &effect);
        match effect {
            Effect::Append {
                append,
                records,
                synced,
            } if lane.may_append() => self.append(range, append, &records, synced, out),
            Effect::SnapshotClose { id } => {
                lane.snapshots.remove(&id);
            }
            // The state is pinned: it can be read whatever else happens.
            Effect::SnapshotRead { id, number } => {
                if let Some(snapshot) = lane.snapshots.get(&id) {
                    let job = StorageJob::SnapshotRead(
                        range,
                        lane.incarnation,
                        snapshot.clone(),
                        id,
                        number,
                    );
                    out.jobs.push(job);
                }
            }
            Effect::ReadLog(request) => {
                out.jobs
                    .push(StorageJob::ReadLog(range, lane.incarnation, request))
            }
            Effect::Trace(event) => out.events.push((range, event)),
            Effect::Send(_) | Effect::Reply { .. } | Effect::Appended { .. } => {}
            effect => {
                lane.push(Order::Effect(effect));
                self.touched.push(range);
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
        let Some(incarnation) = self.lanes.get(&range).map(|lane| lane.incarnation) else {
            return;
        };
        self.env.counters.appends.add(1);
        match self.env.store.append(range, incarnation, records) {
            Ok(ticket) => self
                .durable
                .add((range, incarnation), append, ticket, synced),
            Err(error) => out.failure = Some(error),
        }
    }

    /// Begins the orders of a range that can begin.
    fn advance(&mut self, range: RangeId, out: &mut Outbox<S, R>) {
        while let Some(lane) = self.lanes.get_mut(&range)
            && let Some(order) = lane.next()
        {
            let incarnation = lane.incarnation;
            let job = match order {
                Order::Begin(me) => {
                    lane.incarnation = me.incarnation;
                    lane.snapshots.clear();
                    StorageJob::Begin(range, me)
                }
                Order::Effect(Effect::Append {
                    append,
                    records,
                    synced,
                }) => {
                    self.append(range, append, &records, synced, out);
                    continue;
                }
                Order::Effect(Effect::Apply(entries)) => {
                    let riders = lane.take_riders(entries.last().map_or(0, |last| last.index));
                    StorageJob::Apply(range, incarnation, entries, riders)
                }
                Order::Effect(Effect::SnapshotOpen { id }) => {
                    self.env.counters.snapshots.add(1);
                    StorageJob::Pin(range, incarnation, Pinned::Snapshot(id))
                }
                Order::Effect(Effect::Digest { at, span }) => {
                    StorageJob::Pin(range, incarnation, Pinned::Digest(at, span))
                }
                Order::Effect(effect) => StorageJob::Effect(range, incarnation, effect),
            };
            out.jobs.push(job);
        }
    }

    /// Takes the result of a job. The next flush goes on from there.
    pub(super) fn finish_job(
        &mut self,
        now: Now,
        done: Done<S, R>,
        out: &mut Outbox<S, R>,
    ) -> Result<()> {
        match done {
            Done::Settled(batch, settled) => {
                self.durable.ended(&batch);
                settled?;
                for ((range, incarnation), append) in batch.appends {
                    self.tell(now, range, incarnation, Input::Settled { append });
                }
            }
            Done::Applied(range, incarnation, upto, replies) => {
                let replies = replies?;
                self.go_on(range);
                self.tell(now, range, incarnation, Input::Applied { upto, replies });
                if range == META {
                    out.jobs.push(StorageJob::Map);
                }
            }
            Done::Pinned(range, incarnation, what_for, pinned) => {
                let pinned = pinned?;
                self.go_on(range);
                match what_for {
                    Pinned::Snapshot(id) => {
                        let (at, time_ms) = (pinned.at(), pinned.time_ms());
                        if let Some(lane) = self.lanes.get_mut(&range) {
                            lane.snapshots.insert(id, pinned);
                        }
                        let input = Input::SnapshotOpened { id, at, time_ms };
                        self.tell(now, range, incarnation, input);
                    }
                    Pinned::Digest(at, span) => {
                        out.jobs
                            .push(StorageJob::Digest(range, incarnation, pinned, at, span))
                    }
                }
            }
            Done::Read(range, incarnation, input) => {
                self.tell(now, range, incarnation, input?);
            }
            Done::Effect(range, incarnation, input) => {
                let input = input?;
                if range == META && matches!(input, Some(Input::SnapshotInstalled { .. })) {
                    out.jobs.push(StorageJob::Map);
                }
                self.go_on(range);
                if let Some(input) = input {
                    self.tell(now, range, incarnation, input);
                }
            }
            Done::Map(map) => {
                if let Some(map) = map? {
                    self.node.note_held(map.version);
                    self.node.learn(map);
                }
            }
        }
        Ok(())
    }

    /// The order that a range's next one waited for is done.
    fn go_on(&mut self, range: RangeId) {
        if let Some(lane) = self.lanes.get_mut(&range) {
            lane.done();
            self.touched.push(range);
        }
    }

    /// Stops every range, as the storage has failed, and answers pending requests with what is known.
    pub(super) fn stop(&mut self, now: Now, out: &mut Outbox<S, R>) {
        self.has_stopped = true;
        let ranges: Vec<RangeId> = self.node.ranges().map(|range| range.id()).collect();
        for range in ranges {
            self.step(now, NodeInput::Range(range, Input::Failed));
        }
        self.flush(now, out);
        out.wakers.extend(self.requests.expire(u64::MAX, false));
    }
}
