//! The ring itself: time, and the queue of events that are due.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use super::action::{Action, Number};
use super::clients::Clients;
use super::events::{Events, Kind, Row, row_of};
use super::leaderships::Leaderships;
use super::operate::Weather;
use super::options::RingOptions;
use super::packets::{Gist, MESSAGES_MOST, PacketView, Reported, gist, view};
use super::record::Record;
use super::script::Script;
use super::verdict::Found;
use crate::TestRuntime;
use crate::digest::Digest;
use crate::invariants::Invariants;
use crate::machine::{Founding, Machine};
use crate::network::Network;
use crate::proposals::Proposals;
use crate::wire::{Gathered, Said, Wire};
use crate::world::note_packet;
use trilith_cluster::ring::node::Packet;
use trilith_cluster::ring::trace::Event;
use trilith_cluster::ring::{NodeId, Quorum, RangeId};
use trilith_redis::slot::RANGE_COUNT;
use trilith_store::random::Random;
use trilith_store::sorted::{SortedMap, SortedSet};
use trilith_store::{Result, Runtime};

/// Packets with news that are kept for [`Ring::packet`].
const PACKETS_MOST: usize = 2_000;
/// How far one call looks for the next event.
const QUIET_MOST_US: u64 = 10_000_000;

/// An event that is due at some time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Due {
    /// A packet arrives.
    Arrival(u64),
    /// The load's next request.
    Load(u64),
    /// Pending changes of the cluster are looked after.
    Tend,
}

/// A packet on its way.
pub(super) struct Flight {
    pub(super) from: usize,
    pub(super) to: usize,
    pub(super) sent_us: u64,
    pub(super) arrives_us: u64,
    /// Its most important message; none if it carries nothing but heartbeats.
    pub(super) news: Option<Gist>,
    packet: Packet,
}

/// A packet that was sent, kept for [`Ring::packet`].
struct Seen {
    id: u64,
    from: Number,
    to: Number,
    sent_us: u64,
    count: usize,
    packet: Packet,
}

/// A cluster of real nodes that is driven from outside. See the [module](super).
pub struct Ring {
    pub(super) options: RingOptions,
    pub(super) quorum: Quorum,
    /// Every quorum so far has promised that no write is lost and no read is stale.
    pub(super) has_promised: bool,
    /// The actions that went beyond that promise.
    pub(super) paid: Option<String>,
    pub(super) runtime: TestRuntime,
    pub(super) now_us: u64,
    queue: BinaryHeap<Reverse<(u64, u64, Due)>>,
    serial: u64,
    pub(super) random: Random,
    pub(super) network: Network,
    pub(super) weather: Weather,
    pub(super) gathered: Arc<Gathered>,
    pub(super) machines: Vec<Machine>,
    pub(super) flights: SortedMap<u64, Flight>,
    next_packet: u64,
    seen: VecDeque<Seen>,
    reported: Reported,
    pub(super) clients: Clients,
    pub(super) record: Record,
    pub(super) found: SortedMap<u16, Found>,
    /// Ranges that were recovered or have elected a leader since a check last found them calm.
    pub(super) shaken: SortedSet<RangeId>,
    pub(super) leaderships: Leaderships,
    pub(super) invariants: Invariants,
    pub(super) events: Events,
    pub(super) digest: Digest,
    pub(super) proposals: Proposals,
    pub(super) steps: Vec<(u64, Action)>,
}

