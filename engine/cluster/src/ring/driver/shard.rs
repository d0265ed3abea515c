//! Some of the node's ranges, stepped under one lock. The effects are handed out, and carried out without the lock.

use std::sync::Arc;
use std::task::Waker;

use super::counters::Counters;
use super::durable::Waits;
use super::job::{Done, Job, Part, Pinned};
use super::lane::{Lane, Order};
use super::options::{DriverOptions, Exchange, Observer};
use super::requests::Waiting;
use super::riders::Unplaced;
use crate::ring::effect::{Effect, Input, Now, Record};
use crate::ring::ids::{LogId, META, RangeId};
use crate::ring::membership::Configuration;
use crate::ring::meta::Map;
use crate::ring::node::{Call, Node, NodeEffect, NodeInput, Packet};
use crate::ring::store::RangeStore;
use crate::ring::trace::Event;
use trilith_store::sorted::{Queue, SortedMap, sort_unstable};
use trilith_store::{Error, Result, Runtime, Storage};

/// The effects of a step, to be carried out without the lock.
pub(super) struct Outbox<S: Storage, R: Runtime> {
    pub(super) packets: Vec<Packet>,
    pub(super) wakers: Vec<Waker>,
    /// Ranges under exclusive ownership whose replicas have input to process.
    pub(super) recalls: Vec<RangeId>,
    /// Other nodes' calls.
    pub(super) calls: Vec<Call>,
    /// A replica begins where an earlier one is still being destroyed.
    pub(super) comes_back: bool,
    pub(super) jobs: Vec<Job<S, R>>,
    /// The storage has failed.
    pub(super) failure: Option<Error>,
    /// A newer map than before.
    pub(super) map: Option<Map>,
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
            recalls: Vec::new(),
            calls: Vec::new(),
            comes_back: false,
            jobs: Vec::new(),
            failure: None,
            map: None,
            leader_changed: false,
            events: Vec::new(),
        }
    }
}

/// See the module.
pub(super) struct Shard<S: Storage, R: Runtime> {
    pub(super) node: Node,
    pub(super) lanes: SortedMap<RangeId, Lane<S, R>>,
    pub(super) waiting: Waiting,
    /// The riders of requests whose entries are not known yet.
    pub(super) unplaced: Queue<Unplaced<S, R>>,
    pub(super) store: RangeStore<S, R>,
    pub(super) counters: Arc<Counters>,
    pub(super) effects: Vec<NodeEffect>,
    pub(super) touched: Vec<RangeId>,
    /// Observes the effects and inputs of the replicas.
    pub(super) observer: Option<Arc<dyn Observer>>,
    /// Bytes of a part of a snapshot.
    pub(super) part_bytes: usize,
    durable: Waits,
    /// It was stepped, and the effects have not been handed out yet.
    has_gathered: bool,
    map_version: u64,
    /// The storage has failed: no job begins any more.
    has_stopped: bool,
}

impl<S: Storage, R: Runtime> Shard<S, R> {
    pub(super) fn new(
        node: Node,
        store: RangeStore<S, R>,
        counters: Arc<Counters>,
        options: &DriverOptions,
    ) -> Self {
        Self {
            node,
            lanes: SortedMap::new(),
            waiting: Waiting::new(1),
            unplaced: Queue::new(),
            store,
            counters,
            effects: Vec::new(),
            touched: Vec::new(),
            observer: options.observer.clone(),
            part_bytes: options.part_bytes,
            durable: Waits::default(),
            has_gathered: false,
            map_version: 0,
            has_stopped: false,
        }
    }

    /// Adds a lane for a replica that the store holds.
    pub(super) fn add_lane(&mut self, range: RangeId, incarnation: LogId) {
        self.lanes.insert(range, Lane::new(incarnation));
    }

    pub(super) fn step(&mut self, now: Now, input: NodeInput) {
        self.has_gathered = true;
        self.node.step(now, input, &mut self.effects);
    }

    /// Gives a replica an input, if it still is the one with this incarnation.
    fn tell(&mut self, now: Now, range: RangeId, incarnation: LogId, input: Input) {
        let is_here = self
            .node
            .range(range)
            .is_some_and(|range| range.me().incarnation == incarnation);
        if is_here {
            self.note(range, Exchange::Input(&input));
            self.step(now, NodeInput::Range(range, input));
        }
    }

    pub(super) fn note(&self, range: RangeId, exchange: Exchange<'_>) {
        if let Some(observer) = &self.observer {
            observer.exchanged(range, exchange);
        }
    }

    /// Whether no append waits to become durable.
    pub(super) fn is_idle(&self) -> bool {
        self.durable.is_idle()
    }

