//! A node: all the ranges that one store holds, stepped together.
//!
//! The node routes inputs to its ranges, merges their messages for another node into one packet, begins replicas where
//! a leader wants one, and forwards clients' requests to the leader. Like a range it does no I/O: a driver carries out
//! the effects.

mod deadline;
mod forward;
mod interface;
mod orphans;
mod ownership;
mod pace;
mod packet;
mod pauses;
mod receipts;
mod serve;
mod steer;
mod throttle;

use super::effect::{Effect, Input, Now, Outcome};
use super::ids::{LogId, NodeId, RangeId};
use super::message::{Body, Message};
use super::replica::{Options, Recovered, Replica};
use trilith_store::random::Random;
use trilith_store::sorted::{SortedMap, sort_unstable};

use forward::{Forwards, Sent};
use pace::Pace;
use packet::Packets;
use serve::Served;
use steer::{OWN, Steering};
use throttle::Throttle;

pub use deadline::{Deadline, PeerClock};
pub use interface::{NodeEffect, NodeInput, Others};
pub use packet::{
    Forwarded, ForwardedRead, Inquiry, OldestWaiter, Packet, PageRequest, RequestKind,
    RequestStatus, Said,
};
pub(crate) use pauses::{MAX_TICK_GAP_MS, Pauses};
pub use serve::{Call, Origin};
pub use steer::Progress;

/// What concerns all replicas of a node's process, including those that it begins later.
#[derive(Debug, Default)]
struct Process {
    /// Identifies the process, and so its monotonic clock.
    token: u64,
    /// The store accepts no writes at present.
    is_read_only: bool,
    is_stalled: bool,
    is_rolled_back: bool,
}

/// A node. See the module.
pub struct Node {
    id: NodeId,
    options: Options,
    random: Random,
    ranges: SortedMap<RangeId, Replica>,
    /// Ranges under exclusive ownership, and the inputs that are kept back for them.
    local: SortedMap<RangeId, Vec<Input>>,
    /// The last incarnation of each range's replicas that were destroyed here: none of them may come back.
    destroyed: SortedMap<RangeId, LogId>,
    forwards: Forwards,
    pauses: Pauses,
    served: Served,
    packets: Packets,
    steering: Steering,
    throttle: Throttle,
    pace: Pace,
    others: Others,
    /// Which share of the node's ranges this is, and of how many.
    share: (u64, u64),
    process: Process,
    /// Ranges that have something to hand out.
    touched: Vec<RangeId>,
    /// Whether the ranges that are led here have changed since that was last asked.
    leader_changed: bool,
    effects: Vec<Effect>,
}

impl Node {
    /// A node without ranges. `seed` determines its random numbers.
    pub fn new(id: NodeId, options: Options, seed: u64) -> Self {
        let mut random = Random::new(seed);
        Self {
            id,
            options,
            forwards: Forwards::new(random.next()),
            pauses: Pauses::default(),
            served: Served::default(),
            random,
            ranges: SortedMap::new(),
            local: SortedMap::new(),
            destroyed: SortedMap::new(),
            packets: Packets::default(),
            steering: Steering::default(),
            throttle: Throttle::default(),
            pace: Pace::default(),
            others: Others::default(),
            share: (0, 1),
            process: Process::default(),
            touched: Vec::new(),
            leader_changed: false,
            effects: Vec::new(),
        }
    }

    /// Makes this node one of `of` shares that are driven separately, each with some of the node's ranges. The first
    /// one acts for all where it matters; forwarded requests get numbers that are `place` modulo `of`.
    pub fn share(&mut self, place: u64, of: u64) {
        self.share = (place, of.max(1));
        self.forwards.share_numbers(place, of.max(1));
    }

    /// Sets the token by which other nodes name this process in deadlines.
    pub fn set_token(&mut self, token: u64) {
        self.process.token = token;
    }

    /// Notes what the driver has learned of other nodes.
    pub fn note_others(&mut self, others: Others) {
        for replica in self.ranges.values_mut() {
            replica.set_slack(others.slack_ms, &others.leader_slack_ms);
            replica.set_standings(&others.standings);
        }
        self.others = others;
    }