impl Ring {
    /// Opens a ring: its nodes have founded their cluster, and there were no requests yet.
    ///
    /// # Errors
    /// `Invalid` if the options make no sense.
    pub fn open(options: RingOptions) -> Result<Self> {
        options.check()?;
        let mut random = Random::new(options.seed);
        let runtime = TestRuntime::new(random.next());
        let network = Network::new(super::options::MACHINES_MOST, random.fork());
        let gathered = Arc::<Gathered>::default();
        let clients = Clients::new(random.fork());
        let founding = Founding {
            nodes: options.nodes,
            quorum: options.quorum,
            arcs: RANGE_COUNT,
        };
        let driver = options.driver();
        let (machines, map) = Machine::found(&founding, &driver, &runtime, &gathered, &mut random)?;
        let number_of = |node: NodeId| number_in(&machines, node);
        let mut ring = Self {
            quorum: options.quorum,
            has_promised: promises(options.quorum),
            paid: None,
            now_us: runtime.monotonic().as_micros() as u64 + 1,
            queue: BinaryHeap::new(),
            serial: 0,
            random,
            network,
            weather: Weather::default(),
            flights: SortedMap::new(),
            next_packet: 1,
            seen: VecDeque::new(),
            reported: Reported::default(),
            clients,
            record: Record::default(),
            found: SortedMap::new(),
            shaken: SortedSet::new(),
            leaderships: Leaderships::new(&map, number_of),
            invariants: Invariants::new(false),
            events: Events::default(),
            digest: Digest::default(),
            proposals: Proposals::default(),
            steps: Vec::new(),
            options,
            runtime,
            gathered,
            machines,
        };
        ring.after(super::proposals::TEND_US, Due::Tend);
        ring.run_to(ring.now_us);
        Ok(ring)
    }

    /// Repeats the run that a script describes.
    ///
    /// # Errors
    /// `Invalid` if an action of the script is not possible.
    pub fn replay(script: &Script) -> Result<Self> {
        let mut ring = Self::open(script.options.clone())?;
        for (at_us, action) in &script.steps {
            ring.run_to(*at_us);
            ring.act(action.clone())?;
        }
        ring.run_to(script.end_us);
        Ok(ring)
    }

    /// The options it was opened with, and every action until now.
    pub fn script(&self) -> Script {
        Script {
            options: self.options.clone(),
            steps: self.steps.clone(),
            end_us: self.now_us,
        }
    }

    /// Virtual microseconds since it was opened.
    pub fn now_us(&self) -> u64 {
        self.now_us
    }

    /// Equal for equal runs, on any platform: a hash of every packet, request and reply, and of their times.
    pub fn trace_hash(&self) -> String {
        format!("{:016x}", self.digest.value())
    }

    /// Lets this much virtual time pass.
    pub fn advance(&mut self, by_us: u64) {
        self.run_to(self.now_us.saturating_add(by_us));
    }

    /// Lets time pass until the next event, even if that is only the tick of a node's clock.
    pub fn step(&mut self) {
        if let Some(at_us) = self.next_at() {
            self.run_to(at_us);
        }
    }

    /// Lets time pass until there is a new row in the trace, ten virtual seconds at most.
    pub fn advance_to_event(&mut self) {
        let (before, until_us) = (self.events.count, self.now_us + QUIET_MOST_US);
        while self.events.count == before && self.now_us < until_us {
            match self.next_at().filter(|&at_us| at_us <= until_us) {
                Some(at_us) => self.run_to(at_us),
                None => self.run_to(until_us),
            }
        }
    }

    /// The trace since the last call, [`COLUMNS`](super::COLUMNS) numbers a row, and how many rows had to be dropped
    /// before it.
    pub fn take_events(&mut self) -> (Vec<f64>, u64) {
        self.events.take()
    }

    /// The contents of a recent packet that had news.
    pub fn packet(&self, id: u64) -> Option<PacketView> {
        let seen = self.seen.iter().rev().find(|seen| seen.id == id)?;
        Some(PacketView {
            id,
            from: seen.from,
            to: seen.to,
            sent_ms: seen.sent_us as f64 / 1000.0,
            count: seen.count,
            messages: seen.packet.said.iter().map(view).collect(),
        })
    }

    pub(super) fn after(&mut self, delay_us: u64, due: Due) {
        self.at(self.now_us + delay_us, due);
    }

