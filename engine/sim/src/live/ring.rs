//! The ring: opening and replaying it, advancing its time, and handling the output of its nodes.

use std::sync::Arc;

use super::action::{Action, Number};
use super::clients::{Clients, NoScripts};
use super::events::{Events, Kind, Row, row_of};
use super::leaderships::Leaderships;
use super::membership::CHECK_INTERVAL_US;
use super::operate::NetworkFaults;
use super::options::RingOptions;
use super::record::Record;
use super::script::Script;
use super::traffic::Traffic;
use crate::cluster::{Cluster, Controller, is_strong};
use crate::invariants::Invariants;
use crate::wire::Output;
use trilith_cluster::ring::trace::Event;
use trilith_cluster::ring::{NodeId, Quorum, RangeId};
use trilith_redis::slot::RANGE_COUNT;
use trilith_store::Result;
use trilith_store::sorted::SortedSet;

/// How far [`Ring::advance_to_event`] advances at most.
const MAX_QUIET_US: u64 = 10_000_000;

/// A scheduled event.
pub(crate) enum Due {
    /// The packet with this id arrives.
    Arrival(u64),
    /// The load with this serial number sends its next request.
    Load(u64),
    /// Pending membership changes are checked.
    Membership,
}

/// A cluster of real nodes that is driven from outside. See the [module](super).
pub struct Ring {
    pub(super) options: RingOptions,
    pub(super) quorum: Quorum,
    /// Every quorum so far has promised that no write is lost and no read is stale.
    pub(super) has_promised: bool,
    /// The actions that went beyond that promise.
    pub(super) paid: Option<String>,
    pub(super) cluster: Cluster<Self>,
    pub(super) network_faults: NetworkFaults,
    pub(super) traffic: Traffic,
    pub(super) clients: Clients,
    pub(super) record: Record,
    /// Ranges that were recovered or have elected a leader since a check last found all their replicas equal.
    pub(super) unverified_ranges: SortedSet<RangeId>,
    pub(super) leaderships: Leaderships,
    pub(super) events: Events,
    pub(super) steps: Vec<(u64, Action)>,
}

impl Ring {
    /// Opens a ring: its nodes have founded their cluster, and there were no requests yet.
    ///
    /// # Errors
    /// `Invalid` if the options make no sense.
    pub fn open(options: RingOptions) -> Result<Self> {
        options.check()?;
        let mut cluster = Cluster::new(options.seed, options.driver(), Invariants::new(false));
        let clients = Clients::new(cluster.random.fork());
        let map = cluster.bootstrap(options.nodes, options.quorum, RANGE_COUNT)?;
        for node in cluster.machines.iter().flat_map(|machine| &machine.node) {
            node.set_service(Arc::new(NoScripts));
        }
        cluster.schedule_after(CHECK_INTERVAL_US, Due::Membership);
        let mut ring = Self {
            quorum: options.quorum,
            has_promised: is_strong(options.quorum),
            paid: None,
            network_faults: NetworkFaults::default(),
            traffic: Traffic::default(),
            clients,
            record: Record::default(),
            unverified_ranges: SortedSet::new(),
            leaderships: Leaderships::new(&map, |node| cluster.number_of(node)),
            events: Events::default(),
            steps: Vec::new(),
            options,
            cluster,
        };
        ring.advance(0);
        Ok(ring)
    }

    /// Repeats the run that a script describes.
    ///
    /// # Errors
    /// `Invalid` if an action of the script is not possible.
    pub fn replay(script: &Script) -> Result<Self> {
        let mut ring = Self::open(script.options.clone())?;
        for (at_us, action) in &script.steps {
            ring.run_until(*at_us);
            ring.act(action.clone())?;
        }
        ring.run_until(script.end_us);
        Ok(ring)
    }

    /// The options it was opened with, and every action until now.
    pub fn script(&self) -> Script {
        Script {
            options: self.options.clone(),
            steps: self.steps.clone(),
            end_us: self.cluster.now_us,
        }
    }

    /// Virtual microseconds since it was opened.
    pub fn now_us(&self) -> u64 {
        self.cluster.now_us
    }