    /// Adds a range as its store found it.
    pub fn restore(&mut self, recovered: Recovered) {
        let seed = self.random.next();
        let range = recovered.range;
        let replica = Replica::restore(recovered, self.options.clone(), seed);
        self.ranges.insert(range, replica);
    }

    /// Notes that the store has parts of a range's snapshot from before a restart.
    pub fn note_stored_chunks(&mut self, range: RangeId) {
        if let Some(replica) = self.ranges.get_mut(&range) {
            replica.note_stored_chunks();
        }
    }

    /// Notes a replica that was destroyed here before a restart.
    pub fn remember_destroyed(&mut self, range: RangeId, incarnation: LogId) {
        let last = self.destroyed.entry(range).or_default();
        *last = incarnation.max(*last);
    }

    /// Takes one input; its effects come with the next [`flush`](Self::flush), so that many inputs share
    /// an append and a packet.
    pub fn step(&mut self, now: Now, input: NodeInput, out: &mut Vec<NodeEffect>) {
        match input {
            NodeInput::Tick => self.tick(now, out),
            NodeInput::Packet(packet) => self.unpack(now, packet, out),
            NodeInput::Range(range, input) => self.step_range(now, range, input, out),
            NodeInput::ReadOnly(is_read_only) => {
                self.process.is_read_only = is_read_only;
                self.step_all(now, &Input::ReadOnly(is_read_only), out);
            }
            NodeInput::Stalled(is_stalled) => {
                self.process.is_stalled = is_stalled;
                (self.ranges.values_mut()).for_each(|replica| replica.set_stalled(is_stalled));
            }
            NodeInput::RolledBack => {
                self.process.is_rolled_back = true;
                self.step_all(now, &Input::RolledBack, out);
            }
            NodeInput::Stopping => self.ranges.values_mut().for_each(Replica::set_stopping),
            NodeInput::Write {
                request,
                range,
                payloads,
                at_least,
                has_riders,
                deadline_ms,
            } => {
                let (kind, key) = (RequestKind::Write, (request, range));
                let mut sent = Sent::new(now, kind, key, payloads, at_least, deadline_ms);
                sent.has_riders = has_riders;
                self.submit(now, sent, out)
            }
            NodeInput::Call(asked, deadline_ms) => {
                let (key, payloads) = ((asked.request, asked.range), vec![asked.payload]);
                let sent = Sent::new(
                    now,
                    RequestKind::Call,
                    key,
                    payloads,
                    asked.at_least,
                    deadline_ms,
                );
                self.submit(now, sent, out)
            }
            NodeInput::Answer { request, outcome } => self.answer(request, outcome, out),
            NodeInput::Read {
                request,
                range,
                level,
            } => self.read(now, request, range, level, out),
        }
    }

    /// Hands out what the steps since the last flush have gathered.
    pub fn flush(&mut self, now: Now, out: &mut Vec<NodeEffect>) {
        sort_unstable(&mut self.touched, Ord::cmp);
        self.touched.dedup();
        self.fill_throttle(now);
        let mut touched = std::mem::take(&mut self.touched);
        for range in touched.drain(..) {
            let mut effects = std::mem::take(&mut self.effects);
            if let Some(replica) = self.ranges.get_mut(&range) {
                let was_leader = replica.is_leader();
                let map = self.steering.map.as_ref();
                let is_throttled =
                    !map.is_some_and(|map| steer::has_permanent_learners(map, replica));
                replica.feed_learners(if is_throttled {
                    self.throttle.left()
                } else {
                    usize::MAX
                });
                replica.flush(now, &mut effects);
                let fed = replica.take_fed();
                self.throttle.charge(if is_throttled { fed } else { 0 });
                self.leader_changed |= replica.is_leader() != was_leader;
            }
            self.sort_out(range, effects, out);
        }
        self.touched = touched;
        self.release_parts(out);
        let packets = self.packets.take(self.id, self.map_version());
        out.extend(packets.map(NodeEffect::Packet));
    }