    fn at(&mut self, at_us: u64, due: Due) {
        self.serial += 1;
        self.queue
            .push(Reverse((at_us.max(self.now_us), self.serial, due)));
    }

    /// When the next event is due.
    fn next_at(&self) -> Option<u64> {
        let queued = self.queue.peek().map(|Reverse((at_us, ..))| *at_us);
        let timer = self.runtime.next_timer();
        let timer_us = timer.map(|due| (due.as_nanos().div_ceil(1_000)) as u64);
        queued.into_iter().chain(timer_us).min()
    }

    /// Runs all events up to a time. One call or many make no difference.
    pub(super) fn run_to(&mut self, until_us: u64) {
        self.settle();
        while let Some(at_us) = self.next_at().filter(|&at_us| at_us <= until_us) {
            self.pass_to(at_us);
            while let Some(Reverse((_, _, due))) = self.take_due() {
                self.happen(due);
            }
            self.settle();
        }
        self.pass_to(until_us);
    }

    fn pass_to(&mut self, at_us: u64) {
        if at_us <= self.now_us {
            return self.runtime.advance(Duration::ZERO);
        }
        self.now_us = at_us;
        self.invariants.set_now(at_us / 1000);
        let target = Duration::from_micros(at_us);
        let by = target.saturating_sub(self.runtime.monotonic());
        self.runtime.advance(by);
    }

    fn take_due(&mut self) -> Option<Reverse<(u64, u64, Due)>> {
        let Reverse((at_us, ..)) = self.queue.peek()?;
        (*at_us <= self.now_us).then(|| self.queue.pop()).flatten()
    }

    /// Carries out everything that is due at this moment.
    pub(super) fn settle(&mut self) {
        loop {
            self.runtime.run_until_idle();
            let said = self.gathered.take();
            if said.is_empty() {
                return;
            }
            for (place, life, said) in said {
                if self.machines[place].life == life {
                    self.hear(place, said);
                }
            }
        }
    }

    fn hear(&mut self, place: usize, said: Said) {
        match said {
            Said::Packet(packet) => self.send(place, packet),
            Said::Event(range, event) => self.saw(place, range, &event),
            Said::Started(started) => self.has_started(place, started),
            Said::Answered(id, reply) => self.take_answer(id, reply),
            Said::Proposed(pending, outcome) => self.take_proposed(pending, outcome),
            // Not needed here.
            Said::Restored(_)
            | Said::Begun(_)
            | Said::Logs(..)
            | Said::Settled(..)
            | Said::Applies(..)
            | Said::Applied(..)
            | Said::Copied(_) => {}
        }
    }

    fn happen(&mut self, due: Due) {
        match due {
            Due::Arrival(id) => self.arrive(id),
            Due::Load(serial) => self.load_on(serial),
            Due::Tend => self.tend(),
        }
    }

    pub(super) fn wire(&self, place: usize) -> Wire {
        Wire::new(&self.gathered, place, self.machines[place].life)
    }

    /// The machine that a node runs on; 0 if it runs on none any more.
    pub(super) fn number_of(&self, node: NodeId) -> Number {
        number_in(&self.machines, node)
    }