    /// Equal for equal runs, on any platform: a hash of every packet, request and reply, and of their times.
    pub fn trace_hash(&self) -> String {
        self.cluster.digest.to_hex()
    }

    /// Lets this much virtual time pass.
    pub fn advance(&mut self, by_us: u64) {
        self.run_until(self.cluster.now_us.saturating_add(by_us));
    }

    /// Lets time pass until the next event, even if that is only the tick of a node's clock.
    pub fn step(&mut self) {
        if let Some(at_us) = self.cluster.next_event_us() {
            self.run_until(at_us);
        }
    }

    /// Lets time pass until there is a new row in the trace, ten virtual seconds at most.
    pub fn advance_to_event(&mut self) {
        let (before, until_us) = (self.events.count, self.cluster.now_us + MAX_QUIET_US);
        while self.events.count == before && self.cluster.now_us < until_us {
            let next_us = self.cluster.next_event_us().unwrap_or(until_us);
            self.run_until(next_us.min(until_us));
        }
    }

    /// The trace since the last call, [`COLUMNS`](super::COLUMNS) numbers a row, and how many rows had to be dropped
    /// before it.
    pub fn take_events(&mut self) -> (Vec<f64>, u64) {
        self.events.take()
    }

    /// Adds a row to the trace, at the current time.
    pub(super) fn trace(&mut self, kind: Kind, row: Row) {
        self.events.add(self.cluster.now_us, kind, row);
    }

    /// Records an event of a whole machine in the trace and in the trace hash.
    pub(super) fn trace_node(&mut self, kind: Kind, node: Number) {
        let words = [self.cluster.now_us, kind as u64, u64::from(node)];
        self.cluster.digest.add_all(words);
        self.trace(
            kind,
            Row {
                node,
                ..Row::default()
            },
        );
    }

    fn record_replica_event(&mut self, index: usize, range: RangeId, event: &Event) {
        let machine = &self.cluster.machines[index];
        let (node, id) = (machine.number, machine.id);
        let number_of = |id| self.cluster.number_of(id);
        self.leaderships.saw(node, range, event, number_of);
        if let Some((kind, row)) = row_of(range, event, number_of) {
            self.trace(kind, Row { node, ..row });
        }
        if let Some(id) = id {
            self.cluster.invariants.saw(id, range, event, |_| None);
        }
        if matches!(event, Event::Elected { .. } | Event::Recovered { .. }) {
            self.unverified_ranges.insert(range);
        }
    }
}

impl Controller for Ring {
    type Event = Due;

    const TICK_US: u64 = 1;
    const OBSERVES_REPLICAS: bool = false;
    const KEEPS_DIRECTORIES: bool = false;

    fn cluster(&mut self) -> &mut Cluster<Self> {
        &mut self.cluster
    }

    fn handle_event(&mut self, event: Due) {
        match event {
            Due::Arrival(id) => self.deliver_packet(id),
            Due::Load(serial) => self.send_load_request(serial),
            Due::Membership => self.check_membership(),
        }
    }

    fn handle_output(&mut self, index: usize, output: Output) {
        let number = self.cluster.machines[index].number;
        match output {
            Output::Packet(packet) => self.send_packet(index, packet),
            Output::Event(range, event) => self.record_replica_event(index, range, &event),
            Output::Started(Ok(node)) => {
                node.set_service(Arc::new(NoScripts));
                self.trace_node(Kind::Started, number);
            }
            Output::Started(Err(error)) => {
                let violation = format!("node {number} failed to start: {error}");
                self.cluster.invariants.violate(violation);
                self.trace_node(Kind::Failed, number);
            }
            Output::Answered(id, reply) => self.receive_reply(id, reply),
            Output::Proposed(id, result) => match self.cluster.proposals.complete(id, result) {
                Some(true) => self.trace_node(Kind::Done, 0),
                Some(false) => self.trace_node(Kind::Failed, 0),
                None => {}
            },
            // The rest is reported only with `OBSERVES_REPLICAS`.
            _ => {}
        }
    }
}

impl Cluster<Ring> {
    /// Returns the number of a node's machine, or 0 if the node's disk is lost.
    pub(super) fn number_of(&self, node: NodeId) -> Number {
        self.index_of(node).map_or(0, |index| index as Number + 1)
    }
}