    fn tick(&mut self, now: Now, out: &mut Vec<NodeEffect>) {
        if let pause_ms @ 1.. = self.pauses.tick(now.monotonic_ms) {
            for replica in self.ranges.values_mut() {
                replica.postpone_undecided(pause_ms);
            }
        }
        self.step_all(now, &Input::Tick, out);
        self.tick_forwards(now, out);
        self.served.expire(now);
        self.set_pace(now);
        self.steer(now, out);
        self.look_after_orphans(now);
    }

    fn set_pace(&mut self, now: Now) {
        let waits = self.ranges.values().filter_map(Replica::oldest_write_ms);
        let waits_ms = waits
            .min()
            .map(|oldest_ms| now.monotonic_ms.saturating_sub(oldest_ms));
        let moves = self.ranges.values().any(Replica::has_learners);
        let at_once = self
            .steering
            .map
            .as_ref()
            .map_or(0, |map| map.moving.at_once);
        let allowed = (u64::from(at_once), self.share.1);
        self.pace.note(now.monotonic_ms, waits_ms, moves, allowed);
    }

    fn step_all(&mut self, now: Now, input: &Input, out: &mut Vec<NodeEffect>) {
        let ranges: Vec<RangeId> = self.ranges.keys().copied().collect();
        for range in ranges {
            self.step_range(now, range, input.clone(), out);
        }
    }

    fn step_range(&mut self, now: Now, range: RangeId, input: Input, out: &mut Vec<NodeEffect>) {
        let Some(input) = self.keep_back(range, input, out) else {
            return;
        };
        if let Input::Applied { upto, replies } = &input {
            self.redeem_receipts(range, upto.index, replies, out);
        }
        if let Input::SnapshotRead { bytes, .. } = &input {
            self.throttle.charge(bytes.len());
        }
        let mut effects = std::mem::take(&mut self.effects);
        let is_upgraded = self.is_upgraded();
        if let Some(replica) = self.ranges.get_mut(&range) {
            let was_leader = replica.is_leader();
            replica.set_upgraded(is_upgraded);
            replica.step(now, input, &mut effects);
            self.leader_changed |= replica.is_leader() != was_leader;
            self.touched.push(range);
        } else if let Some(request) = super::replica::request_of(&input) {
            // The replica was removed after the driver had chosen it. Without a reply, the request would time out.
            let outcome = Outcome::NotLeader(self.hint(range));
            effects.push(Effect::Reply { request, outcome });
        }
        self.sort_out(range, effects, out);
    }

    /// Packs messages, answers requests, and passes the other effects on to the driver.
    fn sort_out(&mut self, range: RangeId, mut effects: Vec<Effect>, out: &mut Vec<NodeEffect>) {
        for effect in effects.drain(..) {
            match effect {
                Effect::Send(message) => {
                    self.packets.add(message.to.node, Said::Replica(message));
                }
                // Whether a change of the node's own has taken effect shows the next time it looks.
                Effect::Reply { request, .. } if request & OWN != 0 => {}
                Effect::Reply { request, outcome } => self.answer(request, outcome, out),
                Effect::Appended { request, first } => out.push(NodeEffect::Appended {
                    request,
                    range,
                    first,
                }),
                Effect::Apply(entries) => {
                    self.scan_receipts(range, &entries, out);
                    out.push(NodeEffect::Range(range, Effect::Apply(entries)));
                }
                Effect::Destroy => {
                    if let Some(replica) = self.ranges.remove(&range) {
                        self.leader_changed |= replica.is_leader();
                        self.remember_destroyed(range, replica.me().incarnation);
                    }
                    out.push(NodeEffect::Range(range, Effect::Destroy));
                }
                Effect::SnapshotRead { id, number } => self.throttle.queue(range, id, number),
                Effect::SnapshotClose { id } => {
                    self.throttle.forget(id);
                    out.push(NodeEffect::Range(range, Effect::SnapshotClose { id }));
                }
                effect => out.push(NodeEffect::Range(range, effect)),
            }
        }
        self.effects = effects;
    }