    fn send(&mut self, from: usize, packet: Packet) {
        note_packet(&mut self.digest, self.now_us, &packet);
        let to = self.number_of(packet.to);
        let news = self.reported.news(from, &packet);
        let id = self.next_packet;
        self.next_packet += 1;
        let mut arrivals = Vec::new();
        let sender = self.machines[from].number;
        if !news.is_empty() {
            self.remember(id, sender, to, &packet);
        }
        if to > 0 {
            let place = to as usize - 1;
            self.network
                .send(self.now_us, from, place, packet, &mut |at_us, _, packet| {
                    arrivals.push((at_us, packet));
                });
        }
        let arrives_ms = arrivals
            .first()
            .map_or(0.0, |&(at_us, _)| at_us as f64 / 1e3);
        for said in news.iter().take(MESSAGES_MOST) {
            let row = row_of_gist(sender, to, id, said, arrives_ms);
            self.events.add(self.now_us, Kind::Sent, row);
        }
        // The most important message: the first about a range, or else the first.
        let chief = news
            .iter()
            .find(|said| said.range.is_some())
            .or(news.first());
        if arrivals.is_empty()
            && let Some(chief) = chief
        {
            let row = row_of_gist(sender, to, id, chief, 0.0);
            self.events.add(self.now_us, Kind::Dropped, row);
        }
        for (at_us, packet) in arrivals {
            let flight = Flight {
                from,
                to: to as usize - 1,
                sent_us: self.now_us,
                arrives_us: at_us,
                news: chief.copied(),
                packet,
            };
            self.flights.insert(id, flight);
            self.at(at_us, Due::Arrival(id));
        }
    }

    fn remember(&mut self, id: u64, from: Number, to: Number, packet: &Packet) {
        let said = packet.said.iter().filter(|said| {
            let kind = gist(said);
            kind.kind > 0
        });
        let packet_kept = Packet {
            said: said.take(MESSAGES_MOST).cloned().collect(),
            ..Packet {
                from: packet.from,
                to: packet.to,
                map_version: packet.map_version,
                said: Vec::new(),
            }
        };
        if self.seen.len() >= PACKETS_MOST {
            self.seen.pop_front();
        }
        self.seen.push_back(Seen {
            id,
            from,
            to,
            sent_us: self.now_us,
            count: packet.said.len(),
            packet: packet_kept,
        });
    }

    fn arrive(&mut self, id: u64) {
        let Some(flight) = self.flights.remove(&id) else {
            return;
        };
        let (from, to) = (
            self.machines[flight.from].number,
            self.machines[flight.to].number,
        );
        let machine = &mut self.machines[flight.to];
        let kind = match machine.node {
            None => Kind::Dropped,
            Some(_) => {
                machine.receive(vec![flight.packet]);
                Kind::Delivered
            }
        };
        if let Some(said) = &flight.news {
            let mut row = row_of_gist(to, from, id, said, flight.sent_us as f64 / 1e3);
            if kind == Kind::Dropped {
                (row.node, row.peer, row.more) = (from, to, 0.0);
            }
            self.events.add(self.now_us, kind, row);
        }
    }

    fn saw(&mut self, place: usize, range: RangeId, event: &Event) {
        let (number, node) = (self.machines[place].number, self.machines[place].id);
        let machines = &self.machines;
        let number_of = |node: NodeId| number_in(machines, node);
        if let Some((kind, row)) = row_of(range, event, number_of) {
            let row = Row {
                node: number,
                ..row
            };
            self.events.add(self.now_us, kind, row);
        }
        self.leaderships.saw(number, range, event, number_of);
        if let Some(node) = node {
            self.invariants.saw(node, range, event, |_| None);
        }
        if matches!(event, Event::Elected { .. } | Event::Recovered { .. }) {
            self.shaken.insert(range);
        }
    }
}

/// Whether a quorum promises that no write is lost and no read is stale.
pub(super) fn promises(quorum: Quorum) -> bool {
    quorum.reads_are_strong() && quorum.writes_survive()
}

fn number_in(machines: &[Machine], node: NodeId) -> Number {
    let machine = machines.iter().find(|machine| machine.id == Some(node));
    machine.map_or(0, |machine| machine.number)
}

fn row_of_gist(node: Number, peer: Number, id: u64, said: &Gist, more: f64) -> Row {
    Row {
        node,
        peer,
        range: said.range,
        term: said.term,
        index: said.index,
        id,
        detail: said.kind as f64,
        more,
    }
}

/// Drops the processes' tasks and the nodes, which hold each other.
impl Drop for Ring {
    fn drop(&mut self) {
        self.runtime.kill_all();
        self.machines.iter_mut().for_each(Machine::end_tasks);
    }
}