    /// Whether there are effects of steps that have not been handed out.
    pub(super) fn has_gathered(&self) -> bool {
        self.has_gathered
    }

    /// Hands out the gathered effects of steps.
    pub(super) fn flush(&mut self, now: Now, out: &mut Outbox<S, R>) {
        self.has_gathered = false;
        let mut effects = std::mem::take(&mut self.effects);
        self.node.flush(now, &mut effects);
        for effect in effects.drain(..) {
            self.sort_out(effect, out);
        }
        self.effects = effects;
        sort_unstable(&mut self.touched, Ord::cmp);
        self.touched.dedup();
        let mut touched = std::mem::take(&mut self.touched);
        for range in touched.drain(..) {
            self.advance(range, out);
        }
        self.touched = touched;
        out.jobs.extend(self.durable.begin().map(Job::Settle));
        out.leader_changed |= self.node.take_leader_change();
        if let Some(map) = self.node.map()
            && map.version > self.map_version
        {
            self.map_version = map.version;
            out.map = Some(map.clone());
        }
        if self.has_stopped {
            out.jobs.clear();
        }
    }

    fn sort_out(&mut self, effect: NodeEffect, out: &mut Outbox<S, R>) {
        match effect {
            NodeEffect::Packet(packet) => out.packets.push(packet),
            NodeEffect::Reply { request, outcome } => {
                self.unplaced.remove(request);
                out.wakers.extend(self.waiting.answer(request, outcome));
            }
            NodeEffect::Appended {
                request,
                range,
                first,
            } => self.place_riders(request, range, first),
            NodeEffect::Call(call) => out.calls.push(call),
            NodeEffect::Reclaim(range) => out.recalls.push(range),
            NodeEffect::Begin { range, me } => {
                self.note(range, Exchange::Begun(me));
                let lane = self
                    .lanes
                    .entry(range)
                    .or_insert_with(|| Lane::new(me.incarnation));
                out.comes_back |= !lane.is_clear();
                lane.push(Order::Begin(me, Configuration::unknown()));
                self.touched.push(range);
            }
            NodeEffect::Range(range, effect) => self.take_effect(range, effect, out),
        }
    }

    fn take_effect(&mut self, range: RangeId, effect: Effect, out: &mut Outbox<S, R>) {
        self.note(range, Exchange::Effect(&effect));
        let Some(lane) = self.lanes.get_mut(&range) else {
            return;
        };
        self.counters.notice(range, &effect);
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
                    let (incarnation, snapshot) = (lane.incarnation, Arc::clone(snapshot));
                    let part = Part {
                        id,
                        number,
                        bytes: self.part_bytes,
                    };
                    let job = Job::SnapshotRead(range, incarnation, snapshot, part);
                    out.jobs.push(job);
                }
            }
            Effect::ReadLog(request) => {
                out.jobs
                    .push(Job::ReadLog(range, lane.incarnation, request))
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
        self.counters.appends.add(1);
        match self.store.append(range, incarnation, records) {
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
                Order::Begin(me, configuration) => {
                    lane.incarnation = me.incarnation;
                    lane.snapshots.clear();
                    Job::Begin(range, me, configuration)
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
                    Job::Apply(range, incarnation, entries, riders)
                }
                Order::Effect(Effect::SnapshotOpen { id }) => {
                    self.counters.snapshots.add(1);
                    Job::Pin(range, incarnation, Pinned::Snapshot(id))
                }
                Order::Effect(Effect::Digest { at, span }) => {
                    Job::Pin(range, incarnation, Pinned::Digest(at, span))
                }
                Order::Effect(effect) => Job::Effect(range, incarnation, effect),
            };
            out.jobs.push(job);
        }
    }

    /// Takes the result of a job. The next flush goes on from there.
    pub(super) fn take(&mut self, now: Now, done: Done<S, R>, out: &mut Outbox<S, R>) {
        if let Err(error) = self.try_take(now, done, out) {
            out.failure = Some(error);
        }
    }

    fn try_take(&mut self, now: Now, done: Done<S, R>, out: &mut Outbox<S, R>) -> Result<()> {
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
                    out.jobs.push(Job::Map);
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
                            .push(Job::Digest(range, incarnation, pinned, at, span))
                    }
                }
            }
            Done::Read(range, incarnation, input) => {
                self.tell(now, range, incarnation, input?);
            }
            Done::Effect(range, incarnation, input) => {
                let input = input?;
                if range == META && matches!(input, Some(Input::SnapshotInstalled { .. })) {
                    out.jobs.push(Job::Map);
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
        self.waiting.give_up(&mut out.wakers);
    }
}