    fn unpack(&mut self, now: Now, packet: Packet, out: &mut Vec<NodeEffect>) {
        if packet.to != self.id {
            return;
        }
        self.compare_maps(packet.from, packet.map_version);
        for said in packet.said {
            match said {
                Said::Replica(message) => self.hear(now, message, out),
                Said::Asked(_) | Said::AskedInTerm { .. } | Said::Request { .. } => {
                    self.take_forwarded(now, packet.from, said, out)
                }
                Said::Extend {
                    request, deadline, ..
                } => self.take_extension(packet.from, request, deadline),
                Said::Inquiry(inquiry) => self.take_inquiry(now, packet.from, inquiry),
                Said::Status { request, status } => self.take_status(now, request, status),
                Said::Map(map) => self.learn(*map),
                Said::Greeting => self.greeted(packet.from, packet.map_version),
                Said::Probe(range, member) => self.take_probe(now, range, member, out),
                Said::Answered { request, outcome } => {
                    self.take_answer(now, request, outcome, out);
                }
                // Handled by the driver.
                Said::Led(_)
                | Said::Health(_)
                | Said::Quota(_)
                | Said::LargeTransfer(_)
                | Said::Hold { .. }
                | Said::AskedToPage(_)
                | Said::Pages(_)
                | Said::Watches { .. }
                | Said::AskedHost { .. }
                | Said::Waiting(_)
                | Said::AskedToRead(_)
                | Said::AnsweredRead { .. } => {}
            }
        }
    }

    fn hear(&mut self, now: Now, message: Message, out: &mut Vec<NodeEffect>) {
        if !self.ranges.contains_key(&message.range) {
            self.begin_copy(now, &message, out);
        }
        self.step_range(now, message.range, Input::Message(message), out);
    }

    /// Begins a replica if a leader wants one here and there is none yet.
    fn begin_copy(&mut self, now: Now, message: &Message, out: &mut Vec<NodeEffect>) {
        let from_leader = matches!(message.body, Body::Append(_) | Body::Chunk(_));
        let (range, me) = (message.range, message.to);
        let was_destroyed = self
            .destroyed
            .get(&range)
            .is_some_and(|&last| me.incarnation <= last);
        if was_destroyed
            && me.node == self.id
            && let Some(gone) = message.answer_of_one_gone()
        {
            self.packets.add(gone.to.node, Said::Replica(gone));
        }
        // A founding member has its replica from the beginning, or has lost it for good.
        if self.process.is_read_only
            || !from_leader
            || was_destroyed
            || me.incarnation == LogId::default()
            || me.node != self.id
        {
            return;
        }
        let seed = self.random.next();
        let mut replica = Replica::empty(range, me, self.options.clone(), seed);
        replica.set_stalled(self.process.is_stalled);
        self.ranges.insert(range, replica);
        out.push(NodeEffect::Begin { range, me });
        if self.process.is_rolled_back {
            // The lost part of the store may have had this very replica.
            self.step_range(now, range, Input::RolledBack, out);
        }
    }

    // Queries of drivers, clients and observers.

    /// Whether the ranges that are led here have changed since the last call.
    pub fn take_leader_change(&mut self) -> bool {
        std::mem::take(&mut self.leader_changed)
    }

    /// Its id.
    pub fn id(&self) -> NodeId {
        self.id
    }

    /// A range that it holds.
    pub fn range(&self, range: RangeId) -> Option<&Replica> {
        self.ranges.get(&range)
    }

    /// The time of a range that it holds: see [`Replica::read_clock`].
    pub fn read_clock(&mut self, range: RangeId, now: Now) -> Option<u64> {
        Some(self.ranges.get_mut(&range)?.read_clock(now))
    }

    /// The ranges that it holds, by number.
    pub fn ranges(&self) -> impl Iterator<Item = &Replica> {
        self.ranges.values()
    }
}
